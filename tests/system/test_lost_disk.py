"""A bar that lost its disk is enrolled again under its name, and recovers its logs from replicas."""

import json
import shutil
from pathlib import Path

import pytest

from mesh.core.kinds import Kind, Role
from mesh.payments.entries.tap_body import TapBody
from mesh.shell.identity.keys import load_identity
from tests.support.devices.office import write_office
from tests.support.factory import LogWriter, Wristband
from tests.support.processes.commands import DEVICE, LOG, NODE, VENUE
from tests.support.processes.deployment import enrol
from tests.support.processes.nodes import REPLICA_OPTIONS, Enrolled, own_venue, stop, until_stored
from tests.support.processes.programs import Line, Program, run, run_ok, unwrap

SHOWN_ALONE, SHOWN_TWICE = 800, (100, 200)


class LostBar:
    """Bar B's sales before its disk fails.

    6.50 is replicated to bar A and 7.00 to a courier. The rest is not replicated: 8.00 and two consecutive sales on
    wristbands later seen at bar A, and 9.00 on a wristband that is never seen again.
    """

    def __init__(self, directory: Path) -> None:
        venue = own_venue()
        self.directory = directory
        self.event = directory / "event"
        self.a = Enrolled(venue, directory, "bar A", Role.READER)
        self.b = Enrolled(venue, directory, "bar B", Role.READER)
        self.till = Enrolled(venue, directory, "till", Role.TILL)
        self.phone = Enrolled(venue, directory, "phone", Role.COURIER)
        write_office(venue, self.event, *(one.device for one in (self.a, self.b, self.till, self.phone)))
        self.bands = [Wristband(venue, number) for number in range(5)]
        issued = LogWriter(self.till.device)
        self.till.append(*(_tap(band.issue(issued, 5000)) for band in self.bands))

    def sell(self, bar: Enrolled, *sales: tuple[int, int]) -> None:
        """Record (wristband, amount) sales in one new log."""
        log = LogWriter(bar.device)
        bar.append(*(_tap(self.bands[number].sell(log, amount)) for number, amount in sales))

    def evening(self) -> dict[str, list[str]]:
        """Run until the disk fails, and return the logs that were replicated."""
        self.sell(self.b, (0, 650))
        with self.till.node() as till, self.a.node() as a, self.b.node() as b:
            until_stored(a, 8)
            until_stored(b, 8)  # Includes the till's entries, which the courier gets only from bar B.
            stop([till, a, b])
        self.sell(self.b, (1, 700))
        with self.phone.courier() as phone, self.b.node() as b:
            until_stored(phone, 10)
            stop([phone, b])
        replicated = {log: entries for log, entries in self.b.logs().items() if log in self.phone.logs()}
        self.sell(self.b, (2, SHOWN_ALONE), *((3, amount) for amount in SHOWN_TWICE), (4, 900))
        self.sell(self.a, (2, 300), (3, 50))
        shutil.rmtree(self.b.directory)
        return replicated


def _count_entries(*directories: Path) -> int:
    """Count the distinct entries that these devices store."""
    logs: dict[str, int] = {}
    for directory in directories:
        for line in run(LOG, "ls", "--dir", str(directory), "--json").stdout.splitlines():
            log = json.loads(line)
            logs[log["log"]] = max(log["entries"], logs.get(log["log"], 0))
    return sum(logs.values())


def _tap(tap: TapBody) -> tuple[Kind, bytes]:
    return Kind.TAP, tap.encode()


@pytest.mark.proves("B6")
@pytest.mark.full
def test_replicated_logs_are_recovered_and_lost_sales_are_reported(
    tmp_path: Path,
) -> None:
    night = LostBar(tmp_path)
    replicated = night.evening()
    again = tmp_path / "bar-B-again"
    refused = run(VENUE, "enrol", "bar B", "--role", "reader", "--venue", night.event, "--device", tmp_path / "early")
    assert refused.returncode == 2
    assert "free its name with 'tapmesh venue retire'" in unwrap(refused.stderr)
    assert "Retired: 'bar B'" in run_ok(VENUE, "retire", "bar B", "--venue", night.event)
    enrol(night.event, "bar B", "reader", directory=again)
    assert load_identity(again).certificate.serial != night.b.device.certificate.serial

    def history(*options: str) -> str:
        return run_ok(DEVICE, "history", "--dir", again, *options)

    everything = _count_entries(again, night.a.directory, night.phone.directory)
    with Program(NODE, "run", "--dir", again, "--zone", "north", *REPLICA_OPTIONS) as b, night.a.node() as a:
        until_stored(b, _count_entries(again, night.a.directory))
        from_peers: Line = json.loads(history("--json"))
        assert from_peers["held"] == {"SALE": {"taps": 1, "amount_minor": 650}}
        with night.phone.courier() as phone:
            until_stored(b, everything)
            stop([phone])
        stop([a, b])

    listed = [json.loads(line) for line in run_ok(LOG, "ls", "--dir", again, "--json").splitlines()]
    assert sum(log["device"] == "bar B" for log in listed) == 2
    for log, entries in replicated.items():
        assert run_ok(LOG, "show", log, "--dir", again, "--raw").splitlines() == entries

    report: Line = json.loads(history("--json"))
    assert report["held"] == {"SALE": {"taps": 2, "amount_minor": 1350}}
    assert [(one["card"], one["spent_minor"]) for one in report["shown"]] == [(night.bands[2].card.hex(), SHOWN_ALONE)]
    assert [(one["first_write"], one["last_write"], one["spent_minor"]) for one in report["together"]] == [
        (2, 3, sum(SHOWN_TWICE))
    ]
    assert report["unseen_sales_minor_max"] >= 900
    at_a: Line = json.loads(run_ok(DEVICE, "history", "--dir", night.a.directory, "--of", "BAR B", "--json"))
    assert (at_a["shown"], at_a["together"], at_a["held"]) == (report["shown"], report["together"], report["held"])
    nobody = run(DEVICE, "history", "--dir", again, "--of", "bar Q")
    assert (nobody.returncode, "no other device named 'bar Q'" in nobody.stderr) == (2, True)
    text = history()
    assert "2 x sale (1350 minor units)" in text
    assert "spent 800 minor units, read by 'bar A'" in text
    assert "Such sales total at most" in text
