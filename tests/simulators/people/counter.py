"""What happens at a counter: staff enter an order, follow the screens, and hand over goods or cash."""

from __future__ import annotations

import random
from dataclasses import dataclass, field
from typing import Final

from mesh.core.kinds import Operation
from mesh.limits import CHECK_TIMEOUT_S
from mesh.payments.entries.sale import NONCE_BYTES
from mesh.testing.venue_sim.wristband import SimWristband, wristband_id_of
from reader.orders.intent import Intent, new_basket
from reader.tap import events
from reader.tap.commands import NewOrder, VoidLastSale
from reader.tap.events import Amber, Balance, Green, Red, Screen, TapNotice
from reader.tap.phases import Idle, Unfinished
from tests.simulators.people.station import Chip, Station, Tear
from tests.simulators.people.truth import ChipState, Flow, Guest, Tap, Wristband, euros
from tests.simulators.people.venue import Venue

_RECORDED: Final = {TapNotice.COUNTS_AS_PAID, TapNotice.CREDIT_POSTED}
_FLOWS: Final = {
    Operation.ISSUE: Flow.PAID_IN,
    Operation.TOP_UP: Flow.PAID_IN,
    Operation.SALE: Flow.SERVED,
    Operation.VOID: Flow.RETURNED,
    Operation.REFUND: Flow.RETURNED,
    Operation.PAYOUT: Flow.TOOK_HOME,
    Operation.REISSUE: Flow.MOVED,
}


@dataclass(frozen=True, slots=True)
class Mishap:
    """What interrupts a tap. The flags apply to a torn write or, without a `tear`, to an online check."""

    tear: Tear | None = None
    cancels: bool = False
    restarts: bool = False
    disconnects: bool = False
    """The reader loses its network as soon as the online check is answered."""


NO_MISHAP: Final = Mishap()


@dataclass(slots=True, eq=False)
class Person:
    """A guest, or the thief who has copies of that guest's wristbands and finds the lost ones."""

    name: str
    guest: Guest
    is_owner: bool
    chips: list[Chip] = field(default_factory=list)


class Counters:
    """Runs orders, and records their outcome in the ground truth and in the story."""

    def __init__(self, venue: Venue, seed: int) -> None:
        self.venue = venue
        self.story: list[str] = []
        self.cards: dict[Wristband, bytes] = {}
        """The id under which the product knows each wristband."""
        self.taps: dict[bytes, Tap] = {}
        """By tap id."""
        self._by_owners = set[bytes]()
        """The ids of the guests' own taps, including aborted ones."""
        self._open_credits: dict[bytes, tuple[Station, Person, Chip]] = {}
        self._rng = random.Random(seed)

    def new_chip(self, guest: Guest) -> Chip:
        band = Wristband(f"{guest.name[0]}{len(guest.wristbands) + 1}")
        chip = Chip(band.name, band, SimWristband(band.name, band.name.encode().ljust(7)))
        guest.wristbands.append(band)
        self.cards[band] = wristband_id_of(chip.memory)
        return chip

    def is_by_owner(self, tap_id: bytes) -> bool:
        return tap_id in self._by_owners

    def look(self, station: Station, person: Person, chip: Chip) -> Balance | Red | None:
        """Present a wristband without an order."""
        screen = self._present(station, person, chip)
        if isinstance(screen, Green):  # That completed a torn tap.
            screen = self._present(station, person, chip)
        self._clear(station)
        return screen if isinstance(screen, Balance | Red) else None

    def order(
        self, station: Station, person: Person, chip: Chip, order: NewOrder | VoidLastSale, mishap: Mishap = NO_MISHAP
    ) -> Screen:
        """Enter an order and present a wristband. Return the last screen that the guest saw."""
        if any(intent.card == self.cards[chip.wristband] for intent in station.checkout.machine.torn_intents):
            self.look(station, person, chip)
        nonce, notes = self._rng.randbytes(NONCE_BYTES), list[str]()
        if isinstance(order, NewOrder):
            basket = new_basket(order.operation, order.amount_minor, nonce, 0, about=order.about, card=order.card)
            station.enter(events.Arm(basket))
            name = order.operation.name.lower() + f" {euros(order.amount_minor)}" * bool(order.amount_minor)
        else:
            station.enter(events.VoidLast(nonce))
            name = "void"
        if person.is_owner:
            self._by_owners.add(station.checkout.machine.tap_id)
        read = chip.state
        screen = self._present(station, person, chip, mishap.tear)
        if is_notice(screen, TapNotice.CHECK_NEEDED):
            screen = self._after_check(station, person, chip, mishap, notes) or screen
        if is_notice(screen, TapNotice.HOLD_AGAIN) and mishap.tear is not None:
            notes.append(f"torn {mishap.tear.name.lower()} the write" + ", restart" * mishap.restarts)
            screen = self._after_tear(station, person, chip, read, mishap) or screen
        self._clear(station)
        self.story.append(
            f"{person.name} at {station.name}, {chip.name}, {name}: {', '.join([*notes, describe(screen)])}"
        )
        self.venue.sync()
        self.attend()
        return screen

    def attend(self) -> None:
        """Let the readers settle torn credits whose wristbands have been read elsewhere, or replaced."""
        for station in {place: None for place, _, _ in self._open_credits.values() if place in self.venue.readers}:
            while screens := station.tick():
                self._observe(station, self._confirm(station, screens))
                self.story.append(f"{station.name} settles a torn credit")
                self.venue.sync()

    def _confirm(self, station: Station, screens: list[Screen]) -> list[Screen]:
        """Answer the question about a torn tap. Only a credit is ever left open, and the guest has paid for that."""
        return [*screens, *station.enter(events.Served())] if is_notice(screens[-1], TapNotice.ASK_SERVED) else screens

    def _after_check(
        self, station: Station, person: Person, chip: Chip, mishap: Mishap, notes: list[str]
    ) -> Screen | None:
        notes.append("online check")
        leaves = mishap.tear is None and (mishap.cancels or mishap.restarts)
        if mishap.disconnects or not leaves:
            self.venue.sync()
        if mishap.disconnects:
            station.zone = 1 + max(other.zone for other in self.venue.stations)
            notes.append("cut off")
        if leaves and mishap.restarts:
            station.restart()
            notes.append("restart")
        if leaves:
            return None
        if not station.tick():
            self.venue.wait(CHECK_TIMEOUT_S + 1)
            station.tick()
        return self._present(station, person, chip, mishap.tear)

    def _after_tear(
        self, station: Station, person: Person, chip: Chip, read: ChipState, mishap: Mishap
    ) -> Screen | None:
        phase = station.checkout.machine.phase
        assert isinstance(phase, Unfinished)
        intent = phase.intent
        if intent.operation not in {Operation.SALE, Operation.PAYOUT}:
            # The guest has handed over the cash or the goods, and gets them back only if the tap is aborted.
            self._add_tap(station, person, chip, intent, read)
            self._open_credits[intent.tap_id] = station, person, chip
        if mishap.restarts:
            station.restart()
        if not mishap.cancels:
            return self._present(station, person, chip, read=read)
        self.venue.knowledge.add(station.name, person.guest)
        self._observe(station, station.enter(events.Cancel()))
        return None

    def _present(
        self, station: Station, person: Person, chip: Chip, tear: Tear | None = None, read: ChipState | None = None
    ) -> Screen:
        read = chip.state if read is None else read
        screens = self._confirm(station, station.present(chip, tear))
        for screen in screens:
            if isinstance(screen, Green) and screen.intent.tap_id not in self.taps:
                self._add_tap(station, person, chip, screen.intent, read)
        self._observe(station, screens)
        return screens[-1]

    def _add_tap(self, station: Station, person: Person, chip: Chip, intent: Intent, read: ChipState) -> None:
        is_blind = self.venue.knowledge.is_blind(station.name, person.guest)
        states = read, ChipState(read.writes + 1, intent.written)
        tap = Tap(
            chip.wristband,
            station.name,
            _FLOWS[intent.operation],
            intent.amount_minor,
            person.is_owner,
            is_blind,
            states,
        )
        person.guest.taps.append(tap)
        self.taps[intent.tap_id] = tap
        self._open_credits[intent.tap_id] = station, person, chip

    def _observe(self, station: Station, screens: list[Screen]) -> None:
        """Note the taps that the device has now recorded, and hand back what was paid for those that it aborted."""
        still_open = {intent.tap_id for intent in station.checkout.machine.torn_intents}
        recorded = {screen.intent.tap_id for screen in screens if isinstance(screen, Green)}
        recorded |= {one.tap_id for one in screens if isinstance(one, Amber) and one.notice in _RECORDED}
        for tap_id, (place, person, _) in list(self._open_credits.items()):
            if place is station and tap_id not in still_open:
                del self._open_credits[tap_id]
                is_blind = self.venue.knowledge.is_blind(station.name, person.guest)
                moment, tap = self.venue.knowledge.add(station.name, person.guest), self.taps[tap_id]
                if tap_id in recorded:
                    tap.moment, tap.is_void = moment, False
                elif not tap.is_void:  # Otherwise a manager has credited it instead.
                    tap.flow, tap.states, tap.moment = Flow.MOVED, (), moment
                    tap.is_blind |= is_blind

    def _clear(self, station: Station) -> None:
        if station.checkout.machine.phase != Idle():
            self._observe(station, station.enter(events.Cancel()))

    def return_to_torn_taps(self, person: Person) -> None:
        """Present each wristband again where the guest was asked to."""
        for station, waiting, chip in list(self._open_credits.values()):
            if waiting is person and chip in person.chips and station in self.venue.readers:
                screen = self.look(station, person, chip)
                self.story.append(f"{person.name} returns to {station.name} with {chip.name}: {describe(screen)}")
        self.venue.sync()


def is_notice(screen: Screen, notice: TapNotice) -> bool:
    return isinstance(screen, Amber) and screen.notice is notice


def describe(screen: Screen | None) -> str:
    match screen:
        case Green():
            return f"approved {euros(screen.intent.amount_minor)}, balance {euros(screen.balance_minor)}"
        case Balance():
            return f"balance {euros(screen.balance_minor)}"
        case Red():
            return f"declined ({screen.refusal.reason.value})"
        case _:
            return "cancelled"
