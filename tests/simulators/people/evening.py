"""The steps of a history: what guests, thieves and devices do during an evening."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final, TypeVar

from mesh.core.chain import KnownHead
from mesh.core.kinds import Lane, Operation
from reader.tap.commands import NewOrder, VoidLastSale
from reader.tap.events import Green
from tests.simulators.people.counter import NO_MISHAP, Counters, Mishap, Person
from tests.simulators.people.manager import Manager, Remedy
from tests.simulators.people.staff import Staff
from tests.simulators.people.station import Station
from tests.simulators.people.truth import Flow, Guest
from tests.simulators.people.venue import PER_TAP_CAP, Venue

GUESTS: Final = ("Ann", "Bob")
STEP_S: Final = 60
SPREE_TAPS_MAX: Final = 4
PAYOUT: Final = NewOrder(Operation.PAYOUT, 0)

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


def pick(items: Sequence[_Item], index: int) -> _Item:
    return items[index % len(items)]


class Evening:
    def __init__(self, venue: Venue, seed: int) -> None:
        self.venue, self.counters = venue, Counters(venue, seed)
        self.manager, self.story = Manager(self.counters), self.counters.story
        self.staff = Staff(self.counters, self.manager)
        self.guests = [Guest(name) for name in GUESTS]
        self.owners = [Person(guest.name, guest, is_owner=True) for guest in self.guests]
        self.thieves = [Person(f"{guest.name}'s thief", guest, is_owner=False) for guest in self.guests]
        self._positions: dict[Station, list[_Position]] = {station: [] for station in venue.readers}
        self._missing: dict[Station, _Position | None] = {}
        """Lost and stolen devices. A stolen one has the last position at which the manager believes it was safe."""
        self._note_positions()

    def run(self, step: Step) -> None:
        getattr(self, step.action)(step)
        self.venue.sync()
        self.venue.wait(STEP_S)
        self._note_positions()

    def _note_positions(self) -> None:
        for station in self.venue.readers:
            position = _Position(self.venue.knowledge.now, station.process.logs.heads[Lane.MONEY])
            self._positions[station].append(position)

    def _reader(self, step: Step) -> Station:
        return pick(self.venue.readers, step.device)

    def _till(self, step: Step) -> Station:
        return pick([station for station in self.venue.readers if station.is_till], step.device)

    def _order(self, station: Station, person: Person, step: Step, order: NewOrder | VoidLastSale) -> None:
        if person.chips:
            # A guest uses the newest wristband, and a thief mostly does.
            chip = person.chips[-1] if person.is_owner or step.choice % 3 else pick(person.chips, step.choice // 3)
            self.counters.order(station, person, chip, order, step.mishap)

    # -- Guests ----------------------------------------------------------------------------------------------------

    def top_up(self, step: Step) -> None:
        owner = self.owners[step.guest]
        if not owner.chips:
            owner.chips.append(self.counters.new_chip(owner.guest))
        self._order(self._till(step), owner, step, NewOrder(Operation.TOP_UP, 10 * step.amount))

    def buy(self, step: Step) -> None:
        self._order(self._reader(step), self.owners[step.guest], step, NewOrder(Operation.SALE, step.amount))

    def buy_and_return(self, step: Step) -> None:
        """Buy something, and get the money back with `void` or `refund`."""
        owner, station = self.owners[step.guest], self._reader(step)
        if owner.chips and isinstance(
            self.counters.order(station, owner, owner.chips[-1], NewOrder(Operation.SALE, step.amount)), Green
        ):
            is_refund = station.is_till and step.choice % 2
            self._order(station, owner, step, NewOrder(Operation.REFUND, step.amount) if is_refund else VoidLastSale())

    def pay_out(self, step: Step) -> None:
        self._order(self._till(step), self.owners[step.guest], step, PAYOUT)

    def lose_wristband(self, step: Step) -> None:
        owner = self.owners[step.guest]
        if owner.chips:
            chip = owner.chips.pop()
            chip.wristband.is_lost = True
            self.thieves[step.guest].chips.append(chip)
            self.story.append(f"{owner.name} loses {chip.name}, and the thief finds it")

    def ask_for_help(self, step: Step) -> None:
        remedy = pick(list(Remedy), step.choice)
        self.staff.help_guest(self._till(step), self.owners[step.guest], remedy, step.mishap)

    # -- Thieves ---------------------------------------------------------------------------------------------------

    def copy(self, step: Step) -> None:
        owner, thief = self.owners[step.guest], self.thieves[step.guest]
        if owner.chips and owner.chips[-1].state.writes:
            chip = owner.chips[-1]
            chip.wristband.is_copied = True
            thief.chips.append(chip.copy(f"copy {len(thief.chips) + 1} of {chip.name}"))
            self.story.append(f"{thief.name} makes {thief.chips[-1].name}")

    def copy_between_purchases(self, step: Step) -> None:
        for _ in range(3):
            self.copy(step)
            for _ in range(2):
                self._order(self._reader(step), self.owners[step.guest], Step("buy"), NewOrder(Operation.SALE, 10))

    def thief_buys(self, step: Step) -> None:
        self._order(self._reader(step), self.thieves[step.guest], step, NewOrder(Operation.SALE, step.amount))

    def thief_pays_out(self, step: Step) -> None:
        self._order(self._till(step), self.thieves[step.guest], step, PAYOUT)

    def pay_out_everywhere(self, step: Step) -> None:
        for till in range(self.venue.layout.tills):
            self.copy(step)
            self.thief_pays_out(replace(step, device=step.device + till, choice=-1))

    def spree(self, step: Step) -> None:
        """Spend with every copy at one reader until it is declined."""
        thief, sale = self.thieves[step.guest], NewOrder(Operation.SALE, PER_TAP_CAP)
        for chip in thief.chips:
            for _ in range(SPREE_TAPS_MAX):
                if not isinstance(self.counters.order(self._reader(step), thief, chip, sale), Green):
                    break

    def forge(self, step: Step) -> None:
        """Sign a tap on a stolen device, from a record in its logs. The wristband itself is not involved."""
        stolen, owner = [station for station, safe in self._missing.items() if safe], self.owners[step.guest]
        if stolen and owner.chips:
            station, chip = pick(stolen, step.device), owner.chips[-1]
            operation = Operation.TOP_UP if station.is_till and step.choice % 2 else Operation.SALE
            forger, record = Person("A forger", owner.guest, is_owner=False), chip.copy(f"the record of {chip.name}")
            if any(
                intent.card == self.counters.cards[chip.wristband] for intent in station.checkout.machine.torn_intents
            ):
                return
            screen = self.counters.order(station, forger, record, NewOrder(operation, step.amount))
            if isinstance(screen, Green):
                self.counters.taps[screen.intent.tap_id].flow = Flow.FORGED

    # -- Devices ---------------------------------------------------------------------------------------------------

    def partition(self, step: Step) -> None:
        station = self._reader(step)
        station.zone = 1 + step.choice % 2
        self.story.append(f"{station.name} is cut off, in zone {station.zone}")

    def reconnect(self, step: Step) -> None:
        if cut_off := [station for station in self.venue.stations if station.zone]:
            station = pick(cut_off, step.device)
            station.zone = 0
            self.story.append(f"{station.name} is connected")

    def courier(self, step: Step) -> None:
        sender, receiver = pick(self.venue.stations, step.device), pick(self.venue.stations, step.choice)
        if sender.zone != receiver.zone:
            self.story.append(f"A courier goes from {sender.name} to {receiver.name}")
            self.venue.deliver(sender, receiver)

    def toggle_uplink(self, step: Step) -> None:
        self.venue.has_uplink = not self.venue.has_uplink
        self.story.append(f"The uplink is {'up' if self.venue.has_uplink else 'down'}")

    def restart(self, step: Step) -> None:
        self.story.append(f"{self._reader(step).name} restarts")
        self._reader(step).restart()

    def lose_device(self, step: Step) -> None:
        if station := self._remove(step):
            self.venue.stations.remove(station)
            self._missing[station] = None
            self.story.append(f"{station.name} is lost")

    def steal_device(self, step: Step) -> None:
        """Steal a device, which stays on its network. The manager may guess the time of the theft too early."""
        if station := self._remove(step):
            positions, early = self._positions[station], pick((0, 0, 2), step.choice)
            self._missing[station] = positions[max(0, len(positions) - 1 - early)]
            self.story.append(f"{station.name} is stolen" + f"; it was last seen {early} steps ago" * bool(early))

    def _remove(self, step: Step) -> Station | None:
        station, readers = self._reader(step), self.venue.readers
        if not any(other.is_till for other in readers if other is not station):
            return None
        readers.remove(station)
        return station

    def revoke(self, step: Step) -> None:
        for station, safe in self._missing.items():
            self.manager.revoke(station, None if safe is None else safe.head, self.guests)
            self._void_taps(station, self.venue.knowledge.now if safe is None else safe.moment)

    def _void_taps(self, station: Station, cutoff: int) -> None:
        for tap in self.counters.taps.values():
            if tap.device == station.name:
                is_known = self.venue.knowledge.knows(self.venue.office.name, tap.moment)
                tap.is_void = not is_known or (tap.moment or 0) > cutoff
                tap.is_doubted = tap.flow is Flow.SERVED and station in self._missing

    def meet(self) -> None:
        """End the evening: connect the remaining devices, and revoke the missing ones."""
        venue = self.venue
        self.story.append("The evening ends, and all devices that are left are connected")
        venue.stations[:] = [venue.office, *venue.readers]
        venue.has_uplink = True
        for station in venue.stations:
            station.zone = 0
        venue.sync()
        self.revoke(Step(""))
        for owner in self.owners:
            self.counters.return_to_torn_taps(owner)
        self.counters.attend()
