"""Enrolment by join code: `tapmesh join` on the device; `venue enrol --from`, `welcome` and `codes` at the office."""

from __future__ import annotations

import json
import shlex
import time
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Final

import click
import trio

from mesh.commands.device import describe_device
from mesh.commands.join_sheet import render_code_sheet
from mesh.commands.labels import format_entries
from mesh.commands.list_import import ImportDialogue, read_list_file
from mesh.commands.options import DIRECTORY, interface_option, out_option, signer_option, venue_option
from mesh.commands.output import echo, echo_lines, exit_on_error
from mesh.commands.publish import sync_registry, warn_if_restored
from mesh.commands.running import run_interruptible
from mesh.commands.table import format_table
from mesh.core.device_name import plain_name
from mesh.core.join import DeviceAssignment, JoinCodeStatus, code_status
from mesh.core.join_code import parse_code
from mesh.core.kinds import Role
from mesh.core.programs import program_for
from mesh.core.text import format_count
from mesh.limits import JOIN_CSV_BYTES_MAX
from mesh.shell.identity.keys import load_identity
from mesh.shell.identity.pkcs11_uri import parse_token_uri
from mesh.shell.join.client import JoinResult, join_venue
from mesh.shell.join.server import WELCOME_PORT, JoinServerOptions, run_join_server
from mesh.shell.net.network import Endpoint
from mesh.shell.office.authority import AUTHORITY_DIRECTORY, MANAGER_DIRECTORY, open_authority
from mesh.shell.office.join_codes import InvitationResult, open_office, plan_invitations
from mesh.shell.office.state import load_office
from mesh.shell.office.venue import build_bootstrap
from mesh.shell.service.program import EVERY_INTERFACE, EndpointType
from mesh.shell.system.files import read_file, require_creatable, write_new_file
from mesh.shell.system.output import Output
from mesh.shell.system.standard_output import queue_standard_output
from mesh.spreadsheets.devices import read_device_list

DEVICE_DIRECTORY: Final = Path("/var/lib/tapmesh/device")
_HOUR_S: Final = 3600
_DEVICE_HEADINGS: Final = ("Device", "Roles", "Zone")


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

    On a board, 'sudo tapmesh board setup CODE' also starts the programs.

    \b
    Examples:
      tapmesh join 6APD5-JFDCC-90NR6-D7GJ1-358BN
      tapmesh join 6apd5jfdcc90nr6d7gj1358bn --dir /var/lib/tapmesh/bar-a --at 192.0.2.10:7401
    """
    with exit_on_error():
        parsed = parse_code(" ".join(code))
        token = None if signer is None else parse_token_uri(signer)
        report_progress = partial(click.echo, err=True)
        joined = run_interruptible(
            partial(join_venue, parsed, directory, at=at, interface=interface, report=report_progress, token=token)
        )
    _print_join_result(joined, directory)


def _print_join_result(joined: JoinResult, directory: Path) -> None:
    echo(f"Joined: {describe_device(joined.certificate)}")
    imported = f"imported {format_entries(joined.entries)}" if joined.entries else "this device is up to date"
    echo(f"Venue fingerprint {joined.venue_fingerprint}; {imported}.")
    command = suggest_program(joined.certificate.roles, directory, has_zone=bool(joined.zone))
    echo(f"Next: tapmesh doctor --dir {shlex.quote(str(directory))}, then: {command}")


def suggest_program(roles: frozenset[Role], directory: Path, *, has_zone: bool) -> str:
    """Return the command line that puts a device's roles to use. Capitals mark what the operator fills in."""
    program = program_for(roles)
    options = " --listen 0.0.0.0:7443" if program == "settlement" else "" if has_zone else " --zone ZONE"
    return f"tapmesh {program} run --dir {shlex.quote(str(directory))}{options}"


# -- Office commands ---------------------------------------------------------------------------------------------------


def enrol_from_list(
    venue: Path, source: Path, page: Path | None, hours: float | None, *, anew: bool, dry_run: bool
) -> None:
    """Issue and print a join code for each device in the list `source`. `anew` replaces unused codes."""
    data = read_list_file(source, csv_bytes_max=JOIN_CSV_BYTES_MAX, meaning="the list of devices")
    if page is not None:
        require_creatable(page)
    authority = open_authority(venue / AUTHORITY_DIRECTORY)
    config = trio.run(partial(load_office, venue, read_only=dry_run)).config
    dialogue = ImportDialogue(dry_run)
    assignments = read_device_list(data, config.zones, note=dialogue.note)
    now_s = time.time()
    if dry_run:
        planned = plan_invitations(authority, assignments, now_s=now_s, anew=anew)
        echo_lines(_invitation_table(planned))
        echo(f"{sum(invitation.needs_code for invitation in planned)} of {len(planned)} devices would get a code.")
        echo_lines(_mismatch_lines(planned, venue))
        dialogue.end_dry_run()
        return
    sync_registry(venue)
    until_s = None if hours is None else int(now_s + hours * _HOUR_S)
    invitations = open_office(venue).invite(assignments, until_s=until_s, now_s=now_s, anew=anew)
    issued = [(invitation.place, invitation.code) for invitation in invitations if invitation.code is not None]
    if page is not None and issued:
        html = render_code_sheet(config.name, authority.root.fingerprint, issued)
        write_new_file(page, html.encode("utf-8"), private=True)
    echo_lines(_invitation_table(invitations))
    created, listed = format_count(len(issued), "code"), format_count(len(invitations), "device")
    echo(f"Created {created} for {listed}. A code works once, and only for its device.")
    echo_lines(_mismatch_lines(invitations, venue))
    if placed := [invitation for invitation in invitations if invitation.gets_zone]:
        trio.run(build_bootstrap, venue)
        echo_lines(invitation.zone_notice for invitation in placed)
    if page is not None and issued:
        echo(f"Printable page: {page}. Keep it secret: anyone who has it can join as these devices.")
    if issued:
        echo(f"Next: tapmesh venue welcome --venue {venue}; then on each board: sudo tapmesh board setup CODE")


def _mismatch_lines(invitations: Sequence[InvitationResult], venue: Path) -> Iterator[str]:
    """Describe enrolled devices whose roles or zone differ from the list, and how to change them."""
    for invitation in invitations:
        enrolled, listed = invitation.joined_as, invitation.place
        if enrolled is None:
            continue
        name, differs = enrolled.name, f"{enrolled.name} differs from the list"
        if enrolled.roles != listed.roles:
            yield f"{differs}: enrolled as {_format_roles(enrolled)}, the list says {_format_roles(listed)}."
            yield "  Nothing was changed. To change its roles, enrol it again:"
            yield "  1. Let it run until 'tapmesh status' shows that all its sales are synced, then stop it."
            yield f"  2. Run: tapmesh venue retire {name!r} --venue {venue}"
            yield "  3. Repeat this command, and join with the new code: after 'board retire', or in a new directory."
        if enrolled.zone != listed.zone and listed.zone is not None:
            toml = json.dumps(listed.zone, ensure_ascii=False)
            yield f"{differs}: it joined for zone {enrolled.zone}, the list says zone {listed.zone}."
            yield f"  Nothing was changed. Set zone = {toml} in its device.toml and restart it."


def _format_roles(assignment: DeviceAssignment) -> str:
    return ", ".join(sorted(role.value for role in assignment.roles))


def _invitation_table(invitations: Sequence[InvitationResult]) -> list[str]:
    rows = [(_code_cell(invitation), *_device_cells(invitation.place)) for invitation in invitations]
    return format_table([("Join code", *_DEVICE_HEADINGS), *rows])


def _code_cell(invitation: InvitationResult) -> str:
    if invitation.code is not None:
        return str(invitation.code)
    if invitation.needs_code:
        return "would get a new code" if invitation.standing is JoinCodeStatus.OPEN else "would get a code"
    return "already enrolled" if invitation.standing is JoinCodeStatus.JOINED else "has a code (see --new-codes)"


@click.command()
@venue_option
@click.option(
    "--listen",
    type=EndpointType(),
    default=f"{EVERY_INTERFACE}:{WELCOME_PORT}",
    show_default=True,
    help="Address to listen on; port 0 picks a free port.",
)
@click.option("--mdns/--no-mdns", default=True, help="Advertise this office over mDNS [default: yes].")
@interface_option
@click.option("--until-all-joined", is_flag=True, help="Exit once all codes have been used.")
@click.option("--json", "as_json", is_flag=True, help="Print events as JSON lines.")
def welcome(
    venue: Path, listen: Endpoint, mdns: bool, interface: str | None, until_all_joined: bool, as_json: bool
) -> None:
    """Enrol devices that present a join code, until interrupted.

    Run this at the office, on the devices' network, and only during enrolment. An eavesdropper or man in the middle can
    neither learn nor use a code.
    """
    if interface is not None and listen.host == EVERY_INTERFACE:
        listen = Endpoint(interface, listen.port)
    options = JoinServerOptions(listen, mdns, interface, until_all_joined)
    with exit_on_error():
        sync_registry(venue)
        queue_standard_output(as_json=as_json)
        trio.run(run_join_server, venue, options, Output(as_json))


@click.command()
@venue_option
@click.option("--withdraw", metavar="NAME", help="Invalidate this device's unused code.")
def codes(venue: Path, withdraw: str | None) -> None:
    """List the status of all join codes, or withdraw a lost one."""
    with exit_on_error():
        sync_registry(venue)
        office = open_office(venue)
        now_s = time.time()
        if withdraw is not None:
            office.withdraw(plain_name(withdraw), now_s)
        warn_if_restored(venue)
        issued = office.authority.active_devices()
        lines = sorted(office.lines(), key=lambda line: line.place.name)
        rows = [(code_status(line, issued, now_s).value, *_device_cells(line.place)) for line in lines]
    if rows:
        echo_lines(format_table([("Status", *_DEVICE_HEADINGS), *rows]))
    else:
        echo("There are no join codes yet. Create them with 'tapmesh venue enrol --from'.")


def _device_cells(assignment: DeviceAssignment) -> tuple[str, str, str]:
    return assignment.name, _format_roles(assignment), assignment.zone or ""


@click.command()
@venue_option
@out_option
def root(venue: Path, out: Path) -> None:
    """Export the venue's root certificate.

    The certificate is public. Anyone can use it to verify logs and double-spend proofs.
    """
    with exit_on_error():
        identity = load_identity(venue / MANAGER_DIRECTORY)
        source = identity.directory / "root.pem"
        write_new_file(out, read_file(source, bytes_max=JOIN_CSV_BYTES_MAX, meaning="the venue's root certificate"))
    echo(f"Wrote the root certificate to {out}. Venue fingerprint {identity.root.fingerprint}")
