"""A running device: its identity, two stores, replication node and views.

Every program starts with :func:`open_device`, which restores the views from the checkpoint and the stored logs. The
:class:`Device` then passes events to the sans-I/O node and executes the resulting effects. Networking is optional;
:mod:`mesh.shell.net.network` attaches it.
"""

from __future__ import annotations

import hashlib
import math
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AbstractContextManager, asynccontextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Final, TypeVar

import trio

from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.chain import EntryBatch, Genesis
from mesh.core.kinds import Kind, Lane
from mesh.core.quota import Usage
from mesh.core.revocation import RevocationStatement
from mesh.device.closing import ReaderNight
from mesh.device.coverage import Coverage
from mesh.device.neighbours import Neighbours
from mesh.device.proofs import SignedTap, find_signed_tap
from mesh.device.writing import deferred_write, heights
from mesh.entries.fields import TIME_MS
from mesh.errors import LocalError
from mesh.limits import QUOTA_STOP_SHARE
from mesh.ports import Links, Store, Uplink, UpstreamHealth
from mesh.replication import events
from mesh.replication.frontier import Segment, entry_count
from mesh.replication.node import Node
from mesh.shell.devices import notices
from mesh.shell.devices.checkpoints import Checkpointer
from mesh.shell.devices.history import OwnHistory
from mesh.shell.devices.prover import Prover
from mesh.shell.devices.quota_alerts import quota_alerts
from mesh.shell.devices.sealed_keys import load_wristband_mac_key
from mesh.shell.devices.tap_priority import TapPriority
from mesh.shell.devices.verifier import Verifier
from mesh.shell.identity.keys import Identity, load_identity
from mesh.shell.storage.checkpoint_file import CHECKPOINT_FILE, CheckpointFile, CheckpointUnusable
from mesh.shell.storage.damage import explain_own_damage, explain_replica_damage
from mesh.shell.storage.device_files import open_device_files
from mesh.shell.storage.loading import load_stores
from mesh.shell.storage.own_logs import AppendResult, LogWriter, OwnLogs
from mesh.shell.storage.replica import Replica
from mesh.shell.storage.store import OWN_FILE, REPLICA_FILE, BatchStore
from mesh.shell.system.alerts import Alerts
from mesh.shell.system.load_progress import LoadProgress
from mesh.shell.system.output import Json
from mesh.shell.system.runtime import SYSTEM_RUNTIME, Runtime
from mesh.views.device_views import DeviceViews
from mesh.views.tables import Tables
from mesh.views.wristbands.claims import MANAGER_CLAIM_KINDS
from mesh.views.wristbands.evidence import DoubleSpendProof
from mesh.views.wristbands.standing import Conflict, TapRef

_Result = TypeVar("_Result")
_RECOVERY_QUOTA_SHARE_MAX: Final = 0.5
_OFFICE_EDITS: Final = frozenset({Kind.VENUE_CHANGE, Kind.CATALOGUE, Kind.STAFF, Kind.STOCK, *MANAGER_CLAIM_KINDS})


class QuotaExhausted(LocalError):
    """An edit was refused because the rest of the manager's quota is reserved; nothing was written."""


def require_edit_quota(usage: Usage) -> None:
    """Raise :class:`QuotaExhausted` if a manager with this usage may make no more edits."""
    if usage.share >= QUOTA_STOP_SHARE:
        raise QuotaExhausted(
            f"{usage.device.name} has nearly used up its quota ({usage.figures()}); nothing was changed. The "
            f"rest is reserved for enrolling and revoking devices. Make further edits with another manager"
        )


class Device:
    """An open device; create it with :func:`open_device`.

    Call its methods in the trio thread, except for :meth:`pen`. A `StorageError` from a write is fatal: the store
    refuses further writes, and the process must exit.
    """

    night: ReaderNight | None = None
    """The night that the device's register is in, for its status. None if no register is running."""

    def __init__(
        self,
        identity: Identity,
        own: BatchStore,
        own_reader: BatchStore,
        replica: Replica,
        zone: str,
        surroundings: Runtime = SYSTEM_RUNTIME,
        checkpoint: CheckpointFile | None = None,
    ) -> None:
        checkpoint = checkpoint or CheckpointFile(identity.directory / CHECKPOINT_FILE, vfs=surroundings.vfs)
        self.identity, self.surroundings = identity, surroundings
        self.own_logs: set[bytes] = set()
        self.views = DeviceViews(identity.root, own_logs=self.own_logs, tables=Tables(checkpoint))
        self.views.changing = threading.Lock()
        self.views.card_mac_key = partial(load_wristband_mac_key, identity, self.views)
        self.trust, self.cards, self.venue = self.views.trust, self.views.cards, self.views.venue
        self.devices, self.bundle_keys = self.views.devices, self.views.bundle_keys
        self.node = Node(identity.certificate, identity.root, zone)
        self.replica = replica
        self.replica.take_changed_heights = self._take_changed_heights
        self.replica.on_durable = self._on_replica_durable
        self.precedence = TapPriority()
        """Pauses background work during a tap."""
        self.replica.yield_to_tap = self.precedence.yield_to_tap
        self._changed_logs: set[bytes] = set()
        """Logs with writes queued in the replica since it last asked for their heights."""
        self.verifier = Verifier(
            replica, self._log_key, lambda log_id, seq: self.post(events.SignatureFailed(log_id, seq)), surroundings
        )
        self.verifier.yield_to_tap = self.precedence.yield_to_tap
        self.links: Links | None = None
        self.alerts = Alerts()
        """Sources of the warnings that `status` and `doctor` show."""
        self.alerts.add_source(lambda: quota_alerts(self.node.quotas, self.node.revocations, self.certificate.serial))
        self._coverage = Coverage(self.views.tables)
        self.checkpoints = Checkpointer(
            checkpoint, self.views, self._coverage, self.node.frontier, self.precedence, surroundings
        )
        self.alerts.add_source(self.checkpoints.alerts)
        self.heard: Callable[[EntryBatch], None] = lambda batch: None
        """Callback for each batch received from elsewhere; not called for batches loaded at startup."""
        self.upstreams: Callable[[], Awaitable[Sequence[UpstreamHealth]]] | None = None
        """Status hook, set by the forwarder: returns the health of each upstream."""
        self.uplinks: list[Uplink] = []
        """This device's own connections to settlement services."""
        self.fiscal: Callable[[], dict[str, Json] | None] = lambda: None
        """Status hook, set by a register: returns the state of fiscal reporting, or None if the venue has none."""
        self.neighbours = Neighbours(identity.certificate)
        self._connected_peers: dict[int, tuple[DeviceCertificate, float]] = {}
        """Link number -> peer and time of connection."""
        self._reported_in_sync: set[int] = set()  # Links that were in sync, with only telemetry added since.
        self._own_reader = own_reader
        self._own_limiter, self._own_writers = trio.CapacityLimiter(1), trio.CapacityLimiter(1)
        self.history = OwnHistory(identity, self.node.frontier.logs, self.own_logs)
        """The logs that this device signed. `own_logs` has only those in own.db."""
        self._logs = OwnLogs(identity, own, [], surroundings, self.history.note_committed)
        self.prover = Prover(
            self.views,
            read_taps=self._read_taps,
            write_own=self.write_own,
            post=self.post,
            on_proven=self.conflict_proven,
            control_usage=partial(self.usage, Lane.CONTROL),
            publish=partial(self.append, Lane.CONTROL, Kind.DOUBLE_SPEND),
            yield_to_tap=self.precedence.yield_to_tap,
        )
        self._stored_proofs: Sequence[DoubleSpendProof] = ()
        self._fork_writes: list[Callable[[Store], None]] = []
        self._fork_writes_lock = trio.Lock()
        self._subscribers: list[trio.MemorySendChannel[notices.DeviceNotice]] = []
        self._nursery: trio.Nursery | None = None
        self._timer_changed, self._next_tick_at = trio.Event(), -math.inf

    # -- Public interface ------------------------------------------------------------------------------------------

    @property
    def certificate(self) -> DeviceCertificate:
        return self.identity.certificate

    @property
    def root(self) -> VenueRoot:
        return self.identity.root

    def usage(self, lane: Lane) -> Usage:
        """Return this device's live quota usage in a lane."""
        return self.node.quotas.usage(self.certificate, lane)

    async def append(
        self, lane: Lane, kind: Kind, body: bytes, *, also: Callable[[BatchStore], None] | None = None
    ) -> AppendResult:
        """Sign an entry and append it to this device's log in `lane`. On return it is durable and visible to peers.

        `also` runs in the same own.db transaction, for data that must commit atomically with the entry.
        Raises :class:`QuotaExhausted` for an office edit when the quota is nearly used up.
        """
        if kind in _OFFICE_EDITS:
            require_edit_quota(self.usage(lane))
        return await self.with_pen(lambda writer: writer.append(lane, kind, body, also=also))

    async def open_lane(self, lane: Lane) -> bytes:
        """Return the id of this process's log in `lane`, creating the log if necessary."""
        return await self.with_pen(lambda writer: writer.open(lane))

    async def write_own(self, work: Callable[[BatchStore], None]) -> None:
        """Run `work` in one durable own.db transaction without appending an entry."""
        await self.with_pen(lambda writer: writer.write(work))

    def pen(self) -> AbstractContextManager[LogWriter]:
        """Lock own.db for a worker thread. Entries that it appends become visible after :meth:`tell_of_own`."""
        return self._logs.writer()

    def tell_of_own(self) -> None:
        """Publish entries appended through :meth:`pen` to the views and to peers."""
        while self._logs.unpublished:
            appended = self._logs.unpublished.popleft()
            self.own_logs.add(appended.log_id)
            self.post(events.OwnAppended(appended.run))

    async def with_pen(self, work: Callable[[LogWriter], _Result]) -> _Result:
        """Run `work` in a thread with the writer of own.db, publish what it appended, and return its result."""

        def write() -> _Result:
            with self.pen() as writer:
                return work(writer)

        try:
            return await self.surroundings.in_thread(write, limiter=self._own_writers)
        finally:
            self.tell_of_own()

    async def read_own(self, work: Callable[[BatchStore], list[tuple[bytes, bytes]]]) -> list[tuple[bytes, bytes]]:
        """Run a key-value query, such as `BatchStore.intents`, on own.db in a thread."""
        return await self._read_own(work)

    async def read_store(self, log_id: bytes, work: Callable[[BatchStore], _Result], *, hurry: bool = True) -> _Result:
        """Run `work` in a thread on a read-only connection to the store that has the log, and return its result.

        Queued writes are committed first: immediately with `hurry`, otherwise at the next regular group commit.
        """
        if log_id in self.own_logs:
            await self._flush_fork_writes()
            with explain_own_damage(self.identity.directory / OWN_FILE):
                return await self._read_own(work)
        with explain_replica_damage(self.identity.directory / REPLICA_FILE):
            return await self.replica.read(work, hurry=hurry)

    async def read_history(self, work: Callable[[Callable[[bytes], BatchStore]], _Result]) -> _Result:
        """Like :meth:`read_store`, for all of :attr:`history`. `work` gets a function that finds a log's store."""
        own_logs = frozenset(self.own_logs)
        await self._flush_fork_writes()
        if not self.history.recovered.money_entries:
            with explain_own_damage(self.identity.directory / OWN_FILE):
                return await self._read_own(lambda own: work(lambda log_id: own))
        async with self._own_limiter:
            own = self._own_reader
            return await self.replica.read(lambda replica: work(lambda log_id: own if log_id in own_logs else replica))

    async def _read_own(self, work: Callable[[BatchStore], _Result]) -> _Result:
        return await self.surroundings.in_thread(partial(work, self._own_reader), limiter=self._own_limiter)

    async def read_entries(self, log_id: bytes, segments: Sequence[Segment]) -> list[bytes]:
        """Return the encoded entries of consecutive segments of a log."""

        def work(store: BatchStore) -> list[bytes]:
            return [entry for segment in segments for entry in store.read_entries(log_id, segment)]

        return await self.read_store(log_id, work)

    async def read_entry(self, log_id: bytes, seq: int) -> list[bytes]:
        """Return the encoded entries at `seq`; there are several if the log forked."""
        return await self.read_store(log_id, lambda store: store.read_at(log_id, seq))

    def subscribe(self) -> trio.MemoryReceiveChannel[notices.DeviceNotice]:
        """Return a channel of notices, starting with all known revocations. Unbounded, because notices are rare."""
        send, receive = trio.open_memory_channel[notices.DeviceNotice](math.inf)
        self._subscribers.append(send)
        for serial in self.trust.revocations.serials():
            for statement in self.trust.revocations.holding(serial):
                send.send_nowait(notices.RevocationReceived(statement))
        return receive

    def post(self, event: events.Event) -> None:
        """Pass an event to the node and apply its effects, without blocking on disk or network."""
        for effect in self.node.handle(event, trio.current_time()):
            self._apply_effect(effect)
        if self.node.deadline() < self._next_tick_at:
            self._timer_changed.set()

    def link_ended(self, link: int, reason: str, *, has_failed: bool = False) -> bool:
        """Record that a link closed. Return True if both ends had accepted it."""
        self.post(events.LinkDown(link))
        if link not in self._connected_peers:
            return False
        self._reported_in_sync.discard(link)
        peer, _ = self._connected_peers.pop(link)
        self.neighbours.on_link_ended(peer, trio.current_time(), has_failed=has_failed)
        self.notify(notices.PeerDisconnected(peer, reason))
        return True

    @property
    def entries_held(self) -> int:
        """The number of stored entries, including forks and detached segments."""
        return entry_count(self.node.frontier.logs.values())

    # -- Effects ---------------------------------------------------------------------------------------------------

    def _apply_effect(self, effect: events.Effect) -> None:
        match effect:
            case events.Send() | events.Serve() | events.Close():
                if self.links is not None:
                    _apply_link_effect(self.links, effect)
            case events.Accepted():
                self._on_accepted(effect)
            case events.Relabel(log_id, branch, into):
                self._queue_write(log_id, lambda store: store.relabel(log_id, branch, into), 0)
                self._note_received(log_id)
            case events.Attached(log_id, branch, parent):
                self._queue_write(log_id, lambda store: store.attach(log_id, branch, parent), 0)
            case events.ReadBack():
                self._spawn(self._read_back, effect)
            case events.AppendProof(_, body):
                self._spawn(self.append, Lane.CONTROL, Kind.FORK_PROOF, body)
            case events.LogUntrusted(log_id, from_seq):
                self._on_untrusted(log_id, from_seq)
            case events.Revoked(statement):
                self._on_revoked(statement)
            case events.PeerPlan(_, log_id, entries, size):
                self.notify(notices.DownloadPlanned(log_id, entries, size))
            case events.PeerReady() | events.InSync():
                self._on_link_progress(effect)
            case events.Note(text):
                self.notify(notices.OperatorNote(text))

    def _on_link_progress(self, effect: events.PeerReady | events.InSync) -> None:
        match effect:
            case events.PeerReady(link, peer):
                self._connected_peers[link] = (peer, trio.current_time())
                self.notify(notices.PeerConnected(peer))
                if self.links is not None:
                    self.links.on_ready(link)
            case events.InSync(link):
                peer, since = self._connected_peers[link]
                self.neighbours.on_in_sync(peer)
                if link not in self._reported_in_sync:
                    self._reported_in_sync.add(link)
                    self.notify(notices.PeerInSync(peer, trio.current_time() - since))
                if self.links is not None:
                    self.links.on_in_sync(link)

    def _spawn(self, work: Callable[..., Awaitable[object]], *arguments: object) -> None:
        assert self._nursery is not None, "effects are applied only while the device is open"
        self._nursery.start_soon(work, *arguments)

    def notify(self, notice: notices.DeviceNotice) -> None:
        """Send a notice to every subscriber."""
        for subscriber in self._subscribers:
            with suppress(trio.BrokenResourceError):
                subscriber.send_nowait(notice)

    def _on_accepted(self, accepted: events.Accepted) -> None:
        batch = accepted.run
        if accepted.genesis.lane is not Lane.TELEMETRY:
            self._reported_in_sync.clear()
        if not accepted.on_disk:
            self._queue_write(batch.log_id, deferred_write(accepted, batch.packed()), sum(map(len, batch.entries)))
            if batch.log_id not in self.own_logs and not accepted.signatures_verified:
                self.verifier.expect(len(batch.entries))
            with self.views.changing:
                self.heard(batch)
            author, time_ms = accepted.genesis.certificate.serial, batch.fields[-1][TIME_MS]
            self.neighbours.on_entry(author, time_ms, self.surroundings.unix_ms(), trio.current_time())
        self.prover.enqueue(self.fold(batch, accepted.genesis))
        self._coverage.add(batch, accepted.genesis)
        self.checkpoints.note_progress()
        if not accepted.on_disk:
            self._note_received(batch.log_id, batch)

    def _note_received(self, log_id: bytes, batch: EntryBatch | None = None) -> None:
        """Follow the device's own entries that peers return. Each may cost a new money log, within half the quota."""
        if self.history.note_received(log_id, batch) and self.usage(Lane.MONEY).share < _RECOVERY_QUOTA_SHARE_MAX:
            self._logs.recovered = self.history.recovered

    def _queue_write(self, log_id: bytes, work: Callable[[Store], None], size: int) -> None:
        """Queue a write of received data: to own.db for this device's logs, otherwise to replica.db."""
        if log_id in self.own_logs:
            self._fork_writes.append(work)
            self._spawn(self._flush_fork_writes)
        else:
            self._changed_logs.add(log_id)
            self.replica.put(work, size)

    def _take_changed_heights(self) -> dict[bytes, int]:
        """Return the heights of the changed logs. Called between events, when every accepted batch is queued."""
        changed, self._changed_logs = self._changed_logs, set()
        return heights(self.node.frontier, changed)

    def _on_replica_durable(self, durable: dict[bytes, int]) -> None:
        self.post(events.Stored(tuple(durable.items())))

    def fold(self, run: EntryBatch, genesis: Genesis) -> list[bytes]:
        """Apply the batch `run` to the views, and return the ids of wristbands that have newly become conflicted."""
        with self.views.changing:
            return self.views.fold(run, genesis, self.node.untrusted_from.get(run.log_id))

    def _on_untrusted(self, log_id: bytes, from_seq: int) -> None:
        log = self.node.frontier.logs.get(log_id)
        if log is not None:
            with self.views.changing:
                wristbands = self.views.contest(log_id, log.genesis, from_seq)
            self.prover.enqueue(wristbands)
        self.notify(notices.ForkDetected(log_id, from_seq))

    def _on_revoked(self, statement: RevocationStatement) -> None:
        with self.views.changing:
            wristbands = self.cards.revoke(statement)
        self.prover.enqueue(wristbands)
        digest = hashlib.sha256(statement.body).digest()
        self._spawn(self.write_own, partial(BatchStore.put_statement, digest=digest, body=statement.body))
        self.notify(notices.RevocationReceived(statement))

    async def _read_back(self, effect: events.ReadBack) -> None:
        chunks = [await self.read_entries(effect.log_id, segments) for segments in effect.pieces]
        self.post(events.ReadBackDone(effect.token, chunks))

    async def _read_taps(self, taps: Sequence[TapRef]) -> dict[TapRef, SignedTap]:
        """Read the signed entries of `taps`, with at most one visit to each store."""

        def read(refs: Sequence[TapRef], store: BatchStore) -> dict[TapRef, list[bytes]]:
            return {tap: store.read_at(tap.log_id, tap.seq) for tap in refs}

        entries: dict[TapRef, list[bytes]] = {}
        for is_own in (True, False):
            if refs := [tap for tap in taps if (tap.log_id in self.own_logs) is is_own]:
                entries |= await self.read_store(refs[0].log_id, partial(read, refs), hurry=False)
        logs = self.node.frontier.logs
        return {tap: find_signed_tap(tap, logs[tap.log_id].genesis.entry, entries[tap]) for tap in taps}

    def conflict_proven(self, conflict: Conflict, case: DoubleSpendProof) -> None:
        """Notify subscribers of a double spend whose proof, `case`, is stored in own.db."""
        self.notify(notices.DoubleSpendDetected(conflict, case.data))

    async def _make_durable(self) -> None:
        """Wait until every entry that was folded would survive a power cut."""
        await self._flush_fork_writes()
        await self.replica.durable()

    async def _flush_fork_writes(self) -> None:
        """Store entries of this device's logs that were signed elsewhere, with a copy of its key."""
        async with self._fork_writes_lock:
            while self._fork_writes:
                await self.write_own(self._fork_writes[0])
                del self._fork_writes[0]

    def _log_key(self, log_id: bytes) -> bytes:
        return self.node.frontier.logs[log_id].genesis.certificate.log_key

    # -- Running ---------------------------------------------------------------------------------------------------

    def load(
        self, own: BatchStore, replica: BatchStore, on_progress: Callable[[int, int], None] = lambda done, total: None
    ) -> list[events.Effect]:
        """Rebuild the node and views from disk at startup. Return the effects to pass to :meth:`run`."""
        save = self.checkpoints.save_while_loading
        loaded = load_stores(
            self, own, replica, self._coverage, on_progress=on_progress, between_logs=partial(save, is_complete=False)
        )
        save(is_complete=True)
        self._stored_proofs = loaded.proofs
        self._changed_logs |= self.node.frontier.logs.keys() - self.own_logs
        self._logs.open.earlier.extend(loaded.own_heads)
        self.history.load()
        self._logs.recovered = self.history.recovered
        self.verifier.expect(loaded.unverified, arriving=False)
        return loaded.effects

    async def run(self, nursery: trio.Nursery, effects: Sequence[events.Effect]) -> None:
        """Start the background tasks and apply the effects that :meth:`load` returned."""
        self._nursery = nursery
        nursery.start_soon(self.replica.run)
        nursery.start_soon(self.verifier.run)
        nursery.start_soon(self.prover.run)
        nursery.start_soon(self._run_timer)
        nursery.start_soon(self.checkpoints.run, self._make_durable)
        self.views.proofs.on_proof = self.prover.receive
        for effect in effects:
            self._apply_effect(effect)
        for proof in self._stored_proofs:
            self.prover.restore(proof)
        self.prover.enqueue(self.cards.look_again())

    async def _run_timer(self) -> None:
        """Tick the node at its deadlines rather than periodically, so that an idle device can sleep."""
        while True:
            self._next_tick_at = self.node.deadline()
            self._timer_changed = trio.Event()
            with trio.move_on_at(self._next_tick_at):
                await self._timer_changed.wait()
            if trio.current_time() >= self.node.deadline():
                self.post(events.Tick())


def _apply_link_effect(links: Links, effect: events.Send | events.Serve | events.Close) -> None:
    match effect:
        case events.Send(link, data):
            links.send(link, data)
        case events.Serve():
            links.serve(effect)
        case events.Close(link, reason, blame_peer):
            links.close(link, reason, blame_peer=blame_peer)


@asynccontextmanager
async def open_device(
    directory: Path, *, zone: str = "", surroundings: Runtime = SYSTEM_RUNTIME, progress: LoadProgress | None = None
) -> AsyncIterator[Device]:
    """Open the device in `directory` exclusively, and run its background tasks for the duration of the block.

    Args:
        zone: The part of the venue that the device reports to peers as its location.
        surroundings: Clocks, threads and randomness; simulations replace them.
        progress: Shows a long rebuild of the checkpoint. The default is a bar on standard error, if that is a terminal.

    Raises:
        LocalError: The device is not enrolled, or another process has it open.
        StorageError: A store is damaged or inaccessible, or own.db is another device's.
    """
    identity = load_identity(directory)
    with open_device_files(identity, surroundings) as files:

        async def load(reason: str) -> tuple[Device, list[events.Effect]]:
            device = Device(identity, files.own, files.own_reader, files.replica, zone, surroundings, files.checkpoint)
            on_progress = partial(progress or LoadProgress(), reason=reason)
            return device, await surroundings.in_thread(
                partial(device.load, files.own, files.replica_writer, on_progress)
            )

        try:
            exists = await surroundings.in_thread(files.checkpoint.open)
            device, effects = await load("it is out of date" if exists else "there is none yet")
        except CheckpointUnusable as error:
            files.checkpoint.discard()
            device, effects = await load(str(error))
        async with trio.open_nursery() as nursery:
            await device.run(nursery, effects)
            yield device
            await files.replica.flushed()
            nursery.cancel_scope.cancel()
