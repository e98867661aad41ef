"""The steps of a history, and the end of the evening, when all devices meet and everybody cashes out."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final, TypeVar

from mesh.core.chain import KnownHead
from mesh.core.kinds import Lane, Operation
from mesh.testing.people import truth
from mesh.testing.people.counter import NO_MISHAP, Counters, Mishap, Person
from mesh.testing.people.manager import Manager, Remedy, printed_exposure
from mesh.testing.people.staff import Staff
from mesh.testing.people.station import Station
from mesh.testing.people.truth import Assertion, Flow, Guest, Violation
from mesh.testing.people.venue import PER_TAP_CAP, Venue
from reader.tap.commands import NewOrder, VoidLastSale
from reader.tap.events import Balance, Green, Red
from reader.wristbands.authorisation import DeclineReason

GUESTS: Final = ("Ann", "Bob")
STEP_S: Final = 60
SPREE_TAPS_MAX: Final = 4
CASH_OUT_ROUNDS_MAX: Final = 4
_PAYOUT: Final = NewOrder(Operation.PAYOUT, 0)
_BLOCKED: Final = {DeclineReason.HELD, DeclineReason.COPY, DeclineReason.OLDER_STATE}

_Item = TypeVar("_Item")


@dataclass(frozen=True, slots=True)
class Step:
    """One action. Its indexes wrap around and an impossible step does nothing, so any subset of steps is a history."""

    action: str
    """The name of a method of `Evening`."""
    guest: int = 0
    device: int = 0
    choice: int = 0
    amount: int = 0
    mishap: Mishap = NO_MISHAP


@dataclass(frozen=True, slots=True)
class _Position:
    """A moment in a device's history, and its last money entry at that moment."""

    moment: int
    head: KnownHead


def _pick(items: Sequence[_Item], index: int) -> _Item:
    return items[index % len(items)]


class Evening:
    def __init__(self, venue: Venue, seed: int) -> None:
        self._venue, self._counters = venue, Counters(venue, seed)
        self._manager, self.story = Manager(self._counters), self._counters.story
        self._staff = Staff(self._counters, self._manager)
        self._guests = [Guest(name) for name in GUESTS]
        self._owners = [Person(guest.name, guest, is_owner=True) for guest in self._guests]
        self._thieves = [Person(f"{guest.name}'s thief", guest, is_owner=False) for guest in self._guests]
        self._positions: dict[Station, list[_Position]] = {station: [] for station in venue.readers}
        self._missing: dict[Station, _Position | None] = {}
        """Lost and stolen devices. A stolen one has the last position at which the manager believes it was safe."""
        self._note_positions()

    def run(self, step: Step) -> None:
        getattr(self, step.action)(step)
        self._venue.sync()
        self._venue.wait(STEP_S)
        self._note_positions()

    def _note_positions(self) -> None:
        for station in self._venue.readers:
            position = _Position(self._venue.knowledge.now, station.process.logs.heads[Lane.MONEY])
            self._positions[station].append(position)

    def _reader(self, step: Step) -> Station:
        return _pick(self._venue.readers, step.device)

    def _till(self, step: Step) -> Station:
        return _pick([station for station in self._venue.readers if station.is_till], step.device)

    def _order(self, station: Station, person: Person, step: Step, order: NewOrder | VoidLastSale) -> None:
        if person.chips:
            # A guest uses the newest wristband, and a thief mostly does.
            chip = person.chips[-1] if person.is_owner or step.choice % 3 else _pick(person.chips, step.choice // 3)
            self._counters.order(station, person, chip, order, step.mishap)

    # -- Guests ----------------------------------------------------------------------------------------------------

    def top_up(self, step: Step) -> None:
        owner = self._owners[step.guest]
        if not owner.chips:
            owner.chips.append(self._counters.new_chip(owner.guest))
        self._order(self._till(step), owner, step, NewOrder(Operation.TOP_UP, 10 * step.amount))

    def buy(self, step: Step) -> None:
        self._order(self._reader(step), self._owners[step.guest], step, NewOrder(Operation.SALE, step.amount))

    def buy_and_return(self, step: Step) -> None:
        """Buy something, and get the money back with `void` or `refund`."""
        owner, station = self._owners[step.guest], self._reader(step)
        if owner.chips and isinstance(
            self._counters.order(station, owner, owner.chips[-1], NewOrder(Operation.SALE, step.amount)), Green
        ):
            is_refund = station.is_till and step.choice % 2
            self._order(station, owner, step, NewOrder(Operation.REFUND, step.amount) if is_refund else VoidLastSale())

    def pay_out(self, step: Step) -> None:
        self._order(self._till(step), self._owners[step.guest], step, _PAYOUT)

    def lose_wristband(self, step: Step) -> None:
        owner = self._owners[step.guest]
        if owner.chips:
            chip = owner.chips.pop()
            chip.wristband.is_lost = True
            self._thieves[step.guest].chips.append(chip)
            self.story.append(f"{owner.name} loses {chip.name}, and the thief finds it")

    def ask_for_help(self, step: Step) -> None:
        remedy = _pick(list(Remedy), step.choice)
        self._staff.help_guest(self._till(step), self._owners[step.guest], remedy, step.mishap)

    # -- Thieves ---------------------------------------------------------------------------------------------------

    def copy(self, step: Step) -> None:
        owner, thief = self._owners[step.guest], self._thieves[step.guest]
        if owner.chips and owner.chips[-1].state.writes:
            chip = owner.chips[-1]
            chip.wristband.is_copied = True
            thief.chips.append(chip.copy(f"copy {len(thief.chips) + 1} of {chip.name}"))
            self.story.append(f"{thief.name} makes {thief.chips[-1].name}")

    def copy_between_purchases(self, step: Step) -> None:
        for _ in range(3):
            self.copy(step)
            for _ in range(2):
                self._order(self._reader(step), self._owners[step.guest], Step("buy"), NewOrder(Operation.SALE, 10))

    def thief_buys(self, step: Step) -> None:
        self._order(self._reader(step), self._thieves[step.guest], step, NewOrder(Operation.SALE, step.amount))

    def thief_pays_out(self, step: Step) -> None:
        self._order(self._till(step), self._thieves[step.guest], step, _PAYOUT)

    def pay_out_everywhere(self, step: Step) -> None:
        for till in range(self._venue.layout.tills):
            self.copy(step)
            self.thief_pays_out(replace(step, device=step.device + till, choice=-1))

    def spree(self, step: Step) -> None:
        """Spend with every copy at one reader until it is declined."""
        thief, sale = self._thieves[step.guest], NewOrder(Operation.SALE, PER_TAP_CAP)
        for chip in thief.chips:
            for _ in range(SPREE_TAPS_MAX):
                if not isinstance(self._counters.order(self._reader(step), thief, chip, sale), Green):
                    break

    def forge(self, step: Step) -> None:
        """Sign a tap on a stolen device, from a record in its logs. The wristband itself is not involved."""
        stolen, owner = [station for station, safe in self._missing.items() if safe], self._owners[step.guest]
        if stolen and owner.chips:
            station, chip = _pick(stolen, step.device), owner.chips[-1]
            operation = Operation.TOP_UP if station.is_till and step.choice % 2 else Operation.SALE
            forger, record = Person("A forger", owner.guest, is_owner=False), chip.copy(f"the record of {chip.name}")
            if any(
                intent.card == self._counters.cards[chip.wristband] for intent in station.checkout.machine.torn_intents
            ):
                return
            screen = self._counters.order(station, forger, record, NewOrder(operation, step.amount))
            if isinstance(screen, Green):
                self._counters.taps[screen.intent.tap_id].flow = Flow.FORGED

    # -- Devices ---------------------------------------------------------------------------------------------------

    def partition(self, step: Step) -> None:
        station = self._reader(step)
        station.zone = 1 + step.choice % 2
        self.story.append(f"{station.name} is cut off, in zone {station.zone}")

    def reconnect(self, step: Step) -> None:
        if cut_off := [station for station in self._venue.stations if station.zone]:
            station = _pick(cut_off, step.device)
            station.zone = 0
            self.story.append(f"{station.name} is connected")

    def courier(self, step: Step) -> None:
        sender, receiver = _pick(self._venue.stations, step.device), _pick(self._venue.stations, step.choice)
        if sender.zone != receiver.zone:
            self.story.append(f"A courier goes from {sender.name} to {receiver.name}")
            self._venue.deliver(sender, receiver)

    def toggle_uplink(self, step: Step) -> None:
        self._venue.has_uplink = not self._venue.has_uplink
        self.story.append(f"The uplink is {'up' if self._venue.has_uplink else 'down'}")

    def restart(self, step: Step) -> None:
        self.story.append(f"{self._reader(step).name} restarts")
        self._reader(step).restart()

    def lose_device(self, step: Step) -> None:
        if station := self._remove(step):
            self._venue.stations.remove(station)
            self._missing[station] = None
            self.story.append(f"{station.name} is lost")

    def steal_device(self, step: Step) -> None:
        """Steal a device, which stays on its network. The manager may guess the time of the theft too early."""
        if station := self._remove(step):
            positions, early = self._positions[station], _pick((0, 0, 2), step.choice)
            self._missing[station] = positions[max(0, len(positions) - 1 - early)]
            self.story.append(f"{station.name} is stolen" + f"; it was last seen {early} steps ago" * bool(early))

    def _remove(self, step: Step) -> Station | None:
        station, readers = self._reader(step), self._venue.readers
        if not any(other.is_till for other in readers if other is not station):
            return None
        readers.remove(station)
        return station

    def revoke(self, step: Step) -> None:
        for station, safe in self._missing.items():
            self._manager.revoke(station, None if safe is None else safe.head, self._guests)
            self._void_taps(station, self._venue.knowledge.now if safe is None else safe.moment)

    def _void_taps(self, station: Station, cutoff: int) -> None:
        for tap in self._counters.taps.values():
            if tap.device == station.name:
                is_known = self._venue.knowledge.knows(self._venue.office.name, tap.moment)
                tap.is_void = not is_known or (tap.moment or 0) > cutoff
                tap.is_doubted = tap.flow is Flow.SERVED and station in self._missing

    # -- The end of the evening ------------------------------------------------------------------------------------

    def finish(self, remedy: Remedy | None) -> Iterator[Violation]:
        """Let the logs meet and everybody cash out. Without a `remedy`, the guests claim nothing from the venue."""
        self._meet()
        yield from self._check_wristbands()
        till, cap = self._till(Step("")), self._venue.layout.copy_cap
        for owner, thief in zip(self._owners, self._thieves, strict=True):
            self._cash_out(till, owner, remedy)
            for chip in thief.chips:
                self._counters.order(till, thief, chip, _PAYOUT)
            if remedy is not None:
                for tap in owner.guest.taps:
                    tap.is_void |= tap.moment is None  # The manager retires the till to credit such a torn top-up.
                self._staff.replace_unknown_wristbands(till, owner)
                self._cash_out(till, owner, Remedy.CREDIT)
                yield from truth.check_guest(owner.guest, cap)
            if owner.guest.wristbands:
                exposure = printed_exposure(self._venue.layout, len(owner.guest.wristbands))
                yield from truth.check_loss(owner.guest, exposure, cap)
        posted = self._venue.ledger.posted_by_device()
        for station in self._venue.readers:
            sales, voids, refunds = (posted.get(f"{station.name} {kind}", 0) for kind in ("sale", "void", "refund"))
            yield from truth.check_bar(station.name, self._guests, sales - voids - refunds)

    def _meet(self) -> None:
        venue = self._venue
        self.story.append("The evening ends, and all devices that are left are connected")
        venue.stations[:] = [venue.office, *venue.readers]
        venue.has_uplink = True
        for station in venue.stations:
            station.zone = 0
        venue.sync()
        self.revoke(Step(""))
        for owner in self._owners:
            self._counters.return_to_torn_taps(owner)
        self._counters.attend()

    def _check_wristbands(self) -> Iterator[Violation]:
        trusted = {station.name for station in self._venue.readers}
        for owner in self._owners:
            for band in owner.guest.wristbands:
                if truth.has_two_histories(owner.guest, band, trusted) and not self._manager.has_case(band):
                    yield Violation(Assertion.CASE_OPENED, f"{band.name} has two histories and no case")
            for chip in [] if owner.guest.is_exposed else owner.chips:
                screen = self._counters.look(self._venue.readers[-1], owner, chip)
                if isinstance(screen, Red) and screen.refusal.reason in _BLOCKED:
                    yield Violation(Assertion.NOBODY_BLOCKED, f"{chip.name} is declined: {screen.refusal.explanation}")

    def _cash_out(self, till: Station, owner: Person, remedy: Remedy | None) -> None:
        """Ask for help and for payouts until a round brings nothing."""
        for _ in range(CASH_OUT_ROUNDS_MAX):
            before = len(owner.guest.taps)
            if remedy is not None:
                self._staff.help_guest(till, owner, remedy)
            for chip in list(owner.chips):
                screen = self._counters.look(till, owner, chip)
                if isinstance(screen, Balance) and screen.balance_minor:
                    is_declined = isinstance(self._counters.order(till, owner, chip, _PAYOUT), Red)
                    if is_declined and remedy is not None:
                        self._staff.reissue(till, owner, chip.wristband, NO_MISHAP)
            if len(owner.guest.taps) == before:
                return
