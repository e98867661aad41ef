"""`tapmesh venue vouchers`: generate the numbers for paper vouchers."""

from pathlib import Path

import click
import trio

from mesh.commands.options import FILE, decimal_comma_option, venue_option
from mesh.commands.output import echo
from mesh.core.text import format_count
from mesh.limits import VOUCHERS_MAX
from mesh.office.lists import make_vouchers
from mesh.payments.formats.csv_export import format_csv
from mesh.payments.views.register.sales import format_plain_amount
from mesh.payments.views.register.voucher_number import group_digits
from mesh.shell.system.files import require_absent, write_new_file


@click.command()
@click.argument("count", type=click.IntRange(1, VOUCHERS_MAX))
@click.argument("worth")
@venue_option
@click.option("--out", type=FILE, required=True, help="CSV file to create, for printing the vouchers.")
@decimal_comma_option
def vouchers(count: int, worth: str, venue: Path, out: Path, decimal_comma: bool) -> None:
    """Generate COUNT single-use paper vouchers with the face value WORTH.

    Registers validate voucher numbers offline. Print each number as digits, and as a barcode if registers have
    scanners.

    \b
    Example:
      tapmesh venue vouchers 200 10.00 --venue ./event --out vouchers.csv
    """
    require_absent(out)
    issued = trio.run(make_vouchers, venue, count, worth)
    face_value = issued.currency.format(issued.worth_minor)
    amount = format_plain_amount(issued.worth_minor, issued.currency)
    rows = [("number", "worth"), *((group_digits(number), amount) for number in issued.numbers)]
    write_new_file(out, format_csv(rows, decimal_comma=decimal_comma).encode(), private=True)
    total = issued.currency.format(count * issued.worth_minor)
    echo(f"Wrote {format_count(count, 'voucher')} of {face_value} to {out}. Total value: {total}.")
    echo("Registers accept them at once: nothing needs to be published.")
    echo("Treat that file like cash: anyone who knows a voucher number can spend it.")
