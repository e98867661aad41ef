"""A wristband past its offline limit, with the real programs: reader, gateway and settlement service over loopback."""

from __future__ import annotations

from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.programs import Line, Program, run_ok
from tests.system.commands import VENUE
from tests.system.deployment import (
    Reader,
    create_office,
    enrol,
    load_bootstrap_bundle,
    peer_option,
    port_of,
    start_gateway,
    start_settlement,
)


@pytest.fixture
def reader(tmp_path: Path, stack: ExitStack) -> Reader:
    """A reader and till in a venue with an offline ceiling of 5.00."""
    office = create_office(tmp_path / "event")
    run_ok(VENUE, "limits", "--venue", office, "--ceiling", "5")
    bar, gateway = enrol(office, "bar", "reader", "till"), enrol(office, "gateway", "gateway")
    enrol(office, "settlement", "settlement")
    load_bootstrap_bundle(office, bar, gateway)
    return Reader(bar, stack)


def start_uplink(reader: Reader) -> Program:
    """Start the venue's settlement service and gateway, and return the gateway."""
    service = reader.stack.enter_context(start_settlement(reader.directory.with_name("settlement")))
    return reader.stack.enter_context(start_gateway(reader.directory.with_name("gateway"), port_of(service)))


def order(bar: Program, text: str) -> Line:
    bar.type(text)
    return outcome(bar)


def outcome(bar: Program) -> Line:
    """Return the next event that ends an order or concerns an online check."""
    while True:
        line = bar.until("green", "red", "amber")
        if line["event"] != "amber" or line["notice"].startswith("check"):
            return line


@pytest.mark.proves("S1.7")
@pytest.mark.full
def test_online_check_authorises_a_sale_over_the_ceiling(reader: Reader) -> None:
    gateway = start_uplink(reader)
    bar = reader.start(peer_option(gateway))
    bar.until("met")
    reader.present()
    assert order(bar, "topup 20.00")["event"] == "green"
    reader.present_again()
    waiting = order(bar, "sale 6.50")
    assert (waiting["event"], waiting["notice"], waiting["amount_minor"]) == ("amber", "check_needed", 650)
    assert outcome(bar)["notice"] == "check_answered"
    green = outcome(bar)  # the wristband was left where it is
    assert (green["event"], green["balance_minor"], green["tap_id"]) == ("green", 1350, waiting["tap_id"])
    assert gateway.first("checks")["answers"] == 1

    gateway.kill()
    bar.until("parted")
    reader.present_again()
    red = order(bar, "sale 6.50")
    assert (red["event"], red["reason"]) == ("red", "check_unanswered")
    assert "cannot be reached now" in red["staff"] and "Nothing was charged" in red["staff"]


@pytest.mark.proves("S1.7")
@pytest.mark.full
def test_an_answer_that_came_while_the_reader_was_off_is_used_after_its_restart(reader: Reader) -> None:
    bar = reader.start()
    reader.present()
    assert order(bar, "topup 20.00")["event"] == "green"
    reader.present_again()
    assert order(bar, "sale 6.50")["reason"] == "check_unanswered"
    bar.kill()
    gateway = start_uplink(reader)
    bar = reader.start(peer_option(gateway))
    gateway.first("checks")
    line = order(bar, "sale 6.50")
    while line["event"] == "amber":
        line = outcome(bar)
    assert (line["event"], line["balance_minor"]) == ("green", 1350)
