"""By how much the books may differ from the truth, with each manager (docs/SIMULATOR.md). All else is exact."""

from __future__ import annotations

from collections.abc import Iterable

from gateway.settlement.journal.entries import EventJournal
from mesh.payments.views.night.lost_devices import lost_devices
from tests.simulators.people.money.festival import Festival
from tests.simulators.people.truth import Bounds, Deal, Flow, Guest, margin


class Tolerance:
    """What even the informed manager cannot get right."""

    def __init__(self, festival: Festival) -> None:
        self._festival = festival
        self._truth = festival.truth
        self._office = festival.venue.office.name

    def unproven(self, deals: Iterable[Deal]) -> list[Deal]:
        """Return the deals of which the books may count any part."""
        return self._festival.unprovable(deals)

    def without_receipt(self, deals: Iterable[Deal]) -> list[Deal]:
        """Return the taps of which the books may not know what they were for."""
        return [deal for deal in deals if deal.wristband and not self._truth.is_trusted(deal, self._office)]

    def for_guest(self, guest: Guest) -> Bounds:
        return margin(self.unproven(guest.deals))

    def for_thefts(self, guest: Guest) -> int:
        """Return how much of what thieves took the guest may be left to bear."""
        return guest.unreimbursed(self._festival.venue.layout.copy_cap)

    def for_trader(self, trader: str) -> Bounds:
        deals = self._truth.deals_of(trader)
        return margin(self.unproven(deals)) + self._mixed_up(trader) + self._unitemised(deals)

    def for_sales(self, trader: str) -> int:
        """Without a receipt, a sale may also be taken for a cash payout, or a void for a top-up, and conversely."""
        deals = self._truth.deals_of(trader)
        doubted = {*self.unproven(deals), *self.without_receipt(deals)}
        return sum(deal.size for deal in doubted) + self._mixed_up(trader).high

    def for_organiser(self) -> set[Deal]:
        """Without a trusted receipt, nothing says for which of the sellers that share its gap a tap was made."""
        deals = self._truth.deals()
        untrusted = self.without_receipt(deals)
        own_gaps = {deal.wristband for deal in untrusted if not deal.trader or deal.deposit}
        return {*self.unproven(deals), *(deal for deal in untrusted if deal.wristband in own_gaps)}

    def _unitemised(self, deals: list[Deal]) -> Bounds:
        """A wristband does not show what a tap was for, so deposits without a receipt may count as the trader's."""
        unproven = self.unproven(deals)
        doubted = {*unproven, *self.without_receipt(deals)}
        cents = [deal.deposit for deal in doubted if deal in unproven or not self._is_evident_return(deal)]
        # The void of a sale looks like returned cups, if the same wristband has those too.
        with_cups = {deal.wristband for deal in doubted if deal.deposit > 0}
        cents += (-deal.cents for deal in doubted if deal.wristband in with_cups and deal.cents > max(0, deal.deposit))
        return _any_of(cents)

    def _is_evident_return(self, deal: Deal) -> bool:
        """Return True for cups that came back without a drink, if the wristband shows them apart from any top-up."""
        festival = self._festival
        if deal.wristband is None or deal.wristband.is_copied:
            return False
        suspects = (device for device in festival.devices if device in festival.missing or device.name == deal.place)
        lost = self.without_receipt(tap for tap in self._truth.deals() if tap.wristband is deal.wristband)
        is_distinct = deal.wristband.is_signed and not any(device.is_till for device in suspects)
        return deal.cents == deal.deposit > 0 and (is_distinct or lost == [deal])

    def _mixed_up(self, trader: str) -> Bounds:
        """A wristband has one bar and night for its missing taps, so several traders' cannot be told apart."""
        cents = 0
        for guest, band in self._festival.wristbands():
            missing = [tap for tap in guest.deals if tap.wristband is band and tap.states and self._is_missing(tap)]
            if {trader} < {tap.trader for tap in missing}:
                cents += sum(abs(tap.amount) for tap in missing)
        return Bounds(-cents, cents)

    def _is_missing(self, deal: Deal) -> bool:
        return deal.is_guessed or not self._truth.knowledge.knows(self._office, deal.moment)


class NamedTolerance(Tolerance):
    """For the hurried manager: only amounts that Summary names, and what the lost devices that it names really did."""

    def __init__(self, festival: Festival, journal: EventJournal) -> None:
        super().__init__(festival)
        named = {lost.device.serial for lost in lost_devices(festival.office)}
        places = {device.name for device in festival.missing if device.certificate.serial in named}
        real = (deal for deal in self._truth.deals() if deal.place in places and deal.flow is not Flow.FORGERY)
        self._lost = {deal for deal in real if not self._truth.is_trusted(deal, self._office)}

    def unproven(self, deals: Iterable[Deal]) -> list[Deal]:
        lost = [deal for deal in deals if deal in self._lost]
        unseen = super().unproven(lost)
        return [deal for deal in lost if deal in unseen or self._could_be_forged(deal)]

    def without_receipt(self, deals: Iterable[Deal]) -> list[Deal]:
        return super().without_receipt(deal for deal in deals if deal in self._lost)

    def for_guest(self, guest: Guest) -> Bounds:
        return super().for_guest(guest) + self._taken_for_top_ups(guest.deals)

    def _could_be_forged(self, deal: Deal) -> bool:
        has_only_mac = deal.wristband is not None and not deal.wristband.is_signed
        return deal.place in self._truth.cutoffs or (has_only_mac and bool(self._truth.cutoffs))

    def _taken_for_top_ups(self, deals: Iterable[Deal]) -> Bounds:
        """A lost replacement or ticket load looks like a top-up, so its money may be paid twice."""
        lost = self.without_receipt(deals)
        return _any_of([deal.amount for deal in lost if deal.flow in {Flow.MOVE, Flow.TICKET}])

    def _is_missing(self, deal: Deal) -> bool:
        return deal in self._lost and super()._is_missing(deal)


def _any_of(amounts: list[int]) -> Bounds:
    return Bounds(sum(min(0, cents) for cents in amounts), sum(max(0, cents) for cents in amounts))
