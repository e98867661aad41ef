"""The end of every history: the manager does what the office asks for, and no guest comes back to a reader."""

from functools import partial
from typing import Final

from gateway.settlement.reports.summary import closing_summary
from mesh.core.kinds import Kind
from mesh.office.adjustments.expiry import plan_restoration
from mesh.office.closing.held_balances import stand_in_outcomes
from mesh.office.closing.outcome import Answers
from mesh.office.payouts.holds import ClaimHold, HeldBack
from mesh.office.payouts.planning import event_config, plan_run
from mesh.office.payouts.selection import ClaimStatus, classify_claims
from mesh.office.tickets.books import Fate
from mesh.office.traders.accounts import Accounts
from mesh.office.traders.bar_nights import BarNightReader
from mesh.office.traders.book import TraderBook
from mesh.office.traders.statement import Contents
from mesh.payments.views.payable import Hold
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.replacements import with_predecessors
from tests.simulators.people.money import (
    adjustments,
    cases,
    crew,
    cups,
    devices,
    drawers,
    hurried,
    left_behind,
    payouts,
    refunds,
    shop,
    treasurer,
)
from tests.simulators.people.money.counter import Person
from tests.simulators.people.money.desk import Desk
from tests.simulators.people.money.festival import Festival, action
from tests.simulators.people.money.steps import Step
from tests.simulators.people.truth import Flow, Wristband

_NO_STEP: Final = Step("")
_ROUNDS_MAX: Final = 4
_AWAIT_CHOICE: Final = {ClaimHold.LOST_WRISTBAND, ClaimHold.POSSIBLE_REPLACEMENT, ClaimHold.UNCOUNTED_CREDIT}
"""The treasurer counts last, which is the worse order for the venue."""


def gather(festival: Festival) -> None:
    """Connect every device that is left, and end the event."""
    venue = festival.venue
    festival.story.append("-- The closing --")
    venue.stations[:] = [venue.office, *venue.readers]
    devices.connect_all(festival, _NO_STEP)
    devices.unpack(festival, _NO_STEP)
    for desk in festival.desks.values():
        desk.is_connected = True
        desk.interrupt(0, None)
        desk.sync()
    festival.counters.attend()
    shop.import_list(festival, _NO_STEP)
    devices.end_event(festival, _NO_STEP)
    festival.counters.attend()


def settle(festival: Festival) -> None:
    """Decide what is open, pay the guests, refund the tickets, and let the rest expire."""
    venue, desk = festival.venue, Desk(festival.venue.office, festival.venue)
    venue.stations[:] = [venue.office]  # The readers are packed.
    festival.closing_began = venue.knowledge.now
    festival.bank.rejects_next = ""
    adjustments.assign_traders(festival)
    adjustments.notice_mistakes(festival, _NO_STEP)
    payouts.reconcile(festival, desk)
    if festival.is_hurried:
        _overlook_mistyped_top_ups(festival)
    else:
        decide_truthfully(festival, _NO_STEP)
    for _ in range(_ROUNDS_MAX):
        if festival.is_hurried:
            hurried.confirm_outcomes(festival, _NO_STEP)
        else:
            _decide_cases_and_tickets(festival)
        left_behind.move_left_behind(festival)
        _follow_up_claims(festival)
        before = len(festival.bank.transfers)
        payouts.pay(festival, desk)
        if any(one.is_returned for one in festival.bank.transfers[before:]):
            payouts.reconcile(festival, desk)
        elif not _asks_about_charge(festival):
            break
    for held in plan_run(festival.office, festival.claims).held:
        # The balance is paid, and nobody can prove the rest.
        is_unprovable = held.reasons in {(ClaimHold.REJECTED_CREDIT,), (ClaimHold.CHARGED_CASH,)}
        is_rejected_replacement = held.reasons == (Hold.DOUBLE_REISSUE,) and not held.amount_minor
        if is_unprovable or is_rejected_replacement:
            payouts.dismiss_claims(festival, held.wristband)
    adjustments.expire(festival, _NO_STEP)
    venue.sync()
    shop.refund_cancelled(festival, _NO_STEP)
    books = shop.ticket_books(festival)
    for guest in festival.truth.guests:
        guest.refunded_as_safe += (cents := shop.listed_minor(books, guest, Fate.NEVER_LOADED, is_safe=True))
        shop.refund(festival, guest, cents)
    cups.accept_extra_returns(festival)
    drawers.settle_false_answers(festival)
    treasurer.enter_takings(festival)


def _asks_about_charge(festival: Festival) -> bool:
    """Crediting a replacement, or restoring its balance, changes what it owes the old wristband. A run lists that."""
    reasons = {reason for held in plan_run(festival.office, festival.claims).held for reason in held.reasons}
    return not reasons.isdisjoint({ClaimHold.UNDECIDED_CHARGE, ClaimHold.OVERCHARGED})


@action
def decide_truthfully(festival: Festival, step: Step) -> None:
    """The informed manager decides the missing taps, with the commands that override the standard outcomes."""
    adjustments.decide_missing_taps(festival)
    for row in list(stand_in_outcomes(festival.office, Answers())):
        festival.story.append(f"Office confirms '{row.chosen}': {row.detail}")
        festival.venue.publish(Kind.MANAGER_ADJUSTMENT, *(body for _, body in row.entries))
    _correct_drawers(festival)
    refunds.honour_untrusted_voids(festival)


def _overlook_mistyped_top_ups(festival: Festival) -> None:
    """No log shows such a mistake. In effect, the cashier has paid the rest of the top-up out of the drawer."""
    for deal in festival.mistyped:
        deal.shortage = deal.amount - deal.cents
        deal.cents = deal.amount


def _decide_cases_and_tickets(festival: Festival) -> None:
    cases.decide_open_cases(festival)
    adjustments.post_missing_taps(festival, _NO_STEP)  # A gap may begin on the history that was just named.
    adjustments.decide_hidden_sales(festival)
    festival.venue.sync()
    summary = closing_summary(festival.venue.ledger)
    if summary.uncharged_credit_minor or summary.has_obsolete_charge:
        shop.charge_tickets(festival, _NO_STEP)


def _correct_drawers(festival: Festival) -> None:
    """Correct the missing tills' mistyped top-ups, and the replacements and allowances posted as top-ups."""
    missing = {device.name for device in festival.missing}
    for deal in [deal for deal in festival.mistyped if not festival.unprovable([deal])]:
        adjustments.correct_top_up(festival, deal)
    for guest in festival.truth.guests:
        for deal in (deal for deal in guest.of(Flow.MOVE) if deal.place in missing):
            is_lost = not festival.venue.knowledge.knows(festival.venue.office.name, deal.moment)
            if not is_lost or not deal.states or festival.unprovable([deal]):
                continue
            if deal.states[0].writes:  # A balance sync.
                adjustments.repay_till(festival, guest, deal, deal.amount, guest.wristbands)
            else:
                replaced = [band for band in guest.wristbands if band is not deal.wristband]
                adjustments.repay_till(festival, guest, deal, deal.amount, replaced)
                adjustments.move_remainder(festival, guest, deal)
        crew.deduct_lost_allowances(festival, guest)
        adjustments.correct_torn_top_ups(festival, guest)


def _follow_up_claims(festival: Festival) -> None:
    """Guests claim with each number that was not replaced, and again if the page asks them to."""
    for held in plan_run(festival.office, festival.claims).held:
        if {ClaimHold.COMPETING, ClaimHold.REPLACED_WRISTBAND, ClaimHold.LOST_WRISTBAND}.intersection(held.reasons):
            _choose_claim(festival, held)
    for person in (one for one in festival.people.values() if one.guest.claims):
        for band in (band for band in person.wristbands if person.guest.claims_replaced or not band.is_replaced):
            _claim(festival, person, band)
    for held in plan_run(festival.office, festival.claims).held:
        if ClaimHold.UNKNOWN_WRISTBAND in held.reasons:
            _claim_previous_numbers(festival, held.wristband)
            payouts.dismiss_claims(festival, held.wristband)
    for held in plan_run(festival.office, festival.claims).held:
        if ClaimHold.EXPIRED in held.reasons:
            festival.adjust("adjust restore", partial(plan_restoration, wristband=wristband_number(held.wristband)))
    # Only once there is a balance does the office ask whether the claim for a lost wristband is its owner's.
    for held in plan_run(festival.office, festival.claims).held:
        if ClaimHold.POSSIBLE_REPLACEMENT in held.reasons and treasurer.is_credited_anew(festival, held.wristband):
            _dismiss_replaced(festival, held.wristband)
        elif _AWAIT_CHOICE.intersection(held.reasons):
            _choose_claim(festival, held)


def _choose_claim(festival: Festival, held: HeldBack) -> None:
    """Follow the hold's remedy first. The guest says which wristband a lost till has replaced."""
    cards = festival.counters.cards
    if festival.is_hurried and ClaimHold.POSSIBLE_REPLACEMENT in held.reasons:
        for guest, old in festival.wristbands():
            if cards[old.newest] == held.wristband and treasurer.is_credited_anew(festival, cards[old]):
                _dismiss_replaced(festival, cards[old])
                adjustments.deduct_use_of_replaced(festival, guest, old)
    payouts.reject_claims(festival, held.wristband)


def _dismiss_replaced(festival: Festival, card: bytes) -> None:
    """The office lists the claims for a wristband's empty predecessors too, as long as it has an unclaimed balance."""
    payouts.dismiss_claims(festival, card)
    previous = set(with_predecessors(festival.office.views.cards, card))
    for _, band in festival.wristbands():
        if festival.counters.cards[band] in previous and not festival.payable(band).amount_minor:
            payouts.dismiss_claims(festival, festival.counters.cards[band])


def _claim(festival: Festival, person: Person, band: Wristband) -> None:
    own = [one for one in festival.claims if one.claim.wristband == festival.counters.cards[band]]
    statuses = classify_claims(own, festival.payable(band).payouts).values()
    if {ClaimStatus.ACTIVE, ClaimStatus.COMPETING}.isdisjoint(statuses):
        payouts.file_claim(festival, band, person.guest.name)


def _claim_previous_numbers(festival: Festival, unknown: bytes) -> None:
    """The office asks about a number that it does not know. It may be a replacement from a lost till."""
    for person in festival.people.values():
        if any(festival.counters.cards[band] == unknown for band in person.wristbands):
            for band in (band for band in person.wristbands if festival.payable(band).amount_minor):
                _claim(festival, person, band)


def trader_statements(festival: Festival) -> list[Contents]:
    adjustments.assign_traders(festival)
    office = festival.office
    accounts = Accounts(BarNightReader(office, str), TraderBook.read(office))
    return [accounts.contents(account, event_config(office.views)) for account in accounts.traders]
