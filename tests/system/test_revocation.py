"""Revocation of running devices, with real office commands and a settlement service."""

import json
from contextlib import ExitStack
from pathlib import Path

import pytest

from mesh.core.kinds import Kind, Role
from tests.support.devices.office import write_office
from tests.support.factory import LogWriter, Wristband
from tests.support.processes.commands import DEVICE, DOCTOR, GATEWAY, LOG, NODE, TAPMESH, VENUE
from tests.support.processes.deployment import ledger_report, start_settlement
from tests.support.processes.nodes import (
    LOOPBACK,
    NO_HEARTBEATS,
    Enrolled,
    own_venue,
    status,
    stop,
    until_linked,
    until_note,
    until_stored,
)
from tests.support.processes.programs import Line, Program, run, run_ok, unwrap


class Night:
    """Two bars and an office. Bar A sells for 6.50 and 7.00 to a wristband that bar B issued with 50.00."""

    def __init__(self, directory: Path) -> None:
        venue = own_venue()
        self.directory = directory
        self.a = Enrolled(venue, directory, "bar A", Role.READER)
        self.b = Enrolled(venue, directory, "bar B", Role.READER, Role.TILL)
        self.gateway = Enrolled(venue, directory, "gateway", Role.GATEWAY)
        self.settlement = Enrolled(venue, directory, "settlement", Role.SETTLEMENT)
        devices = (self.a, self.b, self.gateway, self.settlement)
        self.band = Wristband(venue, 1)
        write_office(venue, directory / "event", *(enrolled.device for enrolled in devices))
        issued = self.band.issue(LogWriter(self.b.device), 5000)
        sold = [self.band.sell(LogWriter(self.a.device), amount) for amount in (650, 700)]
        self.b.append((Kind.TAP, issued.encode()))
        self.a.append(*((Kind.TAP, tap.encode()) for tap in sold))
        (self.log_of_a,) = self.a.logs()

    def office(self) -> Program:
        return Program(
            NODE,
            "run",
            "--dir",
            self.directory / "event" / "manager",
            "--zone",
            "north",
            "--json",
            NO_HEARTBEATS,
            *LOOPBACK,
        )

    def revoke(self, *arguments: str | Path) -> str:
        return unwrap(run_ok(VENUE, "revoke", "bar A", "--venue", self.directory / "event", *arguments))

    def forward(self, address: str) -> Program:
        options = ("--dir", self.gateway.directory, "--zone", "north", "--json", *LOOPBACK)
        return Program(GATEWAY, "run", *options, "--upstream", address)

    def until_posted(self, service: Program, **accounts: int) -> Line:
        """Wait until the ledger has these balances."""
        while True:
            service.until("batch")
            report: Line = ledger_report(self.settlement.directory)
            if {name: report["accounts"][name] for name in accounts} == accounts:
                return report


@pytest.mark.proves("M7")
@pytest.mark.quick
def test_revoked_reader_is_disconnected_at_once_and_its_sales_settle(tmp_path: Path) -> None:
    night = Night(tmp_path)
    with ExitStack() as stack:
        a, b = stack.enter_context(night.a.node()), stack.enter_context(night.b.node())
        office = stack.enter_context(night.office())
        until_stored(office, 5)
        until_linked(b, "bar A")
        stop([office])
        output = night.revoke("--cut", f"{night.log_of_a[:8]}:1")
        assert "1 x sale (700 minor units) will no longer count" in output
        office = stack.enter_context(night.office())
        heard = b.until("revoked")
        assert (heard["device"], heard["number"], heard["own"]) == ("bar A", 1, False)
        while (parted := b.until("parted"))["peer"] == "office":
            pass  # The restarted office may lose a link first, as when both sides have dialled.
        assert (parted["peer"], "revoked" in parted["reason"]) == ("bar A", True)
        while "was revoked" not in str(a.until("parted", "note")):
            pass
        until_note(b, "cannot connect to bar A", "revoked")
        assert "bar A" not in status(b)["links"]
        assert status(b)["revoked"] == ["bar A"]
        warnings = json.loads(run(TAPMESH, "status", "--dir", night.a.directory, "--json").stdout)["warnings"]
        assert "revoked" in [warning["code"] for warning in warnings]

        service = stack.enter_context(start_settlement(night.settlement.directory))
        gateway = stack.enter_context(night.forward(service.until("ready")["address"]))
        report = night.until_posted(service, venue_sales=-1350, suspense=700, card_liability=-4350)
        assert report["balanced"]
        assert [(log["device"], log["counted_to"]) for log in report["revoked"]] == [("bar A", 1)]

        stop([office])
        assert "1 x sale (700 minor units) will count again" in night.revoke("--cut", "held")
        office = stack.enter_context(night.office())
        night.until_posted(service, venue_sales=-1350, suspense=0, card_liability=-3650)
        assert b.until("revoked")["number"] == 2
        stop([a, b, office, gateway, service])


@pytest.mark.proves("M7")
@pytest.mark.full
def test_revocation_loaded_from_a_file_survives_loss_of_the_replica(tmp_path: Path) -> None:
    night = Night(tmp_path)
    night.revoke("--out", tmp_path / "out.starter")
    assert "Imported" in unwrap(run_ok(DEVICE, "load", tmp_path / "out.starter", "--dir", night.b.directory))
    with night.b.node("--no-mdns") as b:
        assert b.until("revoked")["device"].startswith("bar A")
        b.until("ready")
        stop([b])
    for file in night.b.directory.glob("replica.db*"):
        file.unlink()
    with night.b.node() as b, night.a.node() as a:
        b.until("revoked")
        until_note(b, "cannot connect to bar A", "revoked")
        assert (status(a)["links"], status(b)["links"]) == ([], [])
    listed = [json.loads(line) for line in run(LOG, "ls", "--dir", night.b.directory, "--json").stdout.splitlines()]
    assert [log["revoked"] for log in listed if log["device"] == "bar B"] == [False]


@pytest.mark.proves("M7")
@pytest.mark.full
def test_device_reports_its_own_revocation(tmp_path: Path) -> None:
    night = Night(tmp_path)
    night.revoke("--cut", "none", "--out", tmp_path / "out.starter")
    run_ok(DEVICE, "load", tmp_path / "out.starter", "--dir", night.a.directory)
    with night.a.node("--no-mdns") as a:
        assert a.until("revoked")["own"]
        stop([a])
    looked_at = run(DOCTOR, "--dir", night.a.directory, "--json")
    assert looked_at.returncode != 0
    assert "was revoked by the office" in looked_at.stdout
    listed = [json.loads(line) for line in run(LOG, "ls", "--dir", night.a.directory, "--json").stdout.splitlines()]
    assert [(log["revoked"], log["counted_to"]) for log in listed if log["device"] == "bar A"] == [(True, None)]


@pytest.mark.proves("M7")
@pytest.mark.full
def test_settlement_rejects_a_revoked_gateway_with_the_reason(tmp_path: Path) -> None:
    night = Night(tmp_path)
    with ExitStack() as stack:
        service = stack.enter_context(start_settlement(night.settlement.directory))
        address = service.until("ready")["address"]
        office, b = stack.enter_context(night.office()), stack.enter_context(night.b.node())
        first = stack.enter_context(night.forward(address))
        night.until_posted(service, top_up_cash=5000)
        until_linked(office, "gateway")
        stop([office, first])
        # Without mesh links, only the ledger can tell it. A gateway that already knows does not connect at all.
        alone = ("--zone", "north", "--no-network", "--json", "--upstream", address)
        first = stack.enter_context(Program(GATEWAY, "run", "--dir", night.gateway.directory, *alone))
        first.until("ready")
        run_ok(VENUE, "revoke", "gateway", "--venue", night.directory / "event")
        spare = Enrolled(night.a.device.venue, tmp_path, "spare", Role.GATEWAY)
        options = ("--dir", spare.directory, "--zone", "north", "--json", *LOOPBACK, "--upstream", address)
        office = stack.enter_context(night.office())
        second = stack.enter_context(Program(GATEWAY, "run", *options))
        until_note(service, "'gateway' was revoked")
        while "was revoked" not in first.until("unreachable")["text"]:
            pass
        assert status(first)["reached"] is False
        assert status(second)["reached"] is True
        stop([office, b, first, second, service])
