"""`tapmesh catalogue`: publish and show the price list."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import Any

import click
import trio

from gateway.office.commands.publish import network_options, try_publish
from gateway.office.text.office_warnings import chip_amount_lines
from mesh.commands.list_import import ImportDialogue, dry_run_option, yes_option
from mesh.commands.options import FILE, venue_option
from mesh.commands.output import echo, echo_lines, exit_on_error
from mesh.commands.price_import import preview_prices, read_price_file
from mesh.core.currency import Currency
from mesh.entries.catalogue import Catalogue, Product
from mesh.formatting.table import format_table
from mesh.office.lists import record_prices
from mesh.office.state import load_office
from mesh.views.lists.price_review import product_details


@click.group()
def catalogue() -> None:
    """Manage the price list."""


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

    Every change is printed. An implausible price or an unknown bar causes a warning and, on a terminal, a prompt.

    \b
    Examples:
      tapmesh catalogue publish prices.xlsx --venue ./event --dry-run
      tapmesh catalogue publish prices.csv --venue ./event
    """
    dialogue = ImportDialogue(dry_run, yes)
    with exit_on_error():
        data = read_price_file(prices)
        office = trio.run(partial(load_office, venue, read_only=dry_run))
        preview = preview_prices(office, data, dialogue)
        highest = {"the highest price": max(row.price_minor for row in preview.rows)}
        preview.present(dialogue, chip_amount_lines(office.config, highest))
        if dry_run:
            dialogue.end_dry_run()
            return
        trio.run(record_prices, venue, preview.rows)
        if_unreached = "No bar was reached, so none has the new prices yet"
        try_publish(venue, **network, subject="list", if_unreached=if_unreached)


@catalogue.command()
@venue_option
def show(venue: Path) -> None:
    """Show the office's current price list."""
    with exit_on_error():
        office = trio.run(load_office, venue)
        currency, lists = office.config.currency, office.views.catalogue.rivals()
        if not lists:
            echo("There is no price list yet: staff enter amounts manually. See 'tapmesh catalogue publish --help'")
            return
        if len(lists) > 1:
            echo(
                f"{len(lists)} price lists were published at the same time. All bars use this one until you publish "
                "again:"
            )
        rows = [product_row(product, lists[0], currency) for product in lists[0].products]
        echo_lines(format_table([("No.", "Product", "Price", "VAT", "Category", "Details"), *rows], "><>><"))


def product_row(product: Product, catalogue: Catalogue, currency: Currency) -> tuple[str, ...]:
    details = product_details(product, catalogue, currency)
    price, rate, category = currency.format(product.price_minor), details.pop("VAT", ""), details.pop("category", "")
    more = "; ".join(f"{label} {text}" for label, text in details.items())
    return str(product.number), product.name, price, rate, category, more
