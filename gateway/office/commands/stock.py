"""`tapmesh stock`: record and show deliveries to bars."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any

import click
import trio

from gateway.office.commands.publish import network_options, try_publish
from mesh.commands.list_import import ImportDialogue, dry_run_option, read_list_file, yes_option
from mesh.commands.options import FILE, venue_option
from mesh.commands.output import echo, echo_lines, exit_on_error
from mesh.core.device_name import folded_name
from mesh.core.kinds import SELLING
from mesh.core.text import format_count
from mesh.errors import LocalError
from mesh.formatting.table import format_table
from mesh.limits import STOCK_CSV_BYTES_MAX
from mesh.office.lists import plan_delivery, record_delivery
from mesh.office.state import OfficeState, load_office
from mesh.spreadsheets.stock import read_stock
from mesh.views.lists.bar_names import BarNames
from mesh.views.lists.catalogue import product_name


@click.group()
def stock() -> None:
    """Record and list deliveries to bars."""


@stock.command()
@click.argument("delivery", type=FILE)
@venue_option
@click.option("--again", is_flag=True, help="Record the delivery even if an identical one is already recorded.")
@dry_run_option
@yes_option
@network_options
def deliver(delivery: Path, venue: Path, *, again: bool, dry_run: bool, yes: bool, **network: Any) -> None:
    """Record the stock movements in DELIVERY, a CSV, .xlsx or .ods file.

    The header row must have the columns bar (device name), product (as in the price list) and number. A negative number
    removes stock. Importing the same list twice records it once, unless --again is given. An unknown bar causes a
    warning and, on a terminal, a prompt.

    \b
    Examples:
      tapmesh stock deliver stock.csv --venue ./event
      tapmesh stock deliver stock.csv --venue ./event --again
    """
    dialogue = ImportDialogue(dry_run, yes)
    with exit_on_error():
        data = read_list_file(delivery, csv_bytes_max=STOCK_CSV_BYTES_MAX, meaning="the delivery list")
        office = trio.run(partial(load_office, venue, read_only=dry_run))
        registers = office.read_bar_names()
        quantities = read_quantities(office, registers, data, dialogue)
        bars = sorted({bar for bar, _ in quantities})
        is_new = plan_delivery(office, quantities, again=again) is not None
        if is_new:
            dialogue.print_lines(format_table(movement_rows(office, quantities), "<<>"))
            if warnings := unknown_bar_warnings(registers, bars):
                dialogue.print_lines(warnings)
                dialogue.confirm("Record this delivery")
            if dry_run:
                dialogue.end_dry_run()
                return
        if not (is_new and trio.run(partial(record_delivery, venue, quantities, again=again))):
            echo("This delivery is already recorded, so nothing changed. For a repeat delivery, add --again.")
            return
        echo(f"Recorded {format_count(len(quantities), 'line')} for {', '.join(bars)}.")
        enrolled = _enrolled_bars(office)
        if unknown := [bar for bar in bars if bar not in enrolled]:
            echo(f"Not enrolled yet: {', '.join(unknown)}. The stock is assigned when a bar of that name joins.")
        if_unreached = "No device was reached, so the settlement service has not received the delivery yet"
        try_publish(venue, **network, subject="deliveries", if_unreached=if_unreached)


def read_quantities(
    office: OfficeState, registers: BarNames, data: bytes, dialogue: ImportDialogue
) -> dict[tuple[str, int], int]:
    catalogue = office.views.catalogue.current()
    if catalogue is None:
        raise LocalError(
            "there is no price list yet, so nothing was recorded. Publish one first: see 'tapmesh catalogue "
            "publish --help'"
        )
    products = {product.name: product.number for product in catalogue.products}
    spellings = office.views.stock.bar_names([*_enrolled_bars(office), *registers])
    return read_stock(data, products, list(spellings.values()), note=dialogue.note)


def _enrolled_bars(office: OfficeState) -> list[str]:
    """Return the names of all devices that sell or have sold."""
    return [device.name for device in office.views.devices.all() if device.roles & SELLING]


def unknown_bar_warnings(registers: BarNames, bars: Iterable[str]) -> list[str]:
    return [f"WARNING: {registers.describe_unknown(bar)}." for bar in bars if bar not in registers]


def movement_rows(office: OfficeState, quantities: Mapping[tuple[str, int], int]) -> Sequence[Sequence[str]]:
    """Return the table of a delivery, starting with its headings."""
    delivered, rows = office.views.stock.delivered(), [("Bar", "Product", "Before", "Change", "Total delivered")]
    for (bar, product), quantity in quantities.items():
        before, name = delivered.get((folded_name(bar), product), 0), product_name(office.views.catalogue, product)
        rows.append((bar, name, str(before), f"{quantity:+}", str(before + quantity)))
    return rows


def delivered_rows(office: OfficeState) -> list[tuple[str, str, str]]:
    """Return each bar, product and total quantity delivered."""
    bars = office.views.stock.bar_names(_enrolled_bars(office))
    delivered = {
        (bars[bar], product_name(office.views.catalogue, product)): quantity
        for (bar, product), quantity in office.views.stock.delivered().items()
    }
    return [(bar, product, str(quantity)) for (bar, product), quantity in sorted(delivered.items())]


@stock.command()
@venue_option
def show(venue: Path) -> None:
    """Show delivered quantities by bar and product.

    For the remaining stock, use 'tapmesh settlement stock'.
    """
    with exit_on_error():
        rows = delivered_rows(trio.run(load_office, venue))
    if not rows:
        echo("No deliveries have been recorded. See 'tapmesh stock deliver --help'")
        return
    echo_lines(format_table([("Bar", "Product", "Delivered"), *rows], "<<>"))
