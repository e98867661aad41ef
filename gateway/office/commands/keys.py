"""`tapmesh venue keys`: turn keyed wristbands on and off, and rotate their key."""

from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import Any

import click
import trio

from gateway.office.commands.publish import (
    Publication,
    fetch_entries,
    network_options,
    report_publication,
    sync_with_devices,
    warn_if_restored,
)
from gateway.office.text.keys import describe_waiting, holder_lines, key_warnings, setting_lines
from mesh.commands.options import venue_option
from mesh.commands.output import echo, echo_lines
from mesh.office import key_rollout
from mesh.office.key_rollout import RolloutStep, read_key_status
from mesh.payments.formatting.table import join_sections


@click.group()
def keys() -> None:
    """Protect NTAG 424 DNA wristbands with the chip's keys."""


@keys.command()
@venue_option
def show(venue: Path) -> None:
    """Show the settings, and which readers and tills have their keys.

    This shows what the office last heard. To update it, run 'tapmesh venue publish'.
    """
    status = trio.run(read_key_status, venue)
    warn_if_restored(venue)
    echo_lines(join_sections(setting_lines(status), holder_lines(status.holders), key_warnings(status, venue)))


@keys.command()
@venue_option
@click.option(
    "--keyed-only/--allow-unkeyed",
    default=None,
    help="Decline or accept unkeyed chips, including all NTAG21x [default: unchanged; at first, accept].",
)
@click.option(
    "--personalise",
    type=click.Choice(["tills", "office"]),
    help="Who writes the keys to blank wristbands. With 'office', tills get only a reader's keys; choose that the "
    "first time [default: unchanged; at first, tills].",
)
@network_options
def on(venue: Path, personalise: str | None, *, keyed_only: bool | None, **network: Any) -> None:
    """Turn keyed wristbands on, or change their settings.

    Every reader and till is sent the keys first, and the setting takes effect when all have confirmed them. If some
    have not, repeat this command later.

    \b
    Examples:
      tapmesh venue keys on --venue ./event
      tapmesh venue keys on --keyed-only --personalise office --venue ./event
    """
    in_bulk = None if personalise is None else personalise == "office"
    step = partial(key_rollout.turn_on, venue, keyed_only=keyed_only, in_bulk=in_bulk)
    _roll_out(venue, network, step, pending="Keyed wristbands are NOT ON yet")


@keys.command()
@venue_option
@network_options
def off(venue: Path, **network: Any) -> None:
    """Stop personalising wristbands, and accept unkeyed chips.

    Wristbands that are already keyed stay keyed and keep paying.
    """
    _roll_out(venue, network, partial(key_rollout.turn_off, venue))


@keys.command()
@venue_option
@network_options
def rotate(venue: Path, **network: Any) -> None:
    """Lock out a stolen reader by moving wristbands to the next key generation.

    First revoke every missing device. The new key is sent, and activated when all readers and tills have confirmed it.
    If some have not, repeat this command later. Each wristband then moves at its next tap.

    An event has only three rotations. They do not lock out a till that personalises wristbands.
    """
    _roll_out(venue, network, partial(key_rollout.rotate, venue), pending="The new key is NOT ACTIVE yet")


def _roll_out(
    venue: Path, network: dict[str, Any], advance: Callable[[], Awaitable[RolloutStep]], pending: str = ""
) -> None:
    publications: list[Publication] = []

    def sync() -> bool:
        run = partial(sync_with_devices, quiet=True) if publications else fetch_entries
        publications.append(run(venue, **network))
        return bool(publications[-1].reached)

    step = key_rollout.roll_out(venue, advance, sync)
    publication = publications[-1] if publications else None
    waiting = () if step.is_complete else [describe_waiting(step.status, pending)]
    echo_lines(join_sections(waiting, setting_lines(step.status), key_warnings(step.status, venue)))
    echo("")
    if publication is None:
        echo("No reader or till is enrolled yet: each gets its keys when it joins.")
    else:
        report_publication(venue, publication, "No device was reached, so nothing was published")
