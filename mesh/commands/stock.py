"""`tapmesh stock`: record and show deliveries to bars."""

from __future__ import annotations

from functools import partial
from pathlib import Path

import click
import trio

from mesh.commands.options import FILE, venue_option
from mesh.commands.output import echo, exit_on_error
from mesh.commands.publish import network_options, try_publish
from mesh.errors import LocalError
from mesh.limits import STOCK_CSV_BYTES_MAX
from mesh.shell.net.network import Endpoint
from mesh.shell.office.lists import known_stock, record_delivery
from mesh.shell.system.files import read_file
from mesh.spreadsheets.stock import read_stock


@click.group()
def stock() -> None:
    """Record and list deliveries to bars."""


@stock.command()
@click.argument("delivery", type=FILE)
@venue_option
@click.option("--again", is_flag=True, help="Record the delivery even if an identical one is already recorded.")
@network_options
def deliver(
    delivery: Path, venue: Path, peers: tuple[Endpoint, ...], interface: str | None, *, again: bool, mdns: bool
) -> None:
    """Record the stock movements in the CSV file DELIVERY.

    The header row must have the columns bar (device name), product (as in the price list) and number. A negative number
    removes stock. Importing the same list twice records it once, unless --again is given.

    \b
    Examples:
      tapmesh stock deliver stock.csv --venue ./event
      tapmesh stock deliver stock.csv --venue ./event --again
    """
    with exit_on_error():
        current = trio.run(known_stock, venue)
        if not current.products:
            raise LocalError(
                "there is no price list yet to look the products up in: nothing was recorded. See 'tapmesh catalogue "
                "publish --help'"
            )
        data = read_file(delivery, bytes_max=STOCK_CSV_BYTES_MAX, meaning="the delivery list")
        quantities = read_stock(data, current.products, [*current.bars, *(bar for bar, _ in current.delivered)])
        if not trio.run(partial(record_delivery, venue, quantities, again=again)):
            echo("This was recorded before, so nothing changed. For a repeat delivery, add --again.")
            return
        bars = sorted({bar for bar, _ in quantities})
        lines = "1 line" if len(quantities) == 1 else f"{len(quantities)} lines"
        echo(f"Recorded {lines}, for {', '.join(bars)}.")
        if unknown := [bar for bar in bars if bar not in current.bars]:
            echo(f"No bar has this name yet; a device enrolled under it gets that stock: {', '.join(unknown)}.")
        if_unreached = "No device was reached, so the settlement service has not received the delivery yet"
        try_publish(venue, peers, interface, mdns=mdns, subject="deliveries", if_unreached=if_unreached)


@stock.command()
@venue_option
def show(venue: Path) -> None:
    """Show delivered quantities by bar and product.

    For the remaining stock, use 'tapmesh settlement stock'.
    """
    with exit_on_error():
        current = trio.run(known_stock, venue)
        if not current.delivered:
            echo("No deliveries have been recorded. See 'tapmesh stock deliver --help'")
        for (bar, product), quantity in sorted(current.delivered.items()):
            echo(f"{bar:<24}  {product:<32}  {quantity:>7}")
