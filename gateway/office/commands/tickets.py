"""`tapmesh tickets`: credit that guests bought with their tickets."""

from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final

import click

from gateway.office.commands.adjust import sign_plan, signing_options
from gateway.office.commands.publish import decide_and_publish
from gateway.office.text import tickets as text
from gateway.office.text.adjustments import table_lines
from mesh.commands.inspection import print_json
from mesh.commands.list_import import read_list_file
from mesh.commands.options import FILE, json_option, venue_option
from mesh.commands.output import echo, echo_lines, is_confirmed, is_declined
from mesh.errors import LocalError
from mesh.limits import TICKET_FILE_BYTES_MAX
from mesh.office.spreadsheets.grid import quoted
from mesh.office.tickets.books import TicketBooks, load_books
from mesh.office.tickets.charges import plan_charges
from mesh.office.tickets.importing import ImportPlan, import_credit
from mesh.office.tickets.orders import load_orders
from mesh.office.tickets.shop_columns import CODE, IGNORED, UNCLEAR, mask_codes
from mesh.office.tickets.shop_list import BadShopList, ShopList, read_shop_list
from mesh.office.tickets.shop_status import Status
from mesh.office.venue import read_config
from mesh.payments.formats.csv_export import encode_csv
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, open_authority
from mesh.shell.system.files import write_new_file

_COLUMN_OPTIONS: Final = {
    "code": CODE,
    "amount": "credit",
    "status": "status",
    "product": "shop product",
    "blocked": "blocked",
}


@click.group()
def tickets() -> None:
    """Import the credit that guests bought with their tickets, which tills then load offline."""


@tickets.command("import")
@click.argument("file", type=FILE)
@click.option(
    "--product",
    "products",
    metavar="NAME",
    multiple=True,
    help="A product that is credit, by name or id. Repeatable.  [default: as in the last import]",
)
@click.option(
    "--paid",
    metavar="VALUE",
    multiple=True,
    help="A status that means paid. Repeatable.  [default: the known words, and as in the last import]",
)
@click.option(
    "--void",
    metavar="VALUE",
    multiple=True,
    help="A status whose credit is withdrawn, besides the known words. Repeatable.  [default: as in the last import]",
)
@click.option("--code-column", metavar="COLUMN", help="The column with the code that the till scans.")
@click.option("--amount-column", metavar="COLUMN", help="The column with the credit.")
@click.option("--status-column", metavar="COLUMN", help="The column that says whether a row is paid.")
@click.option("--product-column", metavar="COLUMN", help="The column that says what was bought.")
@click.option("--blocked-column", metavar="COLUMN", help="The column that says yes if a row is refunded or blocked.")
@click.option("--ignore-column", metavar="COLUMN", multiple=True, help="A column that does not matter. Repeatable.")
@click.option("--withdraw-absent", is_flag=True, help="Also withdraw the credit that FILE does not list.")
@signing_options
def import_command(
    file: Path,
    products: tuple[str, ...],
    venue: Path,
    *,
    withdraw_absent: bool,
    dry_run: bool,
    yes: bool,
    as_json: bool,
    **options: Any,
) -> None:
    """Publish the paid credit in a ticket shop's list, and withdraw what was cancelled.

    FILE is pretix's order export, or any CSV file or workbook with ticket codes and amounts. A COLUMN is a heading, or
    a letter as in a spreadsheet. Importing again publishes only the changes, and remembers the columns and statuses.
    """
    choices = [(one, use) for name, use in _COLUMN_OPTIONS.items() if (one := options.pop(f"{name}_column"))]
    choices += [(one, IGNORED) for one in options.pop("ignore_column")]
    ask = (lambda _: False) if yes or as_json else is_confirmed
    shop = _read_list(file, venue, choices, ask)
    shop = _choose_statuses(shop, options.pop("paid"), options.pop("void"), ask)

    def report(plan: ImportPlan, *, is_signed: bool) -> None:
        if as_json:
            columns = [
                {key: getattr(one, key) for key in ("letters", "heading", "use", "samples")} for one in shop.columns
            ]
            print_json({**text.plan_document(plan), "columns": columns, "is_signed": is_signed and plan.has_changes})
        else:
            echo(text.imported_text(plan) if is_signed else "Preview: nothing was signed.")

    def review(plan: ImportPlan) -> None:
        if not as_json:
            echo_lines(table_lines([*text.column_tables(shop.columns), *text.plan_tables(plan)], text.plan_notes(plan)))
        if dry_run:
            report(plan, is_signed=False)
            raise click.exceptions.Exit
        if plan.has_changes and not (yes or as_json) and is_declined("Sign this?"):
            raise LocalError("nothing was signed")

    def decide() -> bool:
        plan = import_credit(venue, shop, products, review, withdraw_absent=withdraw_absent)
        report(plan, is_signed=True)
        return plan.has_changes

    decide_and_publish(venue, options, decide)


def _read_list(file: Path, venue: Path, choices: list[tuple[str, str]], ask: Callable[[str], bool]) -> ShopList:
    data = read_list_file(file, csv_bytes_max=TICKET_FILE_BYTES_MAX, meaning="the ticket shop's list")
    try:
        return read_shop_list(data, read_config(venue).card_id_key, choices, load_orders(venue).layouts)
    except BadShopList as error:
        for line in table_lines(text.column_tables(error.columns), ()):
            click.echo(line, err=True)
        unclear = [one.letters for one in error.columns if one.use == UNCLEAR]
        question = "Can column {} be ignored, because it marks no refunds, quantities or other products?"
        has_required = {one.use for one in error.columns} >= {CODE, "credit"}
        if not (has_required and unclear and all(ask(question.format(one)) for one in unclear)):
            raise
    return _read_list(file, venue, [*choices, *((one, IGNORED) for one in unclear)], ask)


def _choose_statuses(shop: ShopList, paid: Sequence[str], void: Sequence[str], ask: Callable[[str], bool]) -> ShopList:
    if not (paid or void) and (unknown := sorted(value for value, status in shop.statuses.items() if status is None)):
        known = [value for value, status in shop.statuses.items() if status is Status.PAID]
        if ask(f"Do all these statuses mean paid: {', '.join(quoted(mask_codes(value)) for value in unknown)}?"):
            paid = [*known, *unknown]
    return shop.with_statuses(paid or None, void or None)


def _read_books(venue: Path) -> TicketBooks:
    open_authority(venue / AUTHORITY_DIRECTORY)
    return load_books(venue)


@tickets.command()
@venue_option
@json_option
def show(venue: Path, *, as_json: bool) -> None:
    """Show what became of the credit, and which withdrawals are safe to refund.

    This reads the office's copy of the logs. 'tapmesh venue publish' updates it.
    """
    books = _read_books(venue)
    if as_json:
        print_json(text.books_document(books))
    else:
        echo_lines(table_lines(text.books_tables(books), text.books_notes(books)))


@tickets.command()
@click.argument("file", type=FILE)
@click.option("--cancelled", is_flag=True, help="List the cancelled credit instead.")
@click.option("--decimal-comma", is_flag=True, help="Write semicolons and decimal commas.")
@venue_option
def export(file: Path, venue: Path, *, cancelled: bool, decimal_comma: bool) -> None:
    """Write the credit that was never loaded to a new CSV file, by order, for refunds in the shop."""
    books = _read_books(venue)
    write_new_file(file, encode_csv(text.refund_rows(books, cancelled=cancelled), decimal_comma=decimal_comma))
    echo_lines([f"Wrote {file}. Refund only the rows that are marked as safe.", *text.books_notes(books)])


@tickets.command()
@click.option(
    "--keep", metavar="WRISTBAND", default="", help="The wristband that keeps its credit.  [default: the first]"
)
@signing_options
def charge(keep: str, **options: Any) -> None:
    """Deduct the credit that was loaded twice or cancelled. What was already spent is the venue's loss."""
    sign_plan(partial(plan_charges, keep=keep), **options)
