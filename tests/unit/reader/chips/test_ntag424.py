"""The NTAG 424 DNA model against its data sheet, and the ISO-DEP profile against that model."""

from __future__ import annotations

from dataclasses import dataclass, field

import pytest

from mesh.core.kinds import Operation, Role
from mesh.entries.wristband_record import SIGNED_RECORD_BYTES, WristbandRecord, key_id
from reader.card import BlankWristband, CardView, ValidWristband, next_record, read_card, seal
from reader.chips.emulator import activate_chip
from reader.chips.image import CardImage, blank_image
from reader.chips.iso_dep import IsoDepChip, tap_commands
from reader.chips.ntag424_memory import Ntag424
from reader.chips.profile import ChipIdentity, ChipLost, ChipRefused
from reader.chips.timing import Chip
from tests.counter import EUR
from tests.factory import Venue

BAR = Venue("NTAG 424").device("bar", Role.READER, Role.TILL)
CARD, EVENT = b"\x11" * 8, b"\x22" * 4

APPLICATION, NDEF = "00a4040007d276000085010100", "00a4000c02e104"
CAPABILITIES, PROPRIETARY = "00a4000c02e103", "00a4000c02e105"


@pytest.mark.parametrize(
    ("commands", "said"),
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
        ([APPLICATION, NDEF, "00b000fe10"], "00009000"),  # no more than there is
        ([APPLICATION, NDEF, "00b0010001"], "6a86"),
        ([APPLICATION, NDEF, "00b00000"], "6700"),
        ([APPLICATION, NDEF, "00d600000200"], "6700"),
        ([APPLICATION, NDEF, "00d600ff020000"], "6985"),
        ([APPLICATION, NDEF, "00d600ff0100"], "9000"),
        ([APPLICATION, NDEF, "00a4040008f05441504d45534800", "00b0000001"], "009000"),  # what was selected stays so
        ([APPLICATION, NDEF, APPLICATION, "00b0000001"], "6985"),
        ([APPLICATION, NDEF, "00a4000c023f00", "00b0000001"], "6985"),
        (["80b0000001"], "6e00"),
        (["00c0000001"], "6d00"),
        (["00a4"], "6700"),
    ],
)
def test_chip_answers_as_its_data_sheet_says(commands: list[str], said: str) -> None:
    chip = Ntag424()
    answers = [chip.answer(bytes.fromhex(command), bytes(256)).data.hex() for command in commands]
    assert answers[-1] == said


@dataclass
class Band:
    """An emulated wristband that leaves the field after `left` more bytes are programmed."""

    image: CardImage
    left: int = 10_000
    sent: list[bytes] = field(default_factory=list)

    def read(self) -> tuple[IsoDepChip, CardView]:
        """Activated anew."""
        self.sent.clear()
        ask = activate_chip(self.image)

        def transceive(command: bytes) -> bytes:
            self.sent.append(command)
            said = ask(command, self.image.memory)
            self.image = self.image.programmed(said.offset, said.program[: self.left])
            self.left -= len(said.program)
            if said.program and self.left <= 0:
                raise ChipLost("pulled away")
            return said.data

        chip = IsoDepChip(self.image.uid, transceive)
        assert chip.select() == ChipIdentity(self.image.uid, b"")
        return chip, read_card(chip.read_slots(), lambda key: [BAR.public_key], None)

    def tap(self, operation: Operation, amount_minor: int) -> WristbandRecord:
        """Perform the chip I/O of one tap."""
        chip, view = self.read()
        assert isinstance(view, BlankWristband | ValidWristband)
        current = view.record if isinstance(view, ValidWristband) else None
        reader = key_id(BAR.public_key)
        record = next_record(current, operation, amount_minor, card=CARD, event=EVENT, reader=reader, currency=EUR)
        if view.is_torn:
            chip.write_slot(view.idle, bytes(SIGNED_RECORD_BYTES))
        sealed = seal(record, BAR)
        chip.write_slot(view.idle, sealed)
        assert chip.read_slot(view.idle) == sealed
        return record


@pytest.fixture
def band() -> Band:
    return Band(blank_image(b"serial 1", Chip.NTAG424))


def test_top_up_and_sale_send_exactly_the_commands_of_the_timing_model(band: Band) -> None:
    reckoned = [command for _, command in tap_commands(is_type_4=True)]
    for operation, amount in ((Operation.TOP_UP, 2000), (Operation.SALE, 650)):
        band.tap(operation, amount)
        assert [(one[:2], len(one)) for one in band.sent] == [(one[:2], len(one)) for one in reckoned]
    _, view = band.read()
    assert isinstance(view, ValidWristband) and (view.record.seq, view.record.balance) == (2, 1350)


def test_short_link_that_a_phone_wrote_and_the_money_leave_each_other_alone(band: Band) -> None:
    link = bytes.fromhex("0010d1010c5504") + b"example.org"
    band.tap(Operation.TOP_UP, 2000)
    band.image = band.image.programmed(0, link)
    band.tap(Operation.SALE, 650)
    _, view = band.read()
    assert isinstance(view, ValidWristband) and view.record.balance == 1350
    assert band.image.memory.startswith(link)


@pytest.mark.proves("S1.17")
@pytest.mark.parametrize("operation", [Operation.TOP_UP, Operation.SALE])
def test_tap_torn_at_any_byte_leaves_a_wristband_that_any_reader_can_go_on_with(
    band: Band, operation: Operation
) -> None:
    is_first = operation is Operation.TOP_UP
    if not is_first:
        band.tap(Operation.TOP_UP, 2000)
    whole = band.image
    for count in range(1, SIGNED_RECORD_BYTES + 1):
        torn = Band(whole, left=count)
        with pytest.raises(ChipLost):
            torn.tap(operation, 650)
        torn.left = 10_000
        _, view = torn.read()
        balance = view.record.balance if isinstance(view, ValidWristband) else 0
        old, new = (0, 650) if is_first else (2000, 1350)
        assert balance in ({new} if count == SIGNED_RECORD_BYTES else {old, new})
        torn.tap(Operation.TOP_UP, 100)
        _, again = torn.read()
        assert isinstance(again, ValidWristband) and again.record.balance == balance + 100


def test_chip_with_random_uid_is_rejected(band: Band) -> None:
    """In random ID mode the chip has no stable identifier that is readable without a key."""
    ask = activate_chip(band.image)
    with pytest.raises(ChipRefused, match="another number at each tap"):
        IsoDepChip(b"", lambda command: ask(command, band.image.memory).data).select()
