"""The tills' remedies in the manual, through the production code of each command."""

from __future__ import annotations

from mesh.core.kinds import Operation
from mesh.errors import LocalError
from mesh.payments.views.wristbands.number import wristband_number
from reader.register.reissue import parse_account_command
from reader.tap.commands import NewOrder
from reader.tap.events import Balance, Red
from reader.wristbands.statement import disputed_sides
from tests.simulators.people.counter import NO_MISHAP, Counters, Mishap, Person
from tests.simulators.people.manager import Manager, Remedy
from tests.simulators.people.station import Station, complete
from tests.simulators.people.truth import Wristband


class Staff:
    def __init__(self, counters: Counters, manager: Manager) -> None:
        self._counters, self._manager, self._story = counters, manager, counters.story
        self._substituted = set[Wristband]()
        """Wristbands whose top-ups were credited to another one."""

    def help_guest(self, till: Station, person: Person, remedy: Remedy, mishap: Mishap = NO_MISHAP) -> None:
        """Settle any dispute, and bring all the guest's money onto wristbands that work."""
        for band in list(person.guest.wristbands):
            if remedy is not Remedy.TILL:
                self._manager.release_approvals(person.guest, band)
                self._manager.decide(person.guest, band, remedy)
                if self._manager.knows(band) and band not in self._substituted:
                    self._manager.credit_top_ups(person.guest, band, band)
            chip = next((chip for chip in person.chips if chip.wristband is band), None)
            screen = None if chip is None else self._counters.look(till, person, chip)
            if chip is not None and isinstance(screen, Balance):
                if screen.account.shortfall_minor and (order := self._type(till, "correct", screen)):
                    self._counters.order(till, person, chip, order, mishap)
                continue
            side = self._disputed_side(till, band) if remedy is Remedy.TILL else None
            band.is_disputed |= side is not None
            self.reissue(till, person, band, mishap, f" not {side}" * (side is not None))

    def reissue(self, till: Station, person: Person, band: Wristband, mishap: Mishap, suffix: str = "") -> None:
        """Move an account to a new wristband, which the guest keeps even if the write was torn."""
        line = f"reissue {wristband_number(self._counters.cards[band])}{suffix}"
        order = self._type(till, line, None, f"reissue {band.name}{suffix}")
        if order is not None:
            chip = self._counters.new_chip(person.guest)
            screen = self._counters.order(till, person, chip, order, mishap)
            if not isinstance(screen, Red):
                band.reissues += 1
                person.chips.append(chip)

    def _type(self, till: Station, line: str, last: Balance | None, told: str = "") -> NewOrder | None:
        try:
            order = complete(parse_account_command(line, till.as_device(), last, till.sightings.of))
        except LocalError as error:
            self._story.append(f"  {till.name} refuses '{told or line}': {error}")
            return None
        self._story.append(f"{till.name} types '{told or line}'")
        return order

    def _disputed_side(self, till: Station, band: Wristband) -> int | None:
        """Return the number of a side on the till's screen that has none of the guest's taps."""
        sides = enumerate(disputed_sides(till.cards, self._counters.cards[band]), 1)
        return next(
            (n for n, side in sides if not any(self._counters.is_by_owner(tap.tap_id) for tap in side.taps)), None
        )

    def replace_unknown_wristbands(self, till: Station, person: Person) -> None:
        """Issue a wristband for each one whose number no device knows, and have the lost top-ups credited to it."""
        for band in dict.fromkeys(tap.wristband for tap in person.guest.lost_top_ups):
            if not self._manager.knows(band):
                chip = self._counters.new_chip(person.guest)
                person.chips[:] = [*(other for other in person.chips if other.wristband is not band), chip]
                self._counters.order(till, person, chip, NewOrder(Operation.ISSUE, 0))
                self._manager.credit_top_ups(person.guest, band, chip.wristband)
                self._substituted.add(band)
