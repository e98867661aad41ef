"""Joining and settlement with real processes in network namespaces, without IPv4 or without multicast."""

import re
import subprocess
import sys

import pytest

from gateway.upstreams.address_cache import LedgerAddressCache
from mesh.payments.service.status_socket import live_status
from tests.support.processes.commands import GATEWAY, JOIN, READER, SETTLEMENT, VENUE
from tests.support.processes.deployment import create_office, enrol
from tests.support.processes.programs import eventually, run_ok

pytestmark = pytest.mark.full

FIND_LEDGER = """
import pathlib, sys, trio
from gateway.office.payout_connections import find_ledger
print(trio.run(lambda: find_ledger(pathlib.Path(sys.argv[1]), None, mdns=True)))
"""
"""A process of its own: trio reuses the worker threads of earlier tests, which are in another namespace."""


@pytest.fixture
def office(tmp_path):
    return create_office(tmp_path / "event")


@pytest.fixture
def start(programs):
    def start_program(host, command, directory, *options):
        options += ("--device=none",) if command == READER else ()
        program = programs.enter_context(host.program(command, "run", "--dir", directory, "--json", *options))
        program.until("ready")
        return program

    return start_program


def settle_a_sale(bar, directory):
    """Return the address of the bar's only ledger."""
    bar.request("sale 5", "amber")
    bar.request("cash", "paid")

    def is_settled():
        logs = [log for log in live_status(directory)["own"]["logs"] if log["lane"] == "MONEY"]
        return logs and all(log["receipt_seq"] == log["head_seq"] for log in logs)

    eventually(is_settled)
    (upstream,) = live_status(directory)["upstreams"]
    return upstream["upstream"]


def test_bar_joins_and_settles_without_ipv4_and_then_restarts_without_multicast(place, start, office, tmp_path):
    laptop, board, home = place.host("laptop", "hall"), place.host("board", "hall"), tmp_path / "bar"
    for host in (laptop, board):
        host.lose_address()
    start(laptop, SETTLEMENT, enrol(office, "Ledger", "settlement"), "--listen=0.0.0.0:7443")
    (tmp_path / "list.csv").write_text("name,roles,zone\nBar,reader gateway,north\n", "utf-8")
    (code,) = re.findall(
        r"(?:\w{5}-){4}\w{5}", run_ok(VENUE, "enrol", "--from", tmp_path / "list.csv", "--venue", office)
    )
    with laptop.program(VENUE, "welcome", "--venue", office, "--json") as server:
        server.until("ready")
        run_ok("tests.support.processes.wrapper:enter", *board.namespace.inside, "--", JOIN, code, "--dir", home)
    bar = start(board, READER, home)
    bar.request("float 50", "drawer")
    assert settle_a_sale(bar, home) == "https://[fe80::1%eth0]:7443"
    found = subprocess.check_output([*board.namespace.inside, sys.executable, "-c", FIND_LEDGER, office], text=True)
    assert found == "https://[fe80::1%eth0]:7443\n"

    bar.kill()
    place.replace_interface(board, "hall")  # It gets another index, as it may after a reboot.
    place.block_multicast(board)
    bar = start(board, READER, home, "--no-mdns")
    assert settle_a_sale(bar, home) == "https://[fe80::1%eth0]:7443", "a saved address needs no discovery"
    bar.kill()
    assert settle_a_sale(start(board, READER, home), home) == "https://[fe80::1%eth0]:7443"


def test_ledger_in_a_gateway_stays_reachable_when_the_address_of_its_interface_expires(place, start, office):
    laptop, board = place.host("laptop", "hall"), place.host("board", "hall")
    gate, home = enrol(office, "Gate", "gateway", "settlement"), enrol(office, "Bar", "reader", "gateway")
    gateway = start(laptop, GATEWAY, gate, "--interface", laptop.address, "--no-heartbeats")  # Or the bar stands by.
    bar = start(board, READER, home)
    bar.request("float 50", "drawer")
    eventually(lambda: len(LedgerAddressCache(home).serials) == 2)
    laptop.lose_address()
    eventually(lambda: [one["upstream"] for one in live_status(home)["upstreams"]] == ["https://[fe80::1%eth0]:7443"])
    settle_a_sale(bar, home)
    assert {saved.host for saved in LedgerAddressCache(home).serials} == {laptop.address, "fe80::1%eth0"}
    assert gateway.request("status", "status")["reached"]
