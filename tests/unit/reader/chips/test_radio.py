"""Polling and frame exchange through nfcpy's real PN532 driver, against a simulated board."""

import errno
from copy import replace

import nfc.clf.pn532
import pytest

from mesh.bench.pn532 import ACK, OnAntenna, Transport
from mesh.bench.wristband import bench_chip_keys
from mesh.payments.entries.packed_record import MAC_RECORD_BYTES, expand
from mesh.payments.entries.wristband_record import NO_PARENT, SIGNED_RECORD_BYTES, WristbandRecord
from reader.chips.emulator import Applet
from reader.chips.image import blank_image
from reader.chips.iso_dep import FILE_BYTES, INS_READ_BINARY, IsoDepChip
from reader.chips.line import POLLS_PER_FIELD
from reader.chips.ntag_memory import NAK
from reader.chips.profile import ChipIdentity, ChipLost, ChipRefused, NoReaderDevice
from reader.chips.radio import Radio
from reader.chips.timing import LAYOUTS, Chip
from reader.wristbands.provisioning import personalise_wristband
from tests.support.hardware.radio import CARD, Memory, find, frontend

IN_COMMUNICATE_THRU = 0x42
IN_LIST_PASSIVE_TARGET = b"\x4a"
RF_CONFIGURATION_TIMINGS = b"\x32\x02"
FIELD_OFF = b"\x32\x01\x02"
REAL_CHIPS = [chip for chip in Chip if chip is not Chip.ISO_DEP]
ISO_DEP_RECORD = bytes(range(1, SIGNED_RECORD_BYTES + 1))
PACKED_RECORD = expand(bytes(range(0x81, 0x81 + 24)), CARD.card, CARD.event)
SIGNED_RECORD = WristbandRecord(CARD.card, CARD.event, 1, 0, 0, 0, 0, bytes(8), NO_PARENT).encode() + bytes(range(64))


class OtherDevice(nfc.clf.pn532.Device):
    """Stands for the other PN53x readers, such as the ACR122U, which nfcpy itself polls and sets up."""


DRIVERS = pytest.mark.parametrize("driver", [nfc.clf.pn532.Device, OtherDevice])


@DRIVERS
@pytest.mark.parametrize("kind", REAL_CHIPS)
def test_both_kinds_of_wristband_are_written_and_read_back_at_one_antenna(kind, driver):
    transport = Transport()
    radio = Radio(frontend(transport, driver))
    assert radio.poll() is None
    record = PACKED_RECORD if kind in LAYOUTS else ISO_DEP_RECORD
    blank = bytes(MAC_RECORD_BYTES if kind in LAYOUTS else SIGNED_RECORD_BYTES)
    band = Memory(blank_image(b"serial 1", kind))
    for number in range(2):
        transport.chip = band.on_antenna()
        chip = find(radio)
        assert chip.read_slots() == (record if number else blank, blank)
        chip.write_slot(0, record)
        assert chip.read_slot(0) == record
    radio.close()
    assert transport.is_unplugged


@DRIVERS
@pytest.mark.parametrize("kind", REAL_CHIPS)
def test_exchanges_after_the_first_cost_one_command_to_the_device_each(kind, driver):
    transport = Transport()
    transport.chip = Memory(blank_image(b"serial 1", kind)).on_antenna()
    chip = find(Radio(frontend(transport, driver)))
    chip.read_slots()
    transport.commands.clear()
    chip.write_slot(0, PACKED_RECORD if kind in LAYOUTS else ISO_DEP_RECORD)
    chip.read_slot(0)
    assert set(transport.commands) == {IN_COMMUNICATE_THRU}


def traffic(transport):
    """Return the commands and bytes since the last call."""
    counts = len(transport.history), sum(command.line_bytes for command in transport.history)
    transport.history.clear()
    return counts


@pytest.mark.parametrize(
    ("kind", "is_keyed", "sale"),
    [(Chip.NTAG213, False, (12, 472)), (Chip.NTAG424, False, (7, 586)), (Chip.NTAG424, True, (9, 731))],
)
def test_commands_and_bytes_of_a_sale_and_of_an_empty_poll(kind, is_keyed, sale):
    transport, band = Transport(), Memory(blank_image(b"serial 1", kind))
    radio, keys = Radio(frontend(transport)), bench_chip_keys(CARD.event)
    if is_keyed:
        transport.chip = band.on_antenna()
        personalise_wristband(radio.activate(radio.poll()), keys)
    record = PACKED_RECORD if kind in LAYOUTS else SIGNED_RECORD
    for slot in range(2):  # A top-up, then the sale.
        transport.chip = None
        radio.poll()
        traffic(transport)
        assert radio.poll() is None
        assert traffic(transport) == (2, 53)
        transport.chip = band.on_antenna()
        chip = radio.activate(radio.poll())
        chip.select()
        chip.enter(replace(CARD, chip_keys=keys))
        chip.read_slots()
        chip.write_slot(slot, record)
        assert chip.read_slot(slot) == record if kind in LAYOUTS else chip.confirms_writes
    assert traffic(transport) == sale


def test_pn532_is_set_up_as_nfcpy_would_whichever_chip_came_before():
    def settings(driver):
        transport = TimeoutSpy()
        radio = Radio(frontend(transport, driver))
        for kind in (Chip.NTAG213, Chip.NTAG213, Chip.NTAG424, Chip.NTAG424, Chip.NTAG213):
            transport.chip = Memory(blank_image(b"serial 1", kind)).on_antenna()
            find(radio).read_slots()
            yield dict(transport.registers), transport.device_ms

    assert list(settings(nfc.clf.pn532.Device)) == list(settings(OtherDevice))


class FieldSpy(Transport):
    """Notes each poll (P), and each time the field is switched off (-). It can garble the response to one poll."""

    steps = ""
    garbles = False

    def write(self, frame: bytes) -> None:
        super().write(frame)
        if bytes(frame[6:9]) == FIELD_OFF:
            self.steps += "-"
        elif bytes(frame[6:7]) == IN_LIST_PASSIVE_TARGET:
            self.steps += "P"
            if self.garbles:
                self.garbles, self.answers[-1] = False, self.answers[-1][:-2] + b"\xff\xff"


def test_field_is_reset_between_any_two_polls():
    """A chip that was selected ignores the next poll, even if the host never learnt of it."""
    transport = FieldSpy()
    radio = Radio(frontend(transport))
    assert radio.poll() is None
    transport.chip, transport.garbles = Memory(blank_image(b"serial 1", Chip.NTAG213)).on_antenna(), True
    assert radio.poll() is not None and radio.poll() is not None
    assert transport.steps == "-P-P-P-P"


def test_empty_field_that_is_kept_on_is_still_reset_about_once_a_second():
    transport = FieldSpy()
    radio = Radio(frontend(transport))
    for _ in range(POLLS_PER_FIELD + 1):
        assert radio.poll(keep_field=True) is None
    assert transport.steps == "-" + "P" * POLLS_PER_FIELD + "-P" and transport.is_field_on
    assert radio.poll() is None and not transport.is_field_on


@pytest.mark.parametrize("keep_field", [False, True])
@pytest.mark.parametrize("kind", [Chip.NTAG213, Chip.NTAG424])
def test_resting_wristband_is_found_by_every_poll(kind, keep_field):
    transport = Transport()
    radio = Radio(frontend(transport))
    assert radio.poll(keep_field=keep_field) is None
    transport.chip = Memory(blank_image(b"serial 1", kind)).on_antenna()
    for _ in range(2):
        found = radio.poll(keep_field=keep_field)
        assert found is not None
        radio.activate(found).select()


@pytest.mark.parametrize(("kind", "requests"), [(Chip.NTAG213, 2), (Chip.NTAG424, None)])
def test_emulated_chip_that_is_selected_ignores_requests_until_the_field_is_reset(kind, requests):
    transport = Transport()
    transport.chip = Memory(blank_image(b"serial 1", kind)).on_antenna()
    clf = frontend(transport)
    find(Radio(clf))
    chipset = clf.device.chipset
    chipset.rf_configuration(0x05, bytes(3))  # One request per poll.
    assert next((n for n in range(1, 5) if chipset.in_list_passive_target(1, 0, b"")), None) == requests
    clf.device.mute()
    assert chipset.in_list_passive_target(1, 0, b"")


@DRIVERS
@pytest.mark.parametrize("kind", REAL_CHIPS)
def test_removed_wristband_and_unplugged_reader_raise_different_errors(kind, driver):
    transport = Transport()
    radio = Radio(frontend(transport, driver))
    transport.chip = Memory(blank_image(b"serial 1", kind)).on_antenna()
    chip = find(radio)
    transport.chip = None
    with pytest.raises(ChipLost):
        chip.read_slots()
    transport.is_unplugged = True
    with pytest.raises(NoReaderDevice, match="reconnect it"):
        chip.read_slots()


class Reporting(Transport):
    """A board that responds to the first few polls with an error frame."""

    errors = 0

    def write(self, frame: bytes) -> None:
        if self.errors and bytes(frame[6:7]) == IN_LIST_PASSIVE_TARGET:
            self.errors -= 1
            self.answers += [ACK, bytes.fromhex("0000ff01ff7f8100")]
        else:
            super().write(frame)


@DRIVERS
def test_reader_error_is_retried_three_times(driver):
    transport = Reporting()
    transport.chip = Memory(blank_image(b"serial 1", Chip.NTAG213)).on_antenna()
    radio = Radio(frontend(transport, driver))
    transport.errors = 3
    assert radio.poll() is not None
    transport.errors = 4
    with pytest.raises(NoReaderDevice, match="is not responding"):
        radio.poll()
    assert radio.poll() is not None


class Slow(Transport):
    """A device whose next answer comes only after the host has stopped waiting for it."""

    is_late = False

    def read(self, timeout: int) -> bytearray:
        if self.is_late:
            self.is_late = False
            raise OSError(errno.ETIMEDOUT, "too late")
        return super().read(timeout)


@DRIVERS
def test_late_response_is_not_attributed_to_the_next_command(driver):
    transport = Slow()
    band = Memory(blank_image(b"serial 1", Chip.NTAG213))
    transport.chip = band.on_antenna()
    radio = Radio(frontend(transport, driver))
    chip = find(radio)
    transport.is_late = True
    with pytest.raises(ChipLost):
        chip.read_slots()
    transport.chip = band.on_antenna()
    assert find(radio).read_slots() == (bytes(MAC_RECORD_BYTES), bytes(MAC_RECORD_BYTES))


class TimeoutSpy(Transport):
    """Notes how long the device waits for a chip, and the host for the device."""

    device_ms = 0.0
    host_ms = 0

    def write(self, frame: bytes) -> None:
        if bytes(frame[6:8]) == RF_CONFIGURATION_TIMINGS:
            self.device_ms = 0.1 * 2 ** (frame[10] - 1)
        super().write(frame)

    def read(self, timeout: int) -> bytearray:
        self.host_ms = timeout
        return super().read(timeout)


@DRIVERS
@pytest.mark.parametrize("kind", REAL_CHIPS)
def test_host_waits_longer_for_a_chip_than_the_device_does(kind, driver):
    """An ACR122U cannot abort a command, so a late response would be attributed to the next command."""
    transport = TimeoutSpy()
    transport.chip = Memory(blank_image(b"serial 1", kind)).on_antenna()
    chip = find(Radio(frontend(transport, driver)))
    for _ in range(2):
        chip.read_slots()
        assert transport.host_ms >= transport.device_ms + 99


@DRIVERS
def test_corrupt_response_is_retried_once(driver):
    transport = Transport()
    transport.chip = Memory(blank_image(b"serial 1", Chip.NTAG215)).on_antenna()
    chip = find(Radio(frontend(transport, driver)))
    real, garbled = Transport._through, iter([True, False, True, True])

    def through(self: Transport, data: bytes) -> bytes:
        answer = real(self, data)
        return answer[:-1] + bytes([answer[-1] ^ 1]) if next(garbled, False) else answer

    with pytest.MonkeyPatch.context() as patched:
        patched.setattr(Transport, "_through", through)
        assert chip.read_slots() == (bytes(MAC_RECORD_BYTES), bytes(MAC_RECORD_BYTES))
        with pytest.raises(ChipLost, match="too far away"):
            chip.read_slots()


@pytest.mark.parametrize(
    ("uid", "known"), [("08112233", ""), ("80112233", "80112233"), ("08112233445566", "08112233445566")]
)
def test_random_uid_is_ignored(uid, known):
    """A 4-byte uid that starts with 08 is random and would give a new wristband id on every tap."""
    transport = Transport()
    band = Memory(blank_image(b"serial 1", Chip.NTAG424)).on_antenna()
    transport.chip = replace(band, uid=bytes.fromhex(uid))
    radio = Radio(frontend(transport))
    found = radio.poll()
    assert found is not None
    if known:
        assert radio.activate(found).select() == ChipIdentity(bytes.fromhex(known), b"")
    else:
        with pytest.raises(ChipRefused, match="random ID"):
            radio.activate(found).select()


def test_phone_that_imitates_the_emulators_application_is_rejected():
    transport = Transport()
    transport.chip = replace(Memory(blank_image(b"serial 1", Chip.ISO_DEP)).on_antenna(), uid=b"\x08abc")
    with pytest.raises(ChipRefused, match="not an event wristband"):
        find(Radio(frontend(transport)))


def test_select_includes_le_so_that_the_applet_returns_its_serial():
    """ISO/IEC 7816-3: a command without Le has no data in its answer."""
    applet, memory = Applet(b"serial 1"), bytes(FILE_BYTES)

    def by_the_standard(command: bytes) -> bytes:
        response = applet.answer(command, memory).data
        return response if len(command) > 5 + command[4] or command[1] == INS_READ_BINARY else response[-2:]

    assert IsoDepChip(b"uid", by_the_standard).select().serial == b"serial 1"


def test_unsupported_cards_are_rejected_with_a_reason():
    transport = Transport()
    radio = Radio(frontend(transport))
    transport.chip = OnAntenna(b"\x01\x02\x03\x04", 0x08, lambda command: NAK)
    found = radio.poll()
    assert found is not None
    with pytest.raises(ChipRefused, match="not an event wristband"):
        radio.activate(found)
    transport.chip = OnAntenna(b"\x02" * 7, 0x00, lambda command: None)
    found = radio.poll()
    assert found is not None
    with pytest.raises(ChipRefused, match="unknown type"):
        radio.activate(found).select()
