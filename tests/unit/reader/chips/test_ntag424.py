"""The NTAG 424 DNA model against its data sheet, and the ISO-DEP profile against that model."""

from __future__ import annotations

import pytest

from mesh.core.kinds import Operation
from reader.card import ValidWristband
from reader.chips.emulator import activate_chip
from reader.chips.image import blank_image
from reader.chips.iso_dep import IsoDepChip, tap_commands
from reader.chips.ntag424_memory import Ntag424
from reader.chips.profile import ChipRefused
from reader.chips.timing import Chip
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
    modelled = [command for _, command in tap_commands(is_type_4=True)]
    for operation, amount in ((Operation.TOP_UP, 2000), (Operation.SALE, 650)):
        band.tap(operation, amount)
        assert [(frame[:2], len(frame)) for frame in band.sent] == [(frame[:2], len(frame)) for frame in modelled]
    _, view = band.read()
    assert isinstance(view, ValidWristband) and (view.record.seq, view.record.balance) == (2, 1350)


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
        IsoDepChip(b"", lambda command: execute(command, band.image.memory).data).select()
