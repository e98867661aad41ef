"""A reissue that arrives, but is untrusted, carries nothing over. Summary must name what the guest lacks through it."""

from gateway.settlement.journal.entries import EventJournal
from mesh.office.closing.open_items import Risk, guest_items
from mesh.payments.views.wristbands.adjustments import expired_minor
from mesh.payments.views.wristbands.untrusted_reissues import accepted_reissues
from tests.simulators.people.money.adjustments import move_between
from tests.simulators.people.money.festival import Assertion, Festival
from tests.simulators.people.money.tolerance import named_risk
from tests.simulators.people.truth import Flow, Guest, euros


def move_left_behind(festival: Festival) -> None:
    """Move what is left behind a replacement that the manager has accepted. The open items must ask for that."""
    named = {item.wristband: item.risk_minor for item in guest_items(festival.office) if item.risk is Risk.LEFT_BEHIND}
    for _, band in festival.wristbands():
        account = festival.office.views.cards.account(festival.counters.cards[band])
        if band.replaced_by is not None and accepted_reissues(account):
            cents, asked = festival.payable(band).amount_minor, named.get(festival.number(band), 0)
            message = f"{euros(cents)} is left on {band.name}, and the open items name {euros(asked)}"
            festival.require(cents <= asked, Assertion.VERDICT_TRUE, message)
            move_between(festival, cents, band, band.replaced_by)


def expired_under_old_numbers(festival: Festival, guest: Guest) -> int:
    """Return what has expired besides the amounts of the reissues, which are deals of their own."""
    truth, office = festival.truth, festival.venue.office.name
    arrived = (move for move in guest.of(Flow.MOVE) if truth.knowledge.knows(office, move.moment))
    untrusted = {move.wristband: move for move in arrived if not truth.is_trusted(move, office)}
    cents = 0
    for band in (band for band in guest.wristbands if band.replaced_by in untrusted):
        expired = expired_minor(festival.office.views.cards.account(festival.counters.cards[band]))
        cents += max(0, expired - untrusted[band.replaced_by].amount)
    return cents


def check_named(festival: Festival, journal: EventJournal) -> None:
    for guest in festival.truth.guests:
        expired = expired_under_old_numbers(festival, guest)
        risks = (Risk.REJECTED, Risk.LEFT_BEHIND)
        named = sum(named_risk(festival, journal, band, risk) for band in guest.wristbands for risk in risks)
        message = f"{euros(expired)} expired under {guest.name}'s old numbers, and Summary names {euros(named)}"
        festival.require(expired <= named, Assertion.DIFFERENCE_NAMED, message)
