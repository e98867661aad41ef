"""Background sync: the manager device stays on the mesh, and steps aside whenever a command or a form needs it.

Commands and forms therefore open the manager as they always do (:func:`mesh.shell.system.lock.share_directory`).
Whatever they appended is published as soon as the sync resumes. The frequent actions, which need no preview, borrow the
sync's device instead (:mod:`mesh.office.session`).
"""

import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final, NoReturn

import trio

from gateway.forwarding.office_uplink import OfficeUplink, run_office_uplink
from gateway.office.confirmations import ListConfirmations
from gateway.office.progress import describe_failure
from mesh.core.certificate import DeviceCertificate
from mesh.errors import LocalError
from mesh.messages import _, join
from mesh.office.hosted import LEDGER_DIRECTORY, is_superseded
from mesh.office.ledger_link import sync_after_round
from mesh.office.manager import open_manager
from mesh.office.publishing import PublishingRound, restore_settings
from mesh.office.registry_recovery import recover_registry
from mesh.office.round_schedule import RoundSchedule
from mesh.office.session import Loan, OfficeSession
from mesh.office.venue import build_bootstrap
from mesh.payments.device.connection import TAKEOVER_S, Connection
from mesh.payments.running.device import Device
from mesh.payments.service.status import StatusReporter
from mesh.payments.service.status_socket import StatusSocketError, serve_status
from mesh.progress import Update, use_display
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, MANAGER_DIRECTORY, open_authority
from mesh.shell.net.network import Endpoint, Network, NetworkSettings
from mesh.shell.system.files import replace_advisory_file
from mesh.shell.system.lock import StoreInUse, is_awaited, is_locked, lock_directory
from mesh.values import replace

CONNECTED: Final = _("Connected")
SYNCED_FILE: Final = "last-sync"
"""Its modification time is that of the last sync, so that the age is known after a restart."""
POLL_S: Final = 0.1
OBSERVE_S: Final = 0.5
COMPARE_S: Final = 2.0
CONNECT_S: Final = 5.0
"""The links close whenever the sync steps aside. Their absence is reported only after this long."""
REPUBLISH_S: Final = 60.0
RESUME_S: Final = 0.7
"""A command opens the manager several times in a row. The sync resumes once it has been free for this long."""
RECOVER_S: Final = 12.0
"""The interval at which the registry takes over what other offices enrolled or revoked."""
RETRY_S: Final = 5.0
ROUND_S_MAX: Final = 600.0
HANDOVER_S: Final = 20.0
REST_S: Final = 300.0
"""An office whose ledger was taken over syncs only for `HANDOVER_S`, at this interval. It has the same identity as the
office that took over, so each displaces the other's links."""
_RESTING: Final = "Sync is paused, because another computer has taken over"
_SAVE_S: Final = 30.0


class BackgroundSync:
    """:meth:`run` needs a thread of its own, because waiting for the lock blocks. Other threads read the attributes."""

    def __init__(
        self,
        venue: Path,
        settings: NetworkSettings,
        ledger: str | None = None,
        own_peers: Callable[[], tuple[Endpoint, ...]] = tuple,
    ) -> None:
        self.ledger = ledger
        """The ledger's address, if it overrides the venue configuration."""
        self.session = OfficeSession(venue)
        self._venue = venue
        self._directory = venue / MANAGER_DIRECTORY
        self._given_settings = settings
        self._own_peers = own_peers
        self.state: str = _("Starting")
        self.synced_at: float | None = None
        """When the office last had all entries of a connected device or the ledger, in Unix seconds."""
        self._without_ledger_s = 0.0
        """Counts only while the sync runs. The site cannot count this, because each command reopens the device."""
        self._reached = (0, False)
        self.reached_serials: set[int] = set()
        """The devices that the last publishing round reached."""
        self.confirmations = ListConfirmations(self._directory)
        self._saved_at = self._republish_at = 0.0
        self._connected_at = time.time()
        self._rounds = RoundSchedule()
        self._discovered: set[str] = set()
        self._is_paused = self._has_started = False
        self._round_wanted: threading.Event | None = None
        with suppress(OSError):
            self.synced_at = (self._directory / SYNCED_FILE).stat().st_mtime

    @property
    def has_lost_ledger(self) -> bool:
        """True if neither the office nor any device on its network has reached the ledger for `TAKEOVER_S`."""
        return self._without_ledger_s >= TAKEOVER_S

    @property
    def _settings(self) -> NetworkSettings:
        return replace(self._given_settings, peers=(*self._given_settings.peers, *self._own_peers()))

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Keep the sync from resuming, so that nothing arrives between checking a preview and applying it."""
        self._is_paused = True
        try:
            with lock_directory(self._directory):
                pass  # The sync has stepped aside.
            yield
        finally:
            self._is_paused = False

    def sync_now(self) -> tuple[int, bool]:
        """Wait for a new publishing round. Return how many devices it reached, and whether it reached the ledger."""
        was_paused, self._is_paused = self._is_paused, False
        self._round_wanted = finished = threading.Event()
        try:
            if not finished.wait(ROUND_S_MAX):
                raise LocalError(f"the office could not sync ({self.state}). Try again")
        finally:
            self._is_paused = was_paused
        return self._reached

    async def run(self) -> NoReturn:
        while True:
            try:
                with use_display(self._show_step):
                    await self._sync_until_needed()
            except* StoreInUse:
                pass
            except* Exception as errors:  # noqa: BLE001  # Visitors must learn of every failure, including a bug.
                self.state = _("Sync failed: {reason}").format(reason=describe_failure(errors))
                await trio.sleep(RETRY_S)
            self.state = _("Sync is paused while a change or a command is running")
            if self._has_handed_over():
                await self._rest()
            await self._wait_until_free()

    def _has_handed_over(self) -> bool:
        has_synced = self.synced_at is not None and self.synced_at > self._connected_at + HANDOVER_S
        return has_synced and self._round_wanted is None and is_superseded(self._venue / LEDGER_DIRECTORY)

    async def _rest(self) -> None:
        self.state = _RESTING
        with trio.move_on_after(REST_S):
            while self._has_handed_over() and not is_locked(self._directory):  # noqa: ASYNC110
                await trio.sleep(POLL_S)

    @contextmanager
    def _show_step(self, label: str) -> Iterator[Update]:
        """Explain on every page why nothing syncs while the manager's checkpoint is rebuilt, as after an upgrade."""
        previous, shown = self.state, None

        def update(done: int, total: int) -> None:
            nonlocal shown
            if total:
                self.state = shown = join(": ", (_("Reading the event"), f"{100 * done // total}%"))

        try:
            yield update
        finally:
            if self.state is shown:
                self.state = previous

    async def _wait_until_free(self) -> None:
        free_at = trio.current_time() + RESUME_S
        while trio.current_time() < free_at:
            await trio.sleep(POLL_S)
            if self._is_paused or is_locked(self._directory):
                free_at = trio.current_time() + RESUME_S

    async def _sync_until_needed(self) -> None:
        if not self._has_started:
            await build_bootstrap(self._venue)  # Logs any change that an interrupted command left out.
            self._has_started = True
        async with open_manager(self._venue) as device:
            self.confirmations = ListConfirmations(self._directory)  # A command may have added some.
            self._rounds.watch(device)
            self._connected_at = time.time()
            async with trio.open_nursery() as nursery:
                config = device.venue.document()
                device.node.zone = "" if config is None else config.zones[0]
                settings = self._settings
                network = Network(device, settings)
                await nursery.start(network.run)
                uplink = await nursery.start(run_office_uplink, device, self.ledger)
                nursery.start_soon(self._keep_publishing, device, network, uplink)
                nursery.start_soon(self._serve_status, device)
                device.alerts.add_source(device.timekeeper.alerts)
                nursery.start_soon(device.timekeeper.run, network.share_clock, lambda text: None)
                nursery.start_soon(self._keep_observing, device, uplink)
                async with self.session.lend(device) as loan:
                    while not self._must_disconnect(settings, loan):  # noqa: ASYNC110  # Another process asks.
                        await trio.sleep(POLL_S)
                nursery.cancel_scope.cancel()
            await device.checkpoints.wait_until_saved()

    def _must_disconnect(self, settings: NetworkSettings, loan: Loan) -> bool:
        is_needed = self._is_paused or is_awaited(self._directory)
        return is_needed or loan.has_ended or settings != self._settings or self._has_handed_over()

    async def _serve_status(self, device: Device) -> None:
        """The night report asks the running program for its links."""
        with suppress(StatusSocketError):
            async with serve_status(self._directory, StatusReporter(device).report):
                await trio.sleep_forever()

    async def _keep_observing(self, device: Device, uplink: OfficeUplink) -> NoReturn:
        started = trio.current_time()
        while True:
            await self._observe(device, uplink, is_connecting=trio.current_time() - started < CONNECT_S)
            await trio.sleep(OBSERVE_S)

    async def _observe(self, device: Device, uplink: OfficeUplink, *, is_connecting: bool) -> None:
        now, status = time.time(), device.node.sync_status(trio.current_time())
        peers = status.peers
        is_online = device.site.connection is Connection.ONLINE
        self._without_ledger_s = 0.0 if is_online else self._without_ledger_s + OBSERVE_S
        self.confirmations.record(device, [peer.peer for peer in peers if peer.in_step])
        if not (peers or uplink.is_connected):
            state = _("Connecting") if is_connecting else _("No device is connected")
            self.state = join(". ", (state, uplink.problem and _("Ledger: {problem}").format(problem=uplink.problem)))
        elif (backlog := device.node.backlog(trio.current_time())) is not None:
            self.state = _("Catching up: {percent}%").format(percent=backlog.percent)
        else:
            self.state = CONNECTED if peers else join(": ", (_("Connected to the ledger only"), uplink.problem))
            # While sales keep arriving, two devices may never hold exactly the same entries at one moment.
            settled = any(trio.current_time() - peer.met_at > COMPARE_S for peer in peers) and not status.missing
            if settled or uplink.is_in_sync or any(peer.in_step for peer in peers):
                await device.replica.committed()
                self.synced_at = now
        if self.synced_at == now and now - self._saved_at > _SAVE_S:
            self._saved_at = now
            with suppress(OSError):
                replace_advisory_file(self._directory / SYNCED_FILE, b"")

    async def _keep_publishing(self, device: Device, network: Network, uplink: OfficeUplink) -> NoReturn:
        """Publish to every device when there is something new."""
        recover_at = trio.current_time() + RECOVER_S
        while True:
            is_due = self._rounds.is_due(device, self._is_nearby)
            if is_due or self._round_wanted is not None or self._has_latecomers(device):
                with self._rounds.running():
                    await self._publish(device, network, uplink)
            elif trio.current_time() >= recover_at:
                peers = device.node.sync_status(trio.current_time()).peers
                recover_registry(self._venue, device, has_synced=uplink.is_in_sync or any(one.in_step for one in peers))
                recover_at = trio.current_time() + RECOVER_S
            network.on_found = lambda peer: self._discovered.add(peer.node)
            await trio.sleep(POLL_S)

    def _is_nearby(self, device: DeviceCertificate) -> bool:
        return device.node in self._discovered or device.serial in self.reached_serials

    def _has_latecomers(self, device: Device) -> bool:
        """Return True, at intervals, if a bar on this network has not confirmed the lists."""
        if time.monotonic() < self._republish_at:
            return False
        self._republish_at = time.monotonic() + REPUBLISH_S
        nearby = (one for one in device.devices.all() if one.node in self._discovered)
        trusted = (one for one in nearby if one.serial not in device.trust.revocations)
        with device.views.changing:
            return any(self.confirmations.lacking(device.views, trusted).values())

    async def _publish(self, device: Device, network: Network, uplink: OfficeUplink) -> None:
        wanted = self._round_wanted
        publishing = PublishingRound(device, network, open_authority(self._venue / AUTHORITY_DIRECTORY).released())
        await publishing.run()
        has_ledger = await sync_after_round(uplink, publishing)
        await device.replica.flushed()
        self.confirmations.record_round(device, publishing.reached.values())
        self._republish_at = time.monotonic() + REPUBLISH_S
        recover_registry(self._venue, device, has_synced=publishing.was_in_sync or has_ledger)
        self._discovered = set(publishing.discovered)
        self.reached_serials = {peer.serial for peer in publishing.reached.values()}
        self._reached = len(publishing.reached), has_ledger
        await restore_settings(network, self._settings)
        if wanted is not None:
            self._round_wanted = None
            wanted.set()
