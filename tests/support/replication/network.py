"""An in-memory mesh of real nodes on unreliable links, deterministic for a seed.

::

    world = World(seed=7)
    bar, till = world.join(venue.device("bar", Role.READER)), world.join(venue.device("till", Role.TILL))
    log = bar.open_log()
    bar.append(log, Kind.TAP, body)
    world.connect(bar, till)
    world.run(200)          # random steps: deliveries, store reads, ticks
    world.heal()            # run until the connected nodes have converged

Each link delivers bytes in order, in arbitrary fragments. A broken link loses data in flight, even mid-frame, and each
end notices at a different time. Store reads complete asynchronously.
"""

import math
import random
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final

from mesh.core.chain import EntryBatch, encode_batch, validate_batch
from mesh.core.entry import Position, entry_id
from mesh.core.kinds import Kind, Lane
from mesh.core.revocation import RevocationStatement
from mesh.device.outbox import Outbox
from mesh.limits import BATCH_ENTRIES_MAX, KEEPALIVE_S
from mesh.payments.views.device_views import BACKGROUND_KINDS
from mesh.ports import Chunk
from mesh.replication import events
from mesh.replication.anti_entropy import QUARANTINE_PAUSE_S
from mesh.replication.digest_exchange import COMPARE_PAUSE_S_MAX
from mesh.replication.frontier import Segment
from mesh.replication.messages import BatchMessage, Hello, Message, decode_message, encode_message
from mesh.replication.node import Node
from tests.support.factory import EnrolledDevice, LogWriter
from tests.support.rules import make_wristbands_view

STEP_S: Final = 0.05
"""Clock advance per random tick."""
TICK_S: Final = 0.25
"""Tick interval while healing."""
ROUNDS_MAX: Final = 120
"""Keepalive intervals within which a healing mesh must converge."""
QUIET_ROUNDS: Final = math.ceil((max(COMPARE_PAUSE_S_MAX, QUARANTINE_PAUSE_S) + KEEPALIVE_S) / KEEPALIVE_S)
"""Unchanged keepalive intervals that outlast every backoff, and so prove quiescence."""


class MemoryStore:
    """A minimal `BatchSource`. Unlike the simulator's store, it makes random short reads if given an `rng`."""

    def __init__(self, rng: random.Random | None = None) -> None:
        self._rng = rng
        self._branches: dict[tuple[bytes, int], list[EntryBatch]] = {}

    def add(self, accepted: events.Accepted) -> None:
        batches = self._branches.setdefault((accepted.run.log_id, accepted.branch), [])
        if batches:
            assert (accepted.run.first_seq, accepted.run.prev) == (batches[-1].last_seq + 1, batches[-1].tip_id)
        batches.append(accepted.run)

    def relabel(self, log_id: bytes, branch: int, into: int) -> None:
        moved = self._branches.pop((log_id, branch))
        batches = self._branches[log_id, into]
        assert (moved[0].first_seq, moved[0].prev) == (batches[-1].last_seq + 1, batches[-1].tip_id)
        batches.extend(moved)

    def entries(self, log_id: bytes) -> list[bytes]:
        stored = [
            entry
            for (log, _), batches in self._branches.items()
            if log == log_id
            for r in batches
            for entry in r.entries
        ]
        return sorted(set(stored), key=entry_id)

    def read(self, log_id: bytes, segments: Iterable[Segment]) -> list[bytes]:
        """The raw entries of consecutive segments."""
        found: list[bytes] = []
        for segment in segments:
            batches = self._branches[log_id, segment.branch]
            stored = {batch.first_seq + at: entry for batch in batches for at, entry in enumerate(batch.entries)}
            found += [stored[seq] for seq in range(segment.first_seq, segment.last_seq + 1)]
        return found

    def read_batch(self, log_id: bytes, segment: Segment) -> Chunk | None:
        entries: list[bytes] = []
        for batch in self._branches.get((log_id, segment.branch), ()):
            first, last = max(batch.first_seq, segment.first_seq), min(batch.last_seq, segment.last_seq)
            if first > last:
                continue
            taken = batch.entries[first - batch.first_seq : last - batch.first_seq + 1]
            if entries and len(entries) + len(taken) > BATCH_ENTRIES_MAX:
                break
            entries += taken
            if self._rng is not None and self._rng.random() < 0.2:
                break
        return Chunk(len(entries), encode_batch(entries), segment.first_seq + len(entries)) if entries else None

    def read_entries(self, log_id: bytes, segment: Segment) -> list[bytes]:
        return self.read(log_id, [segment])

    def locate(self, log_id: bytes, segments: Sequence[Segment], locator: Sequence[Position]) -> Position | None:
        stored = {Position(seq, entry_id(entry)) for seq, entry in self._entries_at(log_id, segments)}
        return next((position for position in locator if position in stored), None)

    def measure(self, log_id: bytes, segments: Sequence[Segment]) -> int:
        return sum(len(entry) for _, entry in self._entries_at(log_id, segments))

    def _entries_at(self, log_id: bytes, segments: Sequence[Segment]) -> Iterator[tuple[int, bytes]]:
        """Yield (seq, entry) pairs. A detached segment that has since been joined yields nothing."""
        for segment in segments:
            for batch in self._branches.get((log_id, segment.branch), ()):
                for seq, entry in enumerate(batch.entries, batch.first_seq):
                    if segment.first_seq <= seq <= segment.last_seq:
                        yield seq, entry

    def everything(self) -> frozenset[bytes]:
        return frozenset(entry for batches in self._branches.values() for batch in batches for entry in batch.entries)


class End:
    """One end of a link: its outbox, and the bytes in flight to the other end."""

    def __init__(self, owner: MemoryHost, number: int) -> None:
        self.owner = owner
        self.number = number
        self.other: End | None = None
        self.outbox = Outbox()
        self.wire = bytearray()
        self.up = True
        self.broken = False
        """True if writes are lost although the owner has not seen `LinkDown` yet."""
        self.sent: list[type[Message]] = []

    @property
    def waits(self) -> bool:
        """True if the outbox has work."""
        return bool(self.outbox.frames or self.outbox.transfers)

    def speak(self) -> None:
        """Write the next bytes to the wire, or read the next chunk from the store."""
        data, _ = self.outbox.take()
        transfer = None if data else self.outbox.to_read()
        if transfer is not None:
            log_key = self.owner.node.frontier.logs[transfer.effect.log_id].genesis.certificate.log_key
            located = transfer.read(self.owner.store, log_key, 1)
            if located is not None:
                self.owner.post(located)
        self.sent += [type(message) for message in messages_in(data)]
        if not self.broken:
            self.wire += data


def messages_in(data: bytes | bytearray) -> list[Message]:
    """Whole frames, decoded."""
    found: list[Message] = []
    while data:
        length = int.from_bytes(data[:4], "big")
        found.append(decode_message(bytes(data[4 : 4 + length])))
        data = data[4 + length :]
    return found


class MemoryHost:
    """A device: its node, store and wristband view."""

    def __init__(self, world: World, device: EnrolledDevice, zone: str) -> None:
        self.world = world
        self.device = device
        self.node = Node(device.certificate, device.venue.root, zone, BACKGROUND_KINDS)
        self.store = MemoryStore(world.random)
        self.cards = make_wristbands_view()
        self.ends: dict[int, End] = {}
        self.questions: deque[events.ReadBack] = deque()
        self.in_step: list[int] = []
        self.surfaced: list[bytes] = []
        self.contested: dict[bytes, int] = {}
        self.closed: list[events.Close] = []
        self.notes: list[str] = []
        self.plans: list[events.PeerPlan] = []
        self.proofs: list[events.AppendProof] = []
        self.revoked: list[RevocationStatement] = []
        self._control: LogWriter | None = None

    def post(self, event: events.Event) -> None:
        for effect in self.node.handle(event, self.world.now):
            self.carry_out(effect)

    def open_log(self, lane: Lane = Lane.MONEY) -> LogWriter:
        """Open a new log of this device and store its genesis."""
        log = LogWriter(self.device, lane, number=self.world.next_number())
        self.own(log)
        return log

    def append(self, log: LogWriter, kind: int, body: bytes) -> None:
        log.append(kind, body)
        self.own(log, log.head_seq)

    def own(self, log: LogWriter, first_seq: int = 0) -> None:
        """Entries of `log` from `first_seq` on were just written by this device."""
        self.world.written.update(log.entries[first_seq:])
        for batch in runs_of(log, first_seq):
            self.post(events.OwnAppended(batch))

    def carry_out(self, effect: events.Effect) -> None:
        match effect:
            case events.Send(link, data):
                self.ends[link].outbox.send(data)
            case events.Serve(link):
                self.ends[link].outbox.serve(effect)
            case events.Close():
                self.closed.append(effect)
                self.world.hang_up(self.ends[effect.link])
            case events.Accepted(batch, _, genesis):
                self.store.add(effect)
                self._fold(batch, effect)
                assert genesis.certificate.log_key
            case events.Relabel(log_id, branch, into):
                self.store.relabel(log_id, branch, into)
            case events.Attached():
                pass
            case events.ReadBack():
                self.questions.append(effect)
            case events.AppendProof(_, body):
                self.proofs.append(effect)
                if self._control is None:
                    self._control = self.open_log(Lane.CONTROL)
                self.append(self._control, Kind.FORK_PROOF, body)
            case events.LogUntrusted(log_id, seq):
                self._contest(log_id, seq)
            case events.Revoked(statement):
                self.revoked.append(statement)
                self.surfaced += self.cards.revoke(statement)
            case _:
                self._take_note(effect)

    def _take_note(self, effect: events.Effect) -> None:
        """Record an informational effect."""
        match effect:
            case events.PeerPlan():
                self.plans.append(effect)
            case events.Note(text):
                self.notes.append(text)
            case events.InSync(link):
                self.in_step.append(link)
            case _:
                pass

    def answer(self) -> None:
        """Complete the oldest pending `ReadBack` from the store's current contents."""
        read = self.questions.popleft()
        self.post(events.ReadBackDone(read.token, [self.store.read(read.log_id, segments) for segments in read.pieces]))

    def _fold(self, batch: EntryBatch, accepted: events.Accepted) -> None:
        if accepted.genesis.lane is not Lane.MONEY:
            return
        self.cards.open_log(batch.log_id, accepted.genesis)
        if batch.log_id in self.contested:
            self.cards.contest(batch.log_id, self.contested[batch.log_id])
        self.surfaced += self.cards.fold(batch)

    def _contest(self, log_id: bytes, seq: int) -> None:
        self.contested[log_id] = seq
        log = self.node.frontier.logs.get(log_id)
        if log is not None:
            self.cards.open_log(log_id, log.genesis)
            self.surfaced += self.cards.contest(log_id, seq)

    def verify_everything(self) -> None:
        """Emulate background verification by reporting every stored forged entry."""
        for log_id, log in list(self.node.frontier.logs.items()):
            for seq in self.world.forged.get(log_id, ()):
                if any(b.from_seq <= seq <= b.head.seq for b in log.branches.values()):
                    self.post(events.SignatureFailed(log_id, seq))


class Puppet:
    """A scripted peer."""

    def __init__(self, host: MemoryHost, device: EnrolledDevice, zone: str = "", *, hello: bool = True) -> None:
        self.host = host
        self.end = End(host, host.world.next_number())
        host.ends[self.end.number] = self.end
        host.post(events.LinkUp(self.end.number, device.certificate))
        if hello:
            self.say(Hello(device.venue.root.venue_id, zone, host.node.frontier.digest()))

    @property
    def connected(self) -> bool:
        return self.end.number in self.host.ends

    def say(self, message: Message) -> None:
        self.host.post(events.Received(self.end.number, encode_message(message)))

    def send_run(self, batch: EntryBatch) -> None:
        self.say(BatchMessage(batch.log_id, len(batch.entries), encode_batch(batch.entries)))

    def leave(self) -> None:
        if self.connected:
            del self.host.ends[self.end.number]
            self.host.post(events.LinkDown(self.end.number))

    def heard(self) -> list[Message]:
        """Drain the node's outbox and return the messages received since the last call."""
        while self.end.waits:
            self.end.speak()
        found = messages_in(self.end.wire)
        self.end.wire.clear()
        return found


def runs_of(
    log: LogWriter, first_seq: int = 0, last_seq: int | None = None, *, length: int = BATCH_ENTRIES_MAX
) -> list[EntryBatch]:
    """Split a range of a log into validated batches."""
    entries = log.entries[first_seq : None if last_seq is None else last_seq + 1]
    return [validate_batch(log.log_id, entries[at : at + length]) for at in range(0, len(entries), length)]


@dataclass
class World:
    """The devices and links, and the only source of time and randomness."""

    seed: int = 0
    now: float = 0.0
    hosts: list[MemoryHost] = field(default_factory=list)
    written: set[bytes] = field(default_factory=set)
    """Every published entry: the set on which all devices must converge."""
    forged: dict[bytes, list[int]] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self.random = random.Random(self.seed)
        self._numbers = 0
        self._falling: list[End] = []

    def next_number(self) -> int:
        self._numbers += 1
        return self._numbers

    def join(self, device: EnrolledDevice, zone: str = "") -> MemoryHost:
        """Start a device. Joining the same device twice simulates a copied key."""
        host = MemoryHost(self, device, zone)
        self.hosts.append(host)
        return host

    # -- Links -----------------------------------------------------------------------------------------------------

    @property
    def ends(self) -> list[End]:
        return [end for host in self.hosts for end in host.ends.values()]

    def connect(self, one: MemoryHost, other: MemoryHost) -> End:
        """A new connection; there may be one already."""
        near, far = End(one, self.next_number()), End(other, self.next_number())
        near.other, far.other = far, near
        for end, peer in ((near, other), (far, one)):
            end.owner.ends[end.number] = end
            end.owner.post(events.LinkUp(end.number, peer.device.certificate))
        return near

    def hang_up(self, end: End) -> None:
        """Flush and close one end. The other end notices later."""
        end.up = False
        del end.owner.ends[end.number]
        end.outbox.close()
        end.wire += end.outbox.take()[0]
        if end.other is not None and end.other.up:
            self._falling.append(end.other)

    def cut(self, end: End) -> None:
        """Break the link, truncating the data in flight at a random byte."""
        for side in (end, end.other):
            if side is not None and side.up:
                del side.wire[self.random.randint(0, len(side.wire)) :]
                side.broken = True
                self._falling.append(side)

    def _fall(self, end: End) -> None:
        if end.up and end.other is not None and end.other.wire:
            self._deliver(end.other)
        if end.up:
            end.up = False
            del end.owner.ends[end.number]
            end.owner.post(events.LinkDown(end.number))

    # -- Steps -----------------------------------------------------------------------------------------------------

    def step(self) -> bool:
        """Perform a random pending action. Return False if there is none."""
        choices: list[Callable[[], None]] = []
        for end in self.ends:
            if end.waits:
                choices.append(end.speak)
            if end.wire and end.other is not None and end.other.up:
                choices.append(lambda end=end: self._deliver(end))  # type: ignore[misc]
        choices += [host.answer for host in self.hosts if host.questions]
        choices += [lambda end=end: self._drop(end) for end in self._falling]  # type: ignore[misc]
        if not choices:
            return False
        self.random.choice(choices)()
        return True

    def _drop(self, end: End) -> None:
        self._falling.remove(end)
        self._fall(end)

    def _deliver(self, end: End) -> None:
        """Deliver a random prefix of the bytes in flight."""
        other = end.other
        assert other is not None
        count = self.random.choice((1, self.random.randint(1, len(end.wire)), len(end.wire)))
        data = bytes(end.wire[:count])
        del end.wire[:count]
        other.owner.post(events.Received(other.number, data))

    def tick(self, seconds: float = STEP_S) -> None:
        self.now += seconds
        for host in self.hosts:
            host.post(events.Tick())

    def run(self, steps: int) -> None:
        """Perform random steps, with occasional ticks."""
        for _ in range(steps):
            if self.random.random() < 0.05 or not self.step():
                self.tick()

    def settle(self) -> None:
        """Deliver everything in flight, advancing the clock only to flush announcements."""
        for _ in range(1_000_000):
            if not self.step():
                self.tick(STEP_S)
                if not self.step():
                    return
        raise AssertionError("the mesh talks for ever without time passing")

    def heal(self) -> None:
        """Run until no digest changes and no fetch is pending for `QUIET_ROUNDS`."""
        quiet = 0
        for _ in range(ROUNDS_MAX):
            before = [host.node.frontier.digest() for host in self.hosts]
            for _ in range(round(KEEPALIVE_S / TICK_S)):
                self.settle()
                self.tick(TICK_S)
            after = [host.node.frontier.digest() for host in self.hosts]
            at_rest = before == after and not any(host.node.pending_logs for host in self.hosts)
            quiet = quiet + 1 if at_rest else 0
            if quiet == QUIET_ROUNDS:
                return
        raise AssertionError("the mesh did not come to rest")
