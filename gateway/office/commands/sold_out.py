"""`tapmesh catalogue sold-out`: stop selling a product without removing it."""

from pathlib import Path
from typing import Any

import click

from gateway.office.commands.publish import act_and_publish, fetch_if_reachable, network_options
from mesh.commands.options import venue_option
from mesh.commands.output import echo_lines
from mesh.commands.unpublished import has_devices
from mesh.core.device_name import folded_name, plain_name
from mesh.core.text import suggest_name
from mesh.errors import LocalError
from mesh.office.sold_out import describe_product, set_sold_out, sold_out_products, sold_out_warnings
from mesh.payments.entries.catalogue import Catalogue
from mesh.payments.running.device import Device
from mesh.payments.storage.stored_state import open_stored_state
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, MANAGER_DIRECTORY, open_authority


@click.command("sold-out")
@click.argument("products", nargs=-1)
@click.option("--undo", is_flag=True, help="Put the products back on sale.")
@venue_option
@network_options
def sold_out(products: tuple[str, ...], venue: Path, *, undo: bool, **network: Any) -> None:
    """Mark PRODUCTS as sold out. They keep their buttons and deposits, and open orders can still be paid.

    Give each product's name, or for one of several rows, its number from 'tapmesh catalogue show'. Without PRODUCTS,
    list what is sold out, and which registers have not confirmed it.

    \b
    Examples:
      tapmesh catalogue sold-out "Mulled wine" --venue ./event
      tapmesh catalogue sold-out "Mulled wine" --undo --venue ./event
    """
    if undo and not products:
        raise click.UsageError("name the products to put back on sale")

    async def switch(manager: Device) -> None:
        catalogue = manager.views.catalogue.current() or Catalogue(())
        numbers = [number for typed in products for number in _find_numbers(catalogue, typed)]
        echo_lines(await set_sold_out(manager, numbers, is_sold_out=not undo))

    if products:
        act_and_publish(venue, network, switch, if_unreached="No register was reached, so none has changed")
    elif has_devices(venue):
        fetch_if_reachable(venue, **network)
    with open_stored_state(venue / MANAGER_DIRECTORY, passive=True) as stored:
        if not products:
            rows = sold_out_products(
                stored.views.catalogue.current() or Catalogue(()), stored.views.sold_out.products()
            )
            echo_lines([f"Sold out: {', '.join(map(describe_product, rows)) or 'nothing'}."])
        echo_lines(sold_out_warnings(stored.views, open_authority(venue / AUTHORITY_DIRECTORY).active_devices()))


def _find_numbers(catalogue: Catalogue, typed: str) -> list[int]:
    """A name wins over a number, because a product may be called "1664"."""
    if not catalogue.products:
        raise LocalError("there is no price list yet. Nothing was changed")
    named = [row.number for row in catalogue.products if folded_name(row.name) == folded_name(plain_name(typed))]
    if numbers := named or [row.number for row in catalogue.products if str(row.number) == typed]:
        return numbers
    suggestion = suggest_name(typed, [row.name for row in catalogue.products], "products")
    raise LocalError(f"{typed!r} is not on the price list ({suggestion}). Nothing was changed")
