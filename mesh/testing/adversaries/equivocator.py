"""The equivocator: a bar that forks its money log and shows each branch to different peers.

The device runs two complete processes, the primary and its twin, each with its own frontier and stores. Every link is
assigned to one of them, so each peer sees a consistent log. After the fork, the twin's *rival* entry for each sale
either aborts the sale or claims a higher amount.

Those branches grow at different times, so their heights alone usually reveal the fork. Between disconnected zones the
equivocator therefore also leaves *balanced forks*: short logs whose two branches have the same height for ever.
"""

from enum import Enum, auto
from functools import partial
from typing import Final

from mesh.core.chain import NONCE_BYTES, EntryBatch, encode_genesis, validate_batch
from mesh.core.entry import ID_BYTES, LOG_ID_BYTES, Position, entry_id
from mesh.core.kinds import Kind, Lane
from mesh.device.writing import write_batches
from mesh.payments.entries.tap_body import TAP_ID_BYTES, AbortBody, decode_tap
from mesh.payments.entries.wristband_record import record_hash
from mesh.replication.close_reasons import Cause
from mesh.replication.events import AppendProof, Effect, Event, OwnAppended
from mesh.testing.adversaries.base import AdversaryProcess, inflate_sale
from mesh.testing.scenario import Adversary
from mesh.testing.venue_sim.device import SimDevice
from mesh.testing.venue_sim.process import SimProcess
from mesh.testing.venue_sim.world import World
from mesh.testing.virtual.network import ConnectionEnd
from mesh.testing.virtual.storage import SimStorage

SALES_BEFORE_FORK: Final = (0, 1)
"""The range is small because some bars sell only twice in a simulated minute."""
DWELL_S: Final = (8.0, 20.0)
"""The time spent in a zone before moving on."""
BALANCED_FORKS_MAX: Final = 4
DELIVERY_S: Final = 0.5
"""The time allowed for a batch to reach the peers before a move, and between attempts to send one after it."""


def disconnected_zones(world: World) -> list[str]:
    return [zone.name for zone in world.scenario.zones if not zone.connected]


def schedule_moves(world: World, bar: SimDevice) -> None:
    """Move the bar between disconnected zones, each of which gets one branch."""
    rng, zones = world.make_rng(f"walks of {bar.name}"), disconnected_zones(world)
    if len(zones) < 2:
        return

    def prepare() -> None:
        if isinstance(bar.process, Equivocator) and not world.is_healed:
            bar.process.start_balanced_fork()
        world.clock.after(DELIVERY_S, walk)

    def walk() -> None:
        if not world.is_healed:
            bar.move_to(rng.choice([zone for zone in zones if zone != bar.zone]))
            world.clock.after(rng.uniform(*DWELL_S), prepare)

    world.clock.after(rng.uniform(*DWELL_S), prepare)


class BranchGrowth(Enum):
    """The growth of the twin's branch relative to the primary's."""

    EQUAL = auto()
    STOPS = auto()
    FASTER = auto()


class TwinProcess(SimProcess):
    """The process that serves the rival branch. It signs nothing itself."""

    def adopt(self, batch: EntryBatch) -> None:
        """Store and publish a batch signed by the primary as this process's own."""
        self.storage.own.transact(lambda store: write_batches(store, [batch]))
        self.own_logs.add(batch.log_id)
        self.post(OwnAppended(batch))

    def _execute(self, effect: Effect) -> None:
        if not isinstance(effect, AppendProof):
            super()._execute(effect)


class Equivocator(AdversaryProcess):
    """The primary process. The twin's stores are lost at a restart, after which only peers have its branch."""

    kind = Adversary.EQUIVOCATOR

    def setup(self) -> None:
        world, storage = self.simulation, self.storage
        twin_storage = SimStorage(world.clock, self.attack_rng, storage.fsync_ms, world.batch_pool)
        twin_storage.own, twin_storage.replica = storage.own.copy(), storage.replica.copy()
        self.twin = TwinProcess(world, self.enrolled, twin_storage, self.node.zone, self.attack_rng)
        self.twin.links, self.twin.link_policy = self.links, self.link_policy
        self._twin_links: set[int] = set()
        self._growth = BranchGrowth.EQUAL
        self._honest_sales = self.attack_rng.randint(*SALES_BEFORE_FORK)
        """The number of sales left before the fork."""
        self._rival_head: Position | None = None
        """The head of the twin's branch; None before the fork."""
        self._balanced_forks = 0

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

    def _update_twin(self, batch: EntryBatch) -> None:
        """Give the twin the batch just appended or, from the fork on, its rivals."""
        *_, prev, _time_ms, kind, body = batch.fields[-1]
        if self._rival_head is None and kind == Kind.TAP and not self._honest_sales:
            self._growth = self.attack_rng.choice(list(BranchGrowth))
            if len(batch.entries) > 1:
                self.twin.adopt(validate_batch(batch.log_id, batch.entries[:-1]))
            self._rival_head = Position(batch.last_seq - 1, prev)
            self._sign_rivals(batch.log_id, [self._make_rival(body)])
        elif self._rival_head is None:
            self._honest_sales -= kind == Kind.TAP
            self.twin.adopt(batch)
        elif self._growth is not BranchGrowth.STOPS:
            rival = self._make_rival(body) if kind == Kind.TAP else (Kind.ABORT, body)
            self._sign_rivals(batch.log_id, [rival] * (2 if self._growth is BranchGrowth.FASTER else 1))

    def _sign_rivals(self, log_id: bytes, bodies: list[tuple[Kind, bytes]]) -> None:
        entries = self.sign_chain(self._rival_head, log_id, bodies)
        batch = validate_batch(log_id, entries)
        self._rival_head = Position(batch.last_seq, batch.tip_id)
        self.twin.adopt(batch)
        self.count_attack(len(entries))

    def _make_rival(self, body: bytes) -> tuple[Kind, bytes]:
        """Return an entry that aborts the sale or inflates its amount."""
        tap = decode_tap(body)
        rival = inflate_sale(tap, self.enrolled, self.attack_rng)
        if rival is None or self.attack_rng.random() < 0.5:
            return Kind.ABORT, AbortBody(tap.tap_id, record_hash(tap.written)).encode()
        return Kind.TAP, rival.encode()

    def _assign_to_primary(self, end: ConnectionEnd) -> bool:
        """Choose who serves a link: by zone if zones are disconnected, else whichever has no link, else randomly."""
        zones = disconnected_zones(self.simulation)
        if end.peer_zone in zones:
            return zones.index(end.peer_zone) % 2 == 0
        assignments = {number not in self._twin_links for number in self.links}
        return self.attack_rng.random() < 0.5 if len(assignments) != 1 else False in assignments

    # -- Balanced forks --------------------------------------------------------------------------------------------

    def start_balanced_fork(self) -> None:
        """Send one branch of a new log to this zone, and the other to the next zone, ahead of any courier."""
        if self._balanced_forks == BALANCED_FORKS_MAX:
            return
        rng = self.attack_rng
        body = encode_genesis(self.enrolled.certificate.der, rng.randbytes(NONCE_BYTES), Lane.MONEY, [])
        (genesis,) = self.sign_chain(None, b"", [(Kind.GENESIS, body)])
        head = Position(0, entry_id(genesis))
        log_id = head.id[:LOG_ID_BYTES]

        def sign_branch() -> list[bytes]:
            abort = AbortBody(rng.randbytes(TAP_ID_BYTES), rng.randbytes(ID_BYTES))
            return [genesis, *self.sign_chain(head, log_id, [(Kind.ABORT, abort.encode())])]

        def send_rival(origin: str) -> None:
            if not self.alive or self.simulation.is_healed:
                return
            if self.node.zone == origin or not self._push_to_all(log_id, sign_branch()):
                self.world.clock.after(DELIVERY_S, partial(send_rival, origin))

        if self._push_to_all(log_id, sign_branch()):
            self._balanced_forks += 1
            send_rival(self.node.zone)

    def _push_to_all(self, log_id: bytes, entries: list[bytes]) -> bool:
        """Send entries on the primary's and the twin's links. Return False if there are none."""
        for number in sorted(self.links):
            self.push(number, log_id, entries)
        return bool(self.links)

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

    def disconnect(self, number: int, cause: Cause) -> None:
        if number in self._twin_links:
            self.twin.disconnect(number, cause)
        else:
            super().disconnect(number, cause)

    def next_packet(self, number: int) -> bytes | None:
        return self.twin.next_packet(number) if number in self._twin_links else super().next_packet(number)

    def on_moved(self, zone: str) -> None:
        super().on_moved(zone)
        self.twin.on_moved(zone)
