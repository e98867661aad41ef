"""`tapmesh venue publish` synchronises the office with running devices in both directions."""

import shutil
from pathlib import Path

import pytest
import trio

from mesh.payments.running.device import open_device
from tests.support.devices.joining import LOOPBACK
from tests.support.processes.commands import TAPMESH, VENUE
from tests.support.processes.deployment import create_office, enrol
from tests.support.processes.nodes import stop
from tests.support.processes.programs import Program, run, unwrap


def _office(*arguments: str | Path) -> str:
    done = run(VENUE, *arguments)
    assert done.returncode == 0, done.stderr
    return done.stdout + done.stderr


async def _cap(directory: Path) -> int:
    async with open_device(directory) as device:
        document = device.venue.document()
        assert document is not None
        return document.per_tap_cap_minor


@pytest.mark.proves("M7", "C4")
@pytest.mark.full
def test_restored_office_recovers_its_registry_and_revokes_a_stolen_device(tmp_path: Path) -> None:
    event, copy = tmp_path / "event", tmp_path / "tuesday"
    create_office(event)
    shutil.copytree(event, copy)
    for name in ("a", "stolen"):
        enrol(event, name, "reader")
    shutil.rmtree(event)
    shutil.copytree(copy, event)
    _office("edit", "--venue", event, "--per-tap-cap", "30")
    alone = ("--no-mdns", "--interface", LOOPBACK)
    with Program(TAPMESH, "node", "run", "--dir", tmp_path / "stolen", "--json", *alone) as bar:
        peer = ("--peer", f"{LOOPBACK}:{bar.until('ready')['port']}")
        output = _office("publish", "--venue", event, *alone, *peer)
        assert "Found 2 devices" in output
        assert "Revoked: 'stolen'" in _office("revoke", "stolen", "--venue", event)
    assert trio.run(_cap, tmp_path / "stolen") == 3000


@pytest.mark.full
def test_office_that_reaches_no_device_says_that_nothing_was_published(tmp_path: Path) -> None:
    event = tmp_path / "event"
    create_office(event)
    done = run(VENUE, "publish", "--venue", event, "--no-mdns", "--interface", LOOPBACK)
    assert done.returncode == 2
    assert "no device was reached" in unwrap(done.stderr)


def _node(directory, zone, *options):
    return Program(
        TAPMESH, "node", "run", "--dir", directory, "--zone", zone, "--json", "--interface", LOOPBACK, *options
    )


@pytest.mark.full
def test_publish_reaches_unknown_zones_and_names_absent_devices_and_lost_edits(tmp_path):
    event, restored = tmp_path / "event", tmp_path / "restored"
    create_office(event, "--zone", "south")
    for name, role in {"a": "reader", "b": "reader", "off": "till", "gone": "reader", "ledger": "settlement"}.items():
        enrol(event, name, role)
    _office("retire", "gone", "--venue", event)
    shutil.copytree(event, restored)
    _office("limits", "--venue", event, "--ceiling", "200")
    _office("edit", "--venue", event, "--per-tap-cap", "80")
    enrol(event, "c", "reader")  # Only c has these edits.
    _office("edit", "--venue", restored, "--per-tap-cap", "20", "--remove-zone", "south")
    with _node(tmp_path / "a", "north") as a, _node(tmp_path / "b", "south") as b, _node(tmp_path / "c", "typo") as c:
        for bar in (a, b, c):
            bar.until("ready")
        printed = " ".join(_office("publish", "--venue", restored, "--interface", LOOPBACK).split())
        stop([a, b, c])
    assert "Published to a, b, c. " in printed
    assert "NOT REACHED: 1 of 4 devices" in printed
    assert "Not found on this network: off They" in printed
    assert "3 of 4 bars up to date. Settings not confirmed by: off" in printed
    assert "Zone 'south' is not in the venue configuration" in printed
    assert "--per-tap-cap: EUR 80.00 applies; the edit to EUR 20.00 was lost" in printed
    assert [trio.run(_cap, tmp_path / name) for name in "abc"] == [8000] * 3
