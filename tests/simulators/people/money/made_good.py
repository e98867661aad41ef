"""A till makes up for a torn top-up with a credit without receipt, and the closing then credits it too."""

from gateway.settlement.journal.entries import EventJournal
from mesh.core.kinds import Operation
from mesh.office.closing.open_items import Risk
from mesh.payments.entries.adjustment import CreditReason
from reader.tap.commands import NewOrder
from reader.tap.events import Green
from tests.simulators.people.money.festival import Assertion, Festival, action
from tests.simulators.people.money.guests import place_order
from tests.simulators.people.money.steps import Step, pick
from tests.simulators.people.money.tolerance import named_risk
from tests.simulators.people.truth import Flow, euros


@action
def make_good(festival: Festival, step: Step) -> None:
    """The guest misses a top-up whose payment staff have kept. The till gives it at once, in parts, or rounded up."""
    counters = festival.counters
    kept = (deal for deal in festival.person(step).guest.deals if deal in counters.kept)
    torn = next((deal for deal in kept if deal.moment is None and deal not in counters.made_good), None)
    if torn is None:
        return
    given = counters.made_good[torn] = []
    half = torn.amount // 2
    for cents in pick(([torn.amount], [half, torn.amount - half], [half], [torn.amount + 1_00]), step.choice):
        order = NewOrder(Operation.REFUND, cents, reason=CreditReason.OTHER)
        screen = place_order(festival, festival.till(step), step, order)
        if isinstance(screen, Green):
            given.append(counters.deals[screen.intent.tap_id])


def check_named(festival: Festival, journal: EventJournal) -> None:
    """Summary names what each guest got twice, and no more than tills have given that guest."""
    counters, office = festival.counters, festival.venue.office.name
    for guest in festival.truth.guests:
        twice = 0
        for torn in counters.credited.intersection(guest.deals, counters.made_good):
            trusted = (credit for credit in counters.made_good[torn] if festival.truth.is_trusted(credit, office))
            twice += min(torn.amount, sum(credit.amount for credit in trusted))
        taps = (deal for deal in festival.truth.deals() if deal.wristband in guest.wristbands)
        given = sum(max(0, deal.amount) for deal in taps if deal.flow in {Flow.GOODS, Flow.FORGERY})
        named = sum(named_risk(festival, journal, band, Risk.MADE_GOOD) for band in guest.wristbands)
        message = f"{guest.name} got {euros(twice)} twice, and Summary names {euros(named)}"
        festival.require(twice <= named <= given, Assertion.DIFFERENCE_NAMED, message)
