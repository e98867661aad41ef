"""Cash drawers: floats, counts, and what staff get wrong about them."""

from __future__ import annotations

from typing import Final

from mesh.core.kinds import Kind, Lane, Operation
from mesh.device.own_logs import EntryDraft
from mesh.payments.entries.till import TillAction, TillBody
from mesh.payments.views.register.day import business_days
from reader.tap.commands import NewOrder
from reader.tap.events import Green
from tests.simulators.people.money.festival import Assertion, Festival, action
from tests.simulators.people.money.guests import chip_for_credit
from tests.simulators.people.money.steps import Step
from tests.simulators.people.station import Station
from tests.simulators.people.truth import Flow, euros

_FLOAT: Final = 100_00
_NO_CASHIER: Final = 0


def _record(till: Station, body: TillBody) -> None:
    till.append_all([EntryDraft(Lane.MONEY, Kind.TILL, body.encode())])


@action
def enter_float(festival: Festival, step: Step) -> None:
    """Fetch the usual float from the safe, and enter that amount, whatever is in the drawer already."""
    till = festival.till(step)
    if till not in festival.open_drawers:
        festival.open_drawers.add(till)
        festival.truth.from_safe[till.name] += _FLOAT
        _record(till, TillBody(TillAction.FLOAT, _NO_CASHIER, _FLOAT))
        festival.story.append(f"{till.name} enters a float of {euros(_FLOAT)}")


@action
def count_drawer(festival: Festival, step: Step) -> None:
    """Count correctly. With an odd choice, the cash then goes to the safe, of which the register learns nothing."""
    till = festival.till(step)
    truth = festival.truth
    if truth.in_drawer(till.name) < 0:  # Staff have fetched cash for the payouts.
        truth.from_safe[till.name] -= truth.in_drawer(till.name)
    counted = truth.in_drawer(till.name)
    *_, (day, _) = business_days(reversed(list(till.own_entries())))
    _record(till, day.closing_entry(counted, _NO_CASHIER))
    _check_cashier(festival, till, counted)
    festival.open_drawers.discard(till)
    festival.story.append(f"{till.name} counts {euros(counted)}, and expects {euros(day.expected_minor)}")
    if step.choice % 2:
        truth.from_safe[till.name] -= counted
        festival.story.append("  The cash goes to the safe")


def _check_cashier(festival: Festival, till: Station, counted: int) -> None:
    """Nobody is short or over who stated no float, or who has the float and everything that the shift rang up."""
    rung_up = sum(deal.cash for deal in festival.truth.deals_at(till.name) if deal.moment)
    in_shift = rung_up - festival.rung_up_at_count.get(till.name, 0)
    festival.rung_up_at_count[till.name] = rung_up
    if till not in festival.open_drawers or counted == _FLOAT + in_shift:
        *_, (day, _), _ = business_days(reversed(list(till.own_entries())))
        message = f"the Z report of {till.name} blames its cashier for {euros(day.difference_minor or 0)}"
        festival.require(not day.difference_minor, Assertion.DIFFERENCE_NAMED, message)


@action
def enter_card_as_cash(festival: Festival, step: Step) -> None:
    """The guest pays a top-up at the card terminal, and staff leave the register at its default."""
    person = festival.person(step)
    order = NewOrder(Operation.TOP_UP, step.amount)
    screen = festival.counters.order(festival.till(step), person, chip_for_credit(festival, person), order)
    if isinstance(screen, Green):
        festival.counters.deals[screen.intent.tap_id].is_by_card = True
        festival.story.append("  The guest has paid by card")


@action
def pocket_cash(festival: Festival, step: Step) -> None:
    till = festival.till(step)
    truth = festival.truth
    if truth.in_drawer(till.name) >= step.amount:
        truth.add(truth.passers_by, Flow.SHORTAGE, till.name, 0).shortage = step.amount
        festival.story.append(f"A cashier pockets {euros(step.amount)} at {till.name}")
