"""`tapmesh staff`: who sells, from the list that people have."""

from __future__ import annotations

from pathlib import Path

import click
import trio

from mesh.commands.device import DIRECTORY
from mesh.commands.output import echo, exit_on_error
from mesh.commands.publish import NoDeviceReached, network_options, publish_to_devices
from mesh.core.kinds import Role
from mesh.limits import STAFF_CSV_BYTES_MAX
from mesh.shell.net.network import Endpoint
from mesh.shell.office.authority import AUTHORITY_DIRECTORY, open_authority
from mesh.shell.office.staff import known_staff, record_staff
from mesh.shell.system.files import read_file
from mesh.spreadsheets.staff import read_staff

_VENUE = click.option("--venue", type=DIRECTORY, required=True, help="The directory that 'venue init' made.")


@click.group()
def staff() -> None:
    """Who sells: each sale says whose it was."""


@staff.command()
@click.argument("people", type=click.Path(path_type=Path, dir_okay=False))
@_VENUE
@network_options
def publish(people: Path, venue: Path, peers: tuple[Endpoint, ...], interface: str | None, *, mdns: bool) -> None:
    """Let the people in PEOPLE sign in at every register; whoever is not on the list any more cannot.

    One line of PEOPLE names the columns: name, and pin if somebody is to have one that they know. New PINs are shown
    here once. A PIN says who sold, and protects nothing. From the first list on a register asks who sells.

    \b
      tapmesh staff publish staff.csv --venue ./event
    """
    with exit_on_error():
        data = read_file(people, bytes_max=STAFF_CSV_BYTES_MAX, meaning="the list of staff")
        listed, pins = trio.run(record_staff, venue, read_staff(data))
        for name, pin in pins.items():
            echo(f"{pin:>8}  {name}")
        echo(f"{len(listed.cashiers)} people can sign in; {len(pins)} PINs are new, and shown this once.")
        if all(Role.MANAGER in one.roles for one in open_authority(venue / AUTHORITY_DIRECTORY).active_devices()):
            echo("No device is enrolled yet: each gets the list when it joins.")
            return
        try:
            publish_to_devices(venue, peers, interface, mdns=mdns)
        except NoDeviceReached:
            echo(
                f"No bar was reached, so none knows them yet. Near them: tapmesh venue publish --venue {venue}. Or "
                f"take a file: tapmesh venue starter --venue {venue} --out staff.starter"
            )


@staff.command()
@_VENUE
def show(venue: Path) -> None:
    """Show who can sign in; PINs are known to nobody but them."""
    with exit_on_error():
        listed = trio.run(known_staff, venue)
        if listed is None:
            echo("There is no list of staff yet, and no register asks who sells. See 'tapmesh staff publish --help'")
            return
        for one in listed.cashiers:
            echo(f"{one.number:>4}  {one.name}")
