"""The chip timing model, checked against the data sheets, the air time budget and docs/spec/chips.md."""

from pathlib import Path

import pytest
from click.testing import CliRunner

from mesh.payments.entries.wristband_record import SIGNED_RECORD_BYTES
from reader.chips.ntag21x import PAGE_BYTES
from reader.chips.timing import ACK_US, Chip, chip_frame_us, command, reader_frame_us, whole_tap
from reader.cli_wristband import wristband

PRINTED_US = {
    "GET_VERSION": (1, 8, 283, 868),
    "READ": (2, 16, 368, 1548),
    "WRITE": (6, None, 708, 57),
}
"""NXP, NTAG213/215/216, rev. 3.2, figures of section 10: bytes sent and answered without CRC, time of either frame."""


@pytest.mark.parametrize("name", PRINTED_US)
def test_frames_last_as_long_as_the_data_sheet_prints(name):
    sent, received, request_us, response_us = PRINTED_US[name]
    assert round(reader_frame_us(sent + 2)) == request_us
    assert round(ACK_US if received is None else chip_frame_us(received + 2)) == response_us


def test_page_of_a_type_2_chip_takes_five_milliseconds_of_which_four_are_programming():
    page = command(Chip.NTAG215, b"\xa2\x76" + bytes(4))
    assert page.programming_us == 4110 and 4900 < page.total_us < 5100


CAPTURED_MS = [
    ("00A4040007D276000085010100", 0, 3),
    ("9071000005000300000000", 16, 5),
    ("90AF000020" + "00" * 33, 32, 6),
    ("90F500000902D480D07876BC086300", 18, 4),
    ("905F000019" + "00" * 26, 8, 9),
    ("90C4000029" + "00" * 42, 8, 13),
    ("906400000901F9610A50B26A809300", 9, 3),
    ("908D00000902000000020000000000", 0, 5),
    ("908D00005802000000510000" + "00" * 82, 0, 9),
    ("90AD0000070200000000010000", 256, 14),
]
"""Commands of the capture that test_ntag424_evidence.py names, their response bytes, and the time to the next one."""


@pytest.mark.parametrize(("apdu", "response_bytes", "captured_ms"), CAPTURED_MS)
def test_ntag424_at_424_kbit_would_take_as_long_as_the_captured_chip(apdu, response_bytes, captured_ms):
    sent = bytes.fromhex(apdu)
    chained = (response_bytes + 1) // 125  # Each further frame has a head and an acknowledgement, of 3 bytes each.
    frames_us = reader_frame_us(len(sent) + 3) + chip_frame_us(response_bytes + 5 + 6 * chained)
    modelled_us = 2000 + command(Chip.NTAG424, sent).total_us - frames_us * 3 / 4
    assert modelled_us / 1000 == pytest.approx(captured_ms, abs=1.2)  # Its resolution is 1 ms.


@pytest.mark.parametrize("chip", Chip)
def test_tap_fits_the_air_time_budget(chip):
    stages = whole_tap(chip)
    assert list(stages) == ["sense", "read", "write", "read_back"]
    assert sum(cost.total_us for cost in stages.values()) < 80_000


def test_password_of_a_blank_wristband_costs_its_first_tap_three_pages():
    once, later = (whole_tap(Chip.NTAG216, is_first=is_first)["write"] for is_first in (True, False))
    assert once.programming_us - later.programming_us == 3 * 4110


@pytest.mark.proves("B10")
def test_documented_timings_match_the_model():
    chapter = (Path(__file__).parents[4] / "docs/spec/chips.md").read_text(encoding="utf-8")
    assert CliRunner().invoke(wristband, ["times"]).output in chapter
    pages = -(-SIGNED_RECORD_BYTES // PAGE_BYTES)
    write_ms = pages * command(Chip.NTAG215, b"\xa2\x76" + bytes(4)).total_us / 1000
    assert f"{pages} pages, {write_ms:.0f} ms" in chapter
    for chip in Chip:
        ms = sum(cost.total_us for cost in whole_tap(chip).values()) / 1000
        assert f"| {ms:.0f} ms" in chapter
