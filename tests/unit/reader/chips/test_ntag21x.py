"""The NTAG21x profile against the chip model: page layout, password protection, torn writes and rejected chips."""

from contextlib import suppress

import pytest

from mesh.core.kinds import Operation
from mesh.payments.entries.packed_record import MAC_RECORD_BYTES
from reader.card import ValidWristband
from reader.chips.emulator import ActiveChip
from reader.chips.image import blank_image
from reader.chips.ntag21x import ACK, CFGLCK, FAST_READ, PAGE_BYTES, PROT, PWD_AUTH, WRITE, Ntag21xChip, tap_commands
from reader.chips.ntag_memory import NAK, PagedChip
from reader.chips.profile import ChipLost, ChipObstacle, ChipRefused, WristbandContext
from reader.chips.timing import LAYOUTS, Chip
from tests.support.hardware.chips import CARD, Band

SMALL = [Chip.NTAG213, Chip.NTAG215, Chip.NTAG216]


@pytest.fixture(params=SMALL, ids=lambda chip: chip.value)
def band(request: pytest.FixtureRequest) -> Band:
    return Band(blank_image(b"serial 1", request.param))


def phone(band: Band, command: bytes) -> bytes:
    """Send commands as an unauthenticated phone would, applying any writes that the chip allows."""
    data, offset, program = PagedChip(LAYOUTS[band.image.chip]).answer(command, band.image.memory)
    band.image = band.image.programmed(offset, program)
    return data


def test_top_up_and_sale_send_exactly_the_commands_of_the_timing_model(band):
    chip = band.activate()
    assert chip.capacity == MAC_RECORD_BYTES
    layout = LAYOUTS[band.image.chip]
    for operation, amount, is_first in ((Operation.TOP_UP, 2000, True), (Operation.SALE, 650, False)):
        band.tap(operation, amount)
        expected = [command for _, command in tap_commands(layout, is_first=is_first)]
        assert [(frame[0], len(frame)) for frame in band.sent] == [(frame[0], len(frame)) for frame in expected]
    _, view = band.read()
    assert isinstance(view, ValidWristband) and (view.record.seq, view.record.balance) == (2, 1350)


def test_phone_reads_its_link_and_may_change_it_but_not_the_money(band):
    before = band.image.memory
    band.tap(Operation.TOP_UP, 2000)
    layout = LAYOUTS[band.image.chip]
    assert band.image.memory[: layout.first * PAGE_BYTES] == before[: layout.first * PAGE_BYTES]
    assert phone(band, bytes([FAST_READ, 0, 5]))[12:20].hex() in {
        f"e110{size}000300fe00" for size in ("12", "3e", "6d")
    }
    assert phone(band, bytes([WRITE, 4]) + b"link") != NAK
    memory = band.image.memory
    for page in range(layout.first, layout.last + 1):
        assert phone(band, bytes([WRITE, page]) + b"mine") == NAK
    assert band.image.memory == memory
    secret = phone(band, bytes([FAST_READ, layout.config + 2, layout.config + 3]))
    assert secret == bytes(8), "the password is not readable"


@pytest.mark.parametrize(
    "config", [bytes(4), b"\xff" * 4, b"\x00\x00\x00\xff", b"\x04\x00\x00\x28", b"\x04\x00\x00\xd0"]
)
def test_torn_protection_page_is_repaired_by_the_next_write(band, config):
    """The contents of a torn page are undefined."""
    band.tap(Operation.TOP_UP, 2000)
    layout = LAYOUTS[band.image.chip]
    band.image = band.image.programmed(layout.config * PAGE_BYTES, config)
    band.tap(Operation.SALE, 650)
    assert band.image.memory[layout.config * PAGE_BYTES :][:PAGE_BYTES] == bytes([0x04, 0, 0, layout.first])


def test_wristband_of_another_event_is_rejected(band):
    band.tap(Operation.TOP_UP, 2000)
    with pytest.raises(ChipRefused, match="another event, or is a copy"):
        band.read(WristbandContext(CARD.card, CARD.event, b"x" * 16))


def test_clone_without_the_password_acknowledge_is_rejected(band):
    """A clone with the same uid and readable memory still lacks the write-only password acknowledge."""
    band.tap(Operation.TOP_UP, 2000)
    layout = LAYOUTS[band.image.chip]
    copy = Band(band.image.programmed((layout.config + 2) * PAGE_BYTES, bytes(8)))
    with pytest.raises(ChipRefused, match="a copy"):
        copy.read()


def test_missing_mac_key_or_configuration_is_explained(band):
    chip = band.activate()
    chip.select()
    with pytest.raises(ChipRefused, match="needs the venue configuration"):
        chip.enter(None)
    with pytest.raises(ChipRefused, match="venue edit --allow-ntag"):
        chip.enter(WristbandContext(CARD.card, CARD.event, None))


@pytest.mark.parametrize(
    ("version", "message"),
    [
        ("0004030401000f03", "Ultralight AES"),
        ("0004030101000b03", "Ultralight EV1"),
        ("00", "unknown type"),
        ("", "unknown type"),
    ],
)
def test_unsupported_chips_are_rejected_by_name(version, message):
    with pytest.raises(ChipRefused, match=message):
        Ntag21xChip(b"uid", lambda command: bytes.fromhex(version), lambda: True).select()


def test_later_ntag_revision_is_accepted():
    chip = Ntag21xChip(b"uid", lambda command: bytes.fromhex("0004040201010f03"), lambda: True)
    assert chip.select().uid == b"uid"


@pytest.mark.parametrize(("is_present", "error"), [(True, ChipRefused), (False, ChipLost)])
def test_unresponsive_chip_is_distinguished_from_removed_chip(is_present, error):
    def transceive(command: bytes) -> bytes:
        raise ChipLost("nothing heard")

    with pytest.raises(error):
        Ntag21xChip(b"uid", transceive, lambda: is_present).select()


def test_worn_out_page_and_short_answer_are_refusals_not_crashes(band):
    chip, _ = band.read()
    band.image = band.image.programmed((LAYOUTS[band.image.chip].config - 1) * PAGE_BYTES, b"\xff\xff")
    with pytest.raises(ChipRefused, match="write-protected"):
        chip.write_slot(0, bytes(MAC_RECORD_BYTES))
    broken = Ntag21xChip(b"uid", lambda command: bytes(3), lambda: True)
    broken.enter(CARD)
    with pytest.raises(ChipRefused, match="returned 3 bytes"):
        broken.read_slots()


def test_malformed_commands_get_a_nak(band):
    chip = PagedChip(LAYOUTS[band.image.chip])
    for command in (b"", b"\x60\x00", b"\x30\xff", b"\x3a\x05\x04", b"\xa2\x04", b"\xa2\x00mine", bytes([PWD_AUTH])):
        assert chip.answer(command, band.image.memory) == (NAK, 0, b"")
    assert len(chip.answer(b"\x30\x04", band.image.memory)[0]) == 16


def configure(band, above_cfg0, data):
    band.image = band.image.programmed((LAYOUTS[band.image.chip].config + above_cfg0) * PAGE_BYTES, data)


def test_leftover_read_protection_and_attempt_limit_are_cleared_before_the_password_is_enabled(band):
    configure(band, 1, bytes([PROT | 3]))
    for frames in range(2 * 14):
        torn = Band(band.image, frames_left=frames)
        with suppress(ChipLost):
            torn.tap(Operation.TOP_UP, 2000)
        assert phone(torn, bytes([FAST_READ, 0, LAYOUTS[band.image.chip].config])) != NAK
    assert torn.image.memory[-3 * PAGE_BYTES] == 0 and Band(torn.image).balance() == 2000


def test_balance_behind_our_own_read_protection_is_recovered(band):
    band.tap(Operation.TOP_UP, 2000)
    configure(band, 1, bytes([PROT]))
    read = bytes([FAST_READ, 0, LAYOUTS[band.image.chip].first])
    assert phone(band, read) == NAK
    band.tap(Operation.SALE, 650)
    assert band.balance() == 1350 and phone(band, read) != NAK


def test_chip_that_someone_else_protected_against_reading_is_reported_as_locked(band):
    configure(band, 0, bytes([4, 0, 0, 4, PROT, 5, 0, 0]) + b"them")
    with pytest.raises(ChipRefused, match="is locked and cannot be read"):
        band.read()


def test_locked_configuration_is_an_obstacle_unless_it_is_already_ours(band):
    used = Band(band.image)
    used.tap(Operation.TOP_UP, 2000)
    for each in (band, used):
        configure(each, 1, bytes([CFGLCK]))
    assert (band.read()[0].obstacle, used.read()[0].obstacle) == (ChipObstacle.LOCKED, None)
    assert phone(band, bytes([WRITE, LAYOUTS[band.image.chip].config]) + bytes(4)) == NAK


def test_lock_bits_are_an_obstacle_exactly_if_they_cover_a_slot(band):
    """The bits of the slots' pages are those of the data sheet's figures of the dynamic lock bytes."""
    layout = LAYOUTS[band.image.chip]
    covering = {Chip.NTAG213: range(6, 12), Chip.NTAG215: (6, 7), Chip.NTAG216: (12, 13)}[band.image.chip]
    for bit in range(max(covering) + 1):
        locked = Band(band.image)
        assert phone(locked, bytes([WRITE, layout.config - 1]) + (1 << bit).to_bytes(4, "little")) == ACK
        phone(locked, bytes([WRITE, layout.config - 1]) + bytes(4))  # A lock bit cannot be cleared.
        writes = {phone(locked, bytes([WRITE, page]) + bytes(4)) for page in range(layout.first, layout.config - 1)}
        assert (locked.read()[0].obstacle is ChipObstacle.LOCKED) == (NAK in writes) == (bit in covering)


def test_static_lock_bits_protect_the_first_pages(band):
    phone(band, bytes([WRITE, 2, 0, 0, 0x10, 0x80]))
    assert [phone(band, bytes([WRITE, page]) + b"link") for page in (4, 5, 15)] == [NAK, ACK, NAK]


def test_password_protection_starts_at_the_next_activation(band):
    chip = ActiveChip(band.image)
    assert chip.transceive(bytes([WRITE, LAYOUTS[band.image.chip].config, 4, 0, 0, 4])) == ACK
    assert chip.transceive(bytes([WRITE, 4]) + b"link") == ACK
    assert ActiveChip(chip.image).transceive(bytes([WRITE, 4]) + b"link") == NAK


def test_first_tap_enables_the_password_last_and_does_not_use_it(band):
    band.tap(Operation.TOP_UP, 2000)
    assert PWD_AUTH not in [command[0] for command in band.sent]
    assert [command[1] for command in band.sent if command[0] == WRITE][-1] == LAYOUTS[band.image.chip].config


def test_attempt_limit_counts_across_activations_and_then_locks_the_password(band):
    configure(band, 1, bytes([2]))
    answers = []
    for password in (b"oops", b"\xff" * 4, b"oops", b"oops", b"\xff" * 4):
        chip = ActiveChip(band.image)
        answers.append(len(chip.transceive(bytes([PWD_AUTH]) + password)) == 2)
        band.image = chip.image
    assert answers == [False, True, False, False, False]


def test_reset_restores_the_factory_memory(band):
    factory = band.image
    band.tap(Operation.TOP_UP, 2000)
    chip, _ = band.read()
    assert not chip.is_factory_fresh()
    chip.reset()
    assert band.image == factory and band.read()[0].is_factory_fresh()


def test_record_whose_last_page_is_already_on_the_chip_is_not_begun_early():
    """Its first five pages would make it valid."""
    band = Band(blank_image(b"serial 1", Chip.NTAG213))
    for amount in (2000, 1):
        band.tap(Operation.TOP_UP, amount)
    chip, view = band.read()
    older = chip.read_slot(view.idle)
    assert chip.can_begin_write(view.idle, view.sealed)
    assert not chip.can_begin_write(view.idle, view.sealed[:-PAGE_BYTES] + older[-PAGE_BYTES:])


def test_one_lost_response_does_not_make_a_chip_a_counterfeit():
    active, losses = ActiveChip(blank_image(b"serial 1", Chip.NTAG213)), [ChipLost("no response")]

    def transceive(command):
        if losses:
            raise losses.pop()
        return active.transceive(command)

    assert Ntag21xChip(active.image.uid, transceive, lambda: True).select().uid == active.image.uid
