"""The host of a replication node: its identity, two stores, checkpoints, verifier and links.

A :class:`Host` passes events to the sans-I/O node, executes the resulting effects, and gives the entries to a
`mesh.ports.Application`. It knows nothing about their meaning. Payments (:mod:`.device`) are one application, and
:mod:`mesh.node` is another. Networking is optional; :mod:`mesh.shell.net.network` attaches it.
"""

import hashlib
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AbstractContextManager, asynccontextmanager, nullcontext
from functools import partial
from typing import Final, Protocol

import trio

from mesh.core.attestation import Attestation
from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.kinds import Kind, Lane
from mesh.core.quota import Usage
from mesh.core.revocation import RevocationStatement, parse_revocation
from mesh.device.coverage import Coverage
from mesh.device.writing import deferred_write, heights
from mesh.limits import BACKGROUND_WRITE_BYTES
from mesh.ports import Application, Links, Store
from mesh.progress import show_step
from mesh.replication import events
from mesh.replication.close_reasons import CloseReason
from mesh.replication.frontier import Segment
from mesh.replication.inbox import STEP_ENTRIES_MAX
from mesh.replication.node import Node
from mesh.shell.devices import host_notices as notices
from mesh.shell.devices.checkpoints import Checkpointer
from mesh.shell.devices.tap_priority import TapPriority
from mesh.shell.devices.verifier import Verifier
from mesh.shell.identity.keys import Identity
from mesh.shell.storage.checkpoint_file import CheckpointFile, CheckpointUnusable
from mesh.shell.storage.damage import DamageAlerts, explain_own_damage, explain_replica_damage
from mesh.shell.storage.device_files import DeviceFiles, open_device_files
from mesh.shell.storage.loading import load_stores
from mesh.shell.storage.own_logs import AppendResult, LogWriter, OwnLogs
from mesh.shell.storage.replica import Replica
from mesh.shell.storage.store import OWN_FILE, REPLICA_FILE, BatchStore
from mesh.shell.storage.store_file import StoreDamaged
from mesh.shell.system.alerts import Alerts
from mesh.shell.system.runtime import Runtime

_REBUILDING: Final = "Rebuilding the checkpoint"


class Host(ABC):
    """A running node; create it with :func:`open_host`.

    Call its methods in the trio thread, except for :meth:`pen`. A `StorageError` from a write is fatal: the store
    refuses further writes, and the process must exit.
    """

    def __init__(
        self,
        identity: Identity,
        application: Application,
        *,
        own: BatchStore,
        own_reader: BatchStore,
        replica: Replica,
        checkpoint: CheckpointFile,
        zone: str,
        runtime: Runtime,
    ) -> None:
        self.identity, self.application, self.surroundings = identity, application, runtime
        self.own_logs: set[bytes] = set()
        """The ids of the logs in own.db."""
        self.node = Node(identity.certificate, identity.root, zone, application.background_kinds)
        self.precedence = TapPriority()
        """Pauses background work while a user is waiting."""
        self.replica = replica
        self._changed_logs: set[bytes] = set()
        """Logs with writes queued in the replica since it last asked for their heights."""
        self.verifier = Verifier(
            replica, self, self.node.revocations, self._on_bad_signature, self.precedence.yield_to_tap, runtime
        )
        self._coverage = Coverage(application)
        self.checkpoints = Checkpointer(
            checkpoint, application, self._coverage, self.node.frontier, self.precedence, runtime
        )
        self.links: Links | None = None
        self.alerts = Alerts()
        """Sources of warnings for the operator."""
        self.alerts.add_source(self.checkpoints.alerts)
        self.damage = DamageAlerts()
        self.alerts.add_source(self.damage.current)
        own_reader.on_damage = replica.reader.on_damage = self.damage.record
        self._connected_peers: dict[int, tuple[DeviceCertificate, float]] = {}
        """Link number -> peer and time of connection."""
        self._reported_in_sync: set[int] = set()  # Links that were in sync, with only telemetry added since.
        self._logs = OwnLogs(identity, own, [], runtime)
        self._own_reader = own_reader
        self._own_limiter, self._own_writers = trio.CapacityLimiter(1), trio.CapacityLimiter(1)
        self._fork_writes: list[Callable[[Store], None]] = []
        self._fork_writes_lock = trio.Lock()
        self._comparisons: dict[int, trio.Event] = {}
        """The node's pending reads of stored entries, by token."""
        self._nursery: trio.Nursery | None = None
        self._timer = trio.CancelScope()
        self._inbox_waits: dict[int, trio.Event] = {}
        """Events to set once the node has handled so many messages."""

    # -- Public interface ------------------------------------------------------------------------------------------

    @property
    def certificate(self) -> DeviceCertificate:
        return self.identity.certificate

    @property
    def root(self) -> VenueRoot:
        return self.identity.root

    @property
    def is_revoked(self) -> bool:
        """True once this device has seen its own root-signed revocation."""
        return self.certificate.serial in self.node.revocations

    @abstractmethod
    def notify(self, notice: notices.HostNotice) -> None:
        """Pass a notice to the application."""

    async def apply_revocation(self, body: bytes) -> RevocationStatement:
        """Verify, apply and durably store a revocation that arrived outside a log. Repeating it changes nothing.

        Raises:
            PeerError: It is malformed, or was not signed by the venue's root key.
        """
        statement = parse_revocation(body, self.root)
        self.post(events.RevocationImported(statement))
        await self._store_revocation(statement)
        return statement

    def expect_taps(self) -> None:
        """Work in small parts from now on, because a tap waits for the loop's current step and the disk's current sync.

        That takes more signature checks and many more syncs, so devices without a register do not.
        """
        self.node.inbox.step_entries = STEP_ENTRIES_MAX
        self.replica.limit_writes(BACKGROUND_WRITE_BYTES)
        self.checkpoints.commit_bytes = BACKGROUND_WRITE_BYTES
        self.checkpoints.compresses = True

    def usage(self, lane: Lane) -> Usage:
        """Return this device's live quota usage in a lane."""
        return self.node.quotas.usage(self.certificate, lane)

    async def append(
        self, lane: Lane, kind: int, body: bytes, *, also: Callable[[BatchStore], None] | None = None
    ) -> AppendResult:
        """Sign an entry and append it to this device's log in `lane`. On return it is durable and visible to peers.

        `also` runs in the same own.db transaction, for data that must commit atomically with the entry.
        """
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
        """Publish entries appended through :meth:`pen` to the application and to peers."""
        while self._logs.unpublished:
            appended = self._logs.unpublished.popleft()
            self.own_logs.add(appended.log_id)
            self.post(events.OwnAppended(appended.run))

    async def with_pen[Result](self, work: Callable[[LogWriter], Result]) -> Result:
        """Run `work` in a thread with the writer of own.db, publish what it appended, and return its result."""

        def write() -> Result:
            with self.pen() as writer:
                return work(writer)

        try:
            return await self.surroundings.in_thread(write, limiter=self._own_writers)
        finally:
            self.tell_of_own()

    async def read_own[Result](self, work: Callable[[BatchStore], Result]) -> Result:
        """Run a query, such as `BatchStore.intents`, on own.db in a thread."""
        return await self.surroundings.in_thread(partial(work, self._own_reader), limiter=self._own_limiter)

    async def read_store[Result](
        self, log_id: bytes, work: Callable[[BatchStore], Result], *, hurry: bool = True
    ) -> Result:
        """Run `work` in a thread on a read-only connection to the store that has the log, and return its result.

        Queued writes are committed first: immediately with `hurry`, otherwise at the next regular group commit.
        """
        if log_id in self.own_logs:
            await self._flush_fork_writes()
            with explain_own_damage(self.identity.directory / OWN_FILE):
                result = await self.read_own(work)
        else:
            with explain_replica_damage(self.identity.directory / REPLICA_FILE):
                result = await self.replica.read(work, hurry=hurry)
        while self.damage.unannounced:
            alert = self.damage.unannounced.pop()
            self.notify(notices.OperatorNote(f"{alert.text}. {alert.todo}"))
        return result

    async def read_entries(self, log_id: bytes, segments: Sequence[Segment]) -> list[bytes]:
        """Return the encoded entries of consecutive segments of a log."""

        def work(store: BatchStore) -> list[bytes]:
            return [entry for segment in segments for entry in store.read_entries(log_id, segment)]

        return await self.read_store(log_id, work)

    async def read_entry(self, log_id: bytes, seq: int) -> list[bytes]:
        """Return the encoded entries at `seq`; there are several if the log forked."""
        return await self.read_store(log_id, lambda store: store.read_at(log_id, seq))

    def post(self, event: events.Event) -> None:
        """Pass an event to the node and apply its effects, without blocking on disk or network."""
        for effect in self.node.handle(event, trio.current_time()):
            self._apply_effect(effect)
        if (deadline := self.node.deadline()) < self._timer.deadline:
            self._timer.deadline = deadline
        while self._inbox_waits and (count := min(self._inbox_waits)) <= self.node.inbox.handled:
            self._inbox_waits.pop(count).set()

    async def wait_for_due_messages(self) -> None:
        """Wait until the node has handled the received messages that are due now, but not for later ones."""
        await self._wait_until_handled(self.node.inbox.added)

    async def wait_for_received_messages(self) -> None:
        """Like :meth:`wait_for_due_messages`, but also wait for those that are deferred."""
        await self._wait_until_handled(self.node.inbox.added + self.node.deferred_messages)

    async def _wait_until_handled(self, count: int) -> None:
        if self.node.inbox.handled < count:
            await self._inbox_waits.setdefault(count, trio.Event()).wait()

    async def import_batch(self, imported: events.BatchImported) -> None:
        """Post a verified batch in as many steps as a link's would take, and wait until it is placed."""
        for index, part in enumerate(self.node.inbox.split_import(imported.run)):
            if index:
                await self.precedence.end_step()
            self.post(events.BatchImported(imported.genesis, part))
            await self.wait_for_comparisons()

    def tick_if_due(self) -> None:
        """Tick the node if its deadline has passed. Polling a barrier may bring the deadline forward."""
        if trio.current_time() >= self.node.deadline():
            self.post(events.Tick())

    def link_ended(self, link: int, reason: CloseReason) -> bool:
        """Record that a link closed. Return True if both ends had accepted it."""
        self.post(events.LinkDown(link))
        if link not in self._connected_peers:
            return False
        self._reported_in_sync.discard(link)
        peer, _ = self._connected_peers.pop(link)
        self.notify(notices.PeerDisconnected(peer, str(reason), reason.describe()))
        return True

    @property
    def entries_held(self) -> int:
        """The number of stored entries, including forks and detached segments."""
        return self.node.frontier.count_entries()

    # -- Effects ---------------------------------------------------------------------------------------------------

    def _apply_effect(self, effect: events.Effect) -> None:
        match effect:
            case events.Send() | events.Serve() | events.Close() | events.ContactsReceived():
                if self.links is not None:
                    _apply_link_effect(self.links, effect)
            case events.Accepted():
                self._on_accepted(effect)
            case events.Relabel():
                self._on_relabel(effect)
            case events.Attached(log_id, branch, parent):
                self._queue_write(log_id, lambda store: store.attach(log_id, branch, parent), 0)
            case events.ReadBack():
                self._comparisons[effect.token] = trio.Event()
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
            case events.Note():
                self.notify(notices.OperatorNote(self._describe(effect)))
            case events.LogReleased() | events.FlushRequested() | events.ClockReceived():
                pass

    def _describe(self, note: events.Note) -> str:
        return note.text

    def _on_link_progress(self, effect: events.PeerReady | events.InSync) -> None:
        match effect:
            case events.PeerReady(link, peer):
                self._connected_peers[link] = (peer, trio.current_time())
                self.notify(notices.PeerConnected(peer))
                if self.links is not None:
                    self.links.on_ready(link)
            case events.InSync(link):
                peer, since = self._connected_peers[link]
                if link not in self._reported_in_sync:
                    self._reported_in_sync.add(link)
                    self.notify(notices.PeerInSync(peer, trio.current_time() - since))
                if self.links is not None:
                    self.links.on_in_sync(link)

    def _spawn(self, work: Callable[..., Awaitable[object]], *arguments: object) -> None:
        assert self._nursery is not None, "effects are applied only while the device is open"
        self._nursery.start_soon(work, *arguments)

    def _on_accepted(self, accepted: events.Accepted) -> None:
        batch = accepted.run
        if accepted.genesis.lane is not Lane.TELEMETRY:
            self._reported_in_sync.clear()
        if not accepted.on_disk:
            self._queue_write(batch.log_id, deferred_write(accepted, batch.packed()), sum(map(len, batch.entries)))
            if batch.log_id not in self.own_logs and not accepted.signatures_verified:
                self.verifier.expect(len(batch.entries))
        with self.application.changing:
            self.application.fold(batch, accepted.genesis, self.node.untrusted_from.get(batch.log_id))
        self._coverage.add(batch, accepted.genesis)
        self.checkpoints.note_progress()

    def _on_relabel(self, effect: events.Relabel) -> None:
        self._queue_write(effect.log_id, lambda store: store.relabel(effect.log_id, effect.branch, effect.into), 0)

    def _queue_write(self, log_id: bytes, work: Callable[[Store], None], size: int) -> None:
        """Queue a write of received data: to own.db for this device's logs, otherwise to replica.db."""
        if log_id in self.own_logs:
            self._fork_writes.append(work)
            self._spawn(self._flush_fork_writes)
        else:
            self._changed_logs.add(log_id)
            self.replica.put(work, size, log_id)

    def _take_changed_heights(self) -> dict[bytes, int]:
        """Return the heights of the changed logs. Called between events, when every accepted batch is queued."""
        changed, self._changed_logs = self._changed_logs, set()
        return heights(self.node.frontier, changed)

    def _on_stored(self, durable: dict[bytes, int]) -> None:
        self.post(events.Stored(tuple(durable.items())))

    def _on_bad_signature(self, log_id: bytes, seq: int) -> None:
        self.post(events.SignatureFailed(log_id, seq))

    def _on_untrusted(self, log_id: bytes, from_seq: int) -> None:
        log = self.node.frontier.logs.get(log_id)
        if log is not None:
            with self.application.changing:
                self.application.contest(log_id, log.genesis, from_seq)
        self.notify(notices.ForkDetected(log_id, from_seq))

    def _on_revoked(self, statement: RevocationStatement) -> None:
        with self.application.changing:
            self.application.revoke(statement)
        self.verifier.apply_revocations()
        self._spawn(self._store_revocation, statement)
        self.notify(notices.RevocationReceived(statement))

    async def _store_revocation(self, statement: RevocationStatement) -> None:
        digest = hashlib.sha256(statement.body).digest()
        with trio.CancelScope(shield=True):  # It may be in no stored log, so it must survive an immediate shutdown.
            await self.write_own(partial(BatchStore.put_statement, digest=digest, body=statement.body))

    async def _read_back(self, effect: events.ReadBack) -> None:
        try:
            chunks = [await self.read_entries(effect.log_id, segments) for segments in effect.pieces]
        except StoreDamaged:  # It has raised an alert.
            chunks = []
        self.post(events.ReadBackDone(effect.token, chunks))
        self._comparisons.pop(effect.token).set()

    async def wait_for_comparisons(self) -> None:
        """Wait until every posted batch is placed. One that overlaps stored entries is first compared with them."""
        while self._comparisons:
            await next(iter(self._comparisons.values())).wait()

    async def make_durable(self, *, hurry: bool = False) -> None:
        """Wait until every entry that was folded would survive a power cut."""
        await self._flush_fork_writes()
        await self.replica.durable(hurry=hurry)

    async def _flush_fork_writes(self) -> None:
        """Store entries of this device's logs that were signed elsewhere, with a copy of its key."""
        async with self._fork_writes_lock:
            while self._fork_writes:
                await self.write_own(self._fork_writes[0])
                del self._fork_writes[0]

    def log_key(self, log_id: bytes) -> bytes:
        return self.node.frontier.logs[log_id].genesis.certificate.log_key

    def attestation(self, log_id: bytes) -> Attestation | None:
        """Return a statement that spares this node the verification of a log, if the application has one."""
        return None

    def awaits_attestations(self) -> bool:
        """Return True while such statements may be among the entries that are being received."""
        return False

    # -- Running ---------------------------------------------------------------------------------------------------

    def load(
        self, own: BatchStore, replica: BatchStore, on_progress: Callable[[int, int], None] = lambda done, total: None
    ) -> list[events.Effect]:
        """Rebuild the node and the application from disk at startup. Return the effects to pass to :meth:`run`."""
        save = self.checkpoints.save_while_loading
        loaded = load_stores(
            self, own, replica, self._coverage, on_progress=on_progress, between_logs=partial(save, is_complete=False)
        )
        save(is_complete=True)
        self._changed_logs |= self.node.frontier.logs.keys() - self.own_logs
        self._logs.open.earlier.extend(loaded.own_heads)
        self.verifier.expect(loaded.unverified, arriving=False)
        return loaded.effects

    async def run(self, nursery: trio.Nursery, effects: Sequence[events.Effect]) -> None:
        """Start the background tasks and apply the effects that :meth:`load` returned."""
        self._nursery = nursery
        nursery.start_soon(self.replica.run, self._take_changed_heights, self._on_stored, self.precedence.yield_to_tap)
        nursery.start_soon(self.verifier.run)
        nursery.start_soon(self._run_timer)
        nursery.start_soon(self.checkpoints.run, self.make_durable)
        for effect in effects:
            self._apply_effect(effect)

    async def _run_timer(self) -> None:
        """Tick the node at its deadlines rather than periodically, so that an idle device can sleep."""
        while True:
            if self.node.inbox:
                await trio.lowlevel.checkpoint()  # This costs much less than a timer that has already expired.
            else:
                with trio.move_on_at(self.node.deadline()) as self._timer:
                    await trio.sleep_forever()
            await self.precedence.yield_to_tap()
            self.tick_if_due()


def _apply_link_effect(
    links: Links, effect: events.Send | events.Serve | events.Close | events.ContactsReceived
) -> None:
    match effect:
        case events.Send(link, data):
            links.send(link, data)
        case events.Serve():
            links.serve(effect)
        case events.Close(link, reason, blame_peer):
            links.close(link, reason, blame_peer=blame_peer)
        case events.ContactsReceived(link, contacts):
            links.on_contacts(link, contacts)


class RebuildCallback(Protocol):
    def __call__(self, done: int, total: int, /, reason: str) -> None:
        """Report that `done` of `total` entries are folded. `reason` says why the checkpoint does not cover them."""


@asynccontextmanager
async def open_host[HostT: "Host"](
    identity: Identity,
    create: Callable[[DeviceFiles], HostT],
    *,
    program: str | None,
    runtime: Runtime,
    progress: RebuildCallback | None,
) -> AsyncIterator[HostT]:
    """Load a host from its directory, which the caller has locked, and run it for the duration of the block.

    Args:
        create: Builds the host. It is called a second time if the checkpoint turns out to be unusable.
        program: Identifies the application and the format of its tables. Another program's checkpoint is rebuilt.
        progress: Receives the progress of the load, which is otherwise shown as a step (:mod:`mesh.progress`).
    """
    with open_device_files(identity, runtime, program) as files:

        async def load(label: str, reason: str) -> tuple[HostT, list[events.Effect]]:
            host = create(files)
            # A terminal draws only the steps that begin in the main thread.
            with show_step(label) if progress is None else nullcontext(partial(progress, reason=reason)) as update:
                return host, await runtime.in_thread(partial(host.load, files.own, files.replica_writer, update))

        try:
            with show_step("Verifying the checkpoint"):
                exists = await runtime.in_thread(files.checkpoint.open)
            if exists:
                host, effects = await load("Reading new entries", "it is out of date")
            else:
                host, effects = await load(_REBUILDING, "there is none yet")
        except CheckpointUnusable as error:
            files.checkpoint.discard()
            host, effects = await load(_REBUILDING, str(error))
        async with trio.open_nursery() as nursery:
            await host.run(nursery, effects)
            yield host
            await files.replica.flushed()
            nursery.cancel_scope.cancel()
