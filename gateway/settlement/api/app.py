"""Assembles and runs a settlement service from its device directory.

On PostgreSQL several processes may run for one venue. One is active; the others are standbys, which close every
connection at once. A process that loses its lease or the database drops its memory and becomes a standby.
"""

import gc
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Final, NoReturn

import trio

from gateway.settlement.accounting.rows import LedgerUnavailable
from gateway.settlement.accounting.venue_ledger import VenueLedger
from gateway.settlement.api.metrics import SettlementMetrics
from gateway.settlement.api.server import listen, require_settlement, serve
from gateway.settlement.api.service import SettlementService, UploadSummary
from gateway.settlement.api.shop import ShopApi, read_shop_secrets
from gateway.settlement.api.status import (
    MAY_SLEEP,
    MAY_SLEEP_WITH_SCREEN_OFF,
    ActiveService,
    ServiceState,
    serve_status,
)
from gateway.settlement.checkpoint import keep_checkpoint
from gateway.settlement.fiscal_marks import FiscalAckStore
from gateway.settlement.opening import locate_ledger
from gateway.settlement.reports.report_process import LedgerReporter
from gateway.settlement.standings import may_publish_standings
from gateway.settlement.storage.store import ActiveLedger, LedgerStore
from gateway.upstreams.announcements import announce_ledger
from mesh.shell.identity.keys import Identity, load_identity
from mesh.shell.monitoring.monitor import Monitor
from mesh.shell.system.alerts import Alert
from mesh.shell.system.lock import lock_directory
from mesh.shell.system.log_levels import Level
from mesh.shell.system.runtime import first_error
from mesh.shell.system.sleep import may_sleep_with_screen_off, prevent_sleep

_RETRY_S: Final = 1.0
"""The pause after stepping down. It lets a healthy standby take the lease first."""
_NO_STANDINGS: Final = (
    "this ledger publishes no standing updates, because it has other roles than settlement and gateway. Metered zones "
    "may therefore accept a copied wristband once. Enrol a Server for the ledger"
)


@dataclass(frozen=True, slots=True)
class ServiceEvents:
    """Callbacks for a service's log events. `on_active` and `on_standby` receive the bound port."""

    report: Callable[[str], None] = lambda text: None
    on_upload: Callable[[UploadSummary], None] = lambda summary: None
    on_active: Callable[[int], None] = lambda port: None
    on_standby: Callable[[int, str, Level], None] = lambda port, reason, level: None
    """Called whenever the reason changes."""
    on_may_sleep: Callable[[str], None] = lambda text: None
    """Called with a warning if the computer cannot be kept awake."""
    state: ServiceState = field(default_factory=ServiceState)


@dataclass(frozen=True, slots=True)
class ServiceOptions:
    new_epoch: bool = False
    listen_for_shop: Callable[[], Awaitable[list[trio.SocketListener]]] | None = None
    mdns: bool = False
    """Announce the service, on `interface` or wherever it listens."""
    interface: str | None = None
    guard: Callable[..., Awaitable[NoReturn]] | None = None
    """For a ledger that yields to its copies: a task that gets it, starts before it is served, and raises to end it."""


async def run_settlement(
    directory: Path, host: str, port: int, events: ServiceEvents, options: ServiceOptions, monitor: Monitor
) -> None:
    """Lock the directory, and serve until cancelled."""
    identity = load_identity(directory)
    require_settlement(identity)
    store = locate_ledger(directory, identity.root)
    metrics = SettlementMetrics(monitor, events.state, identity.certificate, store.kind)
    store.add_collectors(monitor)
    with lock_directory(directory):
        async with trio.open_nursery() as nursery:
            await nursery.start(serve_status, events.state, identity, events.report)
            listeners = await listen(host, port, interface=options.interface)
            await serve_ledger(identity, store, listeners, events, metrics, options)


async def serve_ledger(
    identity: Identity,
    store: LedgerStore,
    listeners: Sequence[trio.SocketListener],
    events: ServiceEvents,
    metrics: SettlementMetrics,
    options: ServiceOptions,
) -> None:
    """Serve until cancelled, then close `listeners`. The caller must hold the directory lock."""
    shop_secrets, shop_listeners = list[bytes](), list[trio.SocketListener]()
    try:
        if options.listen_for_shop is not None:
            shop_secrets, shop_listeners = read_shop_secrets(identity.directory), await options.listen_for_shop()
        process = _Process(identity, store, events, metrics, listeners, shop_listeners, shop_secrets, options.guard)
        async with trio.open_nursery() as nursery:
            bound = [listener.socket.getsockname()[:2] for listener in listeners if options.mdns]
            for port in {port for _, port in bound}:
                hosts = [host for host, its_port in bound if its_port == port]
                nursery.start_soon(announce_ledger, identity.root.venue_id, hosts, port, options.interface)
            nursery.start_soon(_keep_awake, events)
            await process.run(options.new_epoch)
    finally:
        for listener in (*listeners, *shop_listeners):
            listener.socket.close()


async def _keep_awake(events: ServiceEvents) -> None:
    """Only the ledger renews offline limits, so guests would be declined while its computer sleeps."""

    def warn(alert: Alert) -> None:
        events.state.sleep_alert = alert
        events.on_may_sleep(f"{alert.text}: {alert.todo}")

    if may_sleep_with_screen_off():
        warn(MAY_SLEEP_WITH_SCREEN_OFF)
    await prevent_sleep()
    warn(MAY_SLEEP)


@dataclass(frozen=True, slots=True)
class _Process:
    identity: Identity
    store: LedgerStore
    events: ServiceEvents
    metrics: SettlementMetrics
    listeners: Sequence[trio.SocketListener]
    shop_listeners: Sequence[trio.SocketListener]
    shop_secrets: list[bytes]
    guard: Callable[..., Awaitable[NoReturn]] | None

    @property
    def _port(self) -> int:
        return int(self.listeners[0].socket.getsockname()[1])

    async def run(self, new_epoch: bool) -> NoReturn:
        write = partial(self.store.write, self.identity.certificate, self._report_from_thread, self._stand_by)
        pause_s = 0.0
        while True:
            try:
                async with trio.open_nursery() as nursery:
                    standing_by = trio.CancelScope()
                    nursery.start_soon(self._close_connections, standing_by)
                    await trio.sleep(pause_s)
                    gc.collect()  # Frees the previous ledger, which has reference cycles.
                    async with write(new_epoch=new_epoch) as held:
                        new_epoch = False
                        standing_by.cancel()
                        await self._serve(held)
            except* LedgerUnavailable as errors:
                await trio.lowlevel.checkpoint()  # A shutdown closes the connection too.
                self._stand_by(str(first_error(errors)), Level.WARNING)
                pause_s = _RETRY_S

    def _report_from_thread(self, text: str) -> None:
        trio.from_thread.run_sync(self.events.report, text)

    def _on_upload(self, upload: UploadSummary) -> None:
        self.metrics.record_upload(upload)
        self.events.on_upload(upload)

    def _stand_by(self, reason: str, level: Level) -> None:
        if reason != self.events.state.standby_reason:
            self.events.state.standby_reason = reason
            self.events.on_standby(self._port, reason, level)

    async def _close_connections(self, scope: trio.CancelScope) -> None:
        with scope:
            await trio.serve_listeners(trio.aclose_forcefully, _duplicate([*self.listeners, *self.shop_listeners]))

    async def _serve(self, held: ActiveLedger) -> None:
        identity, events, state = self.identity, self.events, self.events.state
        fiscal_acks = FiscalAckStore(identity.directory, identity.root, self.store)
        service = SettlementService(
            held.ledger,
            identity.certificate,
            identity.signer,
            marks=fiscal_acks,
            ledger_report=LedgerReporter(identity.directory).report,
            on_upload=self._on_upload,
            check_lease=held.check_lease,
            yields_to_copies=self.guard is not None,
        )
        try:
            async with trio.open_nursery() as nursery:
                if self.guard is not None:
                    await nursery.start(self.guard, held.ledger)
                count_entries = partial(service.read, VenueLedger.count_entries)
                nursery.start_soon(keep_checkpoint, identity.directory, count_entries, events.report)
                nursery.start_soon(self.metrics.backends.keep_fresh, identity.directory, events.report)
                if may_publish_standings(identity.certificate):
                    nursery.start_soon(service.publish_standings, identity.signer)
                else:
                    events.report(_NO_STANDINGS)
                if self.shop_listeners:
                    shop = ShopApi(service, self.shop_secrets)
                    nursery.start_soon(trio.serve_listeners, shop.connection, _duplicate(self.shop_listeners))
                count_connected = await nursery.start(
                    serve, service, identity, _duplicate(self.listeners), held.contacts, events.report
                )
                state.active, state.standby_reason = ActiveService(service, held, count_connected), ""
                state.activations += 1
                events.on_active(self._port)
        finally:
            state.active = None
            fiscal_acks.close()


def _duplicate(listeners: Sequence[trio.SocketListener]) -> list[trio.SocketListener]:
    """Return listeners on the same sockets. Closing them leaves the ports bound."""
    return [trio.SocketListener(listener.socket.dup()) for listener in listeners]
