"""One running program of one device: the production node and views, and what carries their effects out in a world.

What `mesh.shell.devices.device`, `links`, `own_logs`, `prover` and `verifier` do with threads, sockets and SQLite is
done here
in virtual time. Nothing is decided here: every rule is the core's, the views', or the tap machine's.
"""

from __future__ import annotations

import hashlib
import math
import random
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Final, Protocol

from mesh.core.certificate import VenueRoot
from mesh.core.chain import EntryBatch, Genesis
from mesh.core.kinds import Kind, Lane
from mesh.device.outbox import LogTransfer, Outbox
from mesh.device.own_logs import EntryDraft, OpenLogs
from mesh.device.writing import deferred_write, heights, write_batches
from mesh.limits import REFUSED_PEER_S
from mesh.replication import events, overlay_events
from mesh.replication.messages import Bye, encode_message
from mesh.replication.node import Node
from mesh.shell.storage.loading import load_stores
from mesh.testing.venue_sim.prover import SimProver
from mesh.testing.venue_sim.verifier import SimVerifier
from mesh.testing.virtual.authority import EnrolledDevice, InMemorySigner
from mesh.testing.virtual.clock import US_PER_S, VirtualClock
from mesh.testing.virtual.network import ConnectionEnd, SimNetwork
from mesh.testing.virtual.storage import SimStorage
from mesh.testing.virtual.store import MemoryStore
from mesh.testing.virtual.trace import Trace
from mesh.views.device_views import DeviceViews
from mesh.views.wristbands.view import Conflict, InternPool, WristbandsView
from reader.orders.intent import Intent

READ_BACK_S: Final = (0.001, 0.02)
START_UNIX_MS: Final = 1_780_000_000_000
"""The time of day at which every world begins."""


class ProcessEnvironment(Protocol):
    """What a process needs of its world."""

    clock: VirtualClock
    trace: Trace
    network: SimNetwork
    sharing: InternPool

    def on_conflict_proven(self, device: str, conflict: Conflict) -> None:
        """A conflict is proven on a device, offline."""
        ...

    def on_peer_blamed(self, device: str, peer: str, reason: str) -> None:
        """A device closed a link because its peer broke a rule."""
        ...

    def notify_peer_manager(self, device: str, event: overlay_events.Event) -> None:
        """Something happened to a link of a device."""
        ...

    def on_batch_sent(self, device: str, to: str, log_id: bytes, last_seq: int, count: int) -> None:
        """A device puts part of a log on a wire."""
        ...

    def on_partial_payment(self, intent: Intent) -> None:
        """A wristband is about to pay a part of an order, or to get one back."""
        ...

    def on_batch_stored(self, device: str, run: EntryBatch, *, is_own: bool) -> None:
        """A device holds entries that it did not hold before: its own, on its disk, or somebody else's."""
        ...


@dataclass(slots=True)
class _Append:
    """Entries of one lane for one commit; they are signed after the commit before it."""

    drafts: Sequence[EntryDraft]
    also: Callable[[MemoryStore], None] | None
    done: Callable[[EntryBatch], None]


@dataclass(slots=True)
class _Link:
    end: ConnectionEnd
    outbox: Outbox = field(default_factory=Outbox)


class SimProcess:
    """From a start to a power cut, a crash or the end of the world."""

    def __init__(
        self, world: ProcessEnvironment, enrolled: EnrolledDevice, storage: SimStorage, zone: str, chance: random.Random
    ) -> None:
        self.world = world
        self.enrolled = enrolled
        self.name = enrolled.certificate.name
        self.root: VenueRoot = enrolled.venue.root
        self.storage = storage
        self.rng = chance
        self.own_logs: set[bytes] = set()
        self.views = DeviceViews(self.root, world.sharing, own_logs=self.own_logs)
        self.node = Node(enrolled.certificate, self.root, zone)
        self.alive = True
        self.links: dict[int, _Link] = {}
        self.refused_until: dict[int, float] = {}
        self.synced_at: dict[int, float] = {}
        self.prover = SimProver(self)
        self.verifier = SimVerifier(self)
        self.notes: list[str] = []
        self.peak_pending = 0
        self.peak_outbox_bytes = 0
        self.peak_jobs = 0
        self.accepted = 0
        """Entries from elsewhere that were new."""
        self.clock_offset_ms = 0
        self.on_remote_batch: Callable[[EntryBatch], None] = lambda run: None
        """Told of every run of others' entries as it comes."""
        self.signer = InMemorySigner(enrolled)
        self.logs = OpenLogs(enrolled.certificate.der, self.signer, [])
        self._appends: deque[_Append] = deque()
        self._appending = False
        self.claimed_durable: dict[bytes, int] = {}
        """Up to where this process told authors that their logs would survive a power cut."""
        self._unsynced_logs: set[bytes] = set()
        self._sleeps_until = math.inf
        self._dispatch_depth = 0
        self._links_to_flush: dict[int, ConnectionEnd] = {}
        """Links on which something is to be sent once all that follows from one event has been carried out."""

    # -- Start and end ---------------------------------------------------------------------------------------------

    @property
    def cards(self) -> WristbandsView:
        return self.views.cards

    def start(self) -> None:
        """Put the device together from its disk, as `open_device` does."""
        loaded = load_stores(self, self.storage.own, self.storage.replica)
        self.logs.earlier.extend(loaded.own_heads)
        for case in loaded.proofs:
            self.prover.add_proof(case)
        self.verifier.enqueue(self.storage.replica.unverified())
        for effect in loaded.effects:
            self._execute(effect)
        self.prover.prove_conflicts(self.cards.look_again())
        self._unsynced_logs = self.node.frontier.logs.keys() - self.own_logs
        self.storage.on_sync = self._on_replica_synced
        if self._unsynced_logs:
            self.storage.sync_soon()

    def end(self) -> None:
        """The process is gone: whatever it had asked for finds nobody."""
        self.alive = False
        self.storage.cancel_pending()

    @property
    def is_busy(self) -> bool:
        """Something is on its way to the disk, or was not verified yet."""
        return self.storage.is_committing or bool(self._appends) or bool(self.verifier.waiting)

    def fold(self, run: EntryBatch, genesis: Genesis) -> list[bytes]:
        return self.views.fold(run, genesis, self.node.untrusted_from.get(run.log_id))

    def is_settled(self, log_id: bytes, seq: int) -> bool:
        """Whether a receipt covers this entry, after the verification that a real reader does between taps."""
        self.views.receipts.verify(log_id)
        return self.views.receipts.covers(log_id, seq)

    def name_of(self, log_id: bytes) -> str:
        log = self.node.frontier.logs.get(log_id)
        return log_id.hex() if log is None else log.genesis.certificate.name

    # -- Events and effects ----------------------------------------------------------------------------------------

    def post(self, event: events.Event) -> None:
        """Feed the node one event and carry out its effects."""
        if not self.alive:
            return
        self._dispatch_depth += 1
        for effect in self.node.handle(event, self.world.clock.now):
            self._execute(effect)
        self._dispatch_depth -= 1
        if self._links_to_flush:
            self._pump()
        self.peak_pending = max(self.peak_pending, self.node.pending_logs)
        self._schedule_tick()

    def _execute(self, effect: events.Effect) -> None:
        match effect:
            case events.Send(link, data):
                self._send(link, data)
            case events.Serve(link):
                self._serve(link, effect)
            case events.Close():
                self._close(effect)
            case events.Accepted():
                self._on_accepted(effect)
            case events.Relabel(log_id, branch, into):
                self._write(log_id, lambda store: store.relabel(log_id, branch, into))
            case events.Attached(log_id, branch, parent):
                self._write(log_id, lambda store: store.attach(log_id, branch, parent))
            case events.ReadBack():
                self.world.clock.after(self.rng.uniform(*READ_BACK_S), lambda: self._read_back(effect))
            case events.AppendProof(_, body):
                self.append(Lane.CONTROL, Kind.FORK_PROOF, body)
            case events.LogUntrusted(log_id, from_seq):
                self._on_untrusted(log_id, from_seq)
            case events.Revoked(statement):
                digest, body = hashlib.sha256(statement.body).digest(), statement.body
                self.prover.prove_conflicts(self.cards.revoke(statement))
                self.write_own(lambda store: store.put_statement(digest, body))
            case events.PeerReady(link) | events.InSync(link):
                self._on_link_progress(effect, link)
            case events.Note(text):
                self.notes.append(text)
            case events.PeerPlan():
                pass

    def _on_link_progress(self, effect: events.PeerReady | events.InSync, link: int) -> None:
        """A peer was met, or holds the same."""
        if isinstance(effect, events.InSync):
            self.synced_at[link] = self.world.clock.now
            self.world.notify_peer_manager(self.name, overlay_events.LinkInSync(link))
        elif link in self.links:
            self.world.notify_peer_manager(self.name, overlay_events.LinkReady(link, self.zone_of(link)))

    def _on_accepted(self, accepted: events.Accepted) -> None:
        run, genesis = accepted.run, accepted.genesis
        if not accepted.on_disk:
            self.accepted += len(run.ids)
            self.world.on_batch_stored(self.name, run, is_own=False)
            self.world.trace.note(self.world.clock.now_us, self.name, "accepted", run.tip_id)
            self._write(run.log_id, deferred_write(accepted, run))
            if run.log_id not in self.own_logs and not accepted.signatures_verified:
                self.verifier.enqueue([(run.log_id, accepted.branch, run.first_seq, tuple(run.entries))])
            self.on_remote_batch(run)
        self.prover.prove_conflicts(self.fold(run, genesis))

    def _write(self, log_id: bytes, work: Callable[[MemoryStore], None]) -> None:
        if log_id in self.own_logs:
            self.write_own(work)
        else:
            self._unsynced_logs.add(log_id)
            self.storage.write_replica(work)

    def _on_replica_synced(self) -> None:
        """Everything that was accepted so far would survive a power cut."""
        grown, self._unsynced_logs = self._unsynced_logs, set()
        known = heights(self.node.frontier, grown)
        self.claimed_durable |= known
        self.post(events.Stored(tuple(known.items())))

    def _on_untrusted(self, log_id: bytes, from_seq: int) -> None:
        self.world.trace.note(self.world.clock.now_us, self.name, f"contested {from_seq}", log_id)
        log = self.node.frontier.logs.get(log_id)
        if log is not None:
            self.prover.prove_conflicts(self.views.contest(log_id, log.genesis, from_seq))

    def _read_back(self, effect: events.ReadBack) -> None:
        if not self.alive:
            return
        if effect.log_id in self.own_logs and self.storage.is_committing:
            # What somebody else signed with this device's key is on its way to own.db.
            self.world.clock.after(READ_BACK_S[1], lambda: self._read_back(effect))
            return
        store = self.store_of(effect.log_id)
        pieces = [
            [entry for segment in piece for entry in store.read_entries(effect.log_id, segment)]
            for piece in effect.pieces
        ]
        self.post(events.ReadBackDone(effect.token, pieces))

    def store_of(self, log_id: bytes) -> MemoryStore:
        return self.storage.own if log_id in self.own_logs else self.storage.replica

    # -- Time ------------------------------------------------------------------------------------------------------

    def _schedule_tick(self) -> None:
        """Tick when the node asked to be woken."""
        deadline = self.node.deadline()
        if deadline < self._sleeps_until:
            self._sleeps_until = deadline
            # Past the deadline in whole microseconds, never a part of one before it: that would wake nothing, for ever.
            self.world.clock.at_us(int(deadline * US_PER_S) + 2, lambda: self._wake(deadline))

    def _wake(self, asked_for: float) -> None:
        """The deadline that was asked for is here, unless an earlier one came since, or it was put off."""
        if self._sleeps_until == asked_for:
            self._sleeps_until = math.inf
            if self.world.clock.now >= self.node.deadline():
                self.post(events.Tick())
            else:
                self._schedule_tick()

    # -- Own entries -----------------------------------------------------------------------------------------------

    def append(
        self,
        lane: Lane,
        kind: int,
        body: bytes,
        *,
        also: Callable[[MemoryStore], None] | None = None,
        done: Callable[[EntryBatch], None] = lambda run: None,
    ) -> None:
        """Sign and store an entry; `done` when it is durable, which is also when peers may hear of it."""
        self._append_soon(_Append([EntryDraft(lane, kind, body)], also, done))

    def append_all(
        self,
        drafts: Sequence[EntryDraft],
        *,
        also: Callable[[MemoryStore], None] | None = None,
        done: Callable[[EntryBatch], None] = lambda run: None,
    ) -> None:
        """The same with several entries of one lane: after a power cut all are there, or none."""
        self._append_soon(_Append(drafts, also, done))

    def _append_soon(self, append: _Append) -> None:
        self._appends.append(append)
        if not self._appending:
            self._append_next()

    def append_genesis(self, lane: Lane) -> None:
        """Open the log of a lane, before there is anything to write."""
        self.append(lane, Kind.GENESIS, b"")

    def _append_next(self) -> None:
        self._appending = True
        append = self._appends[0]
        runs = self.logs.sign(append.drafts, self.wall_ms(), self.rng.randbytes)

        def write(store: MemoryStore) -> None:
            write_batches(store, runs.values())
            if append.also is not None:
                append.also(store)

        self.storage.commit(write, lambda: self._on_appended(append, runs))

    def _on_appended(self, append: _Append, runs: dict[Lane, EntryBatch]) -> None:
        self.logs.committed(runs)
        (run,) = runs.values()
        self._appends.popleft()
        self._appending = False
        self.own_logs.add(run.log_id)
        self.world.trace.note(self.world.clock.now_us, self.name, "appended", run.tip_id)
        self.world.on_batch_stored(self.name, run, is_own=True)
        self.post(events.OwnAppended(run))
        append.done(run)
        if self.alive and self._appends and not self._appending:
            self._append_next()

    def wall_ms(self) -> int:
        """What this device believes the time of day to be, in milliseconds since 1970."""
        return max(0, START_UNIX_MS + self.clock_offset_ms + self.world.clock.now_us // 1000)

    def write_own(self, work: Callable[[MemoryStore], None], done: Callable[[], None] = lambda: None) -> None:
        """One durable transaction in own.db without an entry."""
        self.storage.commit(work, done)

    # -- Links -----------------------------------------------------------------------------------------------------

    def link_up(self, end: ConnectionEnd) -> None:
        """A handshake is over; the end is this process's."""
        self.links[end.number] = _Link(end)
        self.world.trace.note(self.world.clock.now_us, self.name, f"link to {end.peer.name}")
        self.post(events.LinkUp(end.number, end.peer))

    def receive(self, number: int, data: bytes) -> None:
        if self.alive and number in self.links:
            self.post(events.Received(number, data))

    def on_disconnected(self, number: int) -> None:
        if self.links.pop(number, None) is not None and self.alive:
            self.synced_at.pop(number, None)
            self.post(events.LinkDown(number))
            self.world.notify_peer_manager(self.name, overlay_events.LinkClosed(number))

    def disconnect(self, number: int, reason: str) -> None:
        """End a link by choice. The node forgets it first: behind a bye nothing may be said."""
        self.post(events.LinkDown(number))
        self._send(number, encode_message(Bye(reason)))
        self._close(events.Close(number, reason, blame_peer=False))

    def next_packet(self, number: int) -> bytes | None:
        """Every frame that waits and what is pushed, or else the next piece of the most urgent log."""
        link = self.links.get(number)
        if link is None or not self.alive:
            return None
        while True:
            data, parts = link.outbox.take()
            for log_id, piece in parts:
                self.world.on_batch_sent(self.name, link.end.peer.name, log_id, piece.next_seq - 1, piece.count)
            if data:
                return data
            job = link.outbox.to_read()
            if job is None:
                return None
            self._read_log(link, job)

    def _read_log(self, link: _Link, job: LogTransfer) -> None:
        log_id = job.effect.log_id
        log_key = self.node.frontier.logs[log_id].genesis.certificate.log_key
        located = job.read(self.store_of(log_id), log_key, 1)
        if located is not None:
            self.post_soon(located)

    def on_moved(self, zone: str) -> None:
        """The device was carried into another zone."""
        self.world.trace.note(self.world.clock.now_us, self.name, f"moved to {zone}")
        self.post(events.ZoneChanged(zone))

    def zone_of(self, number: int) -> str:
        """Where the peer of a link was when it was made."""
        return self.links[number].end.peer_zone

    def _send(self, number: int, data: bytes) -> None:
        link = self.links.get(number)
        if link is not None:
            link.outbox.send(data)
            self.peak_outbox_bytes = max(self.peak_outbox_bytes, link.outbox.frames_bytes)
            self._links_to_flush[number] = link.end
            self._pump()

    def _serve(self, number: int, effect: events.Serve) -> None:
        link = self.links.get(number)
        if link is not None:
            link.outbox.serve(effect)
            self.peak_jobs = max(self.peak_jobs, len(link.outbox.transfers))
            self._links_to_flush[number] = link.end
            self._pump()

    def _pump(self) -> None:
        """As the tasks that write to links: they run when an event is over, and send all that it brought at once."""
        while self._links_to_flush and not self._dispatch_depth:
            self.world.network.pump(self._links_to_flush.pop(next(iter(self._links_to_flush))))

    def post_soon(self, event: events.Event) -> None:
        self.world.clock.after(0, lambda: self.post(event))

    def _close(self, effect: events.Close) -> None:
        link = self.links.pop(effect.link, None)
        if link is None:
            return
        if effect.blame_peer:
            self.refused_until[link.end.peer.serial] = self.world.clock.now + REFUSED_PEER_S
            self.world.on_peer_blamed(self.name, link.end.peer.name, effect.reason)
        link.outbox.close()
        self.links[effect.link] = link
        self.world.network.pump(link.end)  # the goodbye
        self.links.pop(effect.link, None)
        self.world.network.close(link.end)
        self.world.notify_peer_manager(self.name, overlay_events.LinkClosed(effect.link, effect.blame_peer))
