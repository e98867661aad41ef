"""`tapmesh venue publish` and `moved`: the office tells the mesh what it decided, and learns what it does not know."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Final

import click
import trio

from mesh.commands.device import DIRECTORY, describe_device
from mesh.commands.document_warnings import merge_lines
from mesh.commands.output import echo, exit_on_error
from mesh.commands.publish_report import unknown_zone_lines, unreached_lines
from mesh.core.kinds import Role
from mesh.errors import LocalError
from mesh.shell.net.network import Endpoint
from mesh.shell.office.authority import AUTHORITY_DIRECTORY, MANAGER_DIRECTORY, open_authority
from mesh.shell.office.publishing import PublishingRound
from mesh.shell.office.registry_recovery import RegistryRecovery, confirm_moved, recover_from_manager, recover_registry
from mesh.shell.office.venue import build_bootstrap, edit_document
from mesh.shell.service.program import EndpointType, Program, ProgramOptions, run_program
from mesh.shell.system.output import Output
from mesh.views.config.automerge_document import ConfigEdit

_LINK_EVENTS: Final = frozenset({"met", "parted", "in_step"})
"""Not printed: with three lines for each device they would bury the result."""
_NAMES_SHOWN_MAX: Final = 10
_VENUE = click.option("--venue", type=DIRECTORY, required=True, help="The directory that 'venue init' made.")


class NoDeviceReached(LocalError):
    """No device was reached, so nothing was published."""


@dataclass(slots=True)
class _Publication:
    """Runs a publishing round, and keeps its results for printing once the manager's device is closed."""

    venue: Path
    reached: list[str] = field(default_factory=list)
    """Names of devices that confirmed holding the manager's entries."""
    warnings: list[str] = field(default_factory=list)
    learned: RegistryRecovery = field(default_factory=RegistryRecovery)

    async def run(self, program: Program) -> None:
        view = program.device.venue
        before = view.changes()
        authority = open_authority(self.venue / AUTHORITY_DIRECTORY)
        retired = {one.serial for one in authority.issued()} - {one.serial for one in authority.active_devices()}
        publishing = PublishingRound(program.network, retired)
        async with trio.open_nursery() as nursery:

            async def until_stopped() -> None:
                async for _ in program.typed:
                    pass
                nursery.cancel_scope.cancel()

            nursery.start_soon(until_stopped)
            await publishing.run()
            nursery.cancel_scope.cancel()
        self.reached = sorted(device.name for device in publishing.reached.values())
        self.learned = recover_registry(self.venue, program.device, has_met=publishing.was_in_sync)
        if (document := view.document()) is not None:
            self.warnings += unknown_zone_lines(publishing, document.zones)
        self.warnings += unreached_lines(publishing)
        self.warnings += merge_lines(view, before)


def network_options(command: Callable[..., None]) -> Callable[..., None]:
    """Where a command of the office looks for devices: `peers`, `mdns` and `interface`."""
    for option in (
        click.option("--interface", help="Use only the network interface with this IPv4 address."),
        click.option("--mdns/--no-mdns", default=True, help="Find devices on the local network [default: yes]."),
        click.option("--peer", "peers", type=EndpointType(), multiple=True, help="Dial this address too; repeatable."),
    ):
        command = option(command)
    return command


@click.command()
@_VENUE
@network_options
def publish(venue: Path, peers: tuple[Endpoint, ...], interface: str | None, *, mdns: bool) -> None:
    """Tell the devices on this network what the office decided, and learn from them what it does not know.

    For a new limit, a new zone, a revocation, newly enrolled devices. Those who hear it tell the others. Bars go on
    selling. It visits every device that it finds, in any zone, and ends by itself. It names the devices that it did
    not reach, and the edits that lost to another office's.

    \b
      tapmesh venue publish --venue ./event
      tapmesh venue publish --venue ./event --peer 192.0.2.31:7400      a device that is not found by itself
    """
    with exit_on_error():
        publish_to_devices(venue, peers, interface, mdns=mdns)


def publish_to_devices(venue: Path, peers: tuple[Endpoint, ...], interface: str | None, *, mdns: bool) -> None:
    """Walk through the zones, say whom the office's news reached, and what it learned; or :class:`NoDeviceReached`."""
    document = trio.run(edit_document, venue, ConfigEdit())
    trio.run(build_bootstrap, venue)  # which puts into the manager's log what a command that was broken off did not
    walk = _Publication(venue)
    options = ProgramOptions(
        venue / MANAGER_DIRECTORY,
        zone=document.zones[0],
        listen=None,
        peers=peers,
        mdns=mdns,
        interface=interface,
        as_json=False,
        until_eof=False,
    )
    output = Output(as_json=False, shows_text=lambda event, fields: event not in _LINK_EVENTS)
    run_program(options, walk.run, tells_ready=False, output=output, one_shot=True)
    if walk.reached:
        echo(f"Published: what this office decided is at {_format_names(walk.reached)} now, and goes on from there.")
        print_registry_update(walk.learned)
    for line in walk.warnings:
        echo(line)
    if not walk.reached:
        raise NoDeviceReached(
            f"no device was reached: nothing was published, and nothing was learned. Is this machine on their "
            f"network? Or take a file to one of them, which tells the others: 'tapmesh venue starter --venue "
            f"{venue} --out news.starter'. There, also while it sells: 'tapmesh device load news.starter --dir DIR'"
        )


def try_publish(
    venue: Path, peers: tuple[Endpoint, ...], interface: str | None, *, mdns: bool, news: str, unheard: str
) -> None:
    """The same behind a command whose work is done: where no device is near, say how they hear of it later.

    `news` is what each device gets when it joins, in a word; `unheard` says what it means that nobody knows it yet.
    """
    if all(Role.MANAGER in one.roles for one in open_authority(venue / AUTHORITY_DIRECTORY).active_devices()):
        echo(f"No device is enrolled yet: each gets the {news} when it joins.")
        return
    try:
        publish_to_devices(venue, peers, interface, mdns=mdns)
    except NoDeviceReached:
        echo(
            f"{unheard}. Near them: tapmesh venue publish --venue {venue}. Or take a file: tapmesh venue starter "
            f"--venue {venue} --out news.starter"
        )


@click.command()
@_VENUE
def moved(venue: Path) -> None:
    """Say that the event's directory was only moved: nothing was done with the event since this copy was made.

    Then printed codes stay good. After a backup was put back, say 'tapmesh venue publish' instead: the devices know
    what happened since.
    """
    with exit_on_error():
        open_authority(venue / AUTHORITY_DIRECTORY)
        confirm_moved(venue)
    echo(f"The office goes on in {venue}. Do not use the directory that it was copied from any more.")


def sync_registry(venue: Path) -> None:
    """Let the office learn what its manager's device has heard, and say what was new."""
    print_registry_update(trio.run(partial(recover_from_manager, venue)))


def warn_if_restored(venue: Path) -> None:
    """Before a list that may lack something: say so."""
    if open_authority(venue / AUTHORITY_DIRECTORY).is_restored:
        echo(
            f"{venue} was put back from a copy, or moved: what was done since that copy was made is not known here yet."
        )


def print_registry_update(learned: RegistryRecovery) -> None:
    """What the register did not know, for people, beside the command's result; nothing where it knew everything."""
    lines = []
    if learned.devices:
        lines.append(f"Learned from the mesh: {len(learned.devices)} devices that this office did not remember.")
        lines += [f"  {describe_device(certificate)}" for certificate in learned.devices]
    if learned.revoked:
        lines.append(f"Learned from the mesh: {len(learned.revoked)} revocations.")
    if learned.name_clashes:
        lines.append(
            "Several devices have one name. Retire or revoke the one that is not to have it, by its fingerprint:"
        )
        lines += [f"  {describe_device(certificate)}" for certificate in learned.name_clashes]
    if learned.was_restored:
        lines.append(
            "This office was put back from a copy. It knows now what the devices know that it has met; one that was"
        )
        lines.append("  enrolled since and has met none of them is still unknown: let it be near, and publish again.")
    if learned.voided_codes:
        lines.append(
            f"Void now: the codes for {_format_names(learned.voided_codes)}. They were printed before that copy was made,"
        )
        lines.append(
            "  and may have been used by devices that the others have not met. 'venue enrol --from' makes new ones."
        )
    for line in lines:
        click.echo(line, err=True)


def _format_names(names: list[str] | tuple[str, ...]) -> str:
    more = len(names) - _NAMES_SHOWN_MAX
    return ", ".join(names[:_NAMES_SHOWN_MAX]) + (f" and {more} more" if more > 0 else "")
