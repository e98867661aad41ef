"""`tapmesh venue vouchers`: numbers for the organiser's printer."""

from __future__ import annotations

from pathlib import Path

import click
import trio

from mesh.commands.device import DIRECTORY, FILE
from mesh.commands.output import echo, exit_on_error
from mesh.limits import VOUCHERS_MAX
from mesh.shell.office.vouchers import make_vouchers
from mesh.shell.system.files import require_absent, write_new_file
from mesh.views.register.voucher_number import group_digits


@click.command()
@click.argument("count", type=click.IntRange(1, VOUCHERS_MAX))
@click.argument("worth")
@click.option("--venue", type=DIRECTORY, required=True, help="The directory that 'venue init' made.")
@click.option("--out", type=FILE, required=True, help="New CSV to write, for whoever prints them.")
def vouchers(count: int, worth: str, venue: Path, out: Path) -> None:
    """Make COUNT paper vouchers, each WORTH so much: their numbers, which every register knows without a network.

    Each is good once. Print the number as digits, and as a bar code if registers have a scanner.

    \b
      tapmesh venue vouchers 200 10.00 --venue ./event --out vouchers.csv
    """
    with exit_on_error():
        require_absent(out)
        made = trio.run(make_vouchers, venue, count, worth)
        each = made.currency.format(made.worth_minor)
        amount = each.removeprefix(f"{made.currency.code} ")
        rows = ["number,worth", *(f"{group_digits(number)},{amount}" for number in made.numbers)]
        write_new_file(out, "\r\n".join([*rows, ""]).encode(), private=True)
    echo(f"{count} vouchers of {each} are in {out}, {made.currency.format(count * made.worth_minor)} together.")
    echo("Keep that file like cash: whoever has a number can buy with it.")
