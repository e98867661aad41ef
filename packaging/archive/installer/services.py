"""Restart tapmesh's systemd services, and find out whether they have started."""

import json
import socket
import struct
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from .system import run, say

STABLE_S: Final = 3
"""How long a program must keep running once it answers on its status socket."""
STABLE_WITHOUT_STATUS_S: Final = 10
START_TIMEOUT_S: Final = 15 * 60
"""A new version may rebuild a checkpoint or the ledger first."""

_POLL_S: Final = 0.5
_PROGRESS_S: Final = 30
_PROPERTIES: Final = (
    "Id,ActiveState,UnitFileState,MainPID,NRestarts,ExecStart,StateDirectory,ExecMainStartTimestampMonotonic"
)


@dataclass(frozen=True)
class Service:
    name: str
    process: int
    """The main process, or 0 if there is none."""
    serves_status: bool
    """The process has opened a device and answers on its status socket."""
    is_working: bool
    """False for a service that has failed or keeps restarting."""


class Systemd:
    """The service manager. In an image that is being built it does not run, and there are no services."""

    def __init__(self) -> None:
        self._is_running = Path("/run/systemd/system").is_dir()

    def services(self) -> list[Service]:
        """Return the services that run `tapmesh`, or should."""
        if not self._is_running:
            return []
        output = run("list the services", "systemctl", "show", f"--property={_PROPERTIES}", "tapmesh-*.service")
        units = [dict(line.split("=", 1) for line in block.splitlines()) for block in output.split("\n\n")]
        return [_parse(unit) for unit in units if "/bin/tapmesh " in unit.get("ExecStart", "") and _should_run(unit)]

    def add_users(self, configuration: Path) -> None:
        run("create the users", "systemd-sysusers", configuration)

    def reload(self) -> None:
        if self._is_running:
            run("reload systemd", "systemctl", "daemon-reload")

    def restart(self, names: Sequence[str]) -> None:
        """Restart services. The caller watches the result, so a failed start is not an error here."""
        script = 'systemctl reset-failed "$@"; systemctl restart "$@" || true'
        run("restart the services", "sh", "-c", script, "sh", *names)

    def log(self, name: str) -> list[str]:
        script = 'journalctl --quiet --no-pager --output=cat --lines=8 --unit="$1" || true'
        return run("read the journal", "sh", "-c", script, "sh", name).splitlines()

    def wait(self, seconds: float) -> None:
        time.sleep(seconds)


def _should_run(unit: dict[str, str]) -> bool:
    if unit["ActiveState"] == "failed":
        return unit["UnitFileState"] == "enabled"
    return unit["ActiveState"] in ("active", "activating")


def _parse(unit: dict[str, str]) -> Service:
    process = int(unit["MainPID"])
    serves_status = reports_ready(Path("/var/lib", unit["StateDirectory"], "status.sock"), process)
    uptime_s = time.monotonic() - int(unit["ExecMainStartTimestampMonotonic"]) / 1e6
    is_stable = serves_status or unit["NRestarts"] == "0" or uptime_s > STABLE_WITHOUT_STATUS_S
    return Service(unit["Id"], process, serves_status, is_working=process != 0 and is_stable)


def reports_ready(path: Path, process: int) -> bool:
    """Return whether `process` answers on a status socket (docs/spec/status.md), and has opened its data."""
    try:
        with socket.socket(socket.AF_UNIX) as client, client.makefile("rb") as response:
            client.settimeout(5)
            client.connect(str(path))
            # A dashboard shares the directory of the program that listens.
            if struct.unpack("3i", client.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))[0] != process:
                return False
            client.sendall(b"status\n")
            settlement = json.loads(response.readline()).get("settlement")
    except OSError, ValueError:
        return False
    # A settlement service answers even while it is still opening or rebuilding its ledger.
    return not settlement or settlement.get("standby") != "the ledger is being opened"


def restart_and_watch(systemd: Systemd, services: Sequence[Service]) -> list[Service]:
    """Restart services, and return those that exit or do not become ready.

    A service that reported its status is ready when it does so again. Any other must merely keep running.
    """
    if not services:
        return []
    say(f"Restarting {', '.join(service.name for service in services)}...")
    systemd.restart([service.name for service in services])
    started = {service.name: service.process for service in systemd.services()}
    remaining_s: dict[Service, float] = {
        service: STABLE_S if service.serves_status else STABLE_WITHOUT_STATUS_S for service in services
    }
    failed: list[Service] = []
    waiting = list(services)
    for poll in range(1, int(START_TIMEOUT_S / _POLL_S)):
        systemd.wait(_POLL_S)
        states = {service.name: service for service in systemd.services()}
        for service in list(remaining_s):
            now = states.get(service.name)
            if now is None or now.process == 0 or now.process != started.get(service.name):
                failed.append(service)
                del remaining_s[service]
            elif now.serves_status or not service.serves_status:
                remaining_s[service] -= _POLL_S
        waiting = [service for service, seconds in remaining_s.items() if seconds > 0]
        if not waiting or any(service.is_working for service in failed):
            return failed
        if poll * _POLL_S % _PROGRESS_S == 0:
            say(f"Waiting for {waiting[0].name}, which may be rebuilding its data. Ctrl-C cancels.")
    return failed + waiting
