"""A guest misses a top-up whose payment staff have kept, and a till makes up for it."""

from mesh.core.kinds import Operation
from mesh.payments.entries.adjustment import CreditReason
from reader.tap.commands import NewOrder
from tests.simulators.people.money.festival import Festival, action
from tests.simulators.people.money.guests import place_order
from tests.simulators.people.money.steps import Step, pick


@action
def make_good(festival: Festival, step: Step) -> None:
    """Staff enter a credit without receipt for all, half or more of it.

    At a till that has not heard of the top-up, that is a gift like any other.
    """
    kept = (deal for deal in festival.person(step).guest.deals if deal in festival.counters.kept)
    torn = next((deal for deal in kept if deal.moment is None and deal not in festival.counters.credited), None)
    if torn is not None:
        cents = pick((torn.amount, torn.amount // 2, torn.amount + 1_00), step.choice)
        place_order(festival, festival.till(step), step, NewOrder(Operation.REFUND, cents, reason=CreditReason.OTHER))
