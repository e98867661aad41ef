"""`tapmesh venue bars`: named groups of registers."""

from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import click
import trio

from gateway.office.commands.publish import fetch_if_reachable, network_options, try_publish
from gateway.office.text.registers import describe_offer
from mesh.commands.options import venue_option
from mesh.commands.output import echo_lines
from mesh.commands.unpublished import has_devices
from mesh.office.bars import METHOD_NAMES, describe_methods, move_register, remove_bar, set_bar
from mesh.office.register_status import read_register_status
from mesh.office.state import load_office
from mesh.office.venue import read_config
from mesh.payments.formatting.table import format_table
from mesh.payments.storage.stored_state import open_stored_state
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, MANAGER_DIRECTORY, open_authority


@click.group()
def bars() -> None:
    """Group registers into bars, which share a menu, stock, a trader and payment methods."""


@bars.command()
@venue_option
def show(venue: Path) -> None:
    """List the bars, with their payment methods and registers, and what each register offers."""
    office = trio.run(load_office, venue)
    defined, active = office.config.bars, office.read_register_names()
    rows = [(bar.name, describe_methods(bar), ", ".join(defined.registers(bar.name, active))) for bar in defined]
    nothing = ["There are no bars. Create one with 'tapmesh venue bars set'."]
    echo_lines(format_table([("Bar", "Takes", "Registers"), *rows]) if rows else nothing)
    with open_stored_state(venue / MANAGER_DIRECTORY, passive=True) as stored:
        statuses = read_register_status(stored.views, open_authority(venue / AUTHORITY_DIRECTORY).active_devices())
    if offers := sorted((status.device.name, describe_offer(status, office.config)) for status in statuses):
        echo_lines(["", *format_table([("Register", "Offers"), *offers])])


@bars.command("set")
@click.argument("name")
@click.argument("registers", nargs=-1)
@click.option(
    "--takes",
    multiple=True,
    type=click.Choice(["wristband", *METHOD_NAMES]),
    help="Payment method; repeatable. Wristbands are always taken. 'card' is for hand-operated terminals, and "
    "'own-terminal' allows cards only where a register has its own terminal setting [default for a new bar: voucher, "
    "own-terminal].",
)
@venue_option
@network_options
def set_command(name: str, registers: tuple[str, ...], takes: tuple[str, ...], venue: Path, **network: Any) -> None:
    """Create or change the bar NAME, and move REGISTERS to it. Their earlier sales stay where they were.

    \b
    Examples:
      tapmesh venue bars set "Main Bar" "Main 1" "Main 2" --venue ./event
      tapmesh venue bars set "Main Bar" --takes cash --takes card --venue ./event
    """
    _publish(lambda: set_bar(venue, name, registers, takes or None), venue, network)


@bars.command()
@click.argument("name")
@venue_option
@network_options
def remove(name: str, venue: Path, **network: Any) -> None:
    """Remove the empty bar NAME, or take the register NAME out of its bar."""
    is_bar = read_config(venue).bars.get(name) is not None
    _publish(lambda: remove_bar(venue, name) if is_bar else move_register(venue, name, ""), venue, network)


def _publish(action: Callable[[], Awaitable[list[str]]], venue: Path, network: dict[str, Any]) -> None:
    if has_devices(venue):
        fetch_if_reachable(venue, **network)
    echo_lines(trio.run(action))
    try_publish(venue, **network, subject="bars", if_unreached="No device was reached, so registers have not changed")
