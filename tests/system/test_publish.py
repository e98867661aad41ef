"""`tapmesh venue publish`: the office tells a device that runs, and learns from it what it does not remember."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest
import trio

from mesh.shell.device import open_device
from tests.joining import LOOPBACK
from tests.programs import Program, run

VENUE = "mesh.commands.venue:venue"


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
def test_office_put_back_from_a_copy_publishes_learns_and_revokes_a_stolen_device(tmp_path: Path) -> None:
    event, copy = tmp_path / "event", tmp_path / "tuesday"
    _office("init", event, "--name", "Riverside", "--zone", "north", "--per-tap-cap", "50")
    shutil.copytree(event, copy)
    for name in ("a", "stolen"):
        _office("enrol", name, "--role", "reader", "--venue", event, "--device", tmp_path / name)
    shutil.rmtree(event)
    shutil.copytree(copy, event)
    _office("edit", "--venue", event, "--per-tap-cap", "30")
    alone = ("--no-mdns", "--interface", LOOPBACK)
    with Program("mesh.cli:main", "node", "run", "--dir", tmp_path / "stolen", "--json", *alone) as bar:
        peer = ("--peer", f"{LOOPBACK}:{bar.until('ready')['port']}")
        told = _office("publish", "--venue", event, *alone, *peer)
        assert "Learned from the mesh: 2 devices" in told
        assert "Revoked: 'stolen'" in _office("revoke", "stolen", "--venue", event)
    assert trio.run(_cap, tmp_path / "stolen") == 3000


@pytest.mark.full
def test_office_that_reaches_no_device_says_that_nothing_was_published(tmp_path: Path) -> None:
    event = tmp_path / "event"
    _office("init", event, "--name", "Riverside", "--zone", "north", "--per-tap-cap", "50")
    done = run(VENUE, "publish", "--venue", event, "--no-mdns", "--interface", LOOPBACK)
    assert done.returncode == 2
    assert "no device was reached" in " ".join(done.stderr.split())
