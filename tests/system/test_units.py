"""The systemd units: they are valid, they confine what they run, and what they run is a command that exists."""

import shlex
import subprocess
from collections.abc import Callable
from pathlib import Path

import click
import pytest

from mesh.cli import main
from mesh.payments.running.clock import CLOCK_SOCKET
from reader.screen.page_server import LAUNCH_FILE
from tests.support.deadline import DEADLINE_S
from tests.support.paths import TREE

UNITS = TREE / "packaging" / "systemd"
KIOSK = "tapmesh-kiosk@.service"
CLOCK = "tapmesh-clock@.service"
SERVICES = sorted(path.name for path in UNITS.glob("*.service") if path.name not in {KIOSK, CLOCK})
"""The units that keep tapmesh running. The kiosk runs a browser, which has its own sandbox."""
COMMAND = "/usr/local/bin/tapmesh"
EXPOSURE_MAX = 25
"""Tenths, as `systemd-analyze security` counts: 0 is confined entirely, 100 not at all."""


def _settings(name: str, section: str) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    current = ""
    for line in (UNITS / name).read_text(encoding="utf-8").splitlines():
        if line.startswith("["):
            current = line.strip("[]")
        elif "=" in line and not line.startswith("#") and current == section:
            key, _, value = line.partition("=")
            found.setdefault(key, []).append(value)
    return found


def test_there_is_a_unit_for_each_program_that_runs_all_night() -> None:
    assert SERVICES == [
        "tapmesh-courier.service",
        "tapmesh-courier@.service",
        "tapmesh-dashboard@.service",
        "tapmesh-fiscal.service",
        "tapmesh-fiscal@.service",
        "tapmesh-gateway.service",
        "tapmesh-gateway@.service",
        "tapmesh-guest-page.service",
        "tapmesh-reader@.service",
        "tapmesh-settlement.service",
        "tapmesh-settlement@.service",
    ]


@pytest.fixture
def laid_out(tmp_path: Path) -> Path:
    """A copy of the units that runs /bin/true instead of tapmesh."""
    for path in UNITS.iterdir():
        text = path.read_text(encoding="utf-8").replace(COMMAND, "/bin/true")
        (tmp_path / path.name.replace("@.", "@bar-a.")).write_text(text, encoding="utf-8")
    return tmp_path


@pytest.mark.parametrize("name", [*SERVICES, CLOCK])
def test_unit_is_valid_and_confined(name: str, laid_out: Path, require_program: Callable[[str], str]) -> None:
    analyze = require_program("systemd-analyze")
    unit = str(laid_out / name.replace("@.", "@bar-a."))
    checks = (
        ["verify", "--man=no", "--recursive-errors=no", unit],
        ["security", "--offline=yes", "--no-pager", f"--threshold={EXPOSURE_MAX}", unit],
    )
    for arguments in checks:
        done = subprocess.run(
            [analyze, *arguments], check=False, capture_output=True, text=True, timeout=DEADLINE_S, cwd=laid_out
        )
        assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize("name", SERVICES)
def test_unit_runs_a_valid_command_in_its_state_directory(name: str) -> None:
    service = _settings(name, "Service")
    (line,) = service["ExecStart"]
    program, *words = shlex.split(line.replace("%i", "bar-a"))
    assert program == COMMAND
    command = main
    while isinstance(command, click.Group):
        command = command.get_command(click.Context(command), words.pop(0))
    assert command is not None
    given = command.make_parser(click.Context(command)).parse_args(words)[0]
    (directory,) = (option.name for option in command.params if {"--dir", "directory"} & {*option.opts, option.name})
    assert str(given[directory]) == f"/var/lib/{service['StateDirectory'][0].replace('%i', 'bar-a')}"


@pytest.mark.parametrize("name", SERVICES)
def test_unit_restarts_for_at_least_fifteen_minutes_but_not_for_ever(name: str) -> None:
    service, unit = _settings(name, "Service"), _settings(name, "Unit")
    assert service["Restart"] == ["on-failure"]
    assert "RestartPreventExitStatus" not in service
    tries_s = int(service["RestartSec"][0]) * int(unit["StartLimitBurst"][0])
    assert 15 * 60 <= tries_s < int(unit["StartLimitIntervalSec"][0])


def test_only_the_clock_service_has_a_capability_and_it_cannot_read_the_device() -> None:
    for name in SERVICES:
        service = _settings(name, "Service")
        assert (service["CapabilityBoundingSet"], service["ProtectClock"]) == ([""], ["yes"]), name
    service = _settings(CLOCK, "Service")
    assert service["CapabilityBoundingSet"] == service["AmbientCapabilities"] == ["CAP_SYS_TIME"]
    assert (service["DynamicUser"], service["User"]) == (["yes"], ["tapmesh-clock"])
    assert _settings("tapmesh-clock.socket", "Socket")["ListenStream"] == [f"/{CLOCK_SOCKET}"]


def test_kiosk_has_a_user_of_its_own_and_gets_only_the_launch_file() -> None:
    service, unit = _settings(KIOSK, "Service"), _settings(KIOSK, "Unit")
    assert service["User"] == service["Group"] == ["tapmesh-kiosk"] and "SupplementaryGroups" not in service
    users = [line.split()[:2] for line in (UNITS / "tapmesh.sysusers").read_text("utf-8").splitlines()]
    assert ["u", "tapmesh-kiosk"] in users and ["m", "tapmesh-kiosk"] not in users
    assert service["LoadCredential"] == [f"{LAUNCH_FILE}:/var/lib/tapmesh/%i/{LAUNCH_FILE}"]
    assert not {"Requires", "BindsTo", "PartOf"} & unit.keys(), "it must outlast a restart of the reader"
