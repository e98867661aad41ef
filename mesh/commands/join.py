"""`tapmesh join`: enrol this device with a join code."""

import shlex
from functools import partial
from pathlib import Path
from typing import Final

import click

from mesh.commands.options import DIRECTORY, interface_option, signer_option
from mesh.commands.output import echo
from mesh.commands.running import run_interruptible
from mesh.core.join_code import parse_code
from mesh.core.kinds import Role
from mesh.payments.formats.programs import program_for
from mesh.payments.formatting.labels import describe_device, format_entries
from mesh.payments.join.client import join_venue
from mesh.payments.service.laptop import READER_OPTIONS
from mesh.payments.service.program import EndpointType
from mesh.shell.identity.pkcs11_uri import parse_token_uri
from mesh.shell.net.network import Endpoint

DEVICE_DIRECTORY: Final = Path("/var/lib/tapmesh/device")


@click.command()
@click.argument("code", nargs=-1, required=True)
@click.option(
    "--dir",
    "directory",
    type=DIRECTORY,
    default=DEVICE_DIRECTORY,
    show_default=True,
    help="Directory for this device's keys and data; created if missing.",
)
@click.option("--at", type=EndpointType(), help="Address of the office, if mDNS does not find it.")
@signer_option
@interface_option
def join(
    code: tuple[str, ...], directory: Path, at: Endpoint | None, signer: str | None, interface: str | None
) -> None:
    """Enrol this device in the venue that issued CODE.

    First start 'tapmesh venue welcome' at the office, on the same network. Private keys are generated on this device
    and never leave it. If enrolment is interrupted, run the same command again to resume.

    On a board, 'sudo tapmesh board setup CODE' also starts the programs. On a laptop, 'tapmesh reader open CODE'
    also starts its register, and needs no root.

    \b
    Examples:
      tapmesh join 6APD5-JFDCC-90NR6-D7GJ1-358BN
      tapmesh join 6apd5jfdcc90nr6d7gj1358bn --dir /var/lib/tapmesh/bar-a --at 192.0.2.10:7401
    """
    parsed = parse_code(" ".join(code))
    token = None if signer is None else parse_token_uri(signer)
    report_progress = partial(click.echo, err=True)
    joined = run_interruptible(
        partial(join_venue, parsed, directory, at=at, interface=interface, report=report_progress, token=token)
    )
    echo(f"Joined: {describe_device(joined.certificate)}")
    imported = f"imported {format_entries(joined.entries)}" if joined.entries else "this device is up to date"
    echo(f"Venue fingerprint {joined.venue_fingerprint}; {imported}.")
    command = suggest_program(joined.certificate.roles, directory, has_zone=bool(joined.zone))
    echo(f"Next: tapmesh doctor --dir {shlex.quote(str(directory))}, then: {command}")


def suggest_program(roles: frozenset[Role], directory: Path, *, has_zone: bool) -> str:
    """Return the command line that puts a device's roles to use. Capitals mark what the operator fills in."""
    program = program_for(roles)
    options = " --listen 0.0.0.0:7443" if program == "settlement" else "" if has_zone else " --zone ZONE"
    if program == "reader":
        options += f" {' '.join(READER_OPTIONS)} --screen --browser"
    return f"tapmesh {program} run --dir {shlex.quote(str(directory))}{options}"
