"""What staff does at the tap machine: rules 5, 6, 8 and 9 of `tap.py`."""

from __future__ import annotations

from dataclasses import replace

from mesh.core.kinds import Operation
from mesh.entries.transaction import CREDITS
from reader.orders.intent import Basket, Intent, next_part
from reader.tap.events import (
    NOTHING_BEFORE,
    Amber,
    Arm,
    Before,
    Cancel,
    DropIntent,
    Effect,
    Misunderstood,
    Notice,
    NotServed,
    Refused,
    Served,
    Show,
    VoidLast,
    WaitedTooLong,
)
from reader.tap.phases import Aborting, Armed, Asking, AskingTerminal, AtTerminal, Idle, Unfinished, Why
from reader.tap.split_payment import give_up, seen, sell, until_terminal_answers, was_sold
from reader.tap.state import Around, Machine, Step, abort, amber, armed, at_rest, commit, end


def staff_does(
    machine: Machine,
    event: Arm | Cancel | VoidLast | Served | NotServed | Misunderstood | WaitedTooLong,
    around: Around,
) -> Step:
    if isinstance(machine.phase, AtTerminal) and isinstance(event, Cancel):
        # It may have charged the card by now.
        machine = replace(machine, phase=AskingTerminal(machine.phase.basket, machine.phase.request))
    if isinstance(machine.phase, AtTerminal | AskingTerminal):
        return until_terminal_answers(machine)
    if (told := was_sold(machine)) is not None and not isinstance(event, WaitedTooLong):
        return seen(machine) if isinstance(event, Served) else told
    if machine.half is not None and isinstance(event, Arm | VoidLast | Misunderstood):
        return machine, (Show(amber(Notice.FINISH_FIRST, next_part(machine.half.rung))),)
    match event:
        case Arm(basket=basket):
            return _arm(machine, basket, around)
        case Cancel():
            return _cancel(machine, around)
        case VoidLast(tap_id=tap_id):
            return _void_last(machine, tap_id, around)
        case Served() | NotServed():
            return _answer(machine, event, around)
        case Misunderstood(why=why):
            return _without_order(machine), (Show(Refused(why, _before(machine))),)
        case WaitedTooLong():
            is_over = isinstance(machine.phase, Armed) and machine.half is None
            rests = (replace(machine, phase=at_rest(machine, around)), ())
            return order_over(machine, Notice.WAITED_TOO_LONG) if is_over else rests


def _before(machine: Machine) -> Before:
    """What is to be said of the order that staff dealt with until now (rule 9)."""
    match machine.phase:
        case Armed(basket=basket):
            return Before(basket, _begun(machine, basket))
        case Unfinished(intent=intent):
            return Before(None, intent)
        case Asking(intent=intent, armed=armed):
            return Before(armed, intent)
        case _:
            return NOTHING_BEFORE


def _begun(machine: Machine, basket: Basket) -> Intent | None:
    """The same order, rung up before: a wristband may show that."""
    same = (one.intent for one in machine.open if not one.committed and basket.same_order(one.intent))
    return next(same, None)


def _without_order(machine: Machine) -> Machine:
    match machine.phase:
        case Armed() | Idle() if machine.half is None:
            return replace(machine, phase=Idle())
        case Asking() as asking:
            return replace(machine, phase=replace(asking, armed=None))
        case _:
            return machine


def _arm(machine: Machine, basket: Basket, around: Around) -> Step:
    if isinstance(machine.phase, Asking):
        return machine, (Show(amber(Notice.ASK_SERVED, machine.phase.intent)),)
    if basket.rung is not None and basket.rung.is_settled:
        return sell(machine, basket.rung)  # Nothing is due: a cup for a cup, a gift.
    before = _before(machine)
    waits = Armed(basket, around.now_us, before)
    return replace(machine, phase=waits), (Show(armed(basket, before)),)


def order_over(machine: Machine, notice: Notice) -> Step:
    """The order that waits does so no more; nothing of it was ever written."""
    assert isinstance(machine.phase, Armed)
    basket = machine.phase.basket
    before = Before(unfinished=_begun(machine, basket))
    return replace(machine, phase=Idle()), (Show(amber(notice, basket, before)),)


def _cancel(machine: Machine, around: Around) -> Step:
    match machine.phase:
        case Armed() | Idle() if machine.half is not None:
            return give_up(machine, around)
        case Idle(unpaid=Basket() as basket):
            return replace(machine, phase=Idle()), (Show(amber(Notice.CANCELLED, basket)),)
        case Armed():
            return order_over(machine, Notice.CANCELLED)
        case Unfinished(intent=intent) if intent.operation in CREDITS:
            # A sale that is cancelled too early costs nobody anything. Here the wristband may show money that nobody
            # would have paid for: what it says when it is back counts (rules 3 and 6), and others are served meanwhile.
            return replace(machine, phase=at_rest(machine, around)), (
                Show(amber(Notice.NOT_WITHOUT_WRISTBAND, intent)),
            )
        case Unfinished(intent=intent):
            return abort(machine, Aborting(intent, Why.CANCELLED))
        case Asking(intent=intent, armed=armed):
            return abort(machine, Aborting(intent, Why.NOT_SERVED, armed))
        case _:
            return machine, (Show(Amber(Notice.NOTHING_TO_CANCEL)),)


def _void_last(machine: Machine, tap_id: bytes, around: Around) -> Step:
    """Rule 8. What waits or is unfinished is the last order too, and no sale yet: it is cancelled, not taken back."""
    match machine.phase:
        case Unfinished(intent=intent):
            return machine, (Show(amber(Notice.HOLD_AGAIN, intent)),)
        case Asking(intent=intent):
            return machine, (Show(amber(Notice.ASK_SERVED, intent)),)
        case Armed(basket=basket) if basket.operation is Operation.VOID or basket.only is not None:
            return machine, (Show(armed(basket, usual=Notice.VOID_ARMED)),)
        case Armed():
            return order_over(machine, Notice.CANCELLED)
        case _:
            pass
    sale = machine.last_sale
    if sale is None:
        return machine, (Show(Amber(Notice.NOTHING_TO_VOID)),)
    basket = next_part(sale.taken_back(tap_id))
    after = replace(machine, phase=Armed(basket, around.now_us))
    known: list[Effect] = []
    paid = {part.reference for part in sale.paid}
    for one in machine.open:
        if one.intent.tap_id in paid:
            # Whoever takes it back has seen that it was paid.
            after, dropped = end(after, one.intent, basket, around)
            known += dropped
    return after, (*known, Show(armed(basket, usual=Notice.VOID_ARMED)))


def _answer(machine: Machine, answer: Served | NotServed, around: Around) -> Step:
    if isinstance(machine.phase, Asking):
        asked = machine.phase
        if isinstance(answer, Served):
            return commit(machine, asked.intent, around.now_us, asked.armed)
        return abort(machine, Aborting(asked.intent, Why.NOT_SERVED, asked.armed))
    paid = [one.intent for one in machine.open if one.committed]
    if isinstance(answer, NotServed) or not paid:
        return _without_order(machine), (Show(Amber(Notice.NOTHING_TO_ANSWER, before=_before(machine))),)
    told: list[Effect] = []
    for intent in paid:
        told += [DropIntent(intent.tap_id), Show(amber(Notice.PAID_SEEN, intent))]
    after = replace(machine, open=tuple(one for one in machine.open if not one.committed))
    return after, (*told, *still_armed(after))


def still_armed(machine: Machine) -> tuple[Effect, ...]:
    """Something else has ended: say what waits all the same."""
    if not isinstance(machine.phase, Armed):
        return ()
    return (Show(amber(Notice.STILL_ARMED, machine.phase.basket)),)
