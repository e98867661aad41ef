"""A manager refunds purchases. Bars void them regardless, as one does that has not heard of the refund."""

from functools import partial

from mesh.office.adjustments.refunds import plan_purchase_refund, refundable_amounts
from mesh.payments.entries.wristband_record import RECORD_BYTES, record_hash
from mesh.payments.views.wristbands.cases import branch_name
from tests.simulators.people.money.festival import Assertion, Festival, action
from tests.simulators.people.money.steps import Step
from tests.simulators.people.truth import Deal, Flow, euros, total


@action
def refund_purchase(festival: Festival, step: Step) -> None:
    """The guest complains of their last purchase. The manager refunds what its row offers, or half of that."""
    guest = festival.person(step).guest
    purchases = [deal for deal in guest.of(Flow.GOODS) if deal.by_owner and deal.cents < 0 and deal.states]
    if not purchases or purchases[-1].wristband is None:
        return
    sale = purchases[-1]
    offered = _offered(festival, sale)
    left = sale.deposit - sale.cents - total(sale.refunds)
    festival.require(offered <= left, Assertion.PAID_ONCE, f"{euros(left)} is left, and {euros(offered)} is offered")
    cents = offered // 2 if step.choice % 2 else offered
    if _refund(festival, sale, cents):
        refund = festival.truth.add(guest, Flow.GOODS, festival.venue.office.name, cents)
        refund.bar = sale.bar
        refund.night = sale.night
        sale.refunds.append(refund)


def honour_untrusted_voids(festival: Festival) -> None:
    """A void that no wristband shows lapses if a cutoff excludes it. The guest has its receipt, and gets a refund."""
    office, truth = festival.venue.office.name, festival.truth
    for sale in truth.deals():
        if sale.is_voided_off_chip and sale.voids and truth.is_trusted(sale, office):
            void = sale.voids[-1]
            if truth.knowledge.knows(office, void.moment) and not truth.is_trusted(void, office):
                _refund(festival, sale, _offered(festival, sale))


def _row(sale: Deal) -> str:
    return branch_name(record_hash(sale.states[-1].data[:RECORD_BYTES]))


def _offered(festival: Festival, sale: Deal) -> int:
    return refundable_amounts(festival.office, festival.counters.cards[sale.wristband]).get(_row(sale), 0)


def _refund(festival: Festival, sale: Deal, cents: int) -> bool:
    band, typed = sale.wristband, f"{cents / 100:.2f}"
    plan = partial(
        plan_purchase_refund,
        wristband=festival.number(band),
        tap=_row(sale),
        amount=typed,
        version=str(len(sale.refunds)),
    )
    return bool(cents and festival.adjust(f"adjust refund {band.name} {euros(cents)}", plan))


def settle_refunds(festival: Festival) -> None:
    """A guest whose purchase was also voided is owed its price only once, but may have spent both."""
    for guest in festival.truth.guests:
        for sale in list(guest.deals):
            is_voided = any(not void.is_cancelled for void in sale.voids)
            for refund in sale.refunds if is_voided else ():
                festival.truth.retract(guest, refund.place, refund.cents, refund.knew)
                refund.cents = 0
