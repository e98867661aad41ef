"""A simulated device process: the production replication node and views, with their I/O performed in virtual time.

This module replaces the threads, sockets and SQLite of `mesh.shell.devices` and `mesh.shell.net.link`. It executes the
effects of the production node, link policy and slow link detector.
"""

import hashlib
import math
import random
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Final, Protocol

from mesh.core.certificate import VenueRoot
from mesh.core.chain import EntryBatch, Genesis
from mesh.core.kinds import SELLING, Kind, Lane
from mesh.core.lineage import office_lineage
from mesh.device.coverage import Coverage
from mesh.device.outbox import LogTransfer, Outbox
from mesh.device.own_logs import EntryDraft, LogSlot, OpenLogs
from mesh.device.writing import deferred_write, heights, write_batches
from mesh.payments.device.closing import reader_night
from mesh.payments.device.history import signed_heads
from mesh.payments.device.nonces import LogNonces
from mesh.payments.running.prover import load_proofs
from mesh.payments.running.site import Site
from mesh.payments.running.upstreams import Uplink
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.wristbands.standing import Conflict
from mesh.payments.views.wristbands.view import InternPool, WristbandsView
from mesh.replication import events, overlay_events
from mesh.replication.close_reasons import Cause, CloseReason
from mesh.replication.frontier import LogState
from mesh.replication.link_policy import LinkPolicy
from mesh.replication.messages import Bye, Message, MessageType, encode_message
from mesh.replication.node import Node
from mesh.replication.slow_links import SlowLinkDetector
from mesh.shell.storage.loading import load_stores
from mesh.testing.venue_sim.prover import SimProver
from mesh.testing.venue_sim.verifier import SimVerifier
from mesh.testing.virtual.authority import EnrolledDevice, InMemorySigner
from mesh.testing.virtual.clock import START_UNIX_MS, US_PER_S, VirtualClock
from mesh.testing.virtual.network import ConnectionEnd, SimNetwork
from mesh.testing.virtual.storage import SimStorage
from mesh.testing.virtual.store import MemoryStore
from mesh.testing.virtual.trace import Trace
from reader.orders.intent import Intent

READ_BACK_S: Final = (0.001, 0.02)


class ProcessEnvironment(Protocol):
    """The part of `World` that a process uses."""

    clock: VirtualClock
    trace: Trace
    network: SimNetwork
    sharing: InternPool

    def on_conflict_proven(self, device: str, conflict: Conflict) -> None: ...

    def on_peer_blamed(self, device: str, peer: str, reason: str) -> None:
        """Record that a device closed a link because of a protocol violation."""
        ...

    def notify_peer_manager(self, device: str, event: overlay_events.Event | events.ContactsReceived) -> None: ...

    def on_batch_sent(self, device: str, to: str, log_id: bytes, last_seq: int, count: int) -> None: ...

    def on_top_up_kept(self, intent: Intent) -> None:
        """Staff have said that they kept the money for a torn top-up."""
        ...

    def on_partial_payment(self, intent: Intent) -> None:
        """Record that a wristband is about to pay, or be refunded, part of an order."""
        ...

    def on_chip_written(self, data: bytes) -> None:
        """Record that a slot of a wristband holds this complete record, even if the reader will never know."""
        ...

    def on_declined_by_update(self) -> None:
        """Record that a bar declined a record that only a standing update showed to be outdated."""
        ...

    def on_signatures_skipped(self, device: str, first_seq: int, entries: Sequence[bytes], log_key: bytes) -> None:
        """Record that a device relied on an attestation for these consecutive entries."""
        ...

    def on_batch_stored(self, device: str, batch: EntryBatch, *, is_own: bool) -> None:
        """Record that a device committed its own entries or accepted new ones from a peer."""
        ...


@dataclass(slots=True)
class _Append:
    """Entries of one lane to commit atomically. They are signed only after the preceding commit."""

    drafts: Sequence[EntryDraft]
    also: Callable[[MemoryStore], None] | None
    done: Callable[[EntryBatch], None]


@dataclass(slots=True)
class _Link:
    end: ConnectionEnd
    detector: SlowLinkDetector
    outbox: Outbox = field(default_factory=Outbox)


class SimProcess:
    """A device's program, from boot until a power cut, a crash or the end of the simulation."""

    def __init__(
        self, world: ProcessEnvironment, enrolled: EnrolledDevice, storage: SimStorage, zone: str, rng: random.Random
    ) -> None:
        self.world = world
        self.enrolled = enrolled
        self.certificate, self.name = enrolled.certificate, enrolled.certificate.name
        self.root: VenueRoot = enrolled.venue.root
        self.storage = storage
        self.rng = rng
        self.own_logs: set[bytes] = set()
        self.application = self.views = DeviceViews(self.root, world.sharing, own_logs=self.own_logs)
        self.node = Node(enrolled.certificate, self.root, zone, self.views.background_kinds)
        self.alive = True
        self.links: dict[int, _Link] = {}
        self.link_policy = LinkPolicy(self.certificate, self.node.revocations)
        self.synced_at: dict[int, float] = {}
        self.prover = SimProver(self, world.clock, lambda conflict: world.on_conflict_proven(self.name, conflict))
        self.verifier = SimVerifier(self, partial(world.on_signatures_skipped, self.name))
        self.notes: list[str] = []
        self.peak_outbox_bytes = 0
        self.peak_jobs = 0
        self.accepted = 0
        """The number of new entries received."""
        self.clock_offset_ms = 0
        self.is_metered = False
        """The device setting `metered`, under which an uplink omits other zones' sales."""
        self.uplinks: list[Uplink] = []
        self.site: Site | None = None
        """None unless the scenario has heartbeats to follow. The checkout then takes any peer for a path."""
        self.on_remote_batch: Callable[[EntryBatch], None] = lambda batch: None
        """Called for each newly received batch."""
        self.signer = InMemorySigner(enrolled)
        self.logs = OpenLogs(enrolled.certificate.der, self.signer, [], office_lineage(self.certificate, self.root))
        self.nonces = LogNonces(self.logs)
        self._appends: deque[_Append] = deque()
        self._appending = False
        self.claimed_durable: dict[bytes, int] = {}
        """The highest seq of each replicated log that this process has reported as durable."""
        self._unsynced_logs: set[bytes] = set()
        self._sleeps_until = math.inf
        self._dispatch_depth = 0
        self._links_to_flush: dict[int, ConnectionEnd] = {}
        """Links with output to send once all effects of the current event have been executed."""

    # -- Start and end ---------------------------------------------------------------------------------------------

    @property
    def cards(self) -> WristbandsView:
        return self.views.cards

    def start(self) -> None:
        """Load the stored state, as `open_device` does."""
        loaded = load_stores(self, self.storage.own, self.storage.replica, Coverage(self.views))
        proofs = load_proofs(self.views, self.storage.own)
        self.logs.earlier.extend(loaded.own_heads)
        self._extend_lineage(self.node.frontier.logs.values())
        if self.certificate.roles & SELLING:
            self.nonces.enter_night(reader_night(self.views, self.certificate).number)
        self.verifier.enqueue(self.storage.replica.unverified())
        for effect in loaded.effects:
            self._execute(effect)
        for proof in proofs:
            self.prover.restore(proof)
        self.views.proofs.on_proof = self.prover.receive
        self.prover.prove_conflicts(self.cards.look_again())
        self._unsynced_logs = self.node.frontier.logs.keys() - self.own_logs
        self.storage.on_sync = self._on_replica_synced
        if self._unsynced_logs:
            self.storage.sync_soon()

    def end(self) -> None:
        """Stop the process and cancel its pending commits."""
        self.alive = False
        self.storage.cancel_pending()

    @property
    def is_busy(self) -> bool:
        """True while commits or signature verifications are pending."""
        return self.storage.is_committing or bool(self._appends) or bool(self.verifier.waiting)

    def fold(self, batch: EntryBatch, genesis: Genesis) -> list[bytes]:
        return self.views.fold(batch, genesis, self.node.untrusted_from.get(batch.log_id))

    def is_settled(self, log_id: bytes, seq: int) -> bool:
        """Return True if a valid settlement acknowledgement covers the entry."""
        self.views.receipts.verify(log_id)
        return self.views.receipts.covers(log_id, seq)

    def name_of(self, log_id: bytes) -> str:
        log = self.node.frontier.logs.get(log_id)
        return log_id.hex() if log is None else log.genesis.certificate.name

    # -- Events and effects ----------------------------------------------------------------------------------------

    def post(self, event: events.Event) -> None:
        """Pass an event to the node and execute its effects."""
        if not self.alive:
            return
        self._dispatch_depth += 1
        for effect in self.node.handle(event, self.world.clock.now):
            self._execute(effect)
        self._dispatch_depth -= 1
        if self._links_to_flush:
            self._pump()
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
                self._extend_lineage([self.node.frontier.logs[log_id]])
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
                self.verifier.apply_revocations()
                self.write_own(lambda store: store.put_statement(digest, body))
            case events.PeerReady(link) | events.InSync(link):
                self._on_link_progress(effect, link)
            case events.Note(text):
                self.notes.append(text)
            case events.ContactsReceived():
                self.world.notify_peer_manager(self.name, effect)
            case events.PeerPlan() | events.LogReleased() | events.FlushRequested() | events.ClockReceived():
                pass

    def _on_link_progress(self, effect: events.PeerReady | events.InSync, link: int) -> None:
        if isinstance(effect, events.InSync):
            self.synced_at[link] = self.world.clock.now
            self.world.notify_peer_manager(self.name, overlay_events.LinkInSync(link))
        elif link in self.links:
            self.world.notify_peer_manager(self.name, overlay_events.LinkReady(link, self.node.zone_of(link)))

    def _on_accepted(self, accepted: events.Accepted) -> None:
        batch, genesis = accepted.run, accepted.genesis
        if not accepted.on_disk:
            self.accepted += len(batch.ids)
            self.world.on_batch_stored(self.name, batch, is_own=False)
            self.world.trace.note(self.world.clock.now_us, self.name, "accepted", batch.tip_id)
            self._write(batch.log_id, deferred_write(accepted, batch))
            if batch.log_id not in self.own_logs and not accepted.signatures_verified:
                self.verifier.enqueue([(batch.log_id, accepted.branch, batch.first_seq, tuple(batch.entries))])
            self.on_remote_batch(batch)
            self._extend_lineage([self.node.frontier.logs[batch.log_id]])
        self.prover.prove_conflicts(self.fold(batch, genesis))

    def _extend_lineage(self, logs: Iterable[LogState]) -> None:
        if self.logs.lineage is not None:
            for genesis, head in signed_heads(logs, self.certificate.serial):
                self.logs.record(genesis, head)

    def _write(self, log_id: bytes, work: Callable[[MemoryStore], None]) -> None:
        if log_id in self.own_logs:
            self.write_own(work)
        else:
            self._unsynced_logs.add(log_id)
            self.storage.write_replica(work)

    def _on_replica_synced(self) -> None:
        """Tell the node that all entries accepted so far are durable."""
        synced_logs, self._unsynced_logs = self._unsynced_logs, set()
        known = heights(self.node.frontier, synced_logs)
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
            # Entries of our own log that came from a peer are still being committed to own.db.
            self.world.clock.after(READ_BACK_S[1], lambda: self._read_back(effect))
            return
        store = self.store_of(effect.log_id)
        parts = [
            [entry for segment in part for entry in store.read_entries(effect.log_id, segment)]
            for part in effect.pieces
        ]
        self.post(events.ReadBackDone(effect.token, parts))

    def store_of(self, log_id: bytes) -> MemoryStore:
        return self.storage.own if log_id in self.own_logs else self.storage.replica

    # -- Time ------------------------------------------------------------------------------------------------------

    def _schedule_tick(self) -> None:
        deadline = self.node.deadline()
        if deadline < self._sleeps_until:
            self._sleeps_until = deadline
            # Round up. Waking a fraction of a microsecond early would reschedule the same timer forever.
            self.world.clock.at_us(int(deadline * US_PER_S) + 2, lambda: self._wake(deadline))

    def _wake(self, deadline: float) -> None:
        """Tick the node, unless this timer was superseded or the deadline was postponed."""
        if self._sleeps_until == deadline:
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
        done: Callable[[EntryBatch], None] = lambda batch: None,
    ) -> None:
        """Sign an entry and commit it in one transaction with `also`. Then publish it and call `done`."""
        self._append_soon(_Append([EntryDraft(lane, kind, body)], also, done))

    def append_all(
        self,
        drafts: Sequence[EntryDraft],
        *,
        also: Callable[[MemoryStore], None] | None = None,
        done: Callable[[EntryBatch], None] = lambda batch: None,
    ) -> None:
        """Like :meth:`append`, for several entries of one lane in one atomic commit."""
        self._append_soon(_Append(drafts, also, done))

    def _append_soon(self, append: _Append) -> None:
        self._appends.append(append)
        if not self._appending:
            self._append_next()

    def append_genesis(self, lane: Lane) -> None:
        """Open a lane's log ahead of its first entry."""
        self.append(lane, Kind.GENESIS, b"")

    def _append_next(self) -> None:
        self._appending = True
        append = self._appends[0]
        batches = self.logs.sign(append.drafts, self.wall_ms(), self.rng.randbytes)

        def write(store: MemoryStore) -> None:
            write_batches(store, batches.values())
            if append.also is not None:
                append.also(store)

        self.storage.commit(write, lambda: self._on_appended(append, batches))

    def _on_appended(self, append: _Append, batches: dict[LogSlot, EntryBatch]) -> None:
        self.logs.committed(batches)
        (batch,) = batches.values()
        self._appends.popleft()
        self._appending = False
        self.own_logs.add(batch.log_id)
        self.world.trace.note(self.world.clock.now_us, self.name, "appended", batch.tip_id)
        self.world.on_batch_stored(self.name, batch, is_own=True)
        self.post(events.OwnAppended(batch))
        append.done(batch)
        if self.alive and self._appends and not self._appending:
            self._append_next()

    def wall_ms(self) -> int:
        return max(0, START_UNIX_MS + self.clock_offset_ms + self.world.clock.now_us // 1000)

    def write_own(self, work: Callable[[MemoryStore], None], done: Callable[[], None] = lambda: None) -> None:
        """Commit a transaction to own.db without appending an entry."""
        self.storage.commit(work, done)

    # -- Links -----------------------------------------------------------------------------------------------------

    def link_up(self, end: ConnectionEnd) -> None:
        """Take ownership of a connection that the link policy has admitted."""
        detector = SlowLinkDetector(end.number, lambda: self.world.network.timing(end), self.world.clock.now)
        self.links[end.number] = _Link(end, detector)
        self.world.trace.note(self.world.clock.now_us, self.name, f"link to {end.peer.name}")
        self._watch_stalls(end.number)
        self.post(events.LinkUp(end.number, end.peer))

    def _watch_stalls(self, number: int) -> None:
        if self.alive and (link := self.links.get(number)) is not None:
            if self.world.clock.now >= link.detector.deadline:
                for event in link.detector.on_stalled(self.world.clock.now):
                    self.post(event)
            self.world.clock.at_us(int(link.detector.deadline * US_PER_S) + 2, lambda: self._watch_stalls(number))

    def receive(self, number: int, data: bytes) -> None:
        if self.alive and number in self.links:
            for event in self.links[number].detector.on_read(self.world.clock.now):
                self.post(event)
            self.post(events.Received(number, data))

    def on_disconnected(self, number: int) -> None:
        if self.links.pop(number, None) is not None and self.alive:
            self.post(events.LinkDown(number))
            self._end_link(number, Cause.WENT_AWAY, blame_peer=False)

    def disconnect(self, number: int, cause: Cause) -> None:
        """Close a link gracefully. The node is told first, so that it sends nothing after `Bye`."""
        self.post(events.LinkDown(number))
        self.send_message(number, Bye(cause.text))
        self._close(events.Close(number, CloseReason(cause), blame_peer=False))

    def next_packet(self, number: int) -> bytes | None:
        """Return all queued frames and eager pushes, or else the next batch of the highest-priority log."""
        link = self.links.get(number)
        if link is None or not self.alive:
            return None
        while True:
            data, parts = link.outbox.take()
            for log_id, part in parts:
                self.world.on_batch_sent(self.name, link.end.peer.name, log_id, part.next_seq - 1, part.count)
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
        self.world.trace.note(self.world.clock.now_us, self.name, f"moved to {zone}")
        self.post(events.ZoneChanged(zone))

    def send_message(self, number: int, message: Message) -> None:
        self._send(number, encode_message(message))

    def _send(self, number: int, data: bytes) -> None:
        link = self.links.get(number)
        if link is not None and not (link.end.connection.has_thief and _is_revocation_notice(data)):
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
        """Flush the links unless an event is being handled. Like the real writer tasks, this coalesces its output."""
        while self._links_to_flush and not self._dispatch_depth:
            self.world.network.pump(self._links_to_flush.pop(next(iter(self._links_to_flush))))

    def post_soon(self, event: events.Event) -> None:
        self.world.clock.after(0, lambda: self.post(event))

    def _close(self, effect: events.Close) -> None:
        link = self.links.pop(effect.link, None)
        if link is None:
            return
        if effect.blame_peer:
            self.world.on_peer_blamed(self.name, link.end.peer.name, effect.reason.text)
        link.outbox.close()
        self.links[effect.link] = link
        self.world.network.pump(link.end)  # Flush the `Bye` message.
        self.links.pop(effect.link, None)
        self.world.network.close(link.end)
        self._end_link(effect.link, effect.reason.cause, blame_peer=effect.blame_peer)

    def _end_link(self, number: int, cause: Cause, *, blame_peer: bool) -> None:
        """Tell the overlay only after the current event, because a real link's tasks take a moment to end."""

        def report() -> None:
            if self.alive:
                closed = self.link_policy.on_closed(number, cause, self.world.clock.now)
                self.world.notify_peer_manager(self.name, closed)

        self.synced_at.pop(number, None)
        self.link_policy.on_closing(number, self.world.clock.now, blame_peer=blame_peer)
        self.world.clock.after(0, report)


def _is_revocation_notice(frame: bytes) -> bool:
    """The type follows the length prefix and the head of the message's array."""
    return frame[5] == MessageType.REVOKED
