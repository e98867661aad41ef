"""`tapmesh venue publish` and `moved`: synchronise the office with the mesh.

The office records its changes in the log of its manager device. Publishing runs that device briefly, which also lets an
office that was restored from a backup recover the enrolments and revocations that it has lost.
"""

from collections.abc import Awaitable, Callable, Iterable
from contextlib import ExitStack, nullcontext
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, Final

import click
import trio

from gateway.office.confirmations import ListConfirmations
from gateway.office.text.office_warnings import (
    list_status_lines,
    merge_lines,
    unconfirmed_lines,
    unknown_zone_lines,
    unreached_lines,
)
from mesh.commands.options import interface_option, option_group, venue_option
from mesh.commands.output import echo, echo_lines
from mesh.commands.unpublished import has_devices, print_notice, report_unpublished, tracking_sync
from mesh.core.text import format_count, format_list
from mesh.errors import LocalError
from mesh.office.ledger_link import LedgerLink, sync_after_round
from mesh.office.manager import as_manager
from mesh.office.publishing import PublishingRound, restore_settings
from mesh.office.registry_recovery import RegistryRecovery, confirm_moved, recover_from_manager, recover_registry
from mesh.office.state import OfficeState
from mesh.office.venue import read_config, record_pending_changes
from mesh.payments.formats.ledger_address import BadLedgerAddress, parse_ledger_address
from mesh.payments.formatting.labels import describe_device
from mesh.payments.running.device import Device
from mesh.payments.service.catch_up import CatchUpReporter
from mesh.payments.service.program import EndpointType, Program, ProgramOptions, run_program
from mesh.progress import show_step
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, MANAGER_DIRECTORY, open_authority
from mesh.shell.net.discovery_events import PeerFound
from mesh.shell.net.network import Endpoint
from mesh.shell.storage.checkpoint_file import keep_checkpoint_indexes
from mesh.shell.system.garbage_collector import collect_closed_devices
from mesh.shell.system.output import Output
from mesh.shell.system.services import load_service

_LINK_EVENTS: Final = frozenset({"met", "parted", "in_step"})
"""Connection events to suppress: three lines per device would bury the result."""
_NAMES_SHOWN_MAX: Final = 10
_NOT_PUBLISHED: Final = "No device was reached, so this is not published yet"
_FETCHING: Final = "Fetching updates from the devices."
NOT_FETCHED: Final = (
    "WARNING: no device was reached. The office may not have the latest sales, and this decision covers only those "
    "that it has. Repeat this command on the devices' network."
)


@dataclass(slots=True)
class Publication:
    """Runs a publishing round, and keeps its results for printing once the manager's device is closed."""

    venue: Path
    reached: list[str] = field(default_factory=list)
    """Names of devices that confirmed holding the manager's entries, and "the ledger" if it did."""
    has_ledger: bool = False
    warnings: list[str] = field(default_factory=list)
    recovery: RegistryRecovery = field(default_factory=RegistryRecovery)
    ledger: str | None = None
    """The ledger's address, if the office knows one."""
    ledger_warning: str = ""
    is_interrupted: bool = False
    find_unconfirmed: Callable[[Device], Iterable[str]] = lambda manager: ()
    """Names the registers that are not known to have the command's own change."""
    _discovered: dict[str, PeerFound] = field(default_factory=dict)
    """Shared by the rounds, because discovery reports each device only once."""

    @property
    def summary(self) -> str:
        if self.has_ledger and len(self.reached) == 1:
            return (
                "Published to the ledger only. Upgraded devices with an uplink download the changes and pass them on."
            )
        return f"Published to {format_list(self.reached, _NAMES_SHOWN_MAX)}. Devices pass the changes on to each other."

    def raise_if_interrupted(self) -> None:
        """Ctrl-C only ends a round. A command must not go on to sign what it was fetching for."""
        if self.is_interrupted:
            raise KeyboardInterrupt

    async def prepare(self, manager: Device, output: Output) -> None:
        config = OfficeState.of(self.venue, manager).config
        manager.node.zone = config.zones[0]
        self.ledger = self.ledger or config.ledger
        await record_pending_changes(manager, open_authority(self.venue / AUTHORITY_DIRECTORY))

    async def run(self, program: Program) -> None:
        """Run a round. Its results replace those of an earlier one."""
        self.reached, self.warnings, self.ledger_warning, self.has_ledger = [], [], "", False
        view = program.device.venue
        before = view.changes()
        retired = open_authority(self.venue / AUTHORITY_DIRECTORY).released()
        publishing = PublishingRound(program.device, program.network, retired)
        publishing.discovered = self._discovered
        link: LedgerLink | None = None
        async with trio.open_nursery() as nursery:

            async def until_stopped() -> None:
                async for _ in program.typed:
                    pass
                self.is_interrupted = True
                nursery.cancel_scope.cancel()

            nursery.start_soon(until_stopped)
            if self.ledger is not None:
                link = await nursery.start(load_service("office_uplink"), program.device, self.ledger)
                nursery.start_soon(CatchUpReporter(program.device, program.output).run, lambda: None)
            if link is None or program.options.mdns or program.options.peers:
                await publishing.run()
            self.has_ledger = link is not None and await sync_after_round(link, publishing)
            # Otherwise the next command, perhaps an urgent revocation, would have to fold the download again.
            await program.device.checkpoints.wait_until_saved()
            nursery.cancel_scope.cancel()
        self.reached = sorted(device.name for device in publishing.reached.values())
        if self.has_ledger:
            self.reached.append("the ledger")
        elif link is not None:
            self.ledger_warning = f"Not synced with the ledger: {link.problem or 'it did not respond in time'}."
            self.warnings.append(self.ledger_warning)
        has_synced = publishing.was_in_sync or self.has_ledger
        self.recovery = recover_registry(self.venue, program.device, has_synced=has_synced)
        if (config := view.document()) is not None:
            self.warnings += unknown_zone_lines(publishing, config.zones)
        self.warnings += unreached_lines(publishing)
        with program.device.views.changing:
            self.warnings += unconfirmed_lines(set(self.find_unconfirmed(program.device)).difference(self.reached))
        confirmations = ListConfirmations(self.venue / MANAGER_DIRECTORY)
        confirmations.record_round(program.device, publishing.reached.values())
        if self.reached and publishing.unreached():
            devices = open_authority(self.venue / AUTHORITY_DIRECTORY).active_devices()
            with program.device.views.changing:
                self.warnings += list_status_lines(confirmations.lacking(program.device.views, devices))
        self.warnings += merge_lines(view, before)


def _parse_ledger(context: click.Context, option: click.Parameter, text: str | None) -> str | None:
    try:
        return None if text is None else parse_ledger_address(text)
    except BadLedgerAddress as error:
        raise click.BadParameter(str(error)) from error


_LEDGER_HELP: Final = "Sync with the ledger at https://HOST:PORT too [default: from the venue configuration]."
network_options: Final = option_group(
    click.option("--peer", "peers", type=EndpointType(), multiple=True, help="Address of a device; repeatable."),
    click.option("--mdns/--no-mdns", default=True, help="Discover devices over mDNS [default: yes]."),
    interface_option,
    click.option("--ledger", metavar="URL", callback=_parse_ledger, help=_LEDGER_HELP),
)
"""The options that find devices and the ledger."""


@click.command()
@venue_option
@network_options
def publish(venue: Path, **network: Any) -> None:
    """Send the office's changes to the devices on this network, and to the ledger.

    Run this after changing limits or zones, or after enrolling or revoking devices. It syncs with every device that it
    finds, in any zone, and then exits. Devices pass the changes on and keep selling meanwhile.

    The office also fetches changes that it is missing. The output lists unreached devices, and edits that lost a
    conflict with another office.

    \b
    Examples:
      tapmesh venue publish --venue ./event
      tapmesh venue publish --venue ./event --peer 192.0.2.31:7400
      tapmesh venue publish --ledger https://ledger.example.org:7443
    """
    if not _publish_to_devices(venue, **network):
        raise LocalError(
            "no device was reached: nothing was published or fetched. Is this machine on the devices' network? "
            "From elsewhere, pass the ledger's address with --ledger. To "
            f"publish by file, run 'tapmesh venue starter --venue {venue} --out update.starter', then on any device, "
            "even a running one: 'tapmesh device load update.starter --dir DIR'"
        )


def sync_with_devices(
    venue: Path,
    peers: tuple[Endpoint, ...],
    interface: str | None,
    *,
    mdns: bool,
    quiet: bool = False,
    ledger: str | None = None,
    then: Callable[[Device, Publication], Awaitable[None]] | None = None,
) -> Publication:
    """Exchange entries with all reachable devices and the ledger. With `quiet`, what arrives is not printed.

    `then` runs afterwards, while the manager is still open. If anything was reached, a second round publishes its work.
    """
    publication = Publication(venue, ledger=ledger)
    options = ProgramOptions(
        venue / MANAGER_DIRECTORY,
        zone=None,
        listen=None,
        peers=peers,
        mdns=mdns,
        interface=interface,
        as_json=False,
        until_eof=False,
        heartbeats=False,
        uplink=False,  # The publication runs its own.
    )
    output = Output(as_json=False, shows_text=lambda event, fields: not quiet and event not in _LINK_EVENTS)
    tracking, track = ExitStack(), partial(tracking_sync, lambda: bool(publication.reached))

    async def run_round(program: Program) -> None:
        with show_step("Syncing") if quiet else nullcontext():
            await publication.run(program)

    async def sync(program: Program) -> None:
        settings = program.network.settings
        await run_round(program)
        if then is not None:
            tracking.close()  # The next entries are the operator's.
            await then(program.device, publication)
            if publication.reached:
                await restore_settings(program.network, settings)
                with track():
                    await run_round(program)

    collect_closed_devices()
    with tracking:
        tracking.enter_context(track())
        run_program(options, sync, emit_ready=False, prepare=publication.prepare, output=output, one_shot=True)
    return publication


def _publish_to_devices(venue: Path, **network: Any) -> bool:
    """Sync with all reachable devices and print the result. Return True if any was reached."""
    publication = sync_with_devices(venue, **network)
    if publication.reached:
        echo(publication.summary)
        print_registry_update(publication.recovery)
    echo_lines(publication.warnings)
    return bool(publication.reached)


def try_publish(venue: Path, *, subject: str, if_unreached: str, **network: Any) -> None:
    """Publish a change that is already recorded. If no device is reachable, print advice instead of failing.

    `subject` is a noun for the change, and `if_unreached` is the first sentence of that advice.
    """
    if not has_devices(venue):
        report_unpublished(venue, subject=subject)
    elif not _publish_to_devices(venue, **network):
        report_unpublished(venue, if_unreached)


def fetch_entries(venue: Path, **network: Any) -> Publication:
    """Sync before a command that depends on the devices' entries. Prints only to standard error."""
    open_authority(venue / AUTHORITY_DIRECTORY)
    # The command goes on to read, sign and publish. Each step opens the manager, so that no prompt holds its lock.
    click.get_current_context().with_resource(keep_checkpoint_indexes())
    click.echo(_FETCHING, err=True)
    publication = sync_with_devices(venue, **network, quiet=True)
    _report_fetch(publication)
    return publication


def _report_fetch(publication: Publication) -> None:
    print_registry_update(publication.recovery)
    publication.raise_if_interrupted()
    if publication.ledger_warning and not publication.reached:
        click.echo(publication.ledger_warning, err=True)


def fetch_if_reachable(venue: Path, **network: Any) -> bool:
    """Like :func:`fetch_entries`, unless the options rule out every path. Return True if a device was reached."""
    return _has_path(venue, network) and bool(fetch_entries(venue, **network).reached)


def _has_path(venue: Path, network: dict[str, Any]) -> bool:
    return bool(network["mdns"] or network["peers"] or network["ledger"] or read_config(venue).ledger)


def act_and_publish(
    venue: Path,
    network: dict[str, Any],
    action: Callable[[Device], Awaitable[None]],
    *,
    if_unreached: str = _NOT_PUBLISHED,
    if_unfetched: str = "",
    find_unconfirmed: Callable[[Device], Iterable[str]] = lambda manager: (),
) -> None:
    """Like :func:`decide_and_publish` for an action that asks nothing, so the manager needs to be loaded only once.

    `if_unfetched` is a warning to print before the action, and `if_unreached` begins the advice after it.
    """

    async def act(manager: Device, fetch: Publication) -> None:
        _report_fetch(fetch)
        if if_unfetched and not fetch.reached:
            click.echo(if_unfetched, err=True)
        await action(manager)
        fetch.find_unconfirmed = find_unconfirmed

    open_authority(venue / AUTHORITY_DIRECTORY)
    if not has_devices(venue):
        as_manager(venue, action)
        report_unpublished(venue)
    elif not _has_path(venue, network):
        as_manager(venue, partial(act, fetch=Publication(venue)))
        report_unpublished(venue, if_unreached)
    else:
        click.echo(_FETCHING, err=True)
        report_publication(venue, sync_with_devices(venue, **network, quiet=True, then=act), if_unreached)


def decide_and_publish(venue: Path, network: dict[str, Any], decide: Callable[[], bool]) -> None:
    """Fetch the newest entries, sign a decision, and publish it. `decide` returns whether it signed anything."""
    publication = fetch_entries(venue, **network)
    if not publication.reached:
        click.echo(NOT_FETCHED, err=True)
    if decide() and publication.reached:
        publication = sync_with_devices(venue, **network, quiet=True)
    report_publication(venue, publication)


def report_publication(venue: Path, publication: Publication, if_unreached: str = _NOT_PUBLISHED) -> None:
    """Print which devices were reached, or else `if_unreached` and how to publish."""
    if publication.reached:
        print_notice("\n".join([publication.summary, *publication.warnings]))
    else:
        report_unpublished(venue, if_unreached)


@click.command()
@venue_option
def moved(venue: Path) -> None:
    """Confirm that the event directory was moved, not restored from a backup.

    Use this only if the event has not changed since the directory was copied. Printed join codes then stay valid. After
    restoring a backup, run 'tapmesh venue publish' instead, to recover later changes from the devices.
    """
    open_authority(venue / AUTHORITY_DIRECTORY)
    confirm_moved(venue)
    echo(f"The office now uses {venue}. Do not use the original directory any more.")


def sync_registry(venue: Path) -> None:
    """Update the certificate registry from the manager device's logs, and print any additions."""
    print_registry_update(trio.run(partial(recover_from_manager, venue)))


def warn_if_restored(venue: Path) -> None:
    if open_authority(venue / AUTHORITY_DIRECTORY).is_restored:
        echo(f"{venue} was restored from a backup or moved: later changes may be missing. Run 'tapmesh venue publish'.")


def print_registry_update(recovery: RegistryRecovery) -> None:
    """Print the devices and revocations recovered from the mesh, if any, to standard error."""
    lines = []
    if recovery.devices:
        lines.append(f"Found {format_count(len(recovery.devices), 'device')} that this office did not know:")
        lines += [f"  {describe_device(certificate)}" for certificate in recovery.devices]
    if recovery.revoked:
        lines.append(f"Found {format_count(len(recovery.revoked), 'revocation')} that this office did not know.")
    if recovery.name_clashes:
        lines.append("Several devices share a name. Retire or revoke the wrong one by its fingerprint:")
        lines += [f"  {describe_device(certificate)}" for certificate in recovery.name_clashes]
    if recovery.was_restored:
        lines.append("This office was restored from a backup and is now in sync with the devices that it reached.")
        lines.append("  If a newer device has not synced with any of them, connect it and publish again.")
    if recovery.voided_codes:
        names = format_list(recovery.voided_codes, _NAMES_SHOWN_MAX)
        lines.append(f"Cancelled the join codes for {names}. They predate the backup,")
        lines.append("  so unknown devices may have used them. 'venue enrol --from' issues new ones.")
    for line in lines:
        click.echo(line, err=True)
