"""The treasurer, who knows what money really arrived, and enters it where the office asks for it."""

from collections.abc import Sequence

from gateway.office.expiry import with_unattributed
from gateway.settlement.journal.reading import read_journal
from mesh.core.kinds import Kind
from mesh.office.adjustments.plan import make_plan
from mesh.office.closing.cups_after_cutoff import cup_outcomes
from mesh.office.closing.outcome import Answers
from mesh.office.lost_till_money import possible_replacements
from mesh.office.traders.accounts import Accounts
from mesh.office.traders.bar_nights import BarNightReader
from mesh.office.traders.book import TraderBook
from mesh.office.traders.lost_tills import LostTill, divide_count, find_lost_tills, group_by_drawer
from mesh.office.traders.statement import BarNight
from mesh.payments.entries.takings import CashAndCard, TillNight
from tests.simulators.people.money.festival import Assertion, Festival
from tests.simulators.people.truth import Flow, euros


def enter_takings(festival: Festival) -> None:
    _pay_for_cups(festival)
    _enter_lost_tills(festival)
    totals = read_journal(festival.office).totals
    if totals.is_needed:
        own = festival.truth.deals_of("")
        cash = sum(deal.taken_in_cash for deal in own)
        card = sum(deal.taken_by_card for deal in own)
        festival.story.append(f"The treasurer has received {euros(cash)} in cash and {euros(card)} by card")
        _sign(festival, None, CashAndCard(cash, card), totals.recorded)
    _expire_unattributed(festival)
    festival.venue.sync()


def _pay_for_cups(festival: Festival) -> None:
    """The informed manager has no reason to differ from this standard outcome."""
    for outcome in list(cup_outcomes(festival.office, Answers())):
        festival.story.append(f"Office confirms: {outcome.detail}")
        for kind, body in outcome.entries:
            festival.venue.publish(kind, body)


def _expire_unattributed(festival: Festival) -> None:
    """No guest has a receipt."""
    office = festival.venue.office
    if any(device.is_till for device in festival.missing):
        nothing = make_plan(office.views, ())
        plan = with_unattributed(nothing, office.views, read_journal(festival.office), office.process.wall_ms())
        festival.story += plan.notes
        for kind, body in plan.entries:
            office.publish(kind, body)


def confirm_lost_payout(festival: Festival, card: bytes) -> bool:
    """Return True if a lost till's drawer lacks a payout for this wristband. From then on, it counts as proven."""
    taps = (
        deal for deal in festival.truth.deals() if deal.wristband and festival.counters.cards[deal.wristband] == card
    )
    payouts = festival.unprovable(tap for tap in taps if tap.flow is Flow.MONEY and tap.cents < 0)
    if payouts:
        payouts[0].seen.append(festival.venue.knowledge.add(festival.venue.office.name))
    return bool(payouts)


def is_credited_anew(festival: Festival, card: bytes) -> bool:
    """Return True if a lost till's first credit replaced this wristband, so that its drawer has no money for it."""
    cards, views = festival.counters.cards, festival.office.views
    new = next((band.replaced_by for band in cards if cards[band] == card), None)
    while new is not None and not views.cards.is_known(cards[new]):  # Only that till has seen it.
        new = new.replaced_by
    return new is not None and any(credit.card == cards[new] for credit in possible_replacements(views))


def _enter_lost_tills(festival: Festival) -> None:
    """The informed manager has corrected the reconstructed credits already, so they only need confirming."""
    book = TraderBook.read(festival.office)
    for nights in group_by_drawer(find_lost_tills(festival.office, book).values()):
        amounts = [till.credits.reconstructed_minor for till in nights]
        if festival.is_hurried:
            (account,) = Accounts(BarNightReader(festival.office, str), book, {nights[0].trader}).traders
            amounts = _count(festival, nights, account.bars)
        for till, taken in zip(nights, amounts, strict=True):
            credit = till.credits.total_minor
            festival.story.append(f"{till.device.name} took {euros(taken)} for credits of {euros(credit)}")
            _sign(festival, TillNight(till.device.serial, till.night), CashAndCard(taken), CashAndCard(credit))


def _count(festival: Festival, nights: Sequence[LostTill], bars: Sequence[BarNight]) -> list[int]:
    """Count the till's money from the night that the form names, and return the office's amount for each night.

    A shortage looks like credits for which the till took nothing. The form says that the organiser bears those.
    """
    till, enrolled = nights[0], festival.venue.enrolled
    deals = (deal for deal in festival.truth.deals_of(till.trader) if deal.drawer_night >= till.count_from)
    at_till = [deal for deal in deals if deal.place in enrolled and enrolled[deal.place].certificate == till.device]
    received = sum(deal.taken_in_cash + deal.taken_by_card for deal in at_till)
    shortage = sum(deal.shortage for deal in at_till)
    amounts = divide_count(nights, bars, received).taken_minor
    office = festival.venue.office
    if count := office.views.unattributed.draft(
        TillNight(till.device.serial, till.count_from), received, office.process.wall_ms()
    ):
        office.publish(Kind.UNATTRIBUTED, count.encode())
    borne = sum(divide_count(nights, bars, received + shortage).taken_minor) - sum(amounts)
    message = f"{till.device.name} is {euros(shortage)} short, which costs the organiser {euros(borne)}"
    festival.require(0 <= borne <= shortage, Assertion.TRADER_PAID, message)
    festival.truth.shortages_taken_over[till.trader] += borne
    return amounts


def _sign(festival: Festival, till: TillNight | None, received: CashAndCard, recorded: CashAndCard) -> None:
    office = festival.venue.office
    if takings := office.views.takings.draft(till, received, recorded, office.process.wall_ms()):
        office.publish(Kind.TAKINGS, takings.encode())
