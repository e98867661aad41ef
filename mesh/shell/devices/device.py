"""One device, opened: its keys, its two stores, the node, and the views, kept in step.

:func:`open_device` is what every program of ours starts with: reader, courier, gateway, manager and the tools. It loads
and checks what is on the disk, folds the views again, and carries out the effects of the pure node. Links are the
business of :mod:`mesh.shell.net.network`; a device without any works the same, only alone.
"""

from __future__ import annotations

import hashlib
import math
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AbstractContextManager, ExitStack, asynccontextmanager, closing, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final, TypeAlias, TypeVar

import trio

from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.chain import EntryBatch, Genesis
from mesh.core.kinds import Kind, Lane
from mesh.core.quota import Usage
from mesh.core.revocation import RevocationStatement
from mesh.device.writing import deferred_write, heights
from mesh.errors import LocalError
from mesh.limits import QUOTA_STOP_SHARE
from mesh.ports import Links, Store, Uplink, UpstreamHealth
from mesh.replication import events
from mesh.replication.frontier import Segment, entry_count
from mesh.replication.node import Node
from mesh.shell.devices.prover import Prover
from mesh.shell.devices.quota_alerts import quota_alerts
from mesh.shell.devices.sealed_keys import load_wristband_mac_key
from mesh.shell.devices.tap_priority import TapPriority
from mesh.shell.devices.verifier import Verifier
from mesh.shell.identity.keys import Identity, load_identity
from mesh.shell.storage.bootstrap import seed_missing_replica
from mesh.shell.storage.damage import explain_replica_damage, open_own_store
from mesh.shell.storage.loading import load_stores
from mesh.shell.storage.own_logs import AppendResult, LogWriter, OwnLogs
from mesh.shell.storage.replica import Replica
from mesh.shell.storage.store import OWN_FILE, REPLICA_FILE, BatchStore, Durability
from mesh.shell.system.alerts import Alerts
from mesh.shell.system.lock import lock_directory
from mesh.shell.system.output import Json
from mesh.shell.system.runtime import SYSTEM_RUNTIME, Runtime
from mesh.views.device_views import DeviceViews
from mesh.views.wristbands.evidence import DoubleSpendProof
from mesh.views.wristbands.view import Conflict

_Result = TypeVar("_Result")
_OFFICE_EDITS: Final = frozenset({Kind.VENUE_CHANGE, Kind.CATALOGUE, Kind.STAFF, Kind.STOCK})


class QuotaExhausted(LocalError):
    """An edit was refused because the rest of the manager's quota is reserved; nothing was written."""


@dataclass(frozen=True, slots=True)
class DoubleSpendDetected:
    """A double spend became visible here; `case` is its proof, checkable with the venue root alone."""

    conflict: Conflict
    case: bytes


@dataclass(frozen=True, slots=True)
class ForkDetected:
    """A log is contested from `from_seq` on: its key signed two entries at one seq, or a signature in it is bad."""

    log_id: bytes
    from_seq: int


@dataclass(frozen=True, slots=True)
class RevocationReceived:
    """The authority's word about a device was heard here, or read again at start; the highest number holds."""

    statement: RevocationStatement


@dataclass(frozen=True, slots=True)
class DownloadPlanned:
    """A peer is about to send this much of one log."""

    log_id: bytes
    entries: int
    bytes: int


@dataclass(frozen=True, slots=True)
class OperatorNote:
    """Something for whoever looks after this device."""

    text: str


@dataclass(frozen=True, slots=True)
class PeerConnected:
    """A link to a peer carries logs from now on: each accepted the other."""

    peer: DeviceCertificate


@dataclass(frozen=True, slots=True)
class PeerDisconnected:
    """A link to a peer ended; `reason` is for people."""

    peer: DeviceCertificate
    reason: str


@dataclass(frozen=True, slots=True)
class PeerInSync:
    """A peer and this device hold the same entries, `seconds` after they met."""

    peer: DeviceCertificate
    seconds: float


DeviceNotice: TypeAlias = (
    DoubleSpendDetected
    | ForkDetected
    | RevocationReceived
    | DownloadPlanned
    | OperatorNote
    | PeerConnected
    | PeerDisconnected
    | PeerInSync
)


class Device:
    """See the module's docstring; made by :func:`open_device` only."""

    def __init__(
        self,
        identity: Identity,
        own: BatchStore,
        own_reader: BatchStore,
        replica: Replica,
        zone: str,
        surroundings: Runtime = SYSTEM_RUNTIME,
    ) -> None:
        self.identity = identity
        self.surroundings = surroundings
        self.own_logs: set[bytes] = set()
        self.views = DeviceViews(identity.root, own_logs=self.own_logs)
        self.views.changing = threading.Lock()
        self.views.card_mac_key = partial(load_wristband_mac_key, identity, self.views)
        self.trust = self.views.trust
        self.cards = self.views.cards
        self.venue = self.views.venue
        self.devices = self.views.devices
        self.bundle_keys = self.views.bundle_keys
        self.node = Node(identity.certificate, identity.root, zone)
        self.replica = replica
        self.replica.take_changed_heights, self.replica.on_durable = (
            self._take_changed_heights,
            self._on_replica_durable,
        )
        self.precedence = TapPriority()
        """What a tap asks for while a wristband is at the reader."""
        self.replica.yield_to_tap = self.precedence.yield_to_tap
        self._changed_logs: set[bytes] = set()
        """Others' logs of which something was put into the replica since it last asked."""
        self.verifier = Verifier(
            replica, self._log_key, lambda log_id, seq: self.post(events.SignatureFailed(log_id, seq)), surroundings
        )
        self.verifier.yield_to_tap = self.precedence.yield_to_tap
        self.links: Links | None = None
        self.alerts = Alerts()
        """Sources of the warnings that `status` and `doctor` show."""
        self.alerts.add_source(lambda: quota_alerts(self.node.quotas, self.node.revocations, self.certificate.serial))
        self.heard: Callable[[EntryBatch], None] = lambda run: None
        """Told of every run of others' entries as it comes over a link; not of what the disk held at the start."""
        self.upstreams: Callable[[], Awaitable[Sequence[UpstreamHealth]]] | None = None
        """How it stands with those to whom this device forwards; set by what does it."""
        self.uplinks: list[Uplink] = []
        """This device's own connections to settlement services."""
        self.fiscal: Callable[[], dict[str, Json] | None] = lambda: None
        """How it stands with the fiscal API, for the status; set by a register, and None where the venue has none."""
        self._connected_peers: dict[int, tuple[DeviceCertificate, float]] = {}
        """The peers that accepted us and were accepted, by link, and since when."""
        self._own_reader = own_reader
        self._own_limiter = trio.CapacityLimiter(1)
        self._logs = OwnLogs(identity, own, [], surroundings)
        self._own_writers = trio.CapacityLimiter(1)
        self.prover = Prover(self)
        self._fork_writes: list[Callable[[Store], None]] = []
        self._fork_writes_lock = trio.Lock()
        self._subscribers: list[trio.MemorySendChannel[DeviceNotice]] = []
        self._nursery: trio.Nursery | None = None
        self._timer_changed = trio.Event()
        self._next_tick_at = -math.inf
        """When the next tick is due, unless something wakes it before."""

    # -- What programs use -----------------------------------------------------------------------------------------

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
        """Sign and store an entry of this device; returns after the fsync, when it is also visible to peers.

        `also` writes to own.db in the same transaction, for what must become durable together with the entry.
        Raises :class:`QuotaExhausted` for an office edit when the quota is nearly used.
        """
        if kind in _OFFICE_EDITS and (usage := self.usage(lane)).share >= QUOTA_STOP_SHARE:
            raise QuotaExhausted(
                f"{self.certificate.name} has nearly used up its quota ({usage.figures()}); nothing was changed. The "
                f"rest is reserved for enrolling and revoking devices. Make further edits with another manager"
            )
        return await self.with_pen(lambda pen: pen.append(lane, kind, body, also=also))

    async def open_lane(self, lane: Lane) -> bytes:
        """The id of this process's log in a lane, for bodies that must name it."""
        return await self.with_pen(lambda pen: pen.open(lane))

    async def write_own(self, work: Callable[[BatchStore], None]) -> None:
        """One durable transaction in own.db without an entry: an intent stored or dropped."""
        await self.with_pen(lambda pen: pen.write(work))

    def pen(self) -> AbstractContextManager[LogWriter]:
        """For a thread that has more to do than to write: what it appended is visible after :meth:`tell_of_own`."""
        return self._logs.writer()

    def tell_of_own(self) -> None:
        """Make visible, to this device's views and to peers, what was appended to its logs. In the event loop only."""
        while self._logs.unpublished:
            appended = self._logs.unpublished.popleft()
            self.own_logs.add(appended.log_id)
            self.post(events.OwnAppended(appended.run))

    async def with_pen(self, work: Callable[[LogWriter], _Result]) -> _Result:
        """Run `work` in a thread with own.db in its hands; what it appended is visible when this returns."""

        def written() -> _Result:
            with self.pen() as pen:
                return work(pen)

        try:
            return await self.surroundings.in_thread(written, limiter=self._own_writers)
        finally:
            self.tell_of_own()

    async def read_own(self, work: Callable[[BatchStore], list[tuple[bytes, bytes]]]) -> list[tuple[bytes, bytes]]:
        """Read something else than runs from own.db."""
        return await self._read_own(work)

    async def read_store(self, log_id: bytes, work: Callable[[BatchStore], _Result], *, hurry: bool = True) -> _Result:
        """Run `work` in a thread on the store that holds the log; never on the connection that a tap writes to.

        Without `hurry` it waits for others' entries to be written in the usual batches first.
        """
        if log_id in self.own_logs:
            await self._flush_fork_writes()
            return await self._read_own(work)
        return await self.replica.read(work, hurry=hurry)

    async def _read_own(self, work: Callable[[BatchStore], _Result]) -> _Result:
        return await self.surroundings.in_thread(partial(work, self._own_reader), limiter=self._own_limiter)

    async def read_entries(self, log_id: bytes, segments: Sequence[Segment]) -> list[bytes]:
        """The raw entries of consecutive segments of one log."""

        def work(store: BatchStore) -> list[bytes]:
            return [entry for segment in segments for entry in store.read_entries(log_id, segment)]

        return await self.read_store(log_id, work)

    async def read_entry(self, log_id: bytes, seq: int) -> list[bytes]:
        """Every entry held at one seq of a log: one, or several where the log forked."""
        return await self.read_store(log_id, lambda store: store.read_at(log_id, seq))

    def subscribe(self) -> trio.MemoryReceiveChannel[DeviceNotice]:
        """Who is revoked, then everything that surfaces. Notices are few (conflicts, forks): the queue has no bound."""
        send, receive = trio.open_memory_channel[DeviceNotice](math.inf)
        self._subscribers.append(send)
        for serial in self.trust.revocations.serials():
            for statement in self.trust.revocations.holding(serial):
                send.send_nowait(RevocationReceived(statement))
        return receive

    def post(self, event: events.Event) -> None:
        """Feed the node one event and carry out its effects; returns without waiting for any disk or link."""
        for effect in self.node.handle(event, trio.current_time()):
            self._apply_effect(effect)
        if self.node.deadline() < self._next_tick_at:
            self._timer_changed.set()

    def link_ended(self, link: int, reason: str) -> bool:
        """The carrier of links says that one is gone; True if its peer had been met."""
        self.post(events.LinkDown(link))
        if link not in self._connected_peers:
            return False
        self.notify(PeerDisconnected(self._connected_peers.pop(link)[0], reason))
        return True

    @property
    def entries_held(self) -> int:
        """Entries in all logs, forks and islands included."""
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
                self.notify(DownloadPlanned(log_id, entries, size))
            case events.PeerReady() | events.InSync():
                self._on_link_progress(effect)
            case events.Note(text):
                self.notify(OperatorNote(text))

    def _on_link_progress(self, effect: events.PeerReady | events.InSync) -> None:
        """A peer was met, or holds the same: for people, and for what looks after links."""
        match effect:
            case events.PeerReady(link, peer):
                self._connected_peers[link] = (peer, trio.current_time())
                self.notify(PeerConnected(peer))
                if self.links is not None:
                    self.links.on_ready(link)
            case events.InSync(link):
                peer, since = self._connected_peers[link]
                self.notify(PeerInSync(peer, trio.current_time() - since))
                if self.links is not None:
                    self.links.on_in_sync(link)

    def _spawn(self, work: Callable[..., Awaitable[object]], *arguments: object) -> None:
        assert self._nursery is not None, "effects are carried out only while the device is open"
        self._nursery.start_soon(work, *arguments)

    def notify(self, notice: DeviceNotice) -> None:
        """Tell every subscriber."""
        for subscriber in self._subscribers:
            with suppress(trio.BrokenResourceError):
                subscriber.send_nowait(notice)

    def _on_accepted(self, accepted: events.Accepted) -> None:
        run = accepted.run
        if not accepted.on_disk:
            self._queue_write(run.log_id, deferred_write(accepted, run.packed()), sum(map(len, run.entries)))
            if run.log_id not in self.own_logs and not accepted.signatures_verified:
                self.verifier.expect(len(run.entries))
            with self.views.changing:
                self.heard(run)
        self.prover.enqueue(self.fold(run, accepted.genesis))

    def _queue_write(self, log_id: bytes, work: Callable[[Store], None], size: int) -> None:
        """Store what arrived of a log: in replica.db soon, or, of a log of this device's own, in own.db."""
        if log_id in self.own_logs:
            self._fork_writes.append(work)
            self._spawn(self._flush_fork_writes)
        else:
            self._changed_logs.add(log_id)
            self.replica.put(work, size)

    def _take_changed_heights(self) -> dict[bytes, int]:
        """How far those logs reach now. Asked between two events, when all that the node accepted has been put."""
        grown, self._changed_logs = self._changed_logs, set()
        return heights(self.node.frontier, grown)

    def _on_replica_durable(self, held: dict[bytes, int]) -> None:
        self.post(events.Stored(tuple(held.items())))

    def fold(self, run: EntryBatch, genesis: Genesis) -> list[bytes]:
        """Fold one run into the views; returns the cards that have a conflict now and had none before."""
        with self.views.changing:
            return self.views.fold(run, genesis, self.node.untrusted_from.get(run.log_id))

    def _on_untrusted(self, log_id: bytes, from_seq: int) -> None:
        log = self.node.frontier.logs.get(log_id)
        if log is not None:
            with self.views.changing:
                cards = self.views.contest(log_id, log.genesis, from_seq)
            self.prover.enqueue(cards)
        self.notify(ForkDetected(log_id, from_seq))

    def _on_revoked(self, statement: RevocationStatement) -> None:
        with self.views.changing:
            cards = self.cards.revoke(statement)
        self.prover.enqueue(cards)
        digest = hashlib.sha256(statement.body).digest()
        self._spawn(self.write_own, partial(BatchStore.put_statement, digest=digest, body=statement.body))
        self.notify(RevocationReceived(statement))

    async def _read_back(self, effect: events.ReadBack) -> None:
        pieces = [await self.read_entries(effect.log_id, piece) for piece in effect.pieces]
        self.post(events.ReadBackDone(effect.token, pieces))

    def conflict_proven(self, conflict: Conflict, case: DoubleSpendProof) -> None:
        """The proof is in own.db: tell people."""
        self.notify(DoubleSpendDetected(conflict, case.data))

    async def _flush_fork_writes(self) -> None:
        """Store what somebody else signed with this device's key, in own.db beside what this device signed."""
        async with self._fork_writes_lock:
            while self._fork_writes:
                await self.write_own(self._fork_writes[0])
                del self._fork_writes[0]

    def _log_key(self, log_id: bytes) -> bytes:
        return self.node.frontier.logs[log_id].genesis.certificate.log_key

    # -- Running ---------------------------------------------------------------------------------------------------

    def load(self, own: BatchStore, replica: BatchStore) -> list[events.Effect]:
        """Put back what the disk holds and fold the views again; at start only."""
        loaded = load_stores(self, own, replica)
        self._changed_logs |= self.node.frontier.logs.keys() - self.own_logs
        self._logs.open.earlier.extend(loaded.own_heads)
        self.verifier.expect(loaded.unverified, arriving=False)
        for case in loaded.proofs:
            self.prover.proofs.remember(case)
        return loaded.effects

    async def run(self, nursery: trio.Nursery, effects: Sequence[events.Effect]) -> None:
        """Start the background tasks, and carry out what loading asked for."""
        self._nursery = nursery
        nursery.start_soon(self.replica.run)
        nursery.start_soon(self.verifier.run)
        nursery.start_soon(self.prover.run)
        nursery.start_soon(self._run_timer)
        for effect in effects:
            self._apply_effect(effect)
        self.prover.enqueue(self.cards.look_again())

    async def _run_timer(self) -> None:
        """Wake the node when it asked to be woken: a phone that has nothing to do sleeps."""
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
    directory: Path, *, zone: str = "", surroundings: Runtime = SYSTEM_RUNTIME
) -> AsyncIterator[Device]:
    """Open the device in `directory` for this process alone; refuses if it is in use, not enrolled, or damaged."""
    identity = load_identity(directory)
    vfs = surroundings.vfs
    with lock_directory(directory), ExitStack() as open_stores:
        own = open_stores.enter_context(closing(open_own_store(directory / OWN_FILE, vfs=vfs)))
        own_reader = BatchStore(directory / OWN_FILE, Durability.POWER_CUT, vfs=vfs, read_only=True)
        open_stores.enter_context(closing(own_reader))
        with explain_replica_damage(directory / REPLICA_FILE):
            seed_missing_replica(directory, identity.root)
            writer = BatchStore(directory / REPLICA_FILE, Durability.PROCESS, vfs=vfs)
            open_stores.enter_context(closing(writer))
            reader = BatchStore(directory / REPLICA_FILE, Durability.PROCESS, vfs=vfs, read_only=True)
            open_stores.enter_context(closing(reader))
        replica = open_stores.enter_context(closing(Replica(writer, reader, surroundings.in_thread)))
        device = Device(identity, own, own_reader, replica, zone, surroundings)
        effects = await surroundings.in_thread(partial(device.load, own, writer))
        async with trio.open_nursery() as nursery:
            await device.run(nursery, effects)
            yield device
            await replica.flushed()
            nursery.cancel_scope.cancel()
