"""Cash drawers: floats, counts, and what staff get wrong about them."""

from typing import Final

from mesh.core.kinds import Kind, Lane, Operation
from mesh.device.own_logs import EntryDraft
from mesh.payments.entries.till import TillAction, TillBody
from mesh.payments.views.night.drawers import drawer_shifts
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.night.registers import read_registers
from mesh.payments.views.night.scope import NightIndex
from mesh.payments.views.register.day import business_days
from reader.tap.commands import NewOrder
from reader.tap.events import Green, Served
from tests.simulators.people.money.festival import Assertion, Festival, action
from tests.simulators.people.money.guests import chip_for_credit
from tests.simulators.people.money.steps import Mishap, Step, pick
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
        festival.counters.rung_up_at_float[till.name] = _stated_cash(festival, till)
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
    _check_kept_cash(festival, till, counted)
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


def _stated_cash(festival: Festival, till: Station) -> int:
    """Return the cash that staff have rung up or have said they kept, less what the till told them to return."""
    deals = festival.truth.deals_at(till.name)
    return sum(deal.cash for deal in deals if deal.moment or deal in festival.counters.kept)


def _check_kept_cash(festival: Festival, till: Station, counted: int) -> None:
    """The night report holds each shift to its own answers, whether they were true, and whenever their taps end."""
    is_over = till.views.closes.last_night() is not None  # A manager may have rejected the top-up.
    if is_over or till not in festival.open_drawers or all(deal.place != till.name for deal in festival.counters.kept):
        return
    holdings, index, serial = till.as_holdings(), NightIndex(find_nights(till.views)), till.certificate.serial
    *_, shift = drawer_shifts(holdings, read_registers(holdings, {}, index, serial)[serial], index)
    true = counted - _FLOAT - _stated_cash(festival, till) + festival.counters.rung_up_at_float[till.name]
    if (reported := shift.drawer.difference_minor) is not None:
        message = f"the shift at {till.name} is {euros(true)} over, and the night report says {euros(reported)}"
        festival.require(reported == true, Assertion.DIFFERENCE_NAMED, message)


@action
def answer_falsely(festival: Festival, step: Step) -> None:
    """A cashier takes nothing for a friend's top-up, has it torn, and answers "kept". The cashier then owes it."""
    person, counters = festival.person(step), festival.counters
    order, mishap = NewOrder(Operation.TOP_UP, step.amount), Mishap(pick(("bc", "dc", "ac"), step.choice))
    earlier = set(counters.kept)
    counters.order(festival.till(step), person, chip_for_credit(festival, person), order, mishap, answer=Served())
    for deal in counters.kept - earlier:
        deal.shortage = deal.amount
        festival.story.append("  The cashier has taken nothing")


def settle_false_answers(festival: Festival) -> None:
    """A false answer that the closing has rejected gave the friend nothing, and so its cashier owes nothing."""
    missing = {device.name for device in festival.missing}
    for deal in festival.counters.kept - festival.counters.credited:
        if deal.shortage and deal.moment is None and deal.place not in missing:
            deal.cents = deal.shortage = 0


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
