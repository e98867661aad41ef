"""The `tapmesh payouts` commands that collect, list, decide and erase claims."""

from datetime import datetime
from pathlib import Path
from typing import Final

import click

from gateway.office.text import claims as reports
from gateway.office.text.erasure import erased_lines, preview_lines
from gateway.office.text.payouts import late_lines
from mesh.commands.inspection import print_json
from mesh.commands.list_import import ImportDialogue, dry_run_option, read_list_file
from mesh.commands.options import FILE, decimal_comma_option, json_option, option_group, out_option, venue_option
from mesh.commands.output import echo, echo_lines
from mesh.commands.unpublished import office_command
from mesh.core.text import format_count
from mesh.limits import CLAIM_LIST_BYTES_MAX
from mesh.office.erasure import ErasureRequest, erase_claims
from mesh.office.payouts.claims import fetch_claims, list_contacts, open_with_views
from mesh.office.payouts.selection import ClaimStatus, by_wristband
from mesh.payments.formatting.table import format_table
from mesh.payments.views.wristbands.number import find_wristband
from mesh.shell.system.files import require_creatable, write_new_file

page_option: Final = click.option("--page", metavar="URL", help="Address of the guest page [default: as configured].")
_NO_PAGE: Final = click.option("--no-page", is_flag=True, help="Do not contact the guest page.")
page_options: Final = option_group(page_option, _NO_PAGE)


@click.command()
@venue_option
@page_option
def fetch(venue: Path, page: str | None) -> None:
    """Fetch the guests' claims from the guest page.

    The claims also stay on the page, so a restored office can fetch them again.
    """
    fetched = fetch_claims(venue, page)
    echo_lines([reports.fetched_text(fetched), *late_lines(fetched.late)])


@click.command("import")
@click.argument("file", type=FILE)
@venue_option
@dry_run_option
def import_command(file: Path, venue: Path, *, dry_run: bool) -> None:
    """Import claims from a CSV file or workbook.

    The columns are 'wristband', 'account holder' and 'iban'. An account outside SEPA also needs 'bic' and 'address'.
    For a donation, put yes in a column 'donation'. 'email' is optional. Importing a row again adds nothing. To try the
    same account again after a returned transfer, put 2 in a column 'attempt'. --dry-run shows the rows.
    """
    dialogue = ImportDialogue(dry_run)
    data = read_list_file(file, csv_bytes_max=CLAIM_LIST_BYTES_MAX, meaning="the list of claims")
    with open_with_views(venue, use_page=not dry_run) as (claims, views):
        imported = claims.import_list(views, data, dialogue.note, lambda preview: not dry_run)
    if dry_run and imported.claims:
        echo_lines([*format_table(reports.import_table(imported)), ""])
    echo_lines(reports.import_lines(imported, dry_run=dry_run))
    if dry_run:
        dialogue.end_dry_run()
    elif count := imported.statuses[ClaimStatus.COMPETING]:
        echo(f"Competing claims: {count:,}. See: {office_command(venue, 'payouts', 'claims', '--competing')}")


@click.command("claims")
@click.argument("number", metavar="[WRISTBAND]", required=False)
@venue_option
@click.option("--competing", is_flag=True, help="List only competing claims.")
@click.option("--show-accounts", is_flag=True, help="Show whole account numbers instead of their last four digits.")
@json_option
def claims_command(number: str | None, venue: Path, *, competing: bool, show_accounts: bool, as_json: bool) -> None:
    """List the claims that the office has fetched or imported."""
    with open_with_views(venue, use_page=False) as (claims, views):
        stored = claims.store.load()
        if number is not None:
            groups = by_wristband(stored)
            stored = groups.get(find_wristband(number, {*groups, *views.cards.known_cards()}), [])
        documents = reports.claim_documents(views, stored, show_accounts=show_accounts)
        listed = [one for one in documents if not competing or one["status"] == ClaimStatus.COMPETING]
    if as_json:
        print_json({"claims": listed})
    else:
        echo_lines(reports.claims_lines(listed))


@click.command()
@click.argument("name", metavar="CLAIM")
@venue_option
@page_options
def choose(name: str, venue: Path, page: str | None, *, no_page: bool) -> None:
    """Choose which of a wristband's claims is paid, and reject the others.

    CLAIM is an id from 'payouts claims'. Ask to see the wristband first. A claim with a replaced number then also
    applies to the replacement.
    """
    with open_with_views(venue, page, use_page=not no_page) as (claims, views):
        echo_lines(reports.chosen_lines(views, claims.choose(views, name)))


@click.command()
@click.argument("name", metavar="CLAIM")
@venue_option
def retry(name: str, venue: Path) -> None:
    """Pay a returned transfer to the same account in the next run.

    CLAIM is an id from 'payouts claims'.
    """
    with open_with_views(venue, use_page=True) as (claims, views):
        echo(reports.retried_text(claims.retry(views, name)))


@click.command()
@click.argument("name", metavar="CLAIM")
@venue_option
@page_options
def reject(name: str, venue: Path, page: str | None, *, no_page: bool) -> None:
    """Reject a claim, so that it is not paid.

    CLAIM is an id from 'payouts claims', or the number of a wristband that has only one. This does not stop a transfer
    that was already exported. To undo it, use 'payouts choose'.
    """
    with open_with_views(venue, page, use_page=not no_page) as (claims, views):
        echo(f"Rejected {reports.claim_text(claims.reject(views, name))}.")


@click.command()
@venue_option
@out_option
@decimal_comma_option
def contacts(venue: Path, out: Path, *, decimal_comma: bool) -> None:
    """Write a CSV file of the guests to contact, and why.

    It lists the claims that a run would hold back, and those that were returned or rejected while money is still owed.
    Fetch the claims first. tapmesh sends no mail.
    """
    require_creatable(out)
    found, currency = list_contacts(venue)
    write_new_file(out, reports.contacts_csv(found, currency, decimal_comma=decimal_comma), private=True)
    unreachable = sum(not contact.claim.email for contact in found)
    echo(f"Wrote {format_count(len(found), 'claim')} to {out}. Without an email address: {unreachable:,}.")


@click.command()
@click.argument("numbers", metavar="[WRISTBAND]...", nargs=-1)
@venue_option
@click.option(
    "--paid-before",
    type=click.DateTime(["%Y-%m-%d"]),
    metavar="YYYY-MM-DD",
    help="Erase the claims whose last payout was exported before this day, unless more may be owed.",
)
@click.option("--all", "everything", is_flag=True, help="Erase every claim, also unpaid ones.")
@click.option("--dry-run", is_flag=True, help="Only show what would be erased, and which claims are unpaid.")
@page_options
def erase(
    numbers: tuple[str, ...],
    venue: Path,
    paid_before: datetime | None,
    page: str | None,
    *,
    everything: bool,
    dry_run: bool,
    no_page: bool,
) -> None:
    """Delete claims and their bank details, at the office and on the guest page.

    Balances and payouts do not change. A run whose claims are erased cannot be exported again, so keep its files.
    Wait until no transfer can come back, which is about three months after the last one.
    """
    if [bool(numbers), paid_before is not None, everything].count(True) != 1:
        raise click.UsageError("give either wristband numbers, --paid-before or --all; nothing was erased")
    try:
        before_ms = None if paid_before is None else int(paid_before.timestamp() * 1000)
    except (ValueError, OverflowError, OSError) as error:
        raise click.BadParameter("the date is out of range", param_hint="--paid-before") from error
    request = ErasureRequest(numbers, before_ms, keep_unpaid=before_ms is not None)
    erasure = erase_claims(venue, request, lambda preview: not dry_run, page, use_page=not no_page)
    echo_lines([*preview_lines(erasure), "Preview: nothing was erased."] if dry_run else erased_lines(erasure))
