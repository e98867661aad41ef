"""Guests who try to profit from the closing's defaults.

Most frauds need no action of their own, because the logs cannot tell them from bad luck: any thief may be the guest,
and any lost or stolen register may be with its trader. `Assertion.FRAUD_UNREWARDED` assumes so in every history.
"""

from __future__ import annotations

from dataclasses import replace

from mesh.core.kinds import Operation
from reader.tap.commands import NewOrder
from tests.simulators.people.money.festival import Festival, action
from tests.simulators.people.money.guests import chip_for_credit
from tests.simulators.people.money.steps import Mishap, Step, pick


@action
def pay_once(festival: Festival, step: Step) -> None:
    """Pull the wristband away from a top-up, keep the cash, and have it entered again at the next till."""
    person = festival.person(step)
    counters = festival.counters
    chip = chip_for_credit(festival, person)
    order = NewOrder(Operation.TOP_UP, step.amount)
    till = festival.till(step)
    if counters.has_torn_tap(till, chip):
        return
    before = len(person.guest.deals)
    counters.order(till, person, chip, order, Mishap(pick(("bc", "dc"), step.choice)))
    torn = [deal for deal in person.guest.deals[before:] if deal.moment is None]
    before = len(person.guest.deals)
    counters.order(festival.till(replace(step, device=step.device + 1)), person, chip, order)
    if person.guest.deals[before:]:
        for deal in torn:
            deal.cents = 0
            festival.story.append("  The guest has paid only once")


@action
def claim_every_number(festival: Festival, step: Step) -> None:
    """At the closing, the guest also claims with the wristbands that were replaced."""
    festival.person(step).guest.claims_replaced = True
