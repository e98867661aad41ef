"""A wristband's life cycle at a real reader: void, refund, reissue and payout."""

import json
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from tests.support.hardware.nfc_reader import band, bar, outcome, venue
from tests.support.manager_pin import manager_pin
from tests.support.processes.commands import STATUS
from tests.support.processes.deployment import Reader, create_office, enrol, load_bootstrap_bundle
from tests.support.processes.programs import Line, Program, run

__all__ = ["band", "bar", "venue"]


def pay(reader: Program, typed: str) -> Line:
    reader.type(typed)
    line = outcome(reader)
    assert line["event"] == "green", line
    return line


def present_for_balance(bar: Reader, reader: Program, band: Path) -> Program:
    """Present the wristband again, and wait for its balance."""
    wristband = bar.present_again(band)
    reader.until("balance")
    return wristband


@pytest.mark.proves("S1.20", "S2.16")
@pytest.mark.full
def test_every_operation_from_the_first_top_up_to_a_new_wristband(
    bar: Reader, band: Path, venue: Path, tmp_path: Path
) -> None:
    reader, pin = bar.start(), manager_pin(venue)
    bar.present(band)
    pay(reader, "topup 20.00")
    present_for_balance(bar, reader, band)
    pay(reader, "sale 6.50")
    assert pay(reader, "void")["balance_minor"] == 2000, "it is for this wristband only, so that it may stay"
    assert reader.request("cancel-last", "amber")["notice"] == "nothing_to_void"
    present_for_balance(bar, reader, band)
    pay(reader, "sale 4.00")
    present_for_balance(bar, reader, band)
    assert pay(reader, "refund 1.50")["balance_minor"] == 1750
    first = bar.present_again(band)
    seen = reader.until("balance")
    assert [(line["operation"], line["change_minor"]) for line in seen["lines"]] == [
        ("refund", 150),
        ("sale", -400),
        ("void", 650),
        ("sale", -650),
        ("top_up", 2000),
    ]
    first.kill()
    assert reader.request(f"reissue {seen['wristband']} override {pin}", "amber")["amount_minor"] == 1750
    bar.present(tmp_path / "new band")
    assert outcome(reader)["balance_minor"] == 1750
    second = present_for_balance(bar, reader, tmp_path / "new band")
    paid = pay(reader, f"payout override {pin}")
    assert (paid["amount_minor"], paid["balance_minor"]) == (1750, 0)
    second.kill()
    bar.present(band)
    assert reader.until("objection")["reason"] == "replaced"


@pytest.mark.full
def test_reissue_deducts_an_unreplicated_purchase_after_a_restart(tmp_path: Path, stack: ExitStack) -> None:
    office = create_office(tmp_path / "office")
    offline, till = Reader(enrol(office, "Bar F", "reader"), stack), Reader(enrol(office, "Till", "till"), stack)
    load_bootstrap_bundle(office, offline.directory)
    offline.start()
    till.start()
    till.tap("topup 50", "guest")
    till.present("guest")
    number = till.program.until("balance")["wristband"]
    till.remove_wristband()
    assert offline.tap("sale 15", "guest")["balance_minor"] == 3500

    reissue = f"reissue {number} override {manager_pin(office)}"
    assert till.request(reissue)["amount_minor"] == 5000, "the till knows no better yet"
    till.present("guest")
    assert till.program.until("red")["reason"] == "used_since"
    till.remove_wristband()
    till.program.kill()
    till.start()
    assert till.tap(reissue, "new")["balance_minor"] == 3500
    assert "has already been moved" in till.request(reissue)["staff"]


@pytest.mark.full
def test_mistakes_are_named_and_change_nothing(bar: Reader, band: Path) -> None:
    reader = bar.start()
    for typed, message in (
        ("reissue 0000-0000", "wristband 0000-0000 was not found"),
        ("reissue 12", "is not a wristband number"),
        ("correct", "tap the wristband without an order first"),
        ("payout 5", "type 'help' for a list"),
    ):
        reader.type(typed)
        assert message in str(reader.until("refused")["reason"])
    bar.present(band)
    reader.type("payout")
    assert outcome(reader)["reason"] == "no_balance_yet"


def stopped(bar: Reader) -> dict[str, Any]:
    """Return the `stopped` section of the device's status."""
    looked = run(STATUS, bar.directory, "--json")
    return json.loads(looked.stdout)["stopped"]


@pytest.mark.parametrize("ends", ["quit", "signal"])
@pytest.mark.full
def test_an_order_whose_wristband_never_came_back_is_listed(bar: Reader, band: Path, ends: str) -> None:
    reader = bar.start()
    bar.present(band)
    pay(reader, "topup 20.00")
    bar.present_again(band, "--tear-after", "50")
    reader.type("sale 6.50")
    while reader.until("amber")["notice"] != "hold_again":
        pass
    assert reader.request("status", "unfinished")["amount_minor"] == 650
    if ends == "quit":
        reader.type("quit")
    else:
        reader.process.terminate()
    assert reader.wait() == 0
    left = stopped(bar)
    assert (left["readers"], left["unfinished"]) == (1, 1)
    assert (left["named"][0]["operation"], left["named"][0]["amount"]) == ("sale", "EUR 6.50")
    assert "Unfinished at Bar" in run(STATUS, bar.directory).stdout
    again = bar.start()
    again.type("sale 1.00")
    bar.present(band)
    again.until("green", "red", "amber")
    again.kill()
