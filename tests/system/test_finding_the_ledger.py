"""Gateways without an `upstream` setting: with their own ledger, with an address from the office, and with mDNS."""

import shutil
import signal
import socket
from contextlib import closing
from functools import partial

import pytest
import trio

from gateway.office.pages.this_computer import _begin_epoch
from gateway.office.payout_connections import find_ledger
from gateway.upstreams.announcements import ledger_service_info
from mesh.office.payouts.runs import PayoutRefused
from mesh.payments.service.status_socket import live_status
from mesh.shell.identity.keys import load_identity
from mesh.shell.net.interfaces import own_addresses
from mesh.shell.net.mdns import open_mdns, register
from tests.support.processes.commands import GATEWAY, SETTLEMENT, TAPMESH, VENUE
from tests.support.processes.deployment import (
    HOST,
    LOCAL_OPTIONS,
    Reader,
    create_office,
    enrol,
    ledger_report,
    peer_option,
    port_of,
    start_settlement,
    stop,
)
from tests.support.processes.programs import Program, eventually, run, run_ok

pytestmark = pytest.mark.full
MDNS = ("--mdns", "--interface", HOST)
OWN_LEDGER = ("--ledger-listen", f"{HOST}:0")


def start_gateway(stack, directory, *options):
    return stack.enter_context(Program(GATEWAY, "run", "--dir", directory, *LOCAL_OPTIONS, *options))


def settle(bar, order):
    """Tap, and wait until the bar itself has the acknowledgement."""
    assert bar.tap(order)["event"] == "green"

    def is_acknowledged():
        logs = [log for log in live_status(bar.directory)["own"]["logs"] if log["lane"] == "MONEY"]
        return logs and all(log["receipt_seq"] == log["head_seq"] for log in logs)

    eventually(is_acknowledged)


def sales_minor(directory):
    return -ledger_report(directory)["accounts"]["venue_sales"]


@pytest.mark.journey
def test_one_device_is_gateway_and_ledger_through_a_power_cut_and_a_restore(tmp_path, stack):
    office = create_office(tmp_path / "event")
    edited = run_ok(VENUE, "edit", "--venue", office, "--ledger", f"{HOST}:1")  # The gateway's own ledger goes first.
    assert "WARNING: this office does not reach the ledger" in edited
    both, directory = enrol(office, "Gate", "gateway", "settlement"), tmp_path / "bar"
    roles = ("--role=reader", "--role=till")
    run_ok(VENUE, "enrol", "Käsebar", *roles, "--zone=north", "--venue", office, "--device", directory)
    bar = Reader(directory, stack)
    gateway = start_gateway(stack, both, *OWN_LEDGER)
    restart = (*OWN_LEDGER, "--listen", f"{HOST}:{port_of(gateway)}")
    bar.start(peer_option(gateway))
    settle(bar, "topup 20")
    run_ok(SETTLEMENT, "backup", tmp_path / "backup.db", "--dir", both)
    settle(bar, "sale 6.50")
    status = run_ok(TAPMESH, "status", "--dir", both)
    assert "Settlement service: running" in status and "Upstream: " in status and "WARNING" not in status

    gateway.kill()
    for file in both.glob("settlement.db*"):
        file.unlink()
    shutil.copy(tmp_path / "backup.db", both / "settlement.db")
    gateway = start_gateway(stack, both, *restart)
    settle(bar, "sale 3")
    assert sales_minor(both) == 950

    bar.request("close", "closed")
    run_ok(TAPMESH, "night", "--dir", both, "--wait", "60")
    run_ok(TAPMESH, "night", "close", "--dir", both, "--out", tmp_path / "night-1.zip")
    assert "is valid" in run_ok(TAPMESH, "night", "verify", tmp_path / "night-1.zip", "--root", both / "root.pem")
    stop(gateway)
    assert "the ledger matches its entries" in run_ok(SETTLEMENT, "verify", "--dir", both)


def test_night_report_says_that_a_ledger_restored_twice_settles_nothing(tmp_path, stack):
    office = create_office(tmp_path / "event")
    original, bar = (
        enrol(office, "Gate", "gateway", "settlement"),
        Reader(enrol(office, "Bar", "reader", "till"), stack),
    )
    gateway = start_gateway(stack, original, *OWN_LEDGER)
    bar.start(peer_option(gateway))
    settle(bar, "topup 20")
    stop(gateway)
    copy = shutil.copytree(original, tmp_path / "copy")
    options = (*OWN_LEDGER, peer_option(bar.program))
    survivor = start_gateway(stack, original, *options)
    for _ in range(2):  # The survivor takes its place back once, and then refuses to.
        settle(bar, "sale 1")
        survivor.process.send_signal(signal.SIGSTOP)  # As in a partition.
        trio.run(_begin_epoch, copy)
        gateway = start_gateway(stack, copy, *options)
        settle(bar, "sale 2")
        stop(gateway)
        survivor.process.send_signal(signal.SIGCONT)

    def is_reported():
        return "do not count as settled" in " ".join(run(TAPMESH, "night", "--dir", bar.directory).stdout.split())

    eventually(is_reported)
    stop(survivor)
    start_gateway(stack, original, *options)
    settle(bar, "sale 4")
    eventually(lambda: not is_reported())


def test_gateway_finds_a_late_ledger_among_false_announcements_and_follows_it(tmp_path, stack):
    office, other_office = create_office(tmp_path / "event"), create_office(tmp_path / "other")
    ledger, gate = enrol(office, "Ledger", "settlement"), enrol(office, "Gate", "gateway")
    bar = Reader(enrol(office, "Bar", "reader", "till"), stack)
    foreign = stack.enter_context(start_settlement(enrol(other_office, "Foreign", "settlement"), *MDNS))
    gateway = start_gateway(stack, gate, *MDNS)
    bar.start(peer_option(gateway))
    silent = stack.enter_context(socket.create_server((HOST, 0)))
    zeroconf = stack.enter_context(closing(open_mdns(own_addresses([HOST]))))
    venue = load_identity(gate).root.venue_id.hex()[:16]
    for port in (silent.getsockname()[1], port_of(foreign), port_of(bar.program)):
        register(zeroconf, ledger_service_info(f"{venue}-{port}", [socket.inet_aton(HOST)], port))
    assert "no ledger was found" in gateway.until("warning")["text"]
    assert "no ledger was found" in run_ok(TAPMESH, "status", "--dir", gate)
    assert "Gate has found no ledger" in run(TAPMESH, "night", "--dir", gate, "--json").stdout

    for order in ("topup 20", "sale 4"):
        with start_settlement(ledger, *MDNS) as service:
            assert gateway.until("ledger")["address"] == service.until("ready")["address"]
            settle(bar, order)
            assert str(trio.run(partial(find_ledger, office, HOST, mdns=True))) == service.first("ready")["address"]
    assert sales_minor(ledger) == 400
    status = live_status(gate)
    assert len(status["upstreams"]) == 1 and not status["warnings"] and not status["faults"]
    assert not [line for line in gateway.seen if line["event"] == "ledger"][2:]


@pytest.mark.soak
def test_gateway_feeds_every_ledger_until_one_is_revoked_and_the_office_finds_the_other(tmp_path, stack):
    office = create_office(tmp_path / "event")
    ledgers = [enrol(office, name, "settlement") for name in ("Old", "New")]
    bar = Reader(enrol(office, "Bar", "reader", "till", "gateway"), stack)
    old, new = (stack.enter_context(start_settlement(ledger, *MDNS)) for ledger in ledgers)
    addresses = [service.first("ready")["address"] for service in (old, new)]
    bar.start(*MDNS)
    eventually(lambda: len(live_status(bar.directory)["upstreams"]) == 2)
    settle(bar, "topup 20")
    eventually(lambda: all(ledger_report(ledger)["accounts"]["top_up_cash"] == 2000 for ledger in ledgers))
    with pytest.raises(PayoutRefused, match="several ledgers"):
        trio.run(partial(find_ledger, office, HOST, mdns=True))

    run_ok(VENUE, "revoke", "Old", "--venue", office)
    run_ok(VENUE, "publish", "--venue", office, "--no-mdns", "--interface", HOST, peer_option(bar.program))
    settle(bar, "sale 4")
    eventually(lambda: [one["upstream"] for one in live_status(bar.directory)["upstreams"]] == addresses[1:])
    assert sales_minor(ledgers[1]) == 400
    assert str(trio.run(partial(find_ledger, office, HOST, mdns=True))) == addresses[1]


def test_running_gateway_follows_the_address_in_the_venue_configuration(tmp_path, stack):
    office = create_office(tmp_path / "event")
    ledger, gate = enrol(office, "Ledger", "settlement"), enrol(office, "Bar", "reader", "till", "gateway")
    bar = Reader(gate, stack)
    bar.start()
    assert "no ledger was found" in bar.program.first("warning")["text"]
    for order in ("topup 20", "sale 4"):
        with start_settlement(ledger) as service:
            assert "WARNING" not in run_ok(VENUE, "edit", "--venue", office, "--ledger", f"{HOST}:{port_of(service)}")
            run_ok(VENUE, "publish", "--venue", office, "--no-mdns", "--interface", HOST, peer_option(bar.program))
            settle(bar, order)
    assert sales_minor(ledger) == 400
