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
from mesh.core.chain import Genesis, Run
from mesh.core.kinds import Kind, Lane
from mesh.device.outbox import Job, Outbox
from mesh.device.own_logs import Draft, OpenLogs
from mesh.device.writing import heights, write_runs, writing
from mesh.limits import REFUSED_PEER_S
from mesh.replication import overlay_events
from mesh.replication.events import (
    Accepted,
    AppendProof,
    Attached,
    Close,
    Compared,
    Contested,
    Effect,
    Event,
    InStep,
    LinkDown,
    LinkUp,
    Met,
    Moved,
    Note,
    OwnAppended,
    PeerPlan,
    ReadBack,
    Received,
    Relabel,
    Revoked,
    Send,
    Serve,
    Stored,
    Tick,
)
from mesh.replication.messages import Bye, encode_message
from mesh.replication.node import Node
from mesh.shell.storage.loading import load
from mesh.testing.venue_sim.prover import Prover
from mesh.testing.venue_sim.verifier import Verifier
from mesh.testing.virtual.authority import RememberingSigner, VenueDevice
from mesh.testing.virtual.clock import US_PER_S, Clock
from mesh.testing.virtual.network import End, Network
from mesh.testing.virtual.storage import Storage
from mesh.testing.virtual.store import MemoryStore
from mesh.testing.virtual.trace import Trace
from mesh.views.device_views import Views
from mesh.views.wristbands.view import CardsView, Conflict, Sharing
from reader.orders.intent import Intent

READ_BACK_S: Final = (0.001, 0.02)
DOORS_MS: Final = 1_780_000_000_000
"""The time of day at which every world begins."""


class Surroundings(Protocol):
    """What a process needs of its world."""

    clock: Clock
    trace: Trace
    network: Network
    sharing: Sharing

    def surfaced(self, device: str, conflict: Conflict) -> None:
        """A conflict is proven on a device, offline."""
        ...

    def broke_a_rule(self, device: str, peer: str, reason: str) -> None:
        """A device closed a link because its peer broke a rule."""
        ...

    def tell_company(self, device: str, event: overlay_events.Event) -> None:
        """Something happened to a link of a device."""
        ...

    def sends_run(self, device: str, to: str, log_id: bytes, last_seq: int, count: int) -> None:
        """A device puts part of a log on a wire."""
        ...

    def part_begun(self, intent: Intent) -> None:
        """A wristband is about to pay a part of an order, or to get one back."""
        ...

    def took_in(self, device: str, run: Run, *, is_own: bool) -> None:
        """A device holds entries that it did not hold before: its own, on its disk, or somebody else's."""
        ...


@dataclass(slots=True)
class _Append:
    """Entries of one lane for one commit; they are signed after the commit before it."""

    drafts: Sequence[Draft]
    also: Callable[[MemoryStore], None] | None
    done: Callable[[Run], None]


@dataclass(slots=True)
class _Link:
    end: End
    outbox: Outbox = field(default_factory=Outbox)


class Process:
    """From a start to a power cut, a crash or the end of the world."""

    def __init__(
        self, world: Surroundings, enrolled: VenueDevice, storage: Storage, zone: str, chance: random.Random
    ) -> None:
        self.world = world
        self.enrolled = enrolled
        self.name = enrolled.certificate.name
        self.root: VenueRoot = enrolled.venue.root
        self.storage = storage
        self.chance = chance
        self.own_logs: set[bytes] = set()
        self.views = Views(self.root, world.sharing, own_logs=self.own_logs)
        self.node = Node(enrolled.certificate, self.root, zone)
        self.alive = True
        self.links: dict[int, _Link] = {}
        self.refused_until: dict[int, float] = {}
        self.in_step: dict[int, float] = {}
        self.prover = Prover(self)
        self.verifier = Verifier(self)
        self.notes: list[str] = []
        self.most_pending = 0
        self.most_outbox_bytes = 0
        self.most_jobs = 0
        self.accepted = 0
        """Entries from elsewhere that were new."""
        self.clock_off_ms = 0
        self.heard: Callable[[Run], None] = lambda run: None
        """Told of every run of others' entries as it comes."""
        self.signer = RememberingSigner(enrolled)
        self.logs = OpenLogs(enrolled.certificate.der, self.signer, [])
        self._appends: deque[_Append] = deque()
        self._appending = False
        self.kept: dict[bytes, int] = {}
        """Up to where this process told authors that their logs would survive a power cut."""
        self._grown: set[bytes] = set()
        self._sleeps_until = math.inf
        self._carrying_out = 0
        self._talking: dict[int, End] = {}
        """Links on which something is to be sent once all that follows from one event has been carried out."""

    # -- Start and end ---------------------------------------------------------------------------------------------

    @property
    def cards(self) -> CardsView:
        return self.views.cards

    def start(self) -> None:
        """Put the device together from its disk, as `open_device` does."""
        loaded = load(self, self.storage.own, self.storage.replica)
        self.logs.earlier.extend(loaded.own_heads)
        for case in loaded.cases:
            self.prover.keep(case)
        self.verifier.expect(self.storage.replica.unverified())
        for effect in loaded.effects:
            self._carry_out(effect)
        self.prover.surface(self.cards.look_again())
        self._grown = self.node.frontier.logs.keys() - self.own_logs
        self.storage.synced = self._replica_synced
        if self._grown:
            self.storage.sync_soon()

    def end(self) -> None:
        """The process is gone: whatever it had asked for finds nobody."""
        self.alive = False
        self.storage.process_ends()

    @property
    def is_busy(self) -> bool:
        """Something is on its way to the disk, or was not verified yet."""
        return self.storage.is_committing or bool(self._appends) or bool(self.verifier.waiting)

    def fold(self, run: Run, genesis: Genesis) -> list[bytes]:
        return self.views.fold(run, genesis, self.node.contested_from.get(run.log_id))

    def counts_as_settled(self, log_id: bytes, seq: int) -> bool:
        """Whether a receipt covers this entry, after the verification that a real reader does between taps."""
        self.views.receipts.verify(log_id)
        return self.views.receipts.covers(log_id, seq)

    def name_of(self, log_id: bytes) -> str:
        log = self.node.frontier.logs.get(log_id)
        return log_id.hex() if log is None else log.genesis.certificate.name

    # -- Events and effects ----------------------------------------------------------------------------------------

    def post(self, event: Event) -> None:
        """Feed the node one event and carry out its effects."""
        if not self.alive:
            return
        self._carrying_out += 1
        for effect in self.node.handle(event, self.world.clock.now):
            self._carry_out(effect)
        self._carrying_out -= 1
        if self._talking:
            self._pump()
        self.most_pending = max(self.most_pending, self.node.pending_logs)
        self._tick_later()

    def _carry_out(self, effect: Effect) -> None:
        match effect:
            case Send(link, data):
                self._send(link, data)
            case Serve(link):
                self._serve(link, effect)
            case Close():
                self._close(effect)
            case Accepted():
                self._accepted(effect)
            case Relabel(log_id, branch, into):
                self._put(log_id, lambda store: store.relabel(log_id, branch, into))
            case Attached(log_id, branch, parent):
                self._put(log_id, lambda store: store.attach(log_id, branch, parent))
            case ReadBack():
                self.world.clock.after(self.chance.uniform(*READ_BACK_S), lambda: self._read_back(effect))
            case AppendProof(_, body):
                self.append(Lane.CONTROL, Kind.FORK_PROOF, body)
            case Contested(log_id, from_seq):
                self._contested(log_id, from_seq)
            case Revoked(statement):
                digest, body = hashlib.sha256(statement.body).digest(), statement.body
                self.prover.surface(self.cards.revoke(statement))
                self.write_own(lambda store: store.put_statement(digest, body))
            case Met(link) | InStep(link):
                self._link_news(effect, link)
            case Note(text):
                self.notes.append(text)
            case PeerPlan():
                pass

    def _link_news(self, effect: Met | InStep, link: int) -> None:
        """A peer was met, or holds the same."""
        if isinstance(effect, InStep):
            self.in_step[link] = self.world.clock.now
            self.world.tell_company(self.name, overlay_events.InStep(link))
        elif link in self.links:
            self.world.tell_company(self.name, overlay_events.Met(link, self.zone_of(link)))

    def _accepted(self, accepted: Accepted) -> None:
        run, genesis = accepted.run, accepted.genesis
        if not accepted.on_disk:
            self.accepted += len(run.ids)
            self.world.took_in(self.name, run, is_own=False)
            self.world.trace.note(self.world.clock.now_us, self.name, "accepted", run.tip_id)
            self._put(run.log_id, writing(accepted, run))
            if run.log_id not in self.own_logs and not accepted.signatures_verified:
                self.verifier.expect([(run.log_id, accepted.branch, run.first_seq, tuple(run.entries))])
            self.heard(run)
        self.prover.surface(self.fold(run, genesis))

    def _put(self, log_id: bytes, work: Callable[[MemoryStore], None]) -> None:
        if log_id in self.own_logs:
            self.write_own(work)
        else:
            self._grown.add(log_id)
            self.storage.put(work)

    def _replica_synced(self) -> None:
        """Everything that was accepted so far would survive a power cut."""
        grown, self._grown = self._grown, set()
        known = heights(self.node.frontier, grown)
        self.kept |= known
        self.post(Stored(tuple(known.items())))

    def _contested(self, log_id: bytes, from_seq: int) -> None:
        self.world.trace.note(self.world.clock.now_us, self.name, f"contested {from_seq}", log_id)
        log = self.node.frontier.logs.get(log_id)
        if log is not None:
            self.prover.surface(self.views.contest(log_id, log.genesis, from_seq))

    def _read_back(self, effect: ReadBack) -> None:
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
        self.post(Compared(effect.token, pieces))

    def store_of(self, log_id: bytes) -> MemoryStore:
        return self.storage.own if log_id in self.own_logs else self.storage.replica

    # -- Time ------------------------------------------------------------------------------------------------------

    def _tick_later(self) -> None:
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
                self.post(Tick())
            else:
                self._tick_later()

    # -- Own entries -----------------------------------------------------------------------------------------------

    def append(
        self,
        lane: Lane,
        kind: int,
        body: bytes,
        *,
        also: Callable[[MemoryStore], None] | None = None,
        done: Callable[[Run], None] = lambda run: None,
    ) -> None:
        """Sign and store an entry; `done` when it is durable, which is also when peers may hear of it."""
        self._append_soon(_Append([Draft(lane, kind, body)], also, done))

    def append_all(
        self,
        drafts: Sequence[Draft],
        *,
        also: Callable[[MemoryStore], None] | None = None,
        done: Callable[[Run], None] = lambda run: None,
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
        runs = self.logs.sign(append.drafts, self.wall_ms(), self.chance.randbytes)

        def write(store: MemoryStore) -> None:
            write_runs(store, runs.values())
            if append.also is not None:
                append.also(store)

        self.storage.commit(write, lambda: self._appended(append, runs))

    def _appended(self, append: _Append, runs: dict[Lane, Run]) -> None:
        self.logs.committed(runs)
        (run,) = runs.values()
        self._appends.popleft()
        self._appending = False
        self.own_logs.add(run.log_id)
        self.world.trace.note(self.world.clock.now_us, self.name, "appended", run.tip_id)
        self.world.took_in(self.name, run, is_own=True)
        self.post(OwnAppended(run))
        append.done(run)
        if self.alive and self._appends and not self._appending:
            self._append_next()

    def wall_ms(self) -> int:
        """What this device believes the time of day to be, in milliseconds since 1970."""
        return max(0, DOORS_MS + self.clock_off_ms + self.world.clock.now_us // 1000)

    def write_own(self, work: Callable[[MemoryStore], None], done: Callable[[], None] = lambda: None) -> None:
        """One durable transaction in own.db without an entry."""
        self.storage.commit(work, done)

    # -- Links -----------------------------------------------------------------------------------------------------

    def link_up(self, end: End) -> None:
        """A handshake is over; the end is this process's."""
        self.links[end.number] = _Link(end)
        self.world.trace.note(self.world.clock.now_us, self.name, f"link to {end.peer.name}")
        self.post(LinkUp(end.number, end.peer))

    def receive(self, number: int, data: bytes) -> None:
        if self.alive and number in self.links:
            self.post(Received(number, data))

    def ended(self, number: int) -> None:
        if self.links.pop(number, None) is not None and self.alive:
            self.in_step.pop(number, None)
            self.post(LinkDown(number))
            self.world.tell_company(self.name, overlay_events.Parted(number))

    def leave(self, number: int, reason: str) -> None:
        """End a link by choice. The node forgets it first: behind a bye nothing may be said."""
        self.post(LinkDown(number))
        self._send(number, encode_message(Bye(reason)))
        self._close(Close(number, reason, blame_peer=False))

    def next_parcel(self, number: int) -> bytes | None:
        """Every frame that waits and what is pushed, or else the next piece of the most urgent log."""
        link = self.links.get(number)
        if link is None or not self.alive:
            return None
        while True:
            data, parts = link.outbox.take()
            for log_id, piece in parts:
                self.world.sends_run(self.name, link.end.peer.name, log_id, piece.next_seq - 1, piece.count)
            if data:
                return data
            job = link.outbox.to_read()
            if job is None:
                return None
            self._read_log(link, job)

    def _read_log(self, link: _Link, job: Job) -> None:
        log_id = job.effect.log_id
        log_key = self.node.frontier.logs[log_id].genesis.certificate.log_key
        located = job.read(self.store_of(log_id), log_key, 1)
        if located is not None:
            self.post_soon(located)

    def moved(self, zone: str) -> None:
        """The device was carried into another zone."""
        self.world.trace.note(self.world.clock.now_us, self.name, f"moved to {zone}")
        self.post(Moved(zone))

    def zone_of(self, number: int) -> str:
        """Where the peer of a link was when it was made."""
        return self.links[number].end.peer_zone

    def _send(self, number: int, data: bytes) -> None:
        link = self.links.get(number)
        if link is not None:
            link.outbox.send(data)
            self.most_outbox_bytes = max(self.most_outbox_bytes, link.outbox.frames_bytes)
            self._talking[number] = link.end
            self._pump()

    def _serve(self, number: int, effect: Serve) -> None:
        link = self.links.get(number)
        if link is not None:
            link.outbox.serve(effect)
            self.most_jobs = max(self.most_jobs, len(link.outbox.jobs))
            self._talking[number] = link.end
            self._pump()

    def _pump(self) -> None:
        """As the tasks that write to links: they run when an event is over, and send all that it brought at once."""
        while self._talking and not self._carrying_out:
            self.world.network.pump(self._talking.pop(next(iter(self._talking))))

    def post_soon(self, event: Event) -> None:
        self.world.clock.after(0, lambda: self.post(event))

    def _close(self, effect: Close) -> None:
        link = self.links.pop(effect.link, None)
        if link is None:
            return
        if effect.blame_peer:
            self.refused_until[link.end.peer.serial] = self.world.clock.now + REFUSED_PEER_S
            self.world.broke_a_rule(self.name, link.end.peer.name, effect.reason)
        link.outbox.close()
        self.links[effect.link] = link
        self.world.network.pump(link.end)  # the goodbye
        self.links.pop(effect.link, None)
        self.world.network.hang_up(link.end)
        self.world.tell_company(self.name, overlay_events.Parted(effect.link, effect.blame_peer))
