"""`tapmesh stock`: record deliveries to bars and stock counts."""

from pathlib import Path
from typing import Any

import click
import trio

from gateway.office.commands.publish import network_options, try_publish
from gateway.office.sales_reader import read_stock_levels, survey_stock
from gateway.office.text.lists import (
    count_rows,
    describe_delivery,
    movement_rows,
    stock_rows,
)
from mesh.commands.list_import import ImportDialogue, dry_run_option, read_list_file, yes_option
from mesh.commands.options import FILE, venue_option
from mesh.commands.output import echo, echo_lines
from mesh.limits import STOCK_CSV_BYTES_MAX
from mesh.office.list_import import CountPreview, DeliveryPreview, import_count, import_delivery
from mesh.office.state import load_office
from mesh.payments.formatting.table import format_table


@click.group()
def stock() -> None:
    """Record deliveries to bars and stock counts."""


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

    def review(preview: DeliveryPreview) -> None:
        echo_lines([*format_table(movement_rows(preview.office, preview.quantities), "<<>"), *preview.warnings])
        if preview.warnings:
            dialogue.confirm("Record this delivery")

    data = read_list_file(delivery, csv_bytes_max=STOCK_CSV_BYTES_MAX, meaning="the delivery list")
    recorded = import_delivery(venue, data, dialogue.note, review, again=again, dry_run=dry_run)
    if recorded is None:
        echo("This delivery is already recorded, so nothing changed. For a repeat delivery, add --again.")
        return
    if dry_run:
        dialogue.end_dry_run()
        return
    echo(f"Recorded {describe_delivery(recorded)}")
    if unknown := [bar for bar in recorded.bars if bar not in recorded.office.enrolled_bars]:
        echo(f"Not enrolled yet: {', '.join(unknown)}. The stock is assigned when a bar of that name joins.")
    if_unreached = "No device was reached, so the settlement service has not received the delivery yet"
    try_publish(venue, **network, subject="deliveries", if_unreached=if_unreached)


@stock.command()
@click.argument("counts", type=FILE)
@venue_option
@dry_run_option
@yes_option
@network_options
def count(counts: Path, venue: Path, *, dry_run: bool, yes: bool, **network: Any) -> None:
    """Set the remaining stock to the numbers in COUNTS, a CSV, .xlsx or .ods file.

    The columns are those of a delivery. 0 means that nothing is left, and a product that is not listed stays as it is.
    The count holds as of now: only later sales reduce it, even if earlier ones have yet to sync.

    \b
    Example:
      tapmesh stock count counted.csv --venue ./event
    """
    dialogue = ImportDialogue(dry_run, yes)

    def review(preview: CountPreview) -> None:
        echo_lines([*format_table(count_rows(preview), "<<>>>"), *preview.warnings])
        if preview.warnings:
            dialogue.confirm("Record this count")

    data = read_list_file(counts, csv_bytes_max=STOCK_CSV_BYTES_MAX, meaning="the stock count")
    recorded = import_count(venue, data, dialogue.note, review, survey_stock(venue), dry_run=dry_run)
    if dry_run:
        dialogue.end_dry_run()
    else:
        echo(f"Recorded a count of {describe_delivery(recorded)}")
        if_unreached = "No device was reached, so the settlement service has not received the count yet"
        try_publish(venue, **network, subject="count", if_unreached=if_unreached)


@stock.command()
@venue_option
def show(venue: Path) -> None:
    """Show delivered quantities by bar and product, with the differences that counts found.

    For the remaining stock, use 'tapmesh settlement stock'.
    """
    levels = stock_rows(trio.run(load_office, venue).views, read_stock_levels(venue))
    rows = sorted((bar, product, str(level.delivered)) for bar, product, level in levels)
    if not rows:
        echo("No deliveries have been recorded. See 'tapmesh stock deliver --help'")
        return
    echo_lines(format_table([("Bar", "Product", "Delivered"), *rows], "<<>"))
