"""`tapmesh catalogue`: publish and show the price list."""

from functools import partial
from pathlib import Path
from typing import Any

import click
import trio

from gateway.office.commands.publish import network_options, try_publish
from gateway.office.commands.sold_out import sold_out
from gateway.office.sales_reader import count_sales
from gateway.office.text.lists import chip_price_lines, product_row
from mesh.commands.list_import import ImportDialogue, dry_run_option, read_price_file, yes_option
from mesh.commands.options import FILE, venue_option
from mesh.commands.output import echo, echo_lines
from mesh.office.list_import import PricePreview, import_prices
from mesh.office.state import load_office
from mesh.payments.formatting.table import format_table
from mesh.payments.views.config.document import VenueConfig


@click.group()
def catalogue() -> None:
    """Manage the price list."""


catalogue.add_command(sold_out)


@catalogue.command()
@click.argument("prices", type=FILE)
@venue_option
@dry_run_option
@yes_option
@network_options
def publish(prices: Path, venue: Path, *, dry_run: bool, yes: bool, **network: Any) -> None:
    """Publish PRICES, a CSV, .xlsx or .ods file, as the new price list.

    The header row must have the columns product and price; vat and category are optional. Prices include VAT. The list
    replaces the previous one, but open orders keep their prices. Reachable bars get it at once and pass it on.

    Every change is printed. An implausible price, an unknown bar or a removed deposit causes a warning and, on a
    terminal, a prompt.

    \b
    Examples:
      tapmesh catalogue publish prices.xlsx --venue ./event --dry-run
      tapmesh catalogue publish prices.csv --venue ./event
    """
    dialogue = ImportDialogue(dry_run, yes)

    def review(preview: PricePreview, config: VenueConfig) -> None:
        dialogue.review_prices(preview, chip_price_lines(preview, config))

    import_prices(
        venue, read_price_file(prices), dialogue.note, review, dry_run=dry_run, count_sales=partial(count_sales, venue)
    )
    if dry_run:
        dialogue.end_dry_run()
        return
    if_unreached = "No bar was reached, so none has the new prices yet"
    try_publish(venue, **network, subject="list", if_unreached=if_unreached)


@catalogue.command()
@venue_option
def show(venue: Path) -> None:
    """Show the office's current price list."""
    office = trio.run(load_office, venue)
    currency, lists = office.config.currency, office.views.catalogue.rivals()
    if not lists:
        echo("There is no price list yet: staff enter amounts manually. See 'tapmesh catalogue publish --help'")
        return
    if len(lists) > 1:
        echo(
            f"{len(lists)} price lists were published at the same time. All bars use this one until you publish again:"
        )
    rows = [product_row(product, lists[0], currency) for product in lists[0].products]
    echo_lines(format_table([("No.", "Product", "Price", "VAT", "Category", "Details"), *rows], "><>><"))
