"""`tapmesh night`: report whether everything is in, and write off devices."""

from __future__ import annotations

import time
from dataclasses import asdict
from functools import partial
from pathlib import Path
from typing import Final

import click
import trio

from mesh.commands.inspection import print_json, resolve_device_directory
from mesh.commands.night_archive import close, verify
from mesh.commands.night_text import night_lines
from mesh.commands.options import venue_option
from mesh.commands.output import echo, echo_lines, exit_on_error
from mesh.commands.publish import network_options, try_publish
from mesh.entries.night import EVERY_NIGHT
from mesh.shell.net.network import Endpoint
from mesh.shell.office.write_off import write_off_device
from mesh.shell.service.night import read_night

EXIT_INCOMPLETE: Final = 6
WAIT_POLL_S: Final = 1.0


class _NightGroup(click.Group):
    """A group whose default subcommand is `show`."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        is_explicit = args and (args[0] in self.commands or args[0] in ctx.help_option_names)
        return super().parse_args(ctx, args if is_explicit or ctx.resilient_parsing else [show.name or "", *args])


@click.group(cls=_NightGroup, commands=[close, verify])
def night() -> None:
    """Show whether everything is in, and close the night.

    Without a subcommand, this is 'tapmesh night show'.

    \b
    Examples:
      tapmesh night --dir ./gateway
      tapmesh night --dir ./gateway --json
      tapmesh night write-off "Bar B" --venue ./event --reason "fell into the lake"
      tapmesh night close --dir ./gateway --out friday.zip
    """


@night.command()
@click.argument("place", type=click.Path(path_type=Path), metavar="[DIR]", required=False)
@click.option("--dir", "directory", type=click.Path(path_type=Path), help="Device directory; same as DIR.")
@click.option("--night", "number", type=click.IntRange(1), help="Number of the night [default: the current one].")
@click.option("--wait", type=click.IntRange(0), default=0, help="Seconds to wait for the night to become complete.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
@click.pass_context
def show(
    context: click.Context, place: Path | None, directory: Path | None, number: int | None, wait: int, as_json: bool
) -> None:
    """Show which bars have closed, what is missing, and what to do.

    Read-only. It works on any device, running or stopped, from the entries that the device holds.

    Exit code: 0 if the night is complete, 6 if it is not, 2 to 4 on error.

    \b
    Examples:
      tapmesh night show /var/lib/tapmesh/gateway
      tapmesh night show --dir ./settlement --night 1 --json
    """
    with exit_on_error():
        path, deadline = resolve_device_directory(place, directory), time.monotonic() + wait
        while not (report := read_night(path, number)).is_complete and time.monotonic() < deadline:
            time.sleep(WAIT_POLL_S)
    if as_json:
        print_json(asdict(report))
    else:
        echo_lines(night_lines(report))
    context.exit(0 if report.is_complete else EXIT_INCOMPLETE)


@night.command("write-off")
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
