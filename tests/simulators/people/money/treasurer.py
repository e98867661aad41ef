"""The treasurer, who knows what money really arrived, and enters it where the office asks for it."""

from __future__ import annotations

from gateway.settlement.journal.reading import read_journal
from mesh.core.kinds import Kind
from mesh.office.traders.book import TraderBook
from mesh.office.traders.lost_tills import LostTill, find_lost_tills
from mesh.payments.entries.takings import CashAndCard, TillNight
from tests.simulators.people.money.festival import Festival
from tests.simulators.people.truth import Deal, Flow, euros, total


def enter_takings(festival: Festival) -> None:
    _enter_lost_tills(festival)
    totals = read_journal(festival.office).totals
    if totals.is_needed:
        own = festival.truth.deals_of("")
        cash = sum(deal.taken_in_cash for deal in own)
        card = sum(deal.taken_by_card for deal in own)
        festival.story.append(f"The treasurer has received {euros(cash)} in cash and {euros(card)} by card")
        _sign(festival, None, CashAndCard(cash, card), totals.recorded)
    festival.venue.sync()


def confirm_lost_payout(festival: Festival, card: bytes) -> bool:
    """Return True if a lost till's drawer lacks a payout for this wristband. From then on, it counts as proven."""
    taps = (
        deal for deal in festival.truth.deals() if deal.wristband and festival.counters.cards[deal.wristband] == card
    )
    payouts = festival.unprovable(tap for tap in taps if tap.flow is Flow.MONEY and tap.cents < 0)
    if payouts:
        payouts[0].seen.append(festival.venue.knowledge.add(festival.venue.office.name))
    return bool(payouts)


def _enter_lost_tills(festival: Festival) -> None:
    """The informed manager has corrected the reconstructed credits already, so they only need confirming."""
    entered = set[Deal]()
    for till_night, till in find_lost_tills(festival.office, TraderBook.read(festival.office)).items():
        top_ups = _unrecorded_top_ups(festival, till) - entered  # Cash does not show in which night it was taken.
        entered |= top_ups
        reconstructed = till.credits.reconstructed_minor
        taken = total(top_ups) if festival.is_hurried else reconstructed
        festival.story.append(
            f"{till.device.name} took {euros(taken)} for credits of {euros(till.credits.total_minor)}"
        )
        _sign(festival, till_night, CashAndCard(taken), CashAndCard(till.credits.total_minor))


def _unrecorded_top_ups(festival: Festival, till: LostTill) -> set[Deal]:
    venue = festival.venue
    top_ups = (deal for deal in festival.truth.deals_of(till.trader) if deal.flow is Flow.MONEY and deal.cents > 0)
    at_till = (deal for deal in top_ups if venue.enrolled[deal.place].certificate == till.device)
    # The statement has the accepted interrupted top-ups on another line.
    missing = {deal for deal in at_till if not venue.knowledge.knows(venue.office.name, deal.moment)}
    return missing - festival.counters.credited


def _sign(festival: Festival, till: TillNight | None, received: CashAndCard, recorded: CashAndCard) -> None:
    office = festival.venue.office
    if takings := office.views.takings.draft(till, received, recorded, office.process.wall_ms()):
        office.publish(Kind.TAKINGS, takings.encode())
