"""`tapmesh staff`: publish and show the list of cashiers."""

from pathlib import Path
from typing import Any

import click
import trio

from gateway.office.commands.publish import network_options, try_publish
from gateway.office.text.lists import describe_staff_changes
from mesh.commands.list_import import ImportDialogue, dry_run_option, read_list_file
from mesh.commands.options import FILE, venue_option
from mesh.commands.output import echo, echo_lines
from mesh.core.text import format_count
from mesh.limits import STAFF_CSV_BYTES_MAX
from mesh.office.list_import import import_staff
from mesh.office.state import load_office
from mesh.payments.formatting.table import format_table


@click.group()
def staff() -> None:
    """Manage cashiers and their PINs."""


@staff.command()
@click.argument("people", type=FILE)
@venue_option
@dry_run_option
@network_options
def publish(people: Path, venue: Path, *, dry_run: bool, **network: Any) -> None:
    """Publish PEOPLE, a CSV, .xlsx or .ods file, as the new list of cashiers.

    The header row must have the column name; pin and supervisor (yes or no) are optional. Generated PINs are shown only
    once. After the first list, registers ask cashiers to sign in. Once it names a supervisor, credits, refunds and
    other giveaways above the venue's limit need a supervisor's PIN.

    \b
    Example:
      tapmesh staff publish staff.csv --venue ./event
    """
    dialogue = ImportDialogue(dry_run)
    data = read_list_file(people, csv_bytes_max=STAFF_CSV_BYTES_MAX, meaning="the staff list")
    preview, pins = import_staff(venue, data, dialogue.note, lambda preview: None, dry_run=dry_run)
    echo_lines(describe_staff_changes(preview))
    cashiers = format_count(len(preview.rows), "cashier")
    if dry_run:
        echo(f"{cashiers} would be able to sign in.")
        dialogue.end_dry_run()
        return
    if pins:
        echo("New PINs. They are shown only once:")
        echo_lines(format_table([("PIN", "Cashier"), *((pin, name) for name, pin in pins.items())]))
    echo(f"{cashiers} can sign in.")
    if_unreached = "No bar was reached, so none has the new list yet"
    try_publish(venue, **network, subject="list", if_unreached=if_unreached)


@staff.command()
@venue_option
def show(venue: Path) -> None:
    """List the cashiers, without their PINs."""
    roster = trio.run(load_office, venue).views.staff.current()
    if roster is None or not roster.cashiers:
        echo("There is no staff list yet, so registers need no sign-in. See 'tapmesh staff publish --help'")
        return
    rows = [
        (str(cashier.number), cashier.name + (" (supervisor)" if roster.is_supervisor(cashier.number) else ""))
        for cashier in roster.cashiers
    ]
    echo_lines(format_table([("No.", "Cashier"), *rows], "><"))
