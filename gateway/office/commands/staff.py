"""`tapmesh staff`: publish and show the list of cashiers."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Any

import click
import trio

from gateway.office.commands.publish import network_options, try_publish
from mesh.commands.list_import import ImportDialogue, dry_run_option, read_list_file
from mesh.commands.options import FILE, venue_option
from mesh.commands.output import echo, echo_lines, exit_on_error
from mesh.core.text import format_count
from mesh.entries.staff import StaffList
from mesh.formatting.table import format_table
from mesh.limits import STAFF_CSV_BYTES_MAX
from mesh.office.lists import plan_staff, record_staff
from mesh.office.state import load_office
from mesh.spreadsheets.staff import StaffRow, read_staff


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

    The header row must have the column name; pin is optional. Generated PINs are shown only once. After the first list,
    registers ask cashiers to sign in, and only listed cashiers can. PINs attribute sales to people; they are not a
    security measure.

    \b
    Example:
      tapmesh staff publish staff.csv --venue ./event
    """
    dialogue = ImportDialogue(dry_run)
    with exit_on_error():
        data = read_list_file(people, csv_bytes_max=STAFF_CSV_BYTES_MAX, meaning="the staff list")
        rows = read_staff(data, note=dialogue.note)
        office = trio.run(partial(load_office, venue, read_only=dry_run))
        before = office.views.staff.current()
        if dry_run:
            dialogue.print_lines(describe_staff_changes(before, plan_staff(office, rows), rows))
            echo(f"{format_count(len(rows), 'cashier')} would be able to sign in.")
            dialogue.end_dry_run()
            return
        roster, pins = trio.run(record_staff, venue, rows)
        dialogue.print_lines(describe_staff_changes(before, roster, rows))
        if pins:
            echo("New PINs. They are shown only once:")
            echo_lines(format_table([("PIN", "Cashier"), *((pin, name) for name, pin in pins.items())]))
        echo(f"{format_count(len(roster.cashiers), 'cashier')} can sign in.")
        if_unreached = "No bar was reached, so none has the new list yet"
        try_publish(venue, **network, subject="list", if_unreached=if_unreached)


def describe_staff_changes(before: StaffList | None, after: StaffList, rows: Sequence[StaffRow]) -> Iterator[str]:
    """Yield a line for each new, changed or removed cashier, without PINs."""
    previous = {} if before is None else {cashier.number: cashier for cashier in before.cashiers}
    for cashier, row in zip(after.cashiers, rows, strict=True):
        old = previous.pop(cashier.number, None)
        if old is None:
            yield f"new: {cashier.name}, with {'the PIN from the list' if row.pin else 'a generated PIN'}"
            continue
        if old.name != cashier.name:
            yield f"{cashier.name}: renamed from {old.name!r}"
        if old.hash != cashier.hash:
            yield f"{cashier.name}: new PIN from the list"
    yield from (f"removed: {cashier.name}" for cashier in previous.values())


@staff.command()
@venue_option
def show(venue: Path) -> None:
    """List the cashiers, without their PINs."""
    with exit_on_error():
        roster = trio.run(load_office, venue).views.staff.current()
        if roster is None:
            echo("There is no staff list yet, so registers need no sign-in. See 'tapmesh staff publish --help'")
            return
        rows = [(str(cashier.number), cashier.name) for cashier in roster.cashiers]
        echo_lines(format_table([("No.", "Cashier"), *rows], "><"))
