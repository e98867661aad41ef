"""The NTAG 424 DNA model against its data sheet, and the ISO-DEP profile against that model."""

import pytest

from mesh.core.kinds import Operation
from reader.card import ValidWristband
from reader.chips.emulator import ActiveChip, BlockLink, activate_chip
from reader.chips.hidden_state import FACTORY_STATE
from reader.chips.image import blank_image
from reader.chips.ntag424 import Ntag424Chip
from reader.chips.ntag424_layout import NATIVE_CLASS, FileSettings, Native, Status
from reader.chips.ntag424_memory import Ntag424
from reader.chips.profile import ChipLost, ChipObstacle, ChipRefused
from reader.chips.timing import Chip, tap_commands
from tests.support.hardware.chips import Band

APPLICATION, NDEF = "00a4040007d276000085010100", "00a4000c02e104"
CAPABILITIES, PROPRIETARY = "00a4000c02e103", "00a4000c02e105"


@pytest.mark.parametrize(
    ("commands", "expected"),
    [
        (["00b0000010"], "6985"),  # nothing is selected
        ([NDEF], "6a82"),  # the card itself has no such file
        (["00a4040008f05441504d45534800"], "6a82"),
        ([APPLICATION], "9000"),
        (["00a4040c07d2760000850101"], "9000"),
        ([APPLICATION, "00b0000010"], "6985"),
        ([APPLICATION, "00a4000c02e1ff"], "6a82"),
        ([APPLICATION, "00a4000c01e1"], "6a87"),
        ([APPLICATION, "00a4000c03e104"], "6700"),
        ([APPLICATION, "00a4050c02e104"], "6a86"),
        ([APPLICATION, CAPABILITIES, "00b0000003"], "0017209000"),
        ([APPLICATION, CAPABILITIES, "00d600000100"], "6982"),
        ([APPLICATION, PROPRIETARY, "00b0000003"], "6982"),
        ([APPLICATION, PROPRIETARY, "00d600000100"], "6982"),
        ([APPLICATION, NDEF, "00b0000004"], "000000009000"),
        ([APPLICATION, NDEF, "00b000fe10"], "00009000"),  # truncated at the end of the file
        ([APPLICATION, NDEF, "00b0010001"], "6a86"),
        ([APPLICATION, NDEF, "00b00000"], "6700"),
        ([APPLICATION, NDEF, "00d600000200"], "6700"),
        ([APPLICATION, NDEF, "00d600ff020000"], "6985"),
        ([APPLICATION, NDEF, "00d600ff0100"], "9000"),
        ([APPLICATION, NDEF, "00a4040008f05441504d45534800", "00b0000001"], "009000"),  # the selection is kept
        ([APPLICATION, NDEF, APPLICATION, "00b0000001"], "6985"),
        ([APPLICATION, NDEF, "00a4000c023f00", "00b0000001"], "6985"),
        (["80b0000001"], "6e00"),
        (["00c0000001"], "6d00"),
        (["00a4"], "6700"),
    ],
)
def test_chip_answers_as_its_data_sheet_says(commands, expected):
    chip = Ntag424()
    responses = [chip.answer(bytes.fromhex(command), bytes(256)).data.hex() for command in commands]
    assert responses[-1] == expected


@pytest.fixture
def band() -> Band:
    return Band(blank_image(b"serial 1", Chip.NTAG424))


def test_top_up_and_sale_send_exactly_the_commands_of_the_timing_model(band):
    for operation, amount in ((Operation.TOP_UP, 2000), (Operation.SALE, 650)):
        modelled = [command for _, command in tap_commands(Chip.NTAG424, is_first=operation is Operation.TOP_UP)]
        band.tap(operation, amount)
        assert [(frame[:2], len(frame)) for frame in band.sent] == [(frame[:2], len(frame)) for frame in modelled]
    _, view = band.read()
    assert isinstance(view, ValidWristband) and (view.record.seq, view.record.balance) == (2, 1350)


@pytest.mark.parametrize("unknown", [Native.GET_FILE_SETTINGS, Native.READ_DATA])
def test_other_type_4_chip_gets_iso_commands_and_is_read_back(band, unknown):
    """A DESFire EV1 answers GetFileSettings, but has another code for ReadData."""
    active, record = ActiveChip(band.image), bytes(range(106))

    def transceive(command):
        is_unknown = command[0] == NATIVE_CLASS and command[1] in {unknown, Native.WRITE_DATA}
        return Status.ILLEGAL_COMMAND.word if is_unknown else active.transceive(command)

    chip = Ntag424Chip(band.image.uid, transceive)
    chip.select()
    chip.read_slots()
    chip.write_slot(1, record)
    assert not chip.confirms_writes and chip.read_slot(1) == active.image.memory[-106:] == record


def test_short_ndef_link_and_the_records_do_not_overlap(band):
    link = bytes.fromhex("0010d1010c5504") + b"example.org"
    band.tap(Operation.TOP_UP, 2000)
    band.image = band.image.programmed(0, link)
    band.tap(Operation.SALE, 650)
    _, view = band.read()
    assert isinstance(view, ValidWristband) and view.record.balance == 1350
    assert band.image.memory.startswith(link)


def test_chip_with_random_uid_is_rejected(band):
    """In random ID mode the chip has no stable identifier that is readable without a key."""
    execute = activate_chip(band.image)
    with pytest.raises(ChipRefused, match="random ID"):
        Ntag424Chip(b"", lambda command: execute(command, band.image.memory).data).select()


def configured(band, settings):
    band.image = band.image.with_state(FACTORY_STATE.with_settings(2, FileSettings.decode(bytes.fromhex(settings))))


def test_chip_that_needs_a_key_for_writing_is_recognised_before_any_write(band):
    configured(band, "0000e0")
    chip, _ = band.read()
    assert chip.obstacle is ChipObstacle.LOCKED
    with pytest.raises(ChipRefused, match="91ae"):
        chip.write_slot(0, bytes(106))


def test_chip_that_needs_a_suppliers_key_for_reading_is_reported_as_locked(band):
    configured(band, "030000")
    with pytest.raises(ChipRefused, match="locked"):
        band.read()


@pytest.mark.parametrize(("length", "obstacle"), [(42, None), *((n, ChipObstacle.LONG_URL) for n in (43, 79, 254))])
def test_url_that_the_first_record_would_overwrite_is_an_obstacle(band, length, obstacle):
    band.image = band.image.programmed(0, length.to_bytes(2, "big") + b"u" * length)
    assert band.read()[0].obstacle is obstacle


def test_wristband_whose_long_url_was_overwritten_by_an_earlier_version_keeps_working(band):
    band.image = band.image.programmed(0, (79).to_bytes(2, "big") + b"u" * 79)
    band.tap(Operation.TOP_UP, 2000)
    assert band.read()[0].obstacle is None and band.balance() == 2000


def test_emulator_application_is_accepted_only_from_the_emulator():
    image = blank_image(b"serial 1", Chip.ISO_DEP)
    assert Ntag424Chip(b"", ActiveChip(image).transceive, is_emulated=True).select().serial == b"serial 1"
    with pytest.raises(ChipRefused, match="not an event wristband"):
        Ntag424Chip(b"", ActiveChip(image).transceive).select()


@pytest.mark.parametrize("count", [1, 50, 105])
def test_write_in_one_frame_is_atomic(band, count):
    band.left = count
    with pytest.raises(ChipLost):
        band.tap(Operation.TOP_UP, 2000)
    assert band.image.memory == bytes(256)


@pytest.mark.parametrize(("length", "kept"), [(120, 0), (121, 50)])
def test_chained_write_can_be_torn(band, length, kept):
    execute = activate_chip(band.image)
    for command in (APPLICATION, NDEF, f"00d60000{length:02x}" + "ff" * length):
        response = execute(bytes.fromhex(command), band.image.memory)
    assert response.applied(band.image, 50).memory.count(0xFF) == kept


def test_frame_above_the_announced_size_is_not_received():
    assert BlockLink(125).receive(b"\x02" + bytes(125)) == (None, bytes(125))
    assert BlockLink(125).receive(b"\x02" + bytes(126)) == (None, None)
