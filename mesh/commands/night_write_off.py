"""`tapmesh night write-off`: stop waiting for a lost device."""

from __future__ import annotations

from functools import partial
from pathlib import Path

import click
import trio

from mesh.commands.options import venue_option
from mesh.commands.output import echo, exit_on_error
from mesh.commands.publish import network_options, try_publish
from mesh.entries.night import EVERY_NIGHT
from mesh.shell.net.network import Endpoint
from mesh.shell.office.write_off import write_off_device


@click.command("write-off")
@click.argument("name")
@venue_option
@click.option("--reason", default="", help="Why, for the report and the archive.")
@click.option("--tonight", is_flag=True, help="Only for the first night that waits for it; for an unused reader.")
@network_options
def write_off(
    name: str,
    venue: Path,
    reason: str,
    peers: tuple[Endpoint, ...],
    interface: str | None,
    *,
    tonight: bool,
    mdns: bool,
) -> None:
    """Stop waiting for a device that is lost for good.

    NAME is the device's name or fingerprint. No money moves: the sales that have arrived count, and so do any that
    still arrive. If someone else may have the device, also run 'tapmesh venue revoke'.

    \b
    Examples:
      tapmesh night write-off "Bar B" --venue ./event --reason "fell into the lake"
      tapmesh night write-off "Spare 1" --venue ./event --tonight
    """
    with exit_on_error():
        publish = partial(try_publish, venue, peers, interface, mdns=mdns, subject="write-off")
        if tonight:
            echo("Fetching the newest entries, to find the night.")
            publish(if_unreached="No device was reached, so this office may not know of the newest night")
        device, number = trio.run(partial(write_off_device, venue, name, reason, tonight=tonight))
        echo(f"{device.name} is written off {'for good' if number == EVERY_NIGHT else f'for night {number}'}.")
        publish(if_unreached="No device was reached, so the others are still waiting for it")
