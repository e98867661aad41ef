"""The end of an event with tickets: charges, bank payouts and refunds, and the checks of all the books."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from gateway.settlement.accounting.drawers import register_drawers
from mesh.office.tickets.books import Fate
from mesh.office.tickets.exposure import ticket_exposure
from tests.simulators.people.books.closing import Closing
from tests.simulators.people.books.truth import Bounds, Purpose
from tests.simulators.people.evening import Step
from tests.simulators.people.tickets.festival import TicketFestival
from tests.simulators.people.tickets.truth import Order, TicketAssertion
from tests.simulators.people.truth import Violation


class TicketClosing(Closing):
    _festival: TicketFestival

    def __init__(self, festival: TicketFestival, seed: int, directory: Path) -> None:
        super().__init__(festival, seed, directory)

    def run(self) -> Iterator[Violation]:
        """Half of the managers sign a bank run before they charge the duplicates."""
        festival = self._festival
        self._serve_last_guests()
        exposure = ticket_exposure(self._venue.office.views)
        self._end_event()
        for chip in (chip for chip in festival.guest_of if festival.cashiers.writes[chip]):
            self._claim(chip)
        if self._rng.random() < 0.5:
            yield from self._pay_by_bank()
        festival.charge(Step("charge"))
        yield from self._pay_by_bank()
        festival.shop.refund()
        for order in festival.orders:
            yield from order.check_outcome(self._by_bank(order), exposure.per_ticket_minor)
        lost = sum(order.gain(self._by_bank(order)) for order in festival.orders)
        yield from TicketAssertion.LOSS_BOUNDED.unless(lost <= exposure.total_minor, f"{lost} exceeds {exposure}")
        for violation in self._check_ledger(Bounds(lost, lost)):
            yield Violation(TicketAssertion.BOOKS_CLOSED, violation.message)
        yield from self._check_shop(lost)
        yield from self._check_drawers()

    def _serve_last_guests(self) -> None:
        """Guests return to their torn taps, and have what is left on their old wristbands moved."""
        festival = self._festival
        festival.run(Step("import_list"))
        festival.run(Step("reconnect"))
        for station in festival.devices:
            for chip in list(festival.guest_of):
                festival.cashiers.return_to(station, chip)
        for chip in festival.old_chips:
            festival.reissue(festival.tills[0], chip)

    def _by_bank(self, order: Order) -> int:
        festival = self._festival
        return sum(self._bank.received(chip.name) for chip in festival.guest_of if festival.order_of(chip) is order)

    def _pay_by_bank(self) -> Iterator[Violation]:
        before = {order: self._by_bank(order) for order in self._festival.orders}
        self._venue.sync()
        self._pay(self._rng.randbytes(16))
        for order in (order for order, cents in before.items() if self._by_bank(order) > cents):
            yield from order.check_payout("The office", self._festival.survives, self._by_bank(order))

    def _check_shop(self, lost: int) -> Iterator[Violation]:
        books, orders = self._festival.shop.books(), self._festival.orders
        imported = sum(max(cents for _, cents in order.exports) for order in orders)
        valid_minor = books.loaded_minor - books.total(Fate.CANCELLED) + books.never_loaded_minor
        figures = {
            "imported": (books.imported_minor, imported),
            "the sum of its parts": (books.loaded_minor + books.withdrawn_minor + books.never_loaded_minor, imported),
            "not cancelled": (valid_minor, sum(order.credit for order in orders)),
            "unlisted or not charged": (books.unlisted_minor + books.open_minor, 0),
            "lost": (books.lost_minor, lost),
        }
        for name, (stated, real) in figures.items():
            yield from TicketAssertion.SHOP_AGREES.unless(stated == real, f"{name} is {real}, not {stated}")
        # A till cannot learn whether a torn load reached a wristband that was replaced, and credits its account.
        loaded, stated = sum(one.total(Purpose.TICKET) for one in orders), books.loaded_minor + books.duplicate_minor
        bounds = Bounds(loaded, loaded + sum(self._festival.unwritten[chip] for chip in self._festival.old_chips))
        yield from TicketAssertion.SHOP_AGREES.unless(stated in bounds, f"{bounds} was loaded, not {stated}")
        blind = {order.name for order in orders if order.is_loaded_blindly}
        for name in (one.place.order for one in books.double_loads):
            yield from TicketAssertion.LOADED_ONCE.unless(
                name in blind, f"connected tills loaded {name}'s ticket twice"
            )

    def _check_drawers(self) -> Iterator[Violation]:
        drawers = register_drawers(self._venue.ledger.reports.takings())
        expected = {till.name: shifts[-1].day.expected_minor for till, shifts in drawers}
        writes = [write for order in self._festival.orders for write in order.writes(Purpose.MONEY)]
        for name in (station.name for station in self._festival.devices):
            cash, stated = sum(write.paid for write in writes if write.device == name), expected.get(name, 0)
            yield from TicketAssertion.DRAWERS_AGREE.unless(cash == stated, f"{name} has {cash}, not {stated}")
