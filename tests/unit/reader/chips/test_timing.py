"""The chip timing model, checked against the data sheets, the air time budget and docs/spec/chips.md."""

from __future__ import annotations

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
