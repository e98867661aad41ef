"""The steps of a history with tickets. Guests 0 and 1 have an order each, and 2 and 3 are their friends."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace

from mesh.core.kinds import Operation
from mesh.office.tickets.charges import plan_charges
from mesh.payments.views.wristbands.number import NoSuchWristband, wristband_number
from mesh.testing.venue_sim.wristband import SimWristband, wristband_id_of
from reader.register.drawer import RegisterError
from reader.register.reissue import CannotReissue, parse_account_command
from reader.tap.commands import NewOrder
from reader.tap.events import NotServed, Served
from tests.simulators.people.books.festival import BLANK_SLOTS, Festival
from tests.simulators.people.books.truth import Purpose
from tests.simulators.people.evening import Step, pick
from tests.simulators.people.station import Chip, Station, complete
from tests.simulators.people.tickets.shop import Shop
from tests.simulators.people.tickets.till import acknowledge, scan
from tests.simulators.people.tickets.truth import Order
from tests.simulators.people.truth import Wristband
from tests.simulators.people.venue import Venue


class TicketFestival(Festival):
    def __init__(self, venue: Venue, seed: int) -> None:
        super().__init__(venue, seed)
        self.orders, self.guest_of = [Order(name) for name in BLANK_SLOTS], dict[Chip, int]()
        self.shop, self.tills = Shop(venue, self.orders, self.story), [one for one in self.devices if one.is_till]
        self.chips = [self._new_chip(guest) for guest in range(4)]
        self.old_chips = list[Chip]()
        self.unwritten = Counter[Chip]()
        """The amount of the torn loads that did not reach each wristband."""
        self._found = dict[int, Chip]()

    def run(self, step: Step) -> None:
        super().run(step)
        for till in self.tills:
            acknowledge(till)
        self.venue.sync()

    def order_of(self, chip: Chip) -> Order:
        return pick(self.orders, self.guest_of[chip])

    def _chip(self, card: bytes) -> Chip:
        return next(chip for chip in self.guest_of if wristband_id_of(chip.memory) == card)

    def _new_chip(self, guest: int) -> Chip:
        order = pick(self.orders, guest)
        name, blank = f"{order.name}{'+' * (guest > 1)}{len(self.guest_of)}", BLANK_SLOTS[order.name]
        chip = Chip(name, Wristband(name), SimWristband(name, name.encode().ljust(7), [blank, blank]))
        self.guest_of[chip] = guest
        order.wristbands.append(self.cashiers.writes[chip])
        return chip

    def _knowledge(self, station: Station) -> Callable[[int | None], bool]:
        """Return a test of what a device knows now."""
        knowledge = self.venue.knowledge
        return {one for one in range(knowledge.now + 1) if knowledge.knows(station.name, one)}.__contains__

    # -- The shop and the office -----------------------------------------------------------------------------------

    def order_credit(self, step: Step) -> None:
        pick(self.orders, step.guest).add_ons.append((step.amount, "paid" if step.choice else "pending"))

    def cancel(self, step: Step) -> None:
        if add_ons := pick(self.orders, step.guest).add_ons:
            add_ons[step.choice % len(add_ons)] = pick(add_ons, step.choice)[0], "canceled"

    def import_list(self, step: Step) -> None:
        self.shop.import_list()

    def refund(self, step: Step) -> None:
        self.shop.refund()

    def charge(self, step: Step) -> None:
        self._sign("tickets charge", plan_charges(self.venue.office.as_holdings()))

    def connect(self, step: Step) -> None:
        self._reader(step).zone = 0
        self.story.append(f"{self._reader(step).name} is connected")

    def courier(self, step: Step) -> None:
        sender, receiver = (self._till(step), self.venue.office)[:: 1 if step.choice % 2 else -1]
        self.story.append(f"A courier carries everything from {sender.name} to {receiver.name}")
        self.venue.deliver(sender, receiver)

    # -- Guests ----------------------------------------------------------------------------------------------------

    def load(self, step: Step, chip: Chip | None = None) -> None:
        """After a torn load, staff may state that they took the wristband back."""
        till, chip = self._till(step), chip or self.chips[step.guest]
        order, answer = self.order_of(chip), (None, Served(), NotServed())[step.choice % 3]
        self.cashiers.return_to(till, chip)
        try:
            top_up = scan(till, order.code)
        except RegisterError as error:
            self.story.append(f"{till.name} refuses the ticket of {order.name}: {error}")
            return
        knew, before = self._knowledge(till), order.writes(Purpose.TICKET)
        moment = self.venue.knowledge.add(till.name)
        self.cashiers.order(till, chip, top_up, step.mishap, answer=answer)
        loads = [write for write in order.writes(Purpose.TICKET) if write not in before]
        if loads or till.last_write is not None:
            order.attempt(moment, knew)
            self.unwritten[chip] += 0 if loads else top_up.amount_minor
        for load in loads:
            self.violations += order.check_load(load, knew)
        if answer == NotServed() and step.mishap.tear is not None and step.mishap.cancels:
            if chip in self.chips:
                self.replace_wristband(step)
            self._found.pop(step.guest, None)

    def load_replaced(self, step: Step) -> None:
        self.load(step, self._found.get(step.guest))

    def replace_wristband(self, step: Step) -> None:
        """Its balance is moved now only if the till knows all its taps, so that this causes no loss."""
        till, old = self._till(step), self.chips[step.guest]
        self.chips[step.guest], self._found[step.guest] = self._new_chip(step.guest), old
        self.old_chips.append(old)
        if all(self.venue.knowledge.knows(till.name, write.ended) for write in self.cashiers.writes[old]):
            self.reissue(till, old, self.chips[step.guest])

    def reissue(self, till: Station, old: Chip, new: Chip | None = None) -> None:
        with suppress(CannotReissue, NoSuchWristband):
            line = f"reissue {wristband_number(wristband_id_of(old.memory))}"
            order = complete(parse_account_command(line, till.as_device(), None, till.sightings.of))
            assert order is not None
            self.cashiers.order(till, new or self._new_chip(self.guest_of[old]), order)

    def buy(self, step: Step) -> None:
        order = NewOrder(Operation.SALE, step.amount)
        self.cashiers.order(self._reader(step), self.chips[step.guest], order, step.mishap)

    def top_up(self, step: Step) -> None:
        super().top_up(replace(step, choice=0))  # In cash, which staff keep if the tap is torn.

    def pay_out(self, step: Step) -> None:
        till, order = self._till(step), pick(self.orders, step.guest)
        knew, before = self._knowledge(till), order.writes(Purpose.MONEY)
        super().pay_out(step)
        if own := [write.begun for write in order.writes(Purpose.MONEY) if write not in before and write.paid < 0]:
            self.violations += order.check_payout(till.name, lambda moment: moment in own or knew(moment))
