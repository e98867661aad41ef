"""Transitions for staff commands and timeouts: rules 5, 6, 8 and 9 of :mod:`reader.tap.machine`."""

from mesh.core.kinds import Operation
from mesh.messages import _
from mesh.payments.entries.transaction import CREDITS
from mesh.values import replace
from reader.orders.intent import Basket, Intent, next_basket
from reader.orders.order_id import order_id_of
from reader.payments.refunds import plan_refund
from reader.payments.top_ups import CASH_OR_CARD
from reader.tap import cancellation, events, payment_flow, phases, spent_vouchers, torn_credits
from reader.tap.events import Amber, PreviousOrder, Show, TapNotice
from reader.tap.phases import Aborting, AbortReason, Armed, ConfirmingServed, Idle, Unfinished
from reader.tap.state import (
    TapContext,
    TapState,
    Transition,
    abort,
    armed_notice,
    close_intent,
    commit,
    idle_phase,
    notify,
    order_notice,
    remind_of_partial_order,
)


def handle_staff_event(state: TapState, event: events.StaffEvent, context: TapContext) -> Transition:
    if isinstance(state.phase, phases.AwaitingTerminal) and isinstance(event, events.Cancel):
        # The terminal may already have charged the card.
        state = replace(state, phase=phases.ConfirmingCharge(state.phase.basket, state.phase.request))
    if isinstance(state.phase, phases.AwaitingTerminal | phases.ConfirmingCharge):
        return payment_flow.wait_for_terminal(state)
    reminder = payment_flow.remind_of_unseen_sale(state)
    if reminder is not None and not isinstance(event, events.OrderTimedOut):
        return payment_flow.acknowledge_sale(state) if isinstance(event, events.Served) else reminder
    if state.partial is not None and isinstance(event, events.Arm | events.VoidLast | events.InvalidCommand):
        return remind_of_partial_order(state, TapNotice.FINISH_FIRST)
    match event:
        case events.Arm(basket=basket, amends=amends):
            return _arm(state, basket.with_cash_increment(context.cash_increment), amends, context)
        case events.Cancel():
            return _cancel(state, event, context)
        case events.VoidLast():
            return _void_last(state, event, context)
        case events.Served() | events.NotServed():
            return _on_confirmation(state, event, context)
        case events.InvalidCommand(reason=reason):
            return _disarm(state), (Show(events.CommandRejected(reason, _previous_order(state))),)
        case events.OrderTimedOut():
            if isinstance(state.phase, Armed) and state.partial is None:
                return _end_order(state, TapNotice.WAITED_TOO_LONG)
            idle = replace(state, phase=idle_phase(state, context))
            is_top_up = isinstance(state.phase, Armed) and state.phase.basket.is_paid_by_card
            return remind_of_partial_order(idle) if is_top_up else (idle, ())


def _previous_order(state: TapState) -> PreviousOrder:
    """Describe the order that a new command displaces (rule 9)."""
    match state.phase:
        case Armed(basket=basket):
            return PreviousOrder(_whole_order(basket), _torn_tap_of(state, basket))
        case Unfinished(intent=intent):
            return PreviousOrder(None, intent)
        case ConfirmingServed(intent=intent, armed=armed):
            return PreviousOrder(armed, intent)
        case _:
            return events.NO_PREVIOUS_ORDER


def _whole_order(basket: Basket) -> Basket:
    """Widen the first part of a split payment or refund to its order, for a notice that the order has ended."""
    if basket.order is None or basket.order.payments:
        return basket
    return replace(basket, amount_minor=abs(basket.order.total_minor))


def _torn_tap_of(state: TapState, basket: Basket) -> Intent | None:
    """Find an earlier, torn attempt at the same order, which may have reached a wristband."""
    return next(filter(basket.is_same_order, state.torn_intents), None)


def _disarm(state: TapState) -> TapState:
    match state.phase:
        case Armed() | Idle() if state.partial is None:
            return replace(state, phase=Idle())
        case ConfirmingServed() as asking:
            return replace(state, phase=replace(asking, armed=None))
        case _:
            return state


def _is_unpaid(state: TapState, order_id: bytes) -> bool:
    """Return True if this order awaits its payment, and no attempt at it may have reached a wristband."""
    match state.phase:
        case Armed(basket=basket) | Idle(unpaid=Basket() as basket):
            return order_id_of(basket) == order_id and _torn_tap_of(state, basket) is None
        case _:
            return False


def _arm(state: TapState, basket: Basket, amends: bytes, context: TapContext) -> Transition:
    if amends and not _is_unpaid(state, amends):
        return state, ()  # The guest was quicker, and would pay for the first items twice.
    if isinstance(state.phase, ConfirmingServed):
        return notify(state, TapNotice.ASK_SERVED, state.phase.intent)
    if question := torn_credits.insist_on_answer(state, basket):
        return question
    if refusal := torn_credits.refuse_second_payment(state, basket, _previous_order(state)):
        return refusal
    if basket.order is not None and basket.order.is_settled:
        return payment_flow.complete_sale(state, basket.order)  # Nothing is due, as for a gift or a cup exchange.
    previous = events.NO_PREVIOUS_ORDER if amends else _previous_order(state)
    if basket.asks_method:
        return replace(state, phase=Idle(basket, context.now_us)), (Show(order_notice(CASH_OR_CARD, basket, previous)),)
    armed = Armed(basket, context.now_us, previous)
    return replace(state, phase=armed), (Show(armed_notice(basket, previous)),)


def _end_order(state: TapState, notice: TapNotice) -> Transition:
    """Disarm an order for which nothing was written."""
    assert isinstance(state.phase, Armed)
    basket = state.phase.basket
    if basket.served:
        notice = TapNotice.QUEUE_ENDED
    previous = PreviousOrder(unfinished=_torn_tap_of(state, basket))
    return replace(state, phase=Idle()), (Show(order_notice(notice, _whole_order(basket), previous)),)


def _cancel(state: TapState, cancel: events.Cancel, context: TapContext) -> Transition:
    match state.phase:
        case Armed() | Idle() if state.partial is not None and cancel.abandons_refund:
            return cancellation.abandon_refund(state, context)
        case Armed() | Idle() if state.partial is not None:
            return cancellation.cancel_partial_order(state, context)
        case Idle(unpaid=Basket() as basket):
            return notify(replace(state, phase=Idle()), TapNotice.CANCELLED, _whole_order(basket))
        case Armed():
            return _end_order(state, TapNotice.CANCELLED)
        case Unfinished(intent=intent) if intent.operation in CREDITS:
            return torn_credits.cancel_torn_credit(state, intent, context)
        case Unfinished(intent=intent):
            return abort(state, Aborting(intent, AbortReason.CANCELLED))
        case ConfirmingServed(intent=intent, armed=armed):
            return abort(state, Aborting(intent, AbortReason.NOT_SERVED, armed))
        case _:
            return state, (Show(Amber(TapNotice.NOTHING_TO_CANCEL)),)


def _void_last(state: TapState, void: events.VoidLast, context: TapContext) -> Transition:
    """Arm a refund of the last sale (rule 8). If an order is still armed, cancel that order instead."""
    match state.phase:
        case Unfinished(intent=intent):
            return notify(state, TapNotice.HOLD_AGAIN, intent)
        case ConfirmingServed(intent=intent):
            return notify(state, TapNotice.ASK_SERVED, intent)
        case Armed(basket=basket) if basket.operation is Operation.VOID or basket.is_refund or basket.corrects:
            return state, (Show(armed_notice(basket, default=TapNotice.VOID_ARMED)),)
        case Armed():
            return _end_order(state, TapNotice.CANCELLED)
        case _:
            pass
    if question := torn_credits.insist_on_answer(state):
        return question
    sale = state.last_sale
    if sale is None:
        return state, (Show(Amber(TapNotice.NOTHING_TO_VOID)),)
    if void.authorised not in {None, sale.nonce}:
        reason = _("the last sale has just changed: check it, and try again. Nothing was changed")
        return state, (Show(events.CommandRejected(reason, events.NO_PREVIOUS_ORDER)),)
    refund = plan_refund(sale, void.tap_id, cashier=void.cashier, begun_ms=void.begun_ms)
    refund = replace(refund, supervisor=void.supervisor)
    if refund.is_settled:
        return payment_flow.complete_sale(state, refund)
    basket = next_basket(refund).with_cash_increment(context.cash_increment)
    if refusal := torn_credits.refuse_second_payment(state, basket, _previous_order(state)):
        return refusal
    after = replace(state, phase=Armed(basket, context.now_us))
    effects: list[events.Effect] = []
    tap_ids = {part.reference for part in sale.payments}
    for opened in state.open_intents:
        if opened.intent.tap_id in tap_ids:
            # Voiding a sale acknowledges that it was paid.
            after, dropped = close_intent(after, opened.intent, basket, context)
            effects += dropped
    return after, (*effects, Show(armed_notice(basket, default=TapNotice.VOID_ARMED)))


def _on_confirmation(state: TapState, answer: events.Served | events.NotServed, context: TapContext) -> Transition:
    if isinstance(state.phase, ConfirmingServed):
        phase = state.phase
        if isinstance(answer, events.Served):
            return commit(
                state, spent_vouchers.without_spent_vouchers(phase.intent, context), context.now_us, phase.armed
            )
        return abort(state, Aborting(phase.intent, AbortReason.NOT_SERVED, phase.armed))
    if (top_up := state.open_question) is not None:
        return torn_credits.record_answer(state, top_up, is_kept=isinstance(answer, events.Served))
    if state.cancelled_order is not None and isinstance(answer, events.Served):
        state, forgotten = payment_flow.forget_cancelled_order(state)
        return state, (*forgotten, Show(Amber(TapNotice.PAID_SEEN)))
    paid = state.committed_intents
    if isinstance(answer, events.NotServed) or not paid:
        return _disarm(state), (Show(Amber(TapNotice.NOTHING_TO_ANSWER, previous=_previous_order(state))),)
    effects: list[events.Effect] = []
    for intent in paid:
        effects += [events.DropIntent(intent.tap_id), Show(order_notice(TapNotice.PAID_SEEN, intent))]
    after = replace(state, open_intents=tuple(opened for opened in state.open_intents if not opened.committed))
    return after, (*effects, *remind_if_armed(after))


def remind_if_armed(state: TapState) -> tuple[events.Effect, ...]:
    if not isinstance(state.phase, Armed):
        return ()
    return (Show(order_notice(TapNotice.STILL_ARMED, state.phase.basket)),)
