"""`tapmesh doctor`: run readiness checks on a device. Other packages add checks through entry points."""

import time
from collections.abc import Iterator, Sequence
from importlib.metadata import entry_points
from pathlib import Path
from typing import Final

import click

from mesh.commands.doctor_programs import check_programs, parse_invocation, select_programs
from mesh.commands.inspection import print_json
from mesh.commands.options import dir_option
from mesh.commands.output import EXIT_LOCAL, EXIT_STORAGE, echo
from mesh.payments.courier.doctor import check_mobile_data, check_phone_uplink
from mesh.payments.doctor import device
from mesh.payments.doctor.checks import NOT_READY, READY, Diagnosis, DoctorCheck, ExaminedDevice, Severity, is_ready
from mesh.payments.doctor.network import check_network
from mesh.payments.doctor.permissions import check_permissions
from mesh.payments.service.settings import DeviceSettings
from mesh.shell.identity.keys import Identity
from mesh.shell.system.garbage_collector import importing_without_collection
from mesh.shell.system.output import Json
from mesh.values import replace

CHECKS_GROUP: Final = "tapmesh.checks"
_LOAD_ERRORS: Final = (ImportError, AttributeError, SyntaxError)
_BUILT_IN_CHECKS: Final[tuple[DoctorCheck, ...]] = (
    device.check_identity,
    check_permissions,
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
@click.option("--device", "device_path", help="NFC reader to check [default: from the settings, else detected].")
@click.option("--no-network", is_flag=True, help="Skip the network checks.")
@click.option("--json", "in_json", is_flag=True, help="Print one JSON object.")
@click.argument("command", nargs=-1, metavar="[-- PROGRAM [OPTIONS]]")
@click.pass_context
def doctor(
    context: click.Context,
    directory: Path,
    device_path: str | None,
    no_network: bool,
    in_json: bool,
    command: tuple[str, ...],
) -> None:
    """Check that a device is ready, and explain how to fix any problem.

    Checks that the running program, or else the programs of the device's roles, would start with the current settings.
    To check another program or other options, give them after '--'. Run it as the user that runs the program.

    Read-only; safe while the device is running. Exit code: 0 if READY, 4 for a disk or file fault, otherwise 2.

    \b
    Examples:
      tapmesh doctor --dir /var/lib/tapmesh/bar-a
      tapmesh doctor --dir ./bar-a --device tty:USB0:pn532
      tapmesh doctor --dir ./courier --no-network --json
      tapmesh doctor --dir ./bar-a -- reader run --screen 7480
    """
    context.exit(
        run_doctor(directory, device_path=device_path, network=not no_network, in_json=in_json, command=command)
    )


def run_doctor(
    directory: Path,
    *,
    device_path: str | None = None,
    network: bool = True,
    in_json: bool = False,
    command: Sequence[str] = (),
) -> int:
    """Print the report, and return the exit code: 0 if the device is ready.

    `command` is a program with its options, such as ``("reader", "run")``. The default follows from the device.
    """
    checks: list[Diagnosis] = []
    for check in _examine(ExaminedDevice(directory, device_path, time.time(), may_use_network=network), command):
        checks.append(check)
        if not in_json:
            _print_check(check)
    ready = is_ready(checks)
    if in_json:
        print_json({"ready": ready, "checks": [_check_fields(check) for check in checks]})
    else:
        failed = sum(check.severity is Severity.BAD for check in checks)
        echo(READY if ready else f"{NOT_READY}: {failed} of {len(checks)} checks failed")
    if ready:
        return 0
    return EXIT_STORAGE if any(check.storage for check in checks) else EXIT_LOCAL


def _examine(examined: ExaminedDevice, command: Sequence[str]) -> Iterator[Diagnosis]:
    requested = [parse_invocation(command)] if command else []
    if requested and not requested[0].needs_device:
        yield from check_permissions(examined)
        yield from check_programs(examined, requested).diagnoses
        return
    # Without an identity or readable settings, every program would only repeat that error.
    can_start = isinstance(examined.identity, Identity) and isinstance(examined.settings, DeviceSettings)
    programs = check_programs(examined, (requested or select_programs(examined)) if can_start else [])
    if programs.flags:
        examined = replace(examined, flags=programs.flags)
    for run_check in _load_checks(examined):
        try:
            yield from run_check(examined)
        except OSError as error:
            yield Diagnosis(
                "files", Severity.BAD, str(error), "check the file's permissions and the disk", storage=True
            )
    yield from programs.diagnoses


def _load_checks(examined: ExaminedDevice) -> Iterator[DoctorCheck]:
    yield from _BUILT_IN_CHECKS
    for point in entry_points(group=CHECKS_GROUP):
        try:
            with importing_without_collection():
                loaded = point.load()
        except _LOAD_ERRORS as error:
            text, name = f"its check cannot be loaded ({type(error).__name__}: {error})", point.name
            yield lambda examined: [Diagnosis(name, Severity.BAD, text, "reinstall tapmesh")]  # noqa: B023
        else:
            yield loaded
    if examined.may_use_network and examined.is_in_mesh:
        yield check_network
    if examined.may_use_network:
        yield check_phone_uplink
    yield check_mobile_data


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
