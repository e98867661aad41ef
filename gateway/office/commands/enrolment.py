"""Enrolment by join code: `tapmesh venue enrol --from`, `welcome`, `codes` and `root`."""

import json
import time
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Final

import click
import trio

from gateway.office.commands.join_sheet import render_code_sheet
from gateway.office.commands.publish import print_registry_update, sync_registry, warn_if_restored
from mesh.commands.list_import import ImportDialogue, read_list_file
from mesh.commands.options import interface_option, out_option, venue_option
from mesh.commands.output import echo, echo_lines
from mesh.core.text import format_count
from mesh.limits import JOIN_CSV_BYTES_MAX
from mesh.office.devices import issue_codes, withdraw_code
from mesh.office.join_codes import InvitationResult, open_office, plan_invitations
from mesh.office.join_server import WELCOME_PORT, JoinServerOptions, run_join_server
from mesh.office.spreadsheets.devices import read_device_list
from mesh.office.state import load_office
from mesh.payments.formats.join import DeviceAssignment, JoinCodeStatus, code_status
from mesh.payments.formatting.table import format_table
from mesh.payments.service.program import EVERY_INTERFACE, EndpointType
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, MANAGER_DIRECTORY, open_authority
from mesh.shell.identity.keys import load_identity
from mesh.shell.net.network import Endpoint
from mesh.shell.system.files import read_file, require_creatable, write_new_file
from mesh.shell.system.output import Output
from mesh.shell.system.standard_output import queue_standard_output

_HOUR_S: Final = 3600
_DEVICE_HEADINGS: Final = ("Device", "Roles", "Zone")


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
    if dry_run:
        planned = plan_invitations(authority, assignments, now_s=time.time(), anew=anew)
        echo_lines(_invitation_table(planned))
        echo(f"{sum(invitation.needs_code for invitation in planned)} of {len(planned)} devices would get a code.")
        echo_lines(_mismatch_lines(planned, venue))
        dialogue.end_dry_run()
        return
    valid_s = None if hours is None else hours * _HOUR_S
    invitations = trio.run(partial(issue_codes, venue, assignments, print_registry_update, valid_s=valid_s, anew=anew))
    issued = [(invitation.place, invitation.code) for invitation in invitations if invitation.code is not None]
    if page is not None and issued:
        html = render_code_sheet(config.name, authority.root.fingerprint, issued)
        write_new_file(page, html.encode("utf-8"), private=True)
    echo_lines(_invitation_table(invitations))
    created, listed = format_count(len(issued), "code"), format_count(len(invitations), "device")
    echo(f"Created {created} for {listed}. A code works once, and only for its device.")
    echo_lines(_mismatch_lines(invitations, venue))
    echo_lines(invitation.zone_notice for invitation in invitations if invitation.gets_zone)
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
    sync_registry(venue)
    queue_standard_output(as_json=as_json)
    trio.run(run_join_server, venue, options, Output(as_json))


@click.command()
@venue_option
@click.option("--withdraw", metavar="NAME", help="Invalidate this device's unused code.")
def codes(venue: Path, withdraw: str | None) -> None:
    """List the status of all join codes, or withdraw a lost one."""
    if withdraw is None:
        sync_registry(venue)
    else:
        trio.run(withdraw_code, venue, withdraw, print_registry_update)
    office, now_s = open_office(venue), time.time()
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
    identity = load_identity(venue / MANAGER_DIRECTORY)
    source = identity.directory / "root.pem"
    write_new_file(out, read_file(source, bytes_max=JOIN_CSV_BYTES_MAX, meaning="the venue's root certificate"))
    echo(f"Wrote the root certificate to {out}. Venue fingerprint {identity.root.fingerprint}")
