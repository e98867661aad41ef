"""`tapmesh staff`: publish and show the list of cashiers."""

from __future__ import annotations

from pathlib import Path

import click
import trio

from mesh.commands.options import FILE, venue_option
from mesh.commands.output import echo, exit_on_error
from mesh.commands.publish import network_options, try_publish
from mesh.limits import STAFF_CSV_BYTES_MAX
from mesh.shell.net.network import Endpoint
from mesh.shell.office.lists import known_staff, record_staff
from mesh.shell.system.files import read_file
from mesh.spreadsheets.staff import read_staff


@click.group()
def staff() -> None:
    """Manage cashiers and their PINs."""


@staff.command()
@click.argument("people", type=FILE)
@venue_option
@network_options
def publish(people: Path, venue: Path, peers: tuple[Endpoint, ...], interface: str | None, *, mdns: bool) -> None:
    """Publish the CSV file PEOPLE as the new list of cashiers.

    The header row must have the column name; pin is optional. Generated PINs are shown only once. After the first list,
    registers ask cashiers to sign in, and only listed cashiers can. PINs attribute sales to people; they are not a
    security measure.

    \b
    Example:
      tapmesh staff publish staff.csv --venue ./event
    """
    with exit_on_error():
        data = read_file(people, bytes_max=STAFF_CSV_BYTES_MAX, meaning="the list of staff")
        roster, pins = trio.run(record_staff, venue, read_staff(data))
        for name, pin in pins.items():
            echo(f"{pin:>8}  {name}")
        echo(f"{len(roster.cashiers)} people can sign in; {len(pins)} PINs are new and are shown only once.")
        if_unreached = "No bar was reached, so none has the new list yet"
        try_publish(venue, peers, interface, mdns=mdns, subject="list", if_unreached=if_unreached)


@staff.command()
@venue_option
def show(venue: Path) -> None:
    """List the cashiers, without their PINs."""
    with exit_on_error():
        roster = trio.run(known_staff, venue)
        if roster is None:
            echo("There is no list of staff yet, so registers need no sign-in. See 'tapmesh staff publish --help'")
            return
        for cashier in roster.cashiers:
            echo(f"{cashier.number:>4}  {cashier.name}")
