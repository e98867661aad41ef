"""The equivocator: a bar that signs two entries at one seq of its money log, and shows each branch to some peers only.

It has two faces, each a whole program with a frontier and stores of its own, so that each says, serves and compares
what belongs to its branch. Every link belongs to one face. Both show the same log up to the fork. What follows is drawn
for each fork: one entry against one entry (equal heights), a branch that stops, or two branches that both go on, one of
them faster. The rival entry either denies the sale (an abort of its tap id) or claims another amount for it.
"""

from __future__ import annotations

import random
from enum import Enum, auto
from typing import Final

from mesh.core.chain import EntryBatch, validate_batch
from mesh.core.entry import Position
from mesh.core.kinds import Kind
from mesh.device.writing import write_batches
from mesh.entries.tap_body import AbortBody, decode_tap
from mesh.entries.wristband_record import record_hash
from mesh.replication.events import AppendProof, Effect, Event, OwnAppended
from mesh.testing.adversaries.base import AdversaryProcess, inflate_sale
from mesh.testing.scenario import Adversary
from mesh.testing.venue_sim.device import SimDevice
from mesh.testing.venue_sim.process import SimProcess
from mesh.testing.venue_sim.world import World
from mesh.testing.virtual.authority import EnrolledDevice
from mesh.testing.virtual.network import ConnectionEnd
from mesh.testing.virtual.storage import SimStorage

SALES_BEFORE_FORK: Final = (0, 1)
"""So many honest sales come before the one at which the log forks. In a simulated minute some bars sell only twice."""
DWELL_S: Final = (8.0, 20.0)
"""How long it is in one zone, where it has to walk to the other."""


def disconnected_zones(world: World) -> list[str]:
    """Zones that only people join."""
    return [zone.name for zone in world.scenario.zones if not zone.connected]


def schedule_moves(world: World, bar: SimDevice) -> None:
    """Where zones are apart it carries one branch to each: two of one height, which nobody compares but by digest."""
    chance, apart = world.make_rng(f"walks of {bar.name}"), disconnected_zones(world)
    if len(apart) < 2:
        return

    def walk() -> None:
        if not world.is_healed:
            bar.move_to(chance.choice([zone for zone in apart if zone != bar.zone]))
            world.clock.after(chance.uniform(*DWELL_S), walk)

    world.clock.after(chance.uniform(*DWELL_S), walk)


class BranchGrowth(Enum):
    """How the two branches go on."""

    EQUAL = auto()
    STOPS = auto()
    FASTER = auto()


class TwinProcess(SimProcess):
    """The second face: shows what it is given as its own log, and signs nothing by itself."""

    def adopt(self, run: EntryBatch) -> None:
        """Take a run of the own log that was signed elsewhere, as durable."""
        self.storage.own.transact(lambda store: write_batches(store, [run]))
        self.own_logs.add(run.log_id)
        self.post(OwnAppended(run))

    def _execute(self, effect: Effect) -> None:
        if not isinstance(effect, AppendProof):
            super()._execute(effect)


class Equivocator(AdversaryProcess):
    """See the module's docstring. The second face's stores do not outlive the process; its branch is with others."""

    kind = Adversary.EQUIVOCATOR

    def __init__(
        self, world: World, enrolled: EnrolledDevice, storage: SimStorage, zone: str, chance: random.Random
    ) -> None:
        super().__init__(world, enrolled, storage, zone, chance)
        behind = SimStorage(world.clock, self.attack_rng, storage.fsync_ms, world.batch_pool)
        behind.own, behind.replica = storage.own.copy(), storage.replica.copy()
        self.twin = TwinProcess(world, enrolled, behind, zone, self.attack_rng)
        self.twin.links = self.links
        self._twin_links: set[int] = set()
        self._growth = BranchGrowth.EQUAL
        self._honest_sales = self.attack_rng.randint(*SALES_BEFORE_FORK)
        """How many are still to come before the log forks."""
        self._rival_head: Position | None = None
        """The head of the second face's branch, once the log has forked."""

    def start(self) -> None:
        super().start()
        self.twin.name = self.name
        self.twin.start()

    def end(self) -> None:
        super().end()
        self.twin.end()

    # -- Two branches ----------------------------------------------------------------------------------------------

    def post(self, event: Event) -> None:
        if isinstance(event, OwnAppended) and self.alive:
            money = self.money_head()
            if money is not None and event.run.log_id == money[0]:
                self._update_twin(event.run)
        super().post(event)

    def _update_twin(self, run: EntryBatch) -> None:
        """What the second face shows for what the first has just signed."""
        kind, body = run.fields[-1][5], run.fields[-1][6]
        if self._rival_head is None and kind == Kind.TAP and not self._honest_sales:
            self._growth = self.attack_rng.choice(list(BranchGrowth))
            if len(run.entries) > 1:
                self.twin.adopt(validate_batch(run.log_id, run.entries[:-1]))
            self._rival_head = Position(run.last_seq - 1, run.fields[-1][3])
            self._sign_rivals(run.log_id, [self._make_rival(body)])
        elif self._rival_head is None:
            self._honest_sales -= kind == Kind.TAP
            self.twin.adopt(run)
        elif self._growth is not BranchGrowth.STOPS:
            rival = self._make_rival(body) if kind == Kind.TAP else (Kind.ABORT, body)
            self._sign_rivals(run.log_id, [rival] * (2 if self._growth is BranchGrowth.FASTER else 1))

    def _sign_rivals(self, log_id: bytes, bodies: list[tuple[Kind, bytes]]) -> None:
        entries = self.sign_chain(self._rival_head, log_id, bodies)
        run = validate_batch(log_id, entries)
        self._rival_head = Position(run.last_seq, run.tip_id)
        self.twin.adopt(run)
        self.count_attack(len(entries))

    def _make_rival(self, body: bytes) -> tuple[Kind, bytes]:
        """The sale never was, or it was another amount."""
        tap = decode_tap(body)
        rival = inflate_sale(tap, self.enrolled, self.attack_rng)
        if rival is None or self.attack_rng.random() < 0.5:
            return Kind.ABORT, AbortBody(tap.tap_id, record_hash(tap.written)).encode()
        return Kind.TAP, rival.encode()

    def _assign_to_primary(self, end: ConnectionEnd) -> bool:
        """Where it walks between zones that no network joins, each zone sees one face; else a face that nobody sees yet
        is shown first, and then it is drawn."""
        apart = disconnected_zones(self.simulation)
        if end.peer_zone in apart:
            return apart.index(end.peer_zone) % 2 == 0
        shown = {number not in self._twin_links for number in self.links}
        return self.attack_rng.random() < 0.5 if len(shown) != 1 else False in shown

    # -- Two sets of links -----------------------------------------------------------------------------------------

    def link_up(self, end: ConnectionEnd) -> None:
        if self._assign_to_primary(end):
            super().link_up(end)
        else:
            self._twin_links.add(end.number)
            self.twin.link_up(end)

    def receive(self, number: int, data: bytes) -> None:
        if number in self._twin_links:
            self.twin.receive(number, data)
        else:
            super().receive(number, data)

    def on_disconnected(self, number: int) -> None:
        if number in self._twin_links:
            self.twin.on_disconnected(number)
        else:
            super().on_disconnected(number)

    def disconnect(self, number: int, reason: str) -> None:
        if number in self._twin_links:
            self.twin.disconnect(number, reason)
        else:
            super().disconnect(number, reason)

    def next_packet(self, number: int) -> bytes | None:
        return self.twin.next_packet(number) if number in self._twin_links else super().next_packet(number)

    def on_moved(self, zone: str) -> None:
        super().on_moved(zone)
        self.twin.on_moved(zone)
