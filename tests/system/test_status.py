"""`tapmesh status` on running and stopped devices: unreplicated transactions and replica holders."""

import json
import signal
from importlib.metadata import version
from pathlib import Path
from typing import Any

import pytest

from mesh.commands.status import EXIT_NOT_RUNNING
from mesh.core.kinds import Kind, Operation, Role
from tests.support.factory import LogWriter, Venue, Wristband
from tests.support.processes.commands import STATUS
from tests.support.processes.nodes import Enrolled, own_venue
from tests.support.processes.programs import Program, run, unwrap


def sales(venue: Venue, bar: Enrolled, *amounts: int) -> list[tuple[Kind, bytes]]:
    """Taps of one wristband."""
    log, band = LogWriter(bar.device), Wristband(venue, 1)
    taps = [band.tap(log, Operation.ISSUE, 5000)] + [band.tap(log, Operation.SALE, amount) for amount in amounts]
    return [(Kind.TAP, tap.encode()) for tap in taps]


def query_status(device: Enrolled) -> tuple[int, dict[str, Any]]:
    """Return the exit code and the status document."""
    done = run(STATUS, device.directory, "--json")
    assert done.stdout, done.stderr
    return done.returncode, json.loads(done.stdout)


def here_only(document: dict[str, Any]) -> int:
    return document["own"]["here_only"]["taps"]


def until_replicated(device: Enrolled) -> dict[str, Any]:
    """Poll until all of the device's taps are replicated."""
    while True:
        code, document = query_status(device)
        assert code == 0
        if not here_only(document):
            return document


@pytest.mark.full
@pytest.mark.proves("B4")
def test_status_reports_unreplicated_taps_of_running_and_stopped_devices(tmp_path: Path) -> None:
    venue = own_venue()
    bar, courier = Enrolled(venue, tmp_path, "bar A", Role.READER), Enrolled(venue, tmp_path, "carl", Role.COURIER)
    bar.append(*sales(venue, bar, 650, 800))
    code, document = query_status(bar)
    assert (code, here_only(document), document["peers"]) == (EXIT_NOT_RUNNING, 3, None)
    with bar.node("--listen", "127.0.0.1:0", "--no-mdns") as selling:
        port = selling.until("ready")["port"]
        code, document = query_status(bar)
        assert (code, here_only(document), document["peers"], document["zone"]) == (0, 3, [], "north")
        assert document["tapmesh_version"] == version("tapmesh")
        assert f"tapmesh {version('tapmesh')}" in run(STATUS, bar.directory).stdout.splitlines()
        assert [one["amount_minor"] for one in document["own"]["here_only"]["sums"]] == [5000, 1450]
        with courier.courier("--peer", f"127.0.0.1:{port}", "--no-mdns") as carrying:
            document = until_replicated(bar)
            assert document["own"]["logs"][0]["holders"] == ["carl"]
            assert [peer["name"] for peer in document["peers"]] == ["carl"]
            assert query_status(courier)[1]["held"]["entries"] == document["held"]["entries"] == 4
            carrying.kill()
        while (document := query_status(bar)[1])["peers"]:
            pass
        assert here_only(document) == 0, "what is on a disk stays on it, whoever runs"
        selling.kill()
    code, document = query_status(bar)
    assert (code, here_only(document)) == (EXIT_NOT_RUNNING, 3), "the socket that it left behind deceives nobody"
    assert query_status(courier)[1]["held"]["entries"] == 4


@pytest.mark.full
def test_status_is_followed_until_it_is_interrupted(tmp_path: Path) -> None:
    bar = Enrolled(own_venue(), tmp_path, "bar A", Role.READER)
    with bar.node("--no-mdns") as selling:
        selling.until("ready")
        with Program(STATUS, bar.directory, "--json", "--follow") as following:
            first, second = following.until("status"), following.until("status")
            assert first["unix_ms"] < second["unix_ms"]
            following.process.send_signal(signal.SIGINT)
            assert following.wait() == 0
        with Program(STATUS, bar.directory, "--json", "--follow") as following:
            following.until("status")
            selling.kill()
            assert following.wait() == 2
            assert "Completed transactions are safe on its disk" in unwrap(following.stderr.read())
