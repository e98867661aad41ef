"""Card terminals that staff operate by hand, so that a register learns of a payment only what they confirm."""

from mesh.core.kinds import Operation
from mesh.payments.entries.payment_methods import PaymentMethod
from reader.payments.handler import Pay
from reader.tap.commands import NewOrder
from reader.tap.events import Arm, Cancel, Green, OrderSettled
from tests.simulators.people.money.festival import Festival, action
from tests.simulators.people.money.guests import chip_for_credit
from tests.simulators.people.money.steps import Step
from tests.simulators.people.truth import Deal, Flow, euros


@action
def confirm_declined_top_up(festival: Festival, step: Step) -> None:
    person, counters = festival.person(step), festival.counters
    order = NewOrder(Operation.TOP_UP, step.amount)
    screen = counters.order(festival.till(step), person, chip_for_credit(festival, person), order, by_card=True)
    if isinstance(screen, Green) and (deal := counters.deals[screen.intent.tap_id]).is_by_card:
        _decline(festival, deal)


@action
def confirm_declined_sale(festival: Festival, step: Step) -> None:
    station, counters = festival.reader(step), festival.counters
    screens = counters.enter(station, Arm(NewOrder(Operation.SALE, step.amount).to_basket(counters.nonce(), 0)))
    screens += counters.enter(station, Pay(PaymentMethod.CARD))
    if not any(isinstance(screen, OrderSettled) for screen in screens):
        counters.enter(station, Cancel())
        return
    deal = festival.truth.add(festival.truth.passers_by, Flow.GOODS, station.name, 0)
    deal.card = step.amount
    festival.story.append(f"{station.name}: sale {euros(step.amount)} by card")
    _decline(festival, deal)


def _decline(festival: Festival, deal: Deal) -> None:
    """The guest keeps the balance or the goods, so whoever runs the register lacks the money."""
    deal.shortage = deal.taken_by_card
    deal.is_declined = True
    festival.story.append("  The terminal has declined the card, and staff did not notice")
