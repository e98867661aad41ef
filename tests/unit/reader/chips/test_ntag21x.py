"""The NTAG21x profile against the chip model: page layout, password protection, torn writes and rejected chips."""

from __future__ import annotations

from dataclasses import dataclass, field

import pytest

from mesh.core.kinds import Operation, Role
from mesh.entries.packed_record import MAC_RECORD_BYTES
from mesh.entries.wristband_record import PACKED_VERSION, WristbandRecord, key_id
from reader.card import BlankWristband, CardView, ValidWristband, next_record, read_card, seal
from reader.chips.image import CardImage, blank_image
from reader.chips.ntag21x import FAST_READ, PAGE_BYTES, PWD_AUTH, WRITE, Ntag21xChip, tap_commands
from reader.chips.ntag_memory import NAK, PagedChip
from reader.chips.profile import ChipLost, ChipRefused, SealKind, WristbandContext
from reader.chips.timing import LAYOUTS, Chip
from tests.counter import EUR, MAC_KEY
from tests.factory import Venue

BAR = Venue("NTAG").device("bar", Role.READER, Role.TILL)
CARD = WristbandContext(b"\x11" * 8, b"\x22" * 4, MAC_KEY)
SMALL = [Chip.NTAG215, Chip.NTAG216]


@dataclass
class Band:
    """An emulated wristband that leaves the field after `left` more bytes are programmed."""

    image: CardImage
    left: int = 10_000
    sent: list[bytes] = field(default_factory=list)

    def held(self) -> Ntag21xChip:
        """Activated anew: nobody is authenticated."""
        self.sent.clear()
        chip = PagedChip(LAYOUTS[self.image.chip])

        def transceive(command: bytes) -> bytes:
            self.sent.append(command)
            data, offset, program = chip.answer(command, self.image.memory)
            self.image = self.image.programmed(offset, program[: self.left])
            self.left -= len(program)
            if program and self.left <= 0:
                raise ChipLost("pulled away")
            return data

        return Ntag21xChip(self.image.uid, transceive, lambda: True)

    def read(self, card: WristbandContext = CARD) -> tuple[Ntag21xChip, CardView]:
        chip = self.held()
        chip.select()
        chip.enter(card)
        return chip, read_card(chip.read_slots(), lambda key: [], card.mac_key)

    def tap(self, operation: Operation, amount_minor: int) -> WristbandRecord:
        """Perform the chip I/O of one tap."""
        chip, view = self.read()
        assert isinstance(view, BlankWristband | ValidWristband)
        current = view.record if isinstance(view, ValidWristband) else None
        record = next_record(
            current,
            operation,
            amount_minor,
            card=CARD.card,
            event=CARD.event,
            reader=key_id(BAR.public_key),
            currency=EUR,
            version=PACKED_VERSION,
        )
        sealed = seal(record, BAR, MAC_KEY)
        chip.write_slot(view.idle, sealed)
        assert chip.read_slot(view.idle) == sealed
        return record


@pytest.fixture(params=SMALL, ids=lambda chip: chip.value)
def band(request: pytest.FixtureRequest) -> Band:
    return Band(blank_image(b"serial 1", request.param))


def phone(band: Band, command: bytes) -> bytes:
    """Send commands as an unauthenticated phone would, applying any writes that the chip allows."""
    data, offset, program = PagedChip(LAYOUTS[band.image.chip]).answer(command, band.image.memory)
    band.image = band.image.programmed(offset, program)
    return data


def test_top_up_and_sale_send_exactly_the_commands_of_the_timing_model(band: Band) -> None:
    chip = band.held()
    assert (chip.capacity, chip.seal_kind) == (MAC_RECORD_BYTES, SealKind.MAC)
    layout = LAYOUTS[band.image.chip]
    for operation, amount, is_first in ((Operation.TOP_UP, 2000, True), (Operation.SALE, 650, False)):
        band.tap(operation, amount)
        reckoned = [command for _, command in tap_commands(layout, is_first=is_first)]
        assert [(one[0], len(one)) for one in band.sent] == [(one[0], len(one)) for one in reckoned]
    _, view = band.read()
    assert isinstance(view, ValidWristband) and (view.record.seq, view.record.balance) == (2, 1350)


def test_phone_reads_its_link_and_may_change_it_but_not_the_money(band: Band) -> None:
    before = band.image.memory
    band.tap(Operation.TOP_UP, 2000)
    layout = LAYOUTS[band.image.chip]
    assert band.image.memory[: layout.first * PAGE_BYTES] == before[: layout.first * PAGE_BYTES]
    assert phone(band, bytes([FAST_READ, 0, 5]))[12:20].hex() in {
        f"e110{size}000300fe00" for size in ("12", "3e", "6d")
    }
    assert phone(band, bytes([WRITE, 4]) + b"link") != NAK
    held = band.image.memory
    for page in range(layout.first, layout.last + 1):
        assert phone(band, bytes([WRITE, page]) + b"mine") == NAK
    assert band.image.memory == held
    secret = phone(band, bytes([FAST_READ, layout.config + 2, layout.config + 3]))
    assert secret == bytes(8), "the password is not readable"


@pytest.mark.proves("S1.17")
@pytest.mark.parametrize("operation", [Operation.TOP_UP, Operation.SALE])
def test_tap_torn_at_any_byte_leaves_a_wristband_that_any_reader_of_the_event_can_go_on_with(
    band: Band, operation: Operation
) -> None:
    """The first tap sets the password too: 12 bytes more that may be torn."""
    is_first = operation is Operation.TOP_UP
    if not is_first:
        band.tap(Operation.TOP_UP, 2000)
    whole = band.image
    for count in range(1, (36 if is_first else 24) + 1):
        torn = Band(whole, left=count)
        with pytest.raises(ChipLost):
            torn.tap(operation, 650)
        torn.left = 10_000
        _, view = torn.read()
        balance = view.record.balance if isinstance(view, ValidWristband) else 0
        assert balance in ({0, 650} if is_first else {2000, 1350})
        torn.tap(Operation.TOP_UP, 100)
        _, again = torn.read()
        assert isinstance(again, ValidWristband) and again.record.balance == balance + 100


@pytest.mark.parametrize(
    "config", [bytes(4), b"\xff" * 4, b"\x00\x00\x00\xff", b"\x04\x00\x00\x28", b"\x04\x00\x00\xd0"]
)
def test_torn_protection_page_is_repaired_by_the_next_write(band: Band, config: bytes) -> None:
    """The contents of a torn page are undefined."""
    band.tap(Operation.TOP_UP, 2000)
    layout = LAYOUTS[band.image.chip]
    band.image = band.image.programmed(layout.config * PAGE_BYTES, config)
    band.tap(Operation.SALE, 650)
    assert band.image.memory[layout.config * PAGE_BYTES :][:PAGE_BYTES] == bytes([0x04, 0, 0, layout.first])


def test_wristband_of_another_event_is_turned_away_when_it_is_read(band: Band) -> None:
    band.tap(Operation.TOP_UP, 2000)
    with pytest.raises(ChipRefused, match="another event, or a copy"):
        band.read(WristbandContext(CARD.card, CARD.event, b"x" * 16))


def test_clone_without_the_password_acknowledge_is_rejected(band: Band) -> None:
    """A clone with the same uid and readable memory still lacks the write-only password acknowledge."""
    band.tap(Operation.TOP_UP, 2000)
    layout = LAYOUTS[band.image.chip]
    copy = Band(band.image.programmed((layout.config + 2) * PAGE_BYTES, bytes(8)))
    with pytest.raises(ChipRefused, match="a copy"):
        copy.read()


def test_missing_mac_key_or_configuration_is_explained(band: Band) -> None:
    chip = band.held()
    chip.select()
    with pytest.raises(ChipRefused, match="no venue document yet"):
        chip.enter(None)
    with pytest.raises(ChipRefused, match="venue edit --allow-ntag"):
        chip.enter(WristbandContext(CARD.card, CARD.event, None))


@pytest.mark.parametrize(
    ("version", "said"),
    [
        ("0004030401000f03", "Ultralight AES"),
        ("0004030101000b03", "Ultralight EV1"),
        ("00", "not known"),
        ("", "not known"),
    ],
)
def test_other_chips_are_turned_away_by_name(version: str, said: str) -> None:
    with pytest.raises(ChipRefused, match=said):
        Ntag21xChip(b"uid", lambda command: bytes.fromhex(version), lambda: True).select()


def test_ntag_of_a_later_production_run_is_taken() -> None:
    chip = Ntag21xChip(b"uid", lambda command: bytes.fromhex("0004040201010f03"), lambda: True)
    assert chip.select().uid == b"uid"


@pytest.mark.parametrize(("is_there", "error"), [(True, ChipRefused), (False, ChipLost)])
def test_unresponsive_chip_is_distinguished_from_removed_chip(is_there: bool, error: type[Exception]) -> None:
    def transceive(command: bytes) -> bytes:
        raise ChipLost("nothing heard")

    with pytest.raises(error):
        Ntag21xChip(b"uid", transceive, lambda: is_there).select()


def test_worn_out_page_and_short_answer_are_refusals_not_crashes(band: Band) -> None:
    chip, _ = band.read()
    band.image = band.image.programmed(LAYOUTS[band.image.chip].config * PAGE_BYTES, bytes(4))
    with pytest.raises(ChipRefused, match="refuses to be written"):
        chip.write_slot(0, bytes(MAC_RECORD_BYTES))
    broken = Ntag21xChip(b"uid", lambda command: b"\x00", lambda: True)
    broken.enter(CARD)
    with pytest.raises(ChipRefused, match="answered 1 bytes"):
        broken.read_slots()


def test_hostile_commands_are_answered(band: Band) -> None:
    chip = PagedChip(LAYOUTS[band.image.chip])
    for command in (b"", b"\x60\x00", b"\x30\xff", b"\x3a\x05\x04", b"\xa2\x04", b"\xa2\x00mine", bytes([PWD_AUTH])):
        assert chip.answer(command, band.image.memory) == (NAK, 0, b"")
    assert len(chip.answer(b"\x30\x04", band.image.memory)[0]) == 16
