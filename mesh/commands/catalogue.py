"""`tapmesh catalogue`: what the bars sell, from the spreadsheet that people have."""

from __future__ import annotations

from importlib.metadata import entry_points
from pathlib import Path
from typing import Final

import click
import trio

from mesh.commands.device import DIRECTORY
from mesh.commands.document_warnings import chip_amount_lines
from mesh.commands.output import echo, exit_on_error
from mesh.commands.publish import network_options, try_publish
from mesh.core.currency import Currency
from mesh.entries.catalogue import Catalogue, Product
from mesh.limits import PRICES_CSV_BYTES_MAX
from mesh.shell.net.network import Endpoint
from mesh.shell.office.prices import known_prices, record_prices
from mesh.shell.office.venue import edit_document
from mesh.shell.system.files import read_file
from mesh.spreadsheets.prices import TaxRules, read_prices
from mesh.views.config.automerge_document import ConfigEdit, FiscalCountry

PRICES_GROUP: Final = "tapmesh.prices"
_VENUE = click.option("--venue", type=DIRECTORY, required=True, help="The directory that 'venue init' made.")


@click.group()
def catalogue() -> None:
    """What the bars sell, and for how much."""


@catalogue.command()
@click.argument("prices", type=click.Path(path_type=Path, dir_okay=False))
@_VENUE
@network_options
def publish(prices: Path, venue: Path, peers: tuple[Endpoint, ...], interface: str | None, *, mdns: bool) -> None:
    """Sell by the list in PRICES from now on, at every bar that can be reached; the others hear of it from them.

    One line of PRICES names the columns: product and price, and vat and category if wanted. Save it from the
    spreadsheet as CSV. Prices include VAT. It takes the place of the list before; an order that is rung up already
    keeps its price.

    \b
      tapmesh catalogue publish prices.csv --venue ./event
    """
    with exit_on_error():
        known = trio.run(known_prices, venue)
        data = read_file(prices, bytes_max=PRICES_CSV_BYTES_MAX, meaning="the price list")
        sold = trio.run(record_prices, venue, read_prices(data, known.currency, _fiscal_rules(known.fiscal)))
        echo(_summarise_changes(known.lists, sold))
        highest = {"the highest price": max((product.price_minor for product in sold.products), default=0)}
        for line in chip_amount_lines(trio.run(edit_document, venue, ConfigEdit()), highest):
            echo(line)
        unheard = "No bar was reached, so none sells by it yet"
        try_publish(venue, peers, interface, mdns=mdns, news="list", unheard=unheard)


@catalogue.command()
@_VENUE
def show(venue: Path) -> None:
    """Show the price list as the office knows it."""
    with exit_on_error():
        known = trio.run(known_prices, venue)
        if not known.lists:
            echo("There is no price list yet: bars sell amounts that are typed. See 'tapmesh catalogue publish --help'")
            return
        if len(known.lists) > 1:
            echo(
                f"{len(known.lists)} lists were published at once. Every bar sells by this one until somebody "
                f"publishes the right one again:"
            )
        for product in known.lists[0].products:
            echo(_format_product(product, known.currency))


def _fiscal_rules(fiscal: FiscalCountry | None) -> TaxRules:
    """What the tax office of this venue would refuse: found now, and never while a guest waits."""
    if fiscal is None:
        return lambda prices: ()
    (found,) = entry_points(group=PRICES_GROUP, name=fiscal.value)
    rules: TaxRules = found.load()
    return rules


def _format_product(product: Product, currency: Currency) -> str:
    rate = "" if product.rate is None else f"{product.rate / 100:g} %"
    price = currency.format(product.price_minor)
    return f"{product.number:>4}  {product.name:<32}  {price:>14}  {rate:>6}  {product.category}".rstrip()


def _summarise_changes(before: tuple[Catalogue, ...], after: Catalogue) -> str:
    if before and before[0].digest == after.digest:
        return f"The list is what is sold by already: {len(after.products)} products."
    known = {product.number: product for one in before for product in one.products}
    new = sum(product.number not in known for product in after.products)
    changed = sum(product.number in known and known[product.number] != product for product in after.products)
    gone = len(known.keys() - {product.number for product in after.products})
    return f"{len(after.products)} products: {new} new, {changed} changed, {gone} no longer sold."
