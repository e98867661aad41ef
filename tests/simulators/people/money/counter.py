"""What happens at a counter: staff enter an order, follow the screens, and hand over goods or cash."""

import random
from dataclasses import dataclass, field
from typing import Final

from mesh.core.kinds import Operation
from mesh.limits import CHECK_TIMEOUT_S
from mesh.payments.entries.packed_record import MAC_RECORD_BYTES
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import NONCE_BYTES, LineKind
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record
from mesh.payments.views.wristbands.adjustments import credited_top_ups
from mesh.testing.venue_sim.wristband import SimWristband, wristband_id_of
from reader.card import BLANK_SLOT
from reader.orders.intent import Intent
from reader.payments.handler import Pay
from reader.tap import events
from reader.tap.commands import NewOrder
from reader.tap.events import Amber, Balance, Green, Red, Screen, TapNotice
from reader.tap.phases import Idle
from tests.simulators.people.money.steps import GUESTS, NO_MISHAP, Mishap
from tests.simulators.people.station import Chip, Station, Tear
from tests.simulators.people.truth import Deal, Flow, Guest, Truth, Wristband, euros
from tests.simulators.people.venue import Venue

_READ_AGAIN: Final = {TapNotice.BALANCE_SYNCED, TapNotice.TOP_UP_COMPLETED}
_POSTED: Final = {TapNotice.COUNTS_AS_PAID, TapNotice.CREDIT_POSTED, TapNotice.BALANCE_SYNCED}
_DEBITS: Final = {Operation.SALE, Operation.PAYOUT}
_GOODS: Final = {Operation.SALE, Operation.VOID, Operation.REFUND}


@dataclass(slots=True, eq=False)
class Person:
    """A guest, a friend who has a copy of the ticket, a thief, or a dishonest guest's accomplice.

    The thief copies wristbands and finds the lost ones. What the accomplice gets counts as the guest's own.
    """

    name: str
    guest: Guest
    is_owner: bool
    chips: list[Chip] = field(default_factory=list)
    wristbands: list[Wristband] = field(default_factory=list)
    """All that were issued to this person."""


class Counters:
    """Runs orders, and records their outcome in the ground truth and in the story."""

    def __init__(self, venue: Venue, truth: Truth, seed: int, story: list[str]) -> None:
        self._venue, self._truth, self._story, self._rng = venue, truth, story, random.Random(seed)
        self.cards: dict[Wristband, bytes] = {}
        """The id under which the product knows each wristband."""
        self.deals: dict[bytes, Deal] = {}
        self.people: dict[Deal, Person] = {}
        self.credited = set[Deal]()
        """The unfinished top-ups that were accepted or completed. Their tills forget them, and return no cash."""
        self.kept = set[Deal]()
        """The torn top-ups for which staff have answered that they kept the money."""
        self.rung_up_at_float: dict[str, int] = {}
        """By till, the cash that staff had said they took when they entered its latest float."""
        self._open: dict[bytes, Station] = {}
        self._unverified: list[tuple[Station, Deal]] = []
        """The writes that a reader has read without knowing their device. Until it does, anyone may have made them."""

    def new_chip(self, person: Person) -> Chip:
        guest = person.guest
        band = Wristband(f"{guest.name[0]}{len(guest.wristbands) + 1}", is_signed=guest.name == GUESTS[0])
        blank = BLANK_SLOT if band.is_signed else bytes(MAC_RECORD_BYTES)
        chip = Chip(band.name, band, SimWristband(band.name, band.name.encode().ljust(7), [blank, blank]))
        guest.wristbands.append(band)
        person.wristbands.append(band)
        self.cards[band] = wristband_id_of(chip.memory)
        return chip

    def is_by_owner(self, tap_id: bytes) -> bool:
        return tap_id in self.deals and self.deals[tap_id].by_owner

    def nonce(self) -> bytes:
        return self._rng.randbytes(NONCE_BYTES)

    def has_torn_tap(self, station: Station, chip: Chip) -> bool:
        return any(intent.card == self.cards[chip.wristband] for intent in station.checkout.machine.torn_intents)

    def look(self, station: Station, person: Person, chip: Chip) -> Screen:
        """Present a wristband without an order."""
        if self.has_torn_tap(station, chip):
            self.tap(station, person, chip)
        screen = self.tap(station, person, chip)
        self.finish(station, person, chip, describe(screen))
        return screen

    def begin(self, station: Station, person: Person, chip: Chip, order: NewOrder | None) -> None:
        """Enter an order, or without one, void the last sale."""
        if self.has_torn_tap(station, chip):
            self.look(station, person, chip)
        self.answer_open_question(station)
        nonce = self.nonce()
        station.enter(events.VoidLast(nonce) if order is None else events.Arm(order.to_basket(nonce, 0)))

    def order(
        self,
        station: Station,
        person: Person,
        chip: Chip,
        order: NewOrder | None,
        mishap: Mishap = NO_MISHAP,
        *,
        by_card: bool = False,
        answer: events.Served | events.NotServed | None = None,
    ) -> Screen:
        """Run an order, and return its last screen. `answer` is whether staff keep a cancelled top-up's money."""
        self.begin(station, person, chip, order)
        if by_card:
            station.enter(Pay(PaymentMethod.CARD))
        notes = [_name(order) + " by card" * by_card]
        screen = self.tap(station, person, chip, mishap, notes)
        if mishap.tear is not None and is_notice(screen, TapNotice.HOLD_AGAIN):
            notes.append(f"torn {mishap.tear.name.lower()} the write" + ", restart" * ("r" in mishap))
            if "r" in mishap:
                self._tick(station)
                station.restart()
            if "c" not in mishap:
                screen = self.tap(station, person, chip)
            else:
                self.enter(station, events.Cancel())
                if answer is not None and (top_up := station.checkout.machine.open_question) is not None:
                    notes.append("kept" if answer == events.Served() else "not kept")
                    self.enter(station, answer)
                    if answer == events.Served() and top_up.credit is None:
                        self._note_kept(self.deals[top_up.tap_id])
        if (saved := station.checkout.machine.partial) is not None and saved.order.is_card_refund:
            station.enter(Pay(PaymentMethod.CARD))
        self.finish(station, person, chip, ", ".join([*notes, describe(screen)]))
        return screen

    def enter(self, station: Station, event: events.Event) -> list[Screen]:
        if isinstance(event, events.Arm):
            self.answer_open_question(station)
        return self._observe(station, station.enter(event))

    def answer_open_question(self, station: Station) -> None:
        """The till insists on it before the next order, and the guest did pay."""
        while (top_up := station.checkout.machine.open_question) is not None and top_up.credit is None:
            self.enter(station, events.Served())
            self._note_kept(self.deals[top_up.tap_id])

    def _note_kept(self, deal: Deal) -> None:
        self.kept.add(deal)
        deal.kept_at = self._truth.knowledge.add(deal.place)

    def finish(self, station: Station, person: Person, chip: Chip, told: str) -> None:
        """Clear the screen. The reader then has time to note what it has read."""
        if station.checkout.machine.phase != Idle() or station.checkout.machine.partial is not None:
            self.enter(station, events.Cancel())
        self._story.append(f"{person.name} at {station.name}, {chip.name}: {told}")
        self._tick(station)
        self.attend()

    def attend(self) -> None:
        """Sync, and let the readers settle torn credits whose wristbands have been read elsewhere, or replaced."""
        self._venue.sync()
        self._verify_readings()
        for station in dict.fromkeys(self._open.values()):
            if station in self._venue.readers and self._tick(station):
                self._story.append(f"{station.name} settles a torn credit")
                self._venue.sync()

    def _tick(self, station: Station) -> bool:
        has_acted = False
        while screens := station.tick():
            has_acted = bool(self._observe(station, screens))
        return has_acted

    def tap(
        self, station: Station, person: Person, chip: Chip, mishap: Mishap = NO_MISHAP, notes: list[str] | None = None
    ) -> Screen:
        """Present the wristband, and again after a balance sync or an online check."""
        screens = self.present(station, person, chip, mishap.tear)
        if is_notice(screens[-1], TapNotice.CHECK_NEEDED):
            if not self._await_check(station, mishap, [] if notes is None else notes):
                return screens[-1]
        elif not any(isinstance(screen, Amber) and screen.notice in _READ_AGAIN for screen in screens):
            return next((screen for screen in screens if isinstance(screen, Green)), screens[-1])
        return self.tap(station, person, chip, mishap, notes)

    def _await_check(self, station: Station, mishap: Mishap, notes: list[str]) -> bool:
        """Return False if the guest leaves meanwhile."""
        venue, leaves = self._venue, mishap.tear is None and ("c" in mishap or "r" in mishap)
        notes.append("online check" + ", cut off" * ("x" in mishap) + ", restart" * (leaves and "r" in mishap))
        station.tick()  # While it waits, the reader notes what it has read.
        if "x" in mishap or not leaves:
            venue.sync()
        if "x" in mishap:
            station.zone = 1 + max(other.zone for other in venue.stations)
        if leaves and "r" in mishap:
            station.restart()
        if not leaves and not station.tick():
            venue.wait(CHECK_TIMEOUT_S + 1)
            station.tick()
        return not leaves

    def present(self, station: Station, person: Person, chip: Chip, tear: Tear | None = None) -> list[Screen]:
        read, earlier = chip.state, chip.last_deal
        screens = station.present(chip, tear)
        if chip.state != read:
            self._venue.standings_oracle.on_chip_written(decode_record(chip.state.data[:RECORD_BYTES]))
        if station in self._venue.readers:
            if earlier is not None and not _knows_writer(station, earlier):
                self._unverified.append((station, earlier))
            else:
                self._note_reading(station, earlier)
        if (intent := station.last_write) is not None:
            deal = self.deals.get(intent.tap_id) or self._open_deal(station, person, chip, intent)
            if chip.state != read:
                deal.states, deal.previous, chip.last_deal = (read, chip.state), earlier, deal
        return self._observe(station, screens)

    def _note_reading(self, station: Station, deal: Deal | None) -> None:
        moment = self._truth.knowledge.add(station.name)
        while deal is not None:
            deal.seen.append(moment)
            deal = deal.previous

    def _verify_readings(self) -> None:
        for station, deal in list(self._unverified):
            if station in self._venue.readers and _knows_writer(station, deal):
                for _ in range(2 * (len(self._unverified) + len(station.sightings.unverified_slots()))):
                    self._tick(station)  # A tick examines one slot's writer.
                self._unverified.remove((station, deal))
                self._note_reading(station, deal)
                self._venue.sync()

    def _open_deal(self, station: Station, person: Person, chip: Chip, intent: Intent) -> Deal:
        """The guest hands over cash or goods for a credit at once, and gets them for a debit after the green light."""
        amount = -intent.amount_minor if intent.operation in _DEBITS else intent.amount_minor
        flow = Flow.GOODS if intent.operation in _GOODS else Flow.TICKET if intent.credit else Flow.MONEY
        flow = Flow.MOVE if intent.operation is Operation.REISSUE else flow
        deal = self._truth.add(person.guest, flow, station.name, amount * (flow in {Flow.GOODS, Flow.MONEY}), amount)
        by_card = intent.supplement is not None and intent.supplement.method is PaymentMethod.CARD
        deal.wristband, deal.by_owner, deal.moment = chip.wristband, person.is_owner, None
        deal.cash = amount if flow is Flow.MONEY and not by_card else 0
        deal.is_by_card = by_card
        if intent.operation is Operation.VOID:
            self.deals[intent.about].voids.append(deal)
        lines = () if intent.order is None else intent.order.content.lines
        deal.deposit = -sum(line.gross_minor for line in lines if line.kind in {LineKind.CUP_OUT, LineKind.CUP_BACK})
        self.deals[intent.tap_id], self.people[deal], self._open[intent.tap_id] = deal, person, station
        return deal

    def _observe(self, station: Station, screens: list[Screen]) -> list[Screen]:
        """Answer any question, and note the outcome of each tap that the reader no longer shows as unfinished."""
        if screens and isinstance(question := screens[-1], Amber) and question.notice is TapNotice.ASK_SERVED:
            deal = self.deals[question.tap_id]
            is_paid_credit = deal.cents > 0 if deal.flow is Flow.MONEY else deal.amount > 0
            screens += station.enter(events.Served() if deal.states or is_paid_credit else events.NotServed())
        machine = station.checkout.machine
        posted = {one.intent.tap_id for one in screens if isinstance(one, Green)}
        posted |= {one.tap_id for one in screens if isinstance(one, Amber) and one.notice in _POSTED}
        if machine.partial is not None:
            posted |= {machine.partial.order.nonce, *(one.reference for one in machine.partial.order.payments)}
        for deal in self.kept:
            completed = credited_top_ups(station.views.cards.account(self.cards[deal.wristband]))
            self.credited.update(self.deals[tap_id] for tap_id in completed if self.deals.get(tap_id) is deal)
        unfinished = {intent.tap_id for intent in machine.torn_intents}
        for tap_id in [one for one, place in self._open.items() if place is station and one not in unfinished]:
            del self._open[tap_id]
            deal = self.deals[tap_id]
            is_forgotten = deal in self.credited or (
                deal in self.kept and not station.views.cards.is_tap_aborted(tap_id)
            )
            if tap_id in posted or not is_forgotten:
                deal.moment = self._truth.knowledge.add(station.name)
                if tap_id not in posted:
                    deal.cents, deal.cash, deal.deposit, deal.is_cancelled = 0, 0, 0, True
        return screens


def _knows_writer(station: Station, deal: Deal) -> bool:
    """A MAC needs no certificate."""
    if deal.wristband is None or not deal.wristband.is_signed or not deal.states:
        return True
    return bool(station.devices.sealing_keys(decode_record(deal.states[-1].data[:RECORD_BYTES]).reader))


def is_notice(screen: Screen, notice: TapNotice) -> bool:
    return isinstance(screen, Amber) and screen.notice is notice


def _name(order: NewOrder | None) -> str:
    if order is None:
        return "void"
    if order.products is not None:
        return order.products.summary
    name = "void" if order.corrects else "ticket" if order.credit else order.operation.name.lower()
    return name + f" {euros(order.amount_minor)}" * bool(order.amount_minor)


def describe(screen: Screen) -> str:
    match screen:
        case Green():
            return f"approved {euros(screen.intent.amount_minor)}, balance {euros(screen.balance_minor)}"
        case Balance():
            return f"balance {euros(screen.balance_minor)}"
        case Red():
            return f"declined ({screen.refusal.reason.value})"
        case Amber(notice=notice) if notice not in {TapNotice.HOLD_AGAIN, TapNotice.CHECK_NEEDED}:
            return notice.value
        case _:
            return "cancelled"
