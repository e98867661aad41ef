"""`tapmesh payouts codes`: the codes that a supplier has printed on the wristbands."""

from pathlib import Path

import click

from gateway.office.commands.claims import page_option, page_options
from gateway.office.text.claims import CODES_REMOVED, code_import_lines, sample_text
from mesh.commands.list_import import ImportDialogue, dry_run_option, read_list_file
from mesh.commands.options import FILE, venue_option
from mesh.commands.output import echo, echo_lines
from mesh.limits import CODE_LIST_BYTES_MAX
from mesh.office.payouts.printed_codes import check_sample, import_codes, remove_codes


@click.group()
def codes() -> None:
    """Let guests open the guest page with the code that is printed on their wristband."""


@codes.command("import")
@click.argument("file", type=FILE)
@venue_option
@page_option
@dry_run_option
def import_command(file: Path, venue: Path, page: str | None, *, dry_run: bool) -> None:
    """Import the supplier's list, and send it to the guest page.

    FILE is a CSV file or workbook with the columns 'uid' and 'code'. UIDs may be hexadecimal or decimal, in either
    byte order. Codes that can be guessed are refused. Further lists add to the first.
    """
    dialogue = ImportDialogue(dry_run)
    data = read_list_file(file, csv_bytes_max=CODE_LIST_BYTES_MAX, meaning="the supplier's list")
    result = import_codes(venue, data, dialogue.note, lambda preview: not dry_run, page)
    echo_lines(code_import_lines(result, dry_run=dry_run))
    if dry_run:
        dialogue.end_dry_run()


@codes.command()
@click.argument("code")
@click.argument("number", metavar="WRISTBAND")
@venue_option
def check(code: str, number: str, venue: Path) -> None:
    """Check the list against a sample wristband.

    Top the sample up at a till. CODE is printed on it, and WRISTBAND is the number that the till then shows.
    """
    echo(sample_text(check_sample(venue, code, number)))


@codes.command()
@venue_option
@page_options
def remove(venue: Path, page: str | None, *, no_page: bool) -> None:
    """Remove all printed codes, for example if the list is wrong or has leaked. Claims are kept."""
    remove_codes(venue, page, use_page=not no_page)
    echo(CODES_REMOVED)
