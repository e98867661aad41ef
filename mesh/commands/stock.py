"""`tapmesh stock`: what was delivered to which bar."""

from __future__ import annotations

from functools import partial
from pathlib import Path

import click
import trio

from mesh.commands.device import DIRECTORY
from mesh.commands.output import echo, exit_on_error
from mesh.commands.publish import network_options, try_publish
from mesh.errors import LocalError
from mesh.limits import STOCK_CSV_BYTES_MAX
from mesh.shell.net.network import Endpoint
from mesh.shell.office.stock import known_stock, record_delivery
from mesh.shell.system.files import read_file
from mesh.spreadsheets.stock import read_stock

_VENUE = click.option("--venue", type=DIRECTORY, required=True, help="The directory that 'venue init' made.")


@click.group()
def stock() -> None:
    """What was delivered to which bar."""


@stock.command()
@click.argument("delivery", type=click.Path(path_type=Path, dir_okay=False))
@_VENUE
@click.option("--again", is_flag=True, help="The same came once more: record it though it is in the books already.")
@network_options
def deliver(
    delivery: Path, venue: Path, peers: tuple[Endpoint, ...], interface: str | None, *, again: bool, mdns: bool
) -> None:
    """Record what DELIVERY says was brought to the bars, or moved away from them.

    One line of DELIVERY names the columns: bar (the name of its device), product (as on the price list) and number;
    less than nothing is moved away. Save it from the spreadsheet as CSV. The same list given twice is recorded once.

    \b
      tapmesh stock deliver stock.csv --venue ./event
      tapmesh stock deliver stock.csv --venue ./event --again       the same came once more
    """
    with exit_on_error():
        known = trio.run(known_stock, venue)
        if not known.products:
            raise LocalError(
                "there is no price list yet, so nobody knows what the products are: nothing was recorded. See 'tapmesh "
                "catalogue publish --help'"
            )
        data = read_file(delivery, bytes_max=STOCK_CSV_BYTES_MAX, meaning="the list of the delivery")
        numbers = read_stock(data, known.products, [*known.bars, *(bar for bar, _ in known.delivered)])
        if not trio.run(partial(record_delivery, venue, numbers, again=again)):
            echo("This was recorded before, so nothing changed. If the same came once more, add --again.")
            return
        bars = sorted({bar for bar, _ in numbers})
        lines = "1 line" if len(numbers) == 1 else f"{len(numbers)} lines"
        echo(f"Recorded {lines}, for {', '.join(bars)}.")
        if unknown := [bar for bar in bars if bar not in known.bars]:
            echo(f"No bar has this name yet, and who joins under it has that stock: {', '.join(unknown)}.")
        unheard = "No device was reached, so the settlement service does not count it yet"
        try_publish(venue, peers, interface, mdns=mdns, news="deliveries", unheard=unheard)


@stock.command()
@_VENUE
def show(venue: Path) -> None:
    """Show what was delivered, as the office knows it. What is left of it says 'tapmesh settlement stock'."""
    with exit_on_error():
        known = trio.run(known_stock, venue)
        if not known.delivered:
            echo("Nothing was delivered yet. See 'tapmesh stock deliver --help'")
        for (bar, product), number in sorted(known.delivered.items()):
            echo(f"{bar:<24}  {product:<32}  {number:>7}")
