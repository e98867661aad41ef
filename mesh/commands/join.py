"""Joining by code: `tapmesh join` on the device; `tapmesh venue enrol --from`, `welcome` and `codes` in the office."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Final

import click
import trio

from mesh.commands.device import DIRECTORY, FILE, SIGNER, describe_device
from mesh.commands.output import echo, exit_on_error
from mesh.commands.publish import sync_registry, warn_if_restored
from mesh.commands.running import run_interruptible
from mesh.core.device_name import plain_name
from mesh.core.join import DeviceAssignment, JoinCodeStatus, code_status
from mesh.core.join_code import parse_code
from mesh.core.kinds import Role
from mesh.limits import JOIN_CSV_BYTES_MAX
from mesh.shell.identity.keys import load_identity
from mesh.shell.identity.pkcs11_uri import parse_token_uri
from mesh.shell.join.client import JoinResult, join_venue
from mesh.shell.join.code_sheet import render_code_sheet
from mesh.shell.join.server import WELCOME_PORT, JoinServerOptions, run_join_server
from mesh.shell.net.network import Endpoint
from mesh.shell.office.authority import MANAGER_DIRECTORY
from mesh.shell.office.join_codes import InvitationResult, open_office
from mesh.shell.office.venue import edit_document
from mesh.shell.service.program import EVERY_INTERFACE, EndpointType
from mesh.shell.system.files import read_file, require_absent, write_new_file
from mesh.shell.system.output import Output
from mesh.shell.system.standard_output import queue_standard_output
from mesh.spreadsheets.devices import read_device_list
from mesh.views.config.automerge_document import ConfigEdit

DEVICE_DIRECTORY: Final = Path("/var/lib/tapmesh/device")
_HOUR_S: Final = 3600
_INTERFACE = click.option("--interface", help="Use only the network interface with this IPv4 address.")
_COMMAND_BY_ROLE: Final = {
    Role.READER: "reader",
    Role.GATEWAY: "gateway",
    Role.SETTLEMENT: "settlement",
    Role.COURIER: "courier",
}


@click.command()
@click.argument("code", nargs=-1, required=True)
@click.option(
    "--dir",
    "directory",
    type=DIRECTORY,
    default=DEVICE_DIRECTORY,
    show_default=True,
    help="Directory for this device's keys and data; made if it is not there.",
)
@click.option("--at", type=EndpointType(), help="Where the office is, if it is not found by itself.")
@SIGNER
@_INTERFACE
def join(
    code: tuple[str, ...], directory: Path, at: Endpoint | None, signer: str | None, interface: str | None
) -> None:
    """Make this device a member of the venue that printed CODE.

    Its keys are made here and never leave; with --signer the one that signs sales is made in the token. Start
    'tapmesh venue welcome' on the authority's machine first; both machines need one network. If anything breaks on the
    way, the same command goes on from there.

    \b
      tapmesh join 6APD5-JFDCC-90NR6-D7GJ1-358BN
      tapmesh join 6apd5jfdcc90nr6d7gj1358bn --dir /var/lib/tapmesh/bar-a --at 192.0.2.10:7401
    """
    with exit_on_error():
        parsed = parse_code(" ".join(code))
        token = None if signer is None else parse_token_uri(signer)
        tell = partial(click.echo, err=True)
        joined = run_interruptible(
            partial(join_venue, parsed, directory, at=at, interface=interface, tell=tell, token=token)
        )
    _print_join_result(joined, directory)


def _print_join_result(joined: JoinResult, directory: Path) -> None:
    echo(f"Joined: {describe_device(joined.certificate)}")
    brought = f"{joined.entries} new entries of the venue" if joined.entries else "nothing new: all of it was here"
    echo(f"Venue fingerprint {joined.venue_fingerprint}; {brought}.")
    programs = [name for role, name in _COMMAND_BY_ROLE.items() if role in joined.certificate.roles] or ["node"]
    zone = "" if joined.zone or programs[0] == "settlement" else " --zone ZONE"
    echo(f"Next: tapmesh doctor --dir {directory}, then: tapmesh {programs[0]} run --dir {directory}{zone}")


# -- In the office -----------------------------------------------------------------------------------------------------


def enrol_from_csv(venue: Path, source: Path, page: Path | None, hours: float | None, *, anew: bool) -> None:
    """Make codes for every device of a list and print them; see `tapmesh venue enrol --from`."""
    if page is not None:
        require_absent(page)
    office = open_office(venue)
    document = trio.run(edit_document, venue, ConfigEdit())
    places = read_device_list(
        read_file(source, bytes_max=JOIN_CSV_BYTES_MAX, meaning="the list of devices"), document.zones
    )
    now_s = time.time()
    until_s = None if hours is None else int(now_s + hours * _HOUR_S)
    invited = office.invite(places, until_s=until_s, now_s=now_s, anew=anew)
    made = [(one.place, one.code) for one in invited if one.code is not None]
    if page is not None and made:
        html = render_code_sheet(document.name, office.authority.root.fingerprint, made)
        write_new_file(page, html.encode("utf-8"), private=True)
    for one in invited:
        echo(_format_invitation(one))
    echo(f"{len(made)} codes for {len(invited)} devices. Each is good once, for the device that it names.")
    for line in _mismatch_lines(invited, venue):
        echo(line)
    if page is not None and made:
        echo(f"To print: {page}. Who holds that page can join as these devices: keep it like a bunch of keys.")
    if made:
        echo(f"Next: tapmesh venue welcome --venue {venue}; then on each device: tapmesh join CODE")


def _mismatch_lines(invited: Sequence[InvitationResult], venue: Path) -> Iterator[str]:
    """Devices that run as something else than the list says, and how to change that."""
    for one in invited:
        was, place = one.joined_as, one.place
        if was is not None and was.roles != place.roles:
            yield f"{was.name} differs from the list: enrolled as {_format_roles(was)}, the list says {_format_roles(place)}."
            yield "  Nothing was changed. Roles are in its certificate, so it has to join anew: let it run until"
            yield f"  'tapmesh status' says 'no money', stop it, tapmesh venue retire {was.name!r} --venue {venue},"
            yield "  give this list again, and join with the new code in a new directory."
        if was is not None and was.zone != place.zone and place.zone is not None:
            toml = json.dumps(place.zone, ensure_ascii=False)
            yield f"{was.name} differs from the list: it joined for {_format_zone(was)}, the list says {_format_zone(place)}."
            yield f"  Nothing was changed. Write zone = {toml} into its device.toml, and start it again."


def _format_zone(place: DeviceAssignment) -> str:
    return f"zone {place.zone}" if place.zone else "no zone"


def _format_roles(place: DeviceAssignment) -> str:
    return ", ".join(sorted(role.value for role in place.roles))


def _format_invitation(one: InvitationResult) -> str:
    if one.code is not None:
        return f"{one.code}  {_format_device(one.place)}"
    why = (
        "is enrolled already"
        if one.standing is JoinCodeStatus.JOINED
        else "has a code already (--new-codes replaces it)"
    )
    return f"{'-':<29}  {one.place.name} {why}"


@click.command()
@click.option("--venue", type=DIRECTORY, required=True, help="The directory that 'venue init' made.")
@click.option(
    "--listen",
    type=EndpointType(),
    default=f"{EVERY_INTERFACE}:{WELCOME_PORT}",
    show_default=True,
    help="Where to listen; port 0 lets the system choose.",
)
@click.option("--mdns/--no-mdns", default=True, help="Let devices find this office by themselves [default: yes].")
@_INTERFACE
@click.option("--until-all-joined", is_flag=True, help="End when every open code was used.")
@click.option("--json", "as_json", is_flag=True, help="Say what happens as one JSON object a line.")
def welcome(
    venue: Path, listen: Endpoint, mdns: bool, interface: str | None, until_all_joined: bool, as_json: bool
) -> None:
    """Take devices in that join with their codes, until stopped (Ctrl-C).

    Run it on the authority's machine, on a network that reaches the devices, and only while devices join. Nobody who
    listens on that network, or stands in between, learns a code or can use one.
    """
    if interface is not None and listen.host == EVERY_INTERFACE:
        listen = Endpoint(interface, listen.port)
    options = JoinServerOptions(listen, mdns, interface, until_all_joined)
    with exit_on_error():
        sync_registry(venue)
        queue_standard_output(as_json=as_json)
        trio.run(run_join_server, venue, options, Output(as_json))


@click.command()
@click.option("--venue", type=DIRECTORY, required=True, help="The directory that 'venue init' made.")
@click.option("--withdraw", metavar="NAME", help="Make the open code for this name void.")
def codes(venue: Path, withdraw: str | None) -> None:
    """Show what became of every join code, or withdraw one whose paper was lost."""
    with exit_on_error():
        sync_registry(venue)
        office = open_office(venue)
        now_s = time.time()
        if withdraw is not None:
            office.withdraw(plain_name(withdraw), now_s)
        warn_if_restored(venue)
        issued = office.authority.active_devices()
        for line in sorted(office.lines(), key=lambda line: line.place.name):
            echo(f"{code_status(line, issued, now_s).value:<14} {_format_device(line.place)}")


def _format_device(place: DeviceAssignment) -> str:
    return f"{place.name} ({_format_roles(place)}){f' in {place.zone}' if place.zone else ''}"


@click.command()
@click.option("--venue", type=DIRECTORY, required=True, help="The directory that 'venue init' made.")
@click.option("--out", type=FILE, required=True, help="New file to write.")
def root(venue: Path, out: Path) -> None:
    """Write the venue's root certificate: with it anyone can check logs and cases. It is no secret."""
    with exit_on_error():
        identity = load_identity(venue / MANAGER_DIRECTORY)
        source = identity.directory / "root.pem"
        write_new_file(out, read_file(source, bytes_max=JOIN_CSV_BYTES_MAX, meaning="the venue's root certificate"))
    echo(f"Written to {out}: venue fingerprint {identity.root.fingerprint}")
