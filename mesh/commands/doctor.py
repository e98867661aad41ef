"""`tapmesh doctor`: run readiness checks on a device. Other packages add checks through entry points."""

from __future__ import annotations

import time
from collections.abc import Iterator
from importlib.metadata import entry_points
from pathlib import Path
from typing import Final

import click

from mesh.commands.inspection import print_json
from mesh.commands.options import dir_option
from mesh.commands.output import EXIT_LOCAL, EXIT_STORAGE, echo
from mesh.core.kinds import Role
from mesh.shell.doctor import device, network
from mesh.shell.doctor.checks import NOT_READY, READY, Diagnosis, DoctorCheck, ExaminedDevice, Severity, is_ready
from mesh.shell.system.output import Json

CHECKS_GROUP: Final = "tapmesh.checks"
_LOAD_ERRORS: Final = (ImportError, AttributeError, SyntaxError)
_BUILT_IN_CHECKS: Final[tuple[DoctorCheck, ...]] = (
    device.check_identity,
    device.check_settings,
    device.check_stores,
    device.check_venue,
    device.check_chip_keys,
    device.check_peers_seen,
    device.check_clock,
    device.check_disk,
    device.check_versions,
    device.check_running,
)


@click.command()
@dir_option
@click.option("--device", "device_path", help="NFC reader to check [default: from the settings, else usb].")
@click.option("--no-network", is_flag=True, help="Skip the network checks.")
@click.option("--json", "in_json", is_flag=True, help="Print one JSON object.")
@click.pass_context
def doctor(context: click.Context, directory: Path, device_path: str | None, no_network: bool, in_json: bool) -> None:
    """Check that a device is ready, and explain how to fix any problem.

    Read-only; safe while the device is running. Exit code: 0 if READY, 4 for a disk or file fault, otherwise 2.

    \b
    Examples:
      tapmesh doctor --dir /var/lib/tapmesh/bar-a
      tapmesh doctor --dir ./bar-a --device tty:USB0:pn532
      tapmesh doctor --dir ./courier --no-network --json
    """
    examined = ExaminedDevice(directory, device_path, time.time())
    checks: list[Diagnosis] = []
    for run_check in _load_checks(examined, no_network=no_network):
        for check in run_check(examined):
            checks.append(check)
            if not in_json:
                _print_check(check)
    ready = is_ready(checks)
    if in_json:
        print_json({"ready": ready, "checks": [_check_fields(check) for check in checks]})
    else:
        failed = sum(check.severity is Severity.BAD for check in checks)
        echo(READY if ready else f"{NOT_READY}: {failed} of {len(checks)} checks failed")
    if not ready:
        context.exit(EXIT_STORAGE if any(check.storage for check in checks) else EXIT_LOCAL)


def _load_checks(examined: ExaminedDevice, *, no_network: bool) -> Iterator[DoctorCheck]:
    yield from _BUILT_IN_CHECKS
    for point in entry_points(group=CHECKS_GROUP):
        try:
            yield point.load()
        except _LOAD_ERRORS as error:
            text, name = f"its check cannot be loaded ({type(error).__name__}: {error})", point.name
            yield lambda examined: [Diagnosis(name, Severity.BAD, text, "reinstall tapmesh")]  # noqa: B023
    if not no_network and not examined.has_role(Role.SETTLEMENT):
        yield network.check_network


def _print_check(check: Diagnosis) -> None:
    echo(f"{check.severity.value:<5} {check.name:<12} {check.found}")
    if check.todo is not None:
        echo(f"{'':<18} -> {check.todo}")


def _check_fields(check: Diagnosis) -> dict[str, Json]:
    return {
        "name": check.name,
        "outcome": check.severity.name.lower(),
        "found": check.found,
        "todo": check.todo,
        "facts": check.facts,
    }
