"""`tapmesh catalogue`: publish and show the price list."""

from __future__ import annotations

from importlib.metadata import entry_points
from pathlib import Path
from typing import Final

import click
import trio

from mesh.commands.office_warnings import chip_amount_lines
from mesh.commands.options import FILE, venue_option
from mesh.commands.output import echo, echo_lines, exit_on_error
from mesh.commands.publish import network_options, read_config, try_publish
from mesh.core.currency import Currency
from mesh.entries.catalogue import Catalogue, Product
from mesh.limits import PRICES_CSV_BYTES_MAX
from mesh.shell.net.network import Endpoint
from mesh.shell.office.lists import known_prices, record_prices, stranded_stock_warnings
from mesh.shell.system.files import read_file
from mesh.spreadsheets.prices import TaxRules, read_prices
from mesh.views.config.automerge_document import FiscalCountry

PRICES_GROUP: Final = "tapmesh.prices"


@click.group()
def catalogue() -> None:
    """Manage the price list."""


@catalogue.command()
@click.argument("prices", type=FILE)
@venue_option
@network_options
def publish(prices: Path, venue: Path, peers: tuple[Endpoint, ...], interface: str | None, *, mdns: bool) -> None:
    """Publish the CSV file PRICES as the new price list.

    The header row must have the columns product and price; vat and category are optional. Prices include VAT. The list
    replaces the previous one, but open orders keep their prices. Reachable bars get it at once and pass it on.

    \b
    Example:
      tapmesh catalogue publish prices.csv --venue ./event
    """
    with exit_on_error():
        current = trio.run(known_prices, venue)
        data = read_file(prices, bytes_max=PRICES_CSV_BYTES_MAX, meaning="the price list")
        published = trio.run(record_prices, venue, read_prices(data, current.currency, _fiscal_rules(current.fiscal)))
        echo(_summarise_changes(current.lists, published))
        echo_lines(trio.run(stranded_stock_warnings, venue, current.lists, published))
        highest = {"the highest price": max((product.price_minor for product in published.products), default=0)}
        echo_lines(chip_amount_lines(read_config(venue), highest))
        if_unreached = "No bar was reached, so none has the new prices yet"
        try_publish(venue, peers, interface, mdns=mdns, subject="list", if_unreached=if_unreached)


@catalogue.command()
@venue_option
def show(venue: Path) -> None:
    """Show the office's current price list."""
    with exit_on_error():
        current = trio.run(known_prices, venue)
        if not current.lists:
            echo("There is no price list yet: staff enter amounts manually. See 'tapmesh catalogue publish --help'")
            return
        if len(current.lists) > 1:
            echo(
                f"{len(current.lists)} lists were published concurrently. Every bar uses this one until the correct "
                "list is published again:"
            )
        for product in current.lists[0].products:
            echo(_format_product(product, current.currency))


def _fiscal_rules(fiscal: FiscalCountry | None) -> TaxRules:
    """Load the country's price list rules, so that violations are caught now rather than during a sale."""
    if fiscal is None:
        return lambda prices: ()
    (entry_point,) = entry_points(group=PRICES_GROUP, name=fiscal.value)
    rules: TaxRules = entry_point.load()
    return rules


def _format_product(product: Product, currency: Currency) -> str:
    rate = "" if product.rate is None else f"{product.rate / 100:g} %"
    price = currency.format(product.price_minor)
    return f"{product.number:>4}  {product.name:<32}  {price:>14}  {rate:>6}  {product.category}".rstrip()


def _summarise_changes(before: tuple[Catalogue, ...], after: Catalogue) -> str:
    if before and before[0].digest == after.digest:
        return f"The price list is unchanged: {len(after.products)} products."
    previous = {product.number: product for price_list in before for product in price_list.products}
    new = sum(product.number not in previous for product in after.products)
    changed = sum(product.number in previous and previous[product.number] != product for product in after.products)
    removed = len(previous.keys() - {product.number for product in after.products})
    return f"{len(after.products)} products: {new} new, {changed} changed, {removed} no longer sold."
