"""What staff does at the tap machine: rules 5, 6, 8 and 9 of `tap.py`."""

from __future__ import annotations

from dataclasses import replace

from mesh.core.kinds import Operation
from mesh.entries.transaction import CREDITS
from reader.orders.intent import Basket, Intent, next_basket
from reader.tap import events, phases, state
from reader.tap.split_payment import (
    acknowledge_sale,
    cancel_partial_order,
    complete_sale,
    remind_of_unseen_sale,
    wait_for_terminal,
)


def handle_staff_event(
    machine: state.TapState,
    event: events.Arm
    | events.Cancel
    | events.VoidLast
    | events.Served
    | events.NotServed
    | events.InvalidCommand
    | events.OrderTimedOut,
    around: state.TapContext,
) -> state.Transition:
    if isinstance(machine.phase, phases.AwaitingTerminal) and isinstance(event, events.Cancel):
        # It may have charged the card by now.
        machine = replace(machine, phase=phases.ConfirmingCharge(machine.phase.basket, machine.phase.request))
    if isinstance(machine.phase, phases.AwaitingTerminal | phases.ConfirmingCharge):
        return wait_for_terminal(machine)
    if (told := remind_of_unseen_sale(machine)) is not None and not isinstance(event, events.OrderTimedOut):
        return acknowledge_sale(machine) if isinstance(event, events.Served) else told
    if machine.partial is not None and isinstance(event, events.Arm | events.VoidLast | events.InvalidCommand):
        return machine, (
            events.Show(state.order_notice(events.TapNotice.FINISH_FIRST, next_basket(machine.partial.order))),
        )
    match event:
        case events.Arm(basket=basket):
            return _arm(machine, basket, around)
        case events.Cancel():
            return _cancel(machine, around)
        case events.VoidLast(tap_id=tap_id):
            return _void_last(machine, tap_id, around)
        case events.Served() | events.NotServed():
            return _on_confirmation(machine, event, around)
        case events.InvalidCommand(reason=why):
            return _disarm(machine), (events.Show(events.CommandRejected(why, _previous_order(machine))),)
        case events.OrderTimedOut():
            is_over = isinstance(machine.phase, phases.Armed) and machine.partial is None
            rests = (replace(machine, phase=state.idle_phase(machine, around)), ())
            return _end_order(machine, events.TapNotice.WAITED_TOO_LONG) if is_over else rests


def _previous_order(machine: state.TapState) -> events.PreviousOrder:
    """What is to be said of the order that staff dealt with until now (rule 9)."""
    match machine.phase:
        case phases.Armed(basket=basket):
            return events.PreviousOrder(basket, _torn_tap_of(machine, basket))
        case phases.Unfinished(intent=intent):
            return events.PreviousOrder(None, intent)
        case phases.ConfirmingServed(intent=intent, armed=armed):
            return events.PreviousOrder(armed, intent)
        case _:
            return events.NO_PREVIOUS_ORDER


def _torn_tap_of(machine: state.TapState, basket: Basket) -> Intent | None:
    """The same order, rung up before: a wristband may show that."""
    same = (one.intent for one in machine.open_intents if not one.committed and basket.is_same_order(one.intent))
    return next(same, None)


def _disarm(machine: state.TapState) -> state.TapState:
    match machine.phase:
        case phases.Armed() | phases.Idle() if machine.partial is None:
            return replace(machine, phase=phases.Idle())
        case phases.ConfirmingServed() as asking:
            return replace(machine, phase=replace(asking, armed=None))
        case _:
            return machine


def _arm(machine: state.TapState, basket: Basket, around: state.TapContext) -> state.Transition:
    if isinstance(machine.phase, phases.ConfirmingServed):
        return machine, (events.Show(state.order_notice(events.TapNotice.ASK_SERVED, machine.phase.intent)),)
    if basket.order is not None and basket.order.is_settled:
        return complete_sale(machine, basket.order)  # Nothing is due: a cup for a cup, a gift.
    before = _previous_order(machine)
    waits = phases.Armed(basket, around.now_us, before)
    return replace(machine, phase=waits), (events.Show(state.armed_notice(basket, before)),)


def _end_order(machine: state.TapState, notice: events.TapNotice) -> state.Transition:
    """The order that waits does so no more; nothing of it was ever written."""
    assert isinstance(machine.phase, phases.Armed)
    basket = machine.phase.basket
    before = events.PreviousOrder(unfinished=_torn_tap_of(machine, basket))
    return replace(machine, phase=phases.Idle()), (events.Show(state.order_notice(notice, basket, before)),)


def _cancel(machine: state.TapState, around: state.TapContext) -> state.Transition:
    match machine.phase:
        case phases.Armed() | phases.Idle() if machine.partial is not None:
            return cancel_partial_order(machine, around)
        case phases.Idle(unpaid=Basket() as basket):
            return replace(machine, phase=phases.Idle()), (
                events.Show(state.order_notice(events.TapNotice.CANCELLED, basket)),
            )
        case phases.Armed():
            return _end_order(machine, events.TapNotice.CANCELLED)
        case phases.Unfinished(intent=intent) if intent.operation in CREDITS:
            # A sale that is cancelled too early costs nobody anything. Here the wristband may show money that nobody
            # would have paid for: what it says when it is back counts (rules 3 and 6), and others are served meanwhile.
            return replace(machine, phase=state.idle_phase(machine, around)), (
                events.Show(state.order_notice(events.TapNotice.NOT_WITHOUT_WRISTBAND, intent)),
            )
        case phases.Unfinished(intent=intent):
            return state.abort(machine, phases.Aborting(intent, phases.AbortReason.CANCELLED))
        case phases.ConfirmingServed(intent=intent, armed=armed):
            return state.abort(machine, phases.Aborting(intent, phases.AbortReason.NOT_SERVED, armed))
        case _:
            return machine, (events.Show(events.Amber(events.TapNotice.NOTHING_TO_CANCEL)),)


def _void_last(machine: state.TapState, tap_id: bytes, around: state.TapContext) -> state.Transition:
    """Rule 8. What waits or is unfinished is the last order too, and no sale yet: it is cancelled, not taken back."""
    match machine.phase:
        case phases.Unfinished(intent=intent):
            return machine, (events.Show(state.order_notice(events.TapNotice.HOLD_AGAIN, intent)),)
        case phases.ConfirmingServed(intent=intent):
            return machine, (events.Show(state.order_notice(events.TapNotice.ASK_SERVED, intent)),)
        case phases.Armed(basket=basket) if basket.operation is Operation.VOID or basket.refund_method is not None:
            return machine, (events.Show(state.armed_notice(basket, usual=events.TapNotice.VOID_ARMED)),)
        case phases.Armed():
            return _end_order(machine, events.TapNotice.CANCELLED)
        case _:
            pass
    sale = machine.last_sale
    if sale is None:
        return machine, (events.Show(events.Amber(events.TapNotice.NOTHING_TO_VOID)),)
    basket = next_basket(sale.refund(tap_id))
    after = replace(machine, phase=phases.Armed(basket, around.now_us))
    known: list[events.Effect] = []
    paid = {part.reference for part in sale.payments}
    for one in machine.open_intents:
        if one.intent.tap_id in paid:
            # Whoever takes it back has seen that it was paid.
            after, dropped = state.close_intent(after, one.intent, basket, around)
            known += dropped
    return after, (*known, events.Show(state.armed_notice(basket, usual=events.TapNotice.VOID_ARMED)))


def _on_confirmation(
    machine: state.TapState, answer: events.Served | events.NotServed, around: state.TapContext
) -> state.Transition:
    if isinstance(machine.phase, phases.ConfirmingServed):
        asked = machine.phase
        if isinstance(answer, events.Served):
            return state.commit(machine, asked.intent, around.now_us, asked.armed)
        return state.abort(machine, phases.Aborting(asked.intent, phases.AbortReason.NOT_SERVED, asked.armed))
    paid = [one.intent for one in machine.open_intents if one.committed]
    if isinstance(answer, events.NotServed) or not paid:
        return _disarm(machine), (
            events.Show(events.Amber(events.TapNotice.NOTHING_TO_ANSWER, previous=_previous_order(machine))),
        )
    told: list[events.Effect] = []
    for intent in paid:
        told += [events.DropIntent(intent.tap_id), events.Show(state.order_notice(events.TapNotice.PAID_SEEN, intent))]
    after = replace(machine, open_intents=tuple(one for one in machine.open_intents if not one.committed))
    return after, (*told, *remind_if_armed(after))


def remind_if_armed(machine: state.TapState) -> tuple[events.Effect, ...]:
    """Something else has ended: say what waits all the same."""
    if not isinstance(machine.phase, phases.Armed):
        return ()
    return (events.Show(state.order_notice(events.TapNotice.STILL_ARMED, machine.phase.basket)),)
