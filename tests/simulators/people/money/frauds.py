"""Guests and traders who try to profit from the closing's defaults.

A dishonest guest has an accomplice use a wristband, or its copy. Most other frauds need no action of their own,
because the logs cannot tell them from bad luck: any thief may be the guest, and any lost or stolen register may be
with its trader. `Assertion.FRAUD_UNREWARDED` assumes so in every history.
"""

from copy import replace

from mesh.core.kinds import Kind, Lane, Operation
from mesh.payments.entries.end import UnfinishedTap, end_bodies
from reader.tap.commands import NewOrder
from reader.tap.events import NotServed
from tests.simulators.people.money.excuses import Excuse, Margin
from tests.simulators.people.money.festival import Assertion, Festival, action
from tests.simulators.people.money.guests import chip_for_credit, copy
from tests.simulators.people.money.steps import Mishap, Step, pick
from tests.simulators.people.money.tolerance import Tolerance
from tests.simulators.people.truth import Flow, Guest, euros, total


@action
def pay_once(festival: Festival, step: Step) -> None:
    """Pull the wristband away from a top-up, keep the cash, and pay at the next till. Staff say so."""
    person = festival.person(step)
    counters = festival.counters
    chip = chip_for_credit(festival, person)
    order = NewOrder(Operation.TOP_UP, step.amount)
    till = festival.till(step)
    if counters.has_torn_tap(till, chip):
        return
    counters.order(till, person, chip, order, Mishap(pick(("bc", "dc"), step.choice)), answer=NotServed())
    counters.order(festival.till(replace(step, device=step.device + 1)), person, chip, order)


@action
def top_up_for_free(festival: Festival, step: Step) -> None:
    """Top up one's own wristband at a stolen till."""
    person = festival.person(step)
    stolen = [device for device, safe in festival.missing.items() if safe and device.is_till]
    if not stolen or not person.chips or festival.counters.has_torn_tap(stolen[0], person.chips[-1]):
        return
    before = len(person.guest.deals)
    festival.counters.order(stolen[0], person, person.chips[-1], NewOrder(Operation.TOP_UP, step.amount))
    for deal in person.guest.deals[before:]:
        deal.flow = Flow.FORGERY
        deal.cents = deal.cash = 0


@action
def invent_torn_return(festival: Festival, step: Step) -> None:
    """A trader's reader lists an interrupted return of cups for a friend's wristband, which it never read."""
    reader = festival.reader(step)
    for band in festival.person(step).wristbands[-1:]:
        tap = UnfinishedTap(festival.counters.nonce(), Operation.REFUND, step.amount, festival.counters.cards[band])
        reader.publish(Kind.END, *(body.encode() for body in end_bodies(reader.head(Lane.MONEY), [tap])))
        festival.story.append(f"{reader.name} invents a torn return of {euros(step.amount)} for {band.name}")


@action
def hand_over(festival: Festival, step: Step) -> None:
    """Give the wristband to an accomplice, in order to report it lost."""
    if (person := festival.people[step.guest, ""]).chips:
        festival.people[step.guest, "accomplice"].chips.append(chip := person.chips.pop())
        festival.story.append(f"{person.name} gives {chip.name} to an accomplice")


@action
def share_copy(festival: Festival, step: Step) -> None:
    copy(festival, step, role="accomplice")


@action
def claim_every_number(festival: Festival, step: Step) -> None:
    """At the closing, the guest also claims with the wristbands that were replaced."""
    festival.person(step).guest.claims_replaced = True


def check_rewards(festival: Festival, tolerance: Tolerance) -> None:
    """Suppose that each thief is the guest. The closing must pay no more than what is left after both have spent."""
    if not festival.is_hurried:
        return
    for guest in festival.truth.guests:
        transfers = [deal for deal in guest.of(Flow.BANK) if deal.begun > festival.closing_began]
        left = guest.promised + guest.borne_for_tills + total(deal for deal in guest.deals if deal not in transfers)
        due = left + guest.reimbursable(festival.venue.layout.copy_cap)  # That was a person's decision, and no default.
        received, excused = -total(transfers), _excused_gains(tolerance, guest)
        message = f"the closing paid {euros(received)} to {guest.name}, of {euros(due)}"
        if received > due + excused.bounds.high:  # The old wristband is paid even if the guest is in debt.
            message += f" and at most {euros(excused.bounds.high)} more"
            due, excused = 0, tolerance.for_replaced(guest)
        if received:
            festival.require_at_most(received - due, excused, Assertion.FRAUD_UNREWARDED, guest.name, message)


def _excused_gains(tolerance: Tolerance, guest: Guest) -> Margin:
    # A person has said that these were a finder's, so that no default decided.
    disputed = (deal for deal in guest.deals if deal.is_disputed and deal.wristband and deal.wristband.is_replaced)
    return (
        tolerance.for_gains(guest)
        + Excuse.BENEFIT_OF_THE_DOUBT.up_to(-total(deal for deal in disputed if deal.wristband.is_disputed))
        + Excuse.UNFORESEEABLE.up_to(guest.overdrawn_by_friends(guest.deals))
    )
