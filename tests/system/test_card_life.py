"""The life of a wristband at a real reader: taken back, refunded, paid out, lost and replaced; by what staff types."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from tests.programs import Line, Program, run
from tests.system.test_nfc_reader import Bar, band, bar, outcome, venue
from tests.system.wristbands import until_gone

__all__ = ["band", "bar", "venue"]


def done(reader: Program, typed: str) -> Line:
    reader.type(typed)
    line = outcome(reader)
    assert line["event"] == "green", line
    return line


def held_again(bar: Bar, reader: Program, band: Path) -> Program:
    """A wristband that has paid leaves the reader once before it pays again."""
    bar.running[-1].kill()
    until_gone(reader)
    held = bar.wristband(band)
    reader.until("balance")
    return held


@pytest.mark.proves("S1.20", "S2.16")
@pytest.mark.full
def test_every_operation_from_the_first_top_up_to_a_new_wristband(bar: Bar, band: Path, tmp_path: Path) -> None:
    reader = bar.reader()
    bar.wristband(band)
    done(reader, "topup 20.00")
    held_again(bar, reader, band)
    done(reader, "sale 6.50")
    assert done(reader, "void")["balance_minor"] == 2000, "it is for this wristband only, so that it may stay"
    reader.type("cancel-last")
    assert reader.until("amber")["notice"] == "nothing_to_void"
    held_again(bar, reader, band)
    done(reader, "sale 4.00")
    held_again(bar, reader, band)
    assert done(reader, "refund 1.50")["balance_minor"] == 1750
    bar.running[-1].kill()
    until_gone(reader)
    first = bar.wristband(band)
    seen = reader.until("balance")
    assert [(line["operation"], line["change_minor"]) for line in seen["lines"]] == [
        ("refund", 150),
        ("sale", -400),
        ("void", 650),
        ("sale", -650),
        ("top_up", 2000),
    ]
    first.kill()
    reader.type(f"reissue {seen['wristband']}")
    assert reader.until("amber")["amount_minor"] == 1750
    bar.wristband(tmp_path / "new band")
    assert outcome(reader)["balance_minor"] == 1750
    second = held_again(bar, reader, tmp_path / "new band")
    paid = done(reader, "payout")
    assert (paid["amount_minor"], paid["balance_minor"]) == (1750, 0)
    second.kill()
    bar.wristband(band)
    assert reader.until("objection")["reason"] == "replaced"


@pytest.mark.full
def test_mistakes_are_named_and_change_nothing(bar: Bar, band: Path) -> None:
    reader = bar.reader()
    for typed, said in (
        ("reissue 0000-0000", "no wristband 0000-0000 is known here"),
        ("reissue 12", "is no wristband's number"),
        ("correct", "hold the wristband to this till first"),
        ("payout 5", "there are sale 6.50, cancel, void and help"),
    ):
        reader.type(typed)
        assert said in str(reader.until("refused")["reason"])
    bar.wristband(band)
    reader.type("payout")
    assert outcome(reader)["reason"] == "no_balance_yet"


def stopped(bar: Bar) -> dict[str, Any]:
    """What its files say of readers that stopped."""
    looked = run("mesh.commands.status:status", bar.directory, "--json")
    found: dict[str, Any] = json.loads(looked.stdout)["stopped"]
    return found


@pytest.mark.parametrize("ends", ["quit", "signal"])
@pytest.mark.full
def test_an_order_whose_wristband_never_came_back_is_listed(bar: Bar, band: Path, ends: str) -> None:
    reader = bar.reader()
    whole = bar.wristband(band)
    done(reader, "topup 20.00")
    whole.kill()
    until_gone(reader)
    bar.wristband(band, "--tear-after", "50")
    reader.type("sale 6.50")
    while reader.until("amber")["notice"] != "hold_again":
        pass
    reader.type("status")
    assert reader.until("unfinished")["amount_minor"] == 650
    if ends == "quit":
        reader.type("quit")
    else:
        reader.process.terminate()
    assert reader.wait() == 0
    left = stopped(bar)
    assert (left["readers"], left["unfinished"]) == (1, 1)
    assert (left["named"][0]["operation"], left["named"][0]["amount"]) == ("sale", "EUR 6.50")
    assert "unfinished at Bar" in run("mesh.commands.status:status", bar.directory).stdout
    again = bar.reader()
    again.type("sale 1.00")
    bar.wristband(band)
    again.until("green", "red", "amber")
    again.kill()
