"""A wristband past its offline limit, with the real programs: reader, gateway and settlement service over loopback."""

import json
import signal
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.processes.commands import VENUE
from tests.support.processes.deployment import (
    Reader,
    create_office,
    enrol,
    load_bootstrap_bundle,
    peer_option,
    port_of,
    start_gateway,
    start_settlement,
)
from tests.support.processes.programs import Line, Program, eventually, run_ok
from tests.support.wording import Effect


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
    assert "there is no connection" in red["staff"] and Effect.NOTHING_CHARGED in red["staff"]
    eventually(lambda: bar.request("status", "status")["connection"] == "no_network")


@pytest.mark.proves("S1.7")
@pytest.mark.full
def test_guest_who_was_declined_offline_pays_after_a_restart_with_a_network(reader: Reader) -> None:
    bar = reader.start()
    reader.present()
    assert order(bar, "topup 20.00")["event"] == "green"
    reader.present_again()
    assert order(bar, "sale 6.50")["reason"] == "check_unanswered"
    bar.kill()
    gateway = start_uplink(reader)
    bar = reader.start(peer_option(gateway))
    gateway.first("checks")
    reader.present_again()  # After a restart, the reader cannot tell whether it has just paid.
    line = order(bar, "sale 6.50")
    while line["event"] == "amber":
        line = outcome(bar)
    assert (line["event"], line["balance_minor"]) == ("green", 1350)


@pytest.mark.full
def test_approval_of_a_failed_reader_is_released_by_a_manager_or_by_its_restart(reader: Reader) -> None:
    service = reader.stack.enter_context(start_settlement(reader.directory.with_name("settlement")))
    gateway = reader.stack.enter_context(start_gateway(reader.directory.with_name("gateway"), port_of(service)))
    office = ("--venue", reader.directory.with_name("event"), "--no-mdns", "--interface", "127.0.0.1", "--json")

    def manage(*words: str) -> dict:
        return json.loads(run_ok(VENUE, *words, *office, peer_option(gateway)))

    def fail_with_an_approval(bar: Program) -> None:
        reader.present_again()
        service.process.send_signal(signal.SIGSTOP)  # The guest must have left when the approval arrives.
        assert order(bar, "payout")["notice"] == "check_needed"
        reader.wristband.kill()
        service.process.send_signal(signal.SIGCONT)
        while outcome(bar)["notice"] != "check_answered":
            pass
        bar.kill()

    bar = reader.start(peer_option(gateway))
    bar.until("met")
    reader.present()
    assert order(bar, "topup 20.00")["event"] == "green"
    fail_with_an_approval(bar)
    (approval,) = manage("approvals")["approvals"]
    assert (approval["device"], approval["amount_minor"]) == ("bar", 2000)
    assert manage("release", "--device", "bar")["released"] == [approval]
    assert manage("release", approval["number"])["released"] == []

    bar = reader.start(peer_option(gateway))
    bar.until("met")
    fail_with_an_approval(bar)
    assert len(manage("approvals")["approvals"]) == 1
    bar = reader.start(peer_option(gateway))
    bar.until("met")
    reader.present_again()
    line = order(bar, "payout")
    while line["event"] == "amber":
        line = outcome(bar)
    assert (line["event"], line["amount_minor"]) == ("green", 2000)
