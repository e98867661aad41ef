"""A device of the people check: a simulated process, and the production checkout driven synchronously."""

import random
from collections.abc import Callable, Coroutine, Iterator, Sequence
from copy import replace
from dataclasses import dataclass
from enum import Enum
from pathlib import Path
from types import SimpleNamespace
from typing import TYPE_CHECKING, cast

from mesh.core.chain import EntryBatch, Genesis, validate_batch
from mesh.core.entry import Entry, decode_entry
from mesh.core.kinds import SELLING, Kind, Lane, Role
from mesh.device.own_logs import EntryDraft
from mesh.replication.frontier import Segment
from mesh.testing.venue_sim.process import ProcessEnvironment, SimProcess
from mesh.testing.venue_sim.wristband import SimWristband
from mesh.testing.virtual.authority import EnrolledDevice
from mesh.testing.virtual.storage import SimStorage
from mesh.testing.virtual.store import BatchPool, MemoryStore
from reader.orders.intent import Intent, decode_open_intents
from reader.orders.saved_order import split_intent_rows
from reader.register.own_sales import newest_first, restore_sales_state
from reader.register.sightings import Sightings
from reader.tap import events
from reader.tap.checkout import Checkout, ChipResponse
from reader.tap.ports import JournalTransaction, ReaderIdentity
from reader.tap.venue_views import VenueViews
from tests.simulators.people.truth import ChipState, Deal, Wristband

if TYPE_CHECKING:
    from mesh.payments.running.device import Device
    from mesh.payments.views.night.holdings import Holdings


class Tear(Enum):
    """The fraction of a write that reaches the chip before it is pulled away."""

    BEFORE = 0.0
    DURING = 0.5
    AFTER = 1.0


@dataclass(slots=True, eq=False)
class Chip:
    """A physical wristband, or a copy of one."""

    name: str
    wristband: Wristband
    memory: SimWristband
    state: ChipState = ChipState()  # noqa: RUF009  # It is immutable.
    last_deal: Deal | None = None
    """The deal that wrote `state`."""

    def copy(self, name: str) -> Chip:
        return Chip(name, self.wristband, self.memory.clone(), self.state, self.last_deal)

    def write(self, effect: events.WriteSlot, tear: Tear | None) -> None:
        if effect.erases:
            self.memory.write(effect.slot, bytes(len(effect.data)))
        self.memory.tear(effect.slot, effect.data, int(len(effect.data) * (tear or Tear.AFTER).value))
        if self.memory.slots[effect.slot] == effect.data:
            self.state = ChipState(self.state.writes + 1, effect.data)


class Station:
    """Stands in for `Device` in production commands, for its `LogWriter`, and for `Holdings`."""

    def __init__(self, world: ProcessEnvironment, enrolled: EnrolledDevice, directory: Path, seed: int) -> None:
        self.enrolled, self.certificate, self.name = enrolled, enrolled.certificate, enrolled.certificate.name
        self.is_till = Role.TILL in self.certificate.roles
        self.identity = SimpleNamespace(directory=directory / self.name)
        self.identity.directory.mkdir(exist_ok=True)
        self.zone = self.clock_offset_ms = 0
        self.last_write: Intent | None = None
        """The tap that the latest presentation of a wristband tried to write."""
        self.has_peers: Callable[[], bool] = lambda: True
        self._world, self._rng = world, random.Random(f"{seed} {self.name}")
        self.storage = SimStorage(world.clock, self._rng, (0.0, 0.0), BatchPool())

    def start(self) -> None:
        process = self.process = SimProcess(self._world, self.enrolled, self.storage, "main", self._rng)
        self.node, self.views, self.own_logs = process.node, process.views, process.own_logs
        self.trust, self.cards, self.devices = self.views.trust, self.views.cards, self.views.devices
        self.venue = self.views.venue
        self.surroundings = SimpleNamespace(unix_ms=process.wall_ms, in_thread=_call)
        process.clock_offset_ms = self.clock_offset_ms
        process.start()
        if self.certificate.roles & SELLING:
            self._open_checkout()

    def restart(self) -> None:
        self.process.end()
        self.start()

    def _open_checkout(self) -> None:
        venue = VenueViews(self.views, self.process.name_of, self._now_us, self.has_peers)
        self.process.on_remote_batch = venue.on_batch_received
        intents, order = split_intent_rows(self.storage.own.intents())
        sales = restore_sales_state(self.own_entries(), order)
        sales = replace(sales, approvals=self.views.approvals.own_outstanding())
        identity = ReaderIdentity(self.certificate, self.enrolled, self.trust)
        self.checkout = Checkout(venue, identity, self._now_us, decode_open_intents(intents), sales)
        self.sightings = Sightings(self.as_device())
        self.checkout.unverified.restore(self.sightings.unverified_slots())
        self._announce_start()
        self._run_effects()

    def own_entries(self) -> Iterator[Entry]:
        return newest_first(
            [self.node.frontier.logs[log_id] for log_id in self.own_logs], self.storage.own.read_entries
        )

    def _announce_start(self) -> None:
        self.process.append_genesis(Lane.MONEY)
        self.flush()

    def _now_us(self) -> int:
        return self._world.clock.now_us

    def flush(self) -> None:
        """Finish pending commits, which take no virtual time."""
        self._world.clock.run_until(self._world.clock.now)

    # -- The checkout ----------------------------------------------------------------------------------------------

    def enter(self, event: events.Event) -> list[events.Screen]:
        """Enter a staff command, and return the screens that follow."""
        self.checkout.handle(event)
        return self._run_effects()

    def tick(self) -> list[events.Screen]:
        self.checkout.tick()
        return self._run_effects()

    def present(self, chip: Chip, tear: Tear | None = None) -> list[events.Screen]:
        self.last_write = None
        while self.views.receipts.verify_next():
            pass
        read = self.checkout.read(chip.memory.content, chip.memory.serial, b"", self._now_us())
        self.checkout.handle(read)
        screens = self._run_effects(chip, tear)
        self.sightings.add(read.presented)
        return screens

    def preview(self, chip: Chip) -> events.Screen:
        """Return what a wristband would show here without an order. This leaves no trace."""
        venue = VenueViews(self.views, self.process.name_of, self._now_us, self.has_peers)
        checkout = Checkout(venue, ReaderIdentity(self.certificate, self.enrolled, self.trust), self._now_us)
        checkout.handle(checkout.read(chip.memory.content, chip.memory.serial, b"", self._now_us()))
        return next(effect.screen for effect in checkout.pending if isinstance(effect, events.Show))

    def _run_effects(self, chip: Chip | None = None, tear: Tear | None = None) -> list[events.Screen]:
        screens = []
        while self.checkout.pending:
            response: ChipResponse | None = None
            match action := self.checkout.next_action():
                case JournalTransaction(entries=()):
                    self.storage.own.transact(action.write_intents)
                case JournalTransaction():
                    self.append_all(action.entries, also=action.write_intents)
                case events.WriteSlot() if chip is not None:
                    intents = (opened.intent for opened in self.checkout.machine.open_intents)
                    self.last_write = next(one for one in intents if one.written == action.data)
                    chip.write(action, tear)
                    response = events.SlotWritten() if tear is None else events.WristbandLost()
                case events.ReadBack() if chip is not None:
                    response = events.SlotRead(chip.memory.slots[action.slot])
                case events.RequestCardPayment():
                    self.checkout.on_terminal_result(events.CardCharged(), action.request)
                case events.Show():
                    screens.append(action.screen)
                case _:
                    raise AssertionError(f"unexpected action: {action}")
            self.checkout.complete_action(response)
        return screens

    # -- The interfaces of production commands ---------------------------------------------------------------------

    def as_device(self) -> Device:
        return cast("Device", self)

    def as_holdings(self) -> Holdings:
        return cast("Holdings", self)

    def append_all(self, drafts: Sequence[EntryDraft], also: Callable[[MemoryStore], None] | None = None) -> None:
        self.process.append_all(drafts, also=also)
        self.flush()

    def publish(self, kind: Kind, *bodies: bytes) -> None:
        """Append control entries."""
        if bodies:
            self.append_all([EntryDraft(Lane.CONTROL, kind, body) for body in bodies])

    async def append(self, lane: Lane, kind: Kind, body: bytes) -> None:
        self.append_all([EntryDraft(lane, kind, body)])

    async def with_pen[Result](self, work: Callable[[Station], Result]) -> Result:
        return work(self)

    async def read_entry(self, log_id: bytes, seq: int) -> list[bytes]:
        return self.process.store_of(log_id).read_at(log_id, seq)

    async def read_entries(self, log_id: bytes, segments: Sequence[Segment]) -> list[bytes]:
        return [entry for segment in segments for entry in self.process.store_of(log_id).read_entries(log_id, segment)]

    @property
    def geneses(self) -> dict[bytes, Genesis]:
        return {log_id: log.genesis for log_id, log in self.node.frontier.logs.items()}

    @property
    def last_ms(self) -> dict[bytes, int]:
        newest = {
            log_id: self.process.store_of(log_id).read_at(log_id, self.held_seq(log_id)) for log_id in self.geneses
        }
        return {log_id: decode_entry(entries[0]).time_ms for log_id, entries in newest.items() if entries}

    def held_seq(self, log_id: bytes) -> int:
        log = self.node.frontier.logs.get(log_id)
        return heads[-1].seq if log is not None and (heads := log.heads()) else -1

    def settled_seq(self, log_id: bytes) -> int:
        self.views.receipts.verify(log_id)
        return self.views.receipts.safe_seq(log_id)

    def batches(self, log_id: bytes, first_seq: int, last_seq: int) -> Iterator[EntryBatch]:
        for seq in range(first_seq, min(last_seq, self.held_seq(log_id)) + 1):
            for entry in self.process.store_of(log_id).read_at(log_id, seq):
                yield validate_batch(log_id, [entry])


async def _call[Result](work: Callable[[], Result]) -> Result:
    return work()


def complete[Result](command: Coroutine[object, None, Result]) -> Result:
    """Run a production coroutine that awaits only a `Station`, and therefore never suspends."""
    try:
        command.send(None)
    except StopIteration as stop:
        return cast(Result, stop.value)
    raise AssertionError("the command waits for I/O")
