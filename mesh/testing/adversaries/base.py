"""The base class of adversary processes.

An adversary has a valid certificate and runs the production node, so peers accept it. Subclasses override individual
methods to misbehave over ordinary links. They stop creating entries after the safety phase but keep lying to peers.
"""

import random
from collections.abc import Callable, Sequence
from typing import ClassVar

from mesh.core.chain import EntryBatch, encode_batch
from mesh.core.entry import LOG_ID_BYTES, NO_PREV, Position, entry_id, sign_entry
from mesh.core.kinds import Kind, Lane, Operation
from mesh.device.own_logs import EntryDraft
from mesh.payments.entries.tap_body import TapBody
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record
from mesh.replication.events import AppendProof, Effect
from mesh.replication.messages import BatchMessage, encode_message
from mesh.testing.scenario import Adversary
from mesh.testing.venue_sim.process import SimProcess
from mesh.testing.venue_sim.world import World
from mesh.testing.virtual.authority import EnrolledDevice
from mesh.testing.virtual.storage import SimStorage
from mesh.testing.virtual.store import MemoryStore
from mesh.values import replace
from reader.card import seal


def inflate_sale(tap: TapBody, device: EnrolledDevice, rng: random.Random) -> TapBody | None:
    """Return the sale with a higher amount and a re-signed record; None if it is no sale or no balance is left."""
    record = decode_record(tap.written[:RECORD_BYTES])
    if tap.operation is not Operation.SALE or not record.balance:
        return None
    extra = rng.randint(1, record.balance)
    record = replace(record, balance=record.balance - extra, offline_spent=record.offline_spent + extra)
    return replace(tap, amount_minor=tap.amount_minor + extra, written=seal(record, device))


class AdversaryProcess(SimProcess):
    """A process with helpers for attacks, and a separate random generator for them."""

    kind: ClassVar[Adversary]
    publishes_fork_proofs: ClassVar[bool] = False
    """True if the adversary reports forks, as honest devices do."""

    def __init__(
        self, world: World, enrolled: EnrolledDevice, storage: SimStorage, zone: str, rng: random.Random
    ) -> None:
        super().__init__(world, enrolled, storage, zone, rng)
        self.simulation = world
        self.attack_rng = world.make_rng(f"adversary {self.name} {world.clock.now_us}")
        self.setup()

    def setup(self) -> None:
        """Initialise the subclass's state, before the process starts."""

    def append_all(
        self,
        drafts: Sequence[EntryDraft],
        *,
        also: Callable[[MemoryStore], None] | None = None,
        done: Callable[[EntryBatch], None] = lambda batch: None,
    ) -> None:
        """Route each entry through `append`, which subclasses intercept, and drop those that describe a tap."""
        first, *others = (draft for draft in drafts if draft.kind not in {Kind.SALE, Kind.SUPPLEMENT, Kind.GIVEAWAY})
        self.append(first.lane, first.kind, first.body, also=also, done=done)
        for draft in others:
            self.append(draft.lane, draft.kind, draft.body)

    def count_attack(self, count: int = 1) -> None:
        """Record that the attack fired, for the faults-fired invariant."""
        self.simulation.fired[self.kind.value] += count

    def repeat(self, pause_s: tuple[float, float], work: Callable[[], None]) -> None:
        """Call `work` at random intervals until the process or the safety phase ends."""

        def again() -> None:
            if self.alive and not self.simulation.is_healed:
                work()
                self.repeat(pause_s, work)

        self.world.clock.after(self.attack_rng.uniform(*pause_s), again)

    def money_head(self) -> tuple[bytes, Position] | None:
        """Return the id and head of this process's money log, or None before it is opened."""
        head = self.logs.heads.get(Lane.MONEY)
        return None if head is None else (head.log_id, Position(head.seq, head.id))

    def sign_unchecked(self, log_id: bytes, seq: int, prev: bytes, kind: int, body: bytes) -> bytes:
        """Sign an entry at any seq, bypassing the signer's fork protection."""
        return sign_entry(
            self.enrolled.sign_raw,
            log_id=log_id,
            seq=seq,
            prev=prev,
            time_ms=self.wall_ms(),
            kind=int(kind),
            body=body,
        )

    def sign_chain(self, before: Position | None, log_id: bytes, bodies: list[tuple[Kind, bytes]]) -> list[bytes]:
        """Sign consecutive entries that follow `before`, or that start a new log if it is None."""
        entries: list[bytes] = []
        seq, prev = (0, NO_PREV) if before is None else (before.seq + 1, before.id)
        for kind, body in bodies:
            entries.append(self.sign_unchecked(log_id if seq else b"", seq, prev, kind, body))
            seq, prev = seq + 1, entry_id(entries[-1])
            log_id = log_id or prev[:LOG_ID_BYTES]
        return entries

    def push(self, number: int, log_id: bytes, entries: list[bytes]) -> None:
        """Send an unsolicited batch, which only the log's author is allowed to do."""
        self._send(number, encode_message(BatchMessage(log_id, len(entries), encode_batch(entries), hops=0)))

    def live_links(self) -> list[int]:
        return sorted(self.node.links.keys() & self.links.keys())

    def _execute(self, effect: Effect) -> None:
        if isinstance(effect, AppendProof) and not self.publishes_fork_proofs:
            return  # The proof might incriminate this device.
        super()._execute(effect)
