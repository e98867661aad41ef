"""Order-level transitions: choosing a payment method, split payments and the card terminal.

The tap machine handles one tap at a time and calls this module when a tap affects a larger order.

1. Each partial payment is saved with its order, so a power cut loses neither. The SALE entry is written last.
2. No other order starts meanwhile. Staff either collect the rest or cancel. Cancelling refunds each wristband by a
   tap or, if it is absent, in the ledger only; a till corrects the wristband later. The other payments
   are then handed back. A cancellation is saved too, and only `wristband` or `part` returns from it to the payment.
3. A bank card request is never repeated. If the terminal does not report the result, staff read it off the terminal.
   If it reports a charge after staff denied one, staff are warned, however the order was paid since.
4. A refund follows :mod:`reader.payments.refunds`. Once money has been returned, `cancel` no longer ends it. A part
   that cannot go back the way it was paid has a :class:`reader.tap.cancellation.WayOut`.
5. A declined order can be paid by another method for a while, and by wristband only once staff re-arm it.
6. If power fails before a completed sale was displayed, staff must acknowledge it after the restart. The money to
   hand back for a cancelled order is displayed until they confirm it or enter another order, also after a restart.
7. A top-up by bank card is saved like a partially paid order (:mod:`reader.payments.top_ups`), and so is the refund
   after its void (:mod:`reader.payments.top_up_voids`).
8. Vouchers are checked again until the order is complete (:mod:`reader.tap.spent_vouchers`).
9. A tap pays at most the per-tap cap. The rest of the order, or of the share that `part` named, is armed next.
"""

from mesh.core.kinds import Operation
from mesh.limits import SALE_TENDERS_MAX
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.transaction import CREDITS
from mesh.values import replace
from reader.orders.intent import Basket, Intent, next_basket
from reader.orders.operations import TOP_UPS
from reader.orders.order import CheckoutOrder, OrderPayment, order_for_amount
from reader.orders.saved_order import SavedOrder
from reader.payments import split, top_ups
from reader.payments.handler import (
    AwaitTerminal,
    AwaitWristband,
    Pay,
    PaymentContext,
    PaymentRejected,
    PaymentStep,
    PendingPayment,
)
from reader.payments.table import HANDLERS
from reader.payments.top_up_voids import CARD_REFUND_DUE, as_refunded
from reader.tap import events, phases, spent_vouchers
from reader.tap.events import Amber, SaveOrder, Show, TapNotice
from reader.tap.phases import Aborting, Armed, AwaitingTerminal, Committing, ConfirmingCharge, Idle, Unfinished
from reader.tap.state import (
    TapContext,
    TapState,
    Transition,
    abort,
    cancellation_notice,
    close_intent,
    notify,
    order_notice,
    remind_of_partial_order,
)


def handle_payment_event(state: TapState, event: Pay | events.TerminalResult, context: TapContext) -> Transition:
    match state.phase:
        case AwaitingTerminal() | ConfirmingCharge():
            return wait_for_terminal(state) if isinstance(event, Pay) else _on_terminal_result(state, event, context)
        case phases.ConfirmingServed(intent=intent):
            return notify(state, TapNotice.ASK_SERVED, intent)
        case Unfinished(intent=intent):
            return notify(state, TapNotice.HOLD_AGAIN, intent)
        case Armed(basket=void) if state.is_cancelling and _is_direct_payment(event):
            return notify(state, TapNotice.VOID_ARMED, void)  # Staff may mean a refund by that method.
        case _ if isinstance(event, Pay):
            return remind_of_unseen_sale(state) or _pay(state, event, context)
        case _:
            return state, (Show(Amber(TapNotice.NOTHING_TO_ANSWER)),)


def _is_direct_payment(event: Pay | events.TerminalResult) -> bool:
    return isinstance(event, Pay) and not HANDLERS[event.method].uses_antenna


def _payable_basket(state: TapState) -> Basket | None:
    if state.partial is not None:
        return next_basket(state.partial.order)
    assert isinstance(state.phase, Armed | Idle)
    return state.phase.basket if isinstance(state.phase, Armed) else state.phase.unpaid


def cash_due_minor(state: TapState) -> int | None:
    """Return the cash that would settle the next payment, negative for a refund. None if cash cannot pay now."""
    basket = _payable_basket(state) if isinstance(state.phase, Armed | Idle) else None
    order = None if basket is None else basket.order
    if order is None or order.is_settled or order.top_up is not None:
        return None
    return order.cash_due_minor if order.required_method in {None, PaymentMethod.CASH} else None


def required_method(state: TapState) -> PaymentMethod | None:
    """Return the method by which the open order must be refunded next, if any."""
    basket = _payable_basket(state) if isinstance(state.phase, Armed | Idle) else None
    return None if basket is None or basket.order is None else basket.order.required_method


def _pay(state: TapState, request: Pay, context: TapContext) -> Transition:
    basket = _payable_basket(state)
    if basket is None:
        return state, (Show(Amber(TapNotice.NOTHING_TO_PAY)),)
    if basket.order is None or basket.order.top_up is not None:
        if (step := top_ups.pay_top_up(request, basket, _payment_context(context))) is None:
            return state, (Show(Amber(TapNotice.NOTHING_TO_PAY)),)
        return _apply_decision(state, basket, step, context)
    order, handler = basket.order, HANDLERS[request.method]
    basket = next_basket(order)  # Notices state the amount due, even if `part` has limited the armed tap.
    if removal := spent_vouchers.remove_spent_vouchers(state, order, context):
        return removal
    if order.required_method is None:
        order = replace(order, refunds_due=())  # The staff's choice overrides a proposed method.
    elif order.required_method is not request.method:
        return notify(state, HANDLERS[order.required_method].refund_notice, basket)
    if handler.is_token and not order.refunds_due and order.remaining_minor < 0:
        return notify(state, TapNotice.NOTHING_TO_PAY, basket)
    pending = state.pending_payment
    earlier = (
        pending.request if pending and pending.is_for(order) and pending.request.method is request.method else None
    )
    decision = handler.pay(request, order, _payment_context(context, earlier))
    if isinstance(decision, OrderPayment):
        return _add_payment(state, order, decision, context, request.amount_minor or 0)
    return _apply_decision(state, basket, decision, context)


def _payment_context(context: TapContext, pending: Pay | None = None) -> PaymentContext:
    return PaymentContext(context.terms, context.device.roles, context.name_of, context.voucher_uses, pending)


def _apply_decision(state: TapState, basket: Basket, decision: PaymentStep, context: TapContext) -> Transition:
    match decision:
        case PaymentRejected():
            return notify(state, decision.notice, basket, decision.note)
        case PendingPayment():
            return notify(replace(state, pending_payment=decision), decision.notice, basket, decision.note)
        case AwaitTerminal(order=order):
            return _request_card_payment(state, order)
        case AwaitWristband(basket=armed):
            return _await_wristband(state, armed, context)


def _await_wristband(state: TapState, basket: Basket, context: TapContext) -> Transition:
    order, armed = basket.order, replace(state, phase=Armed(basket, context.now_us))
    if order is None or not order.payments:
        return notify(armed, TapNotice.ARMED, basket)
    if basket.amount_minor < order.remaining_minor and len(order.payments) + 1 >= SALE_TENDERS_MAX:
        return notify(state, TapNotice.TOO_MANY_PARTS, next_basket(order))
    if state.is_cancelling:
        resumed = SavedOrder(order)
        return replace(armed, partial=resumed), (SaveOrder(resumed), Show(order_notice(TapNotice.STILL_TO_PAY, basket)))
    return notify(armed, TapNotice.TOP_UP_PAID if basket.is_paid_by_card else TapNotice.STILL_TO_PAY, basket)


def _add_payment(
    state: TapState, order: CheckoutOrder, payment: OrderPayment, context: TapContext, tendered_minor: int = 0
) -> Transition:
    updated = order.with_payment(payment)
    if removal := spent_vouchers.remove_spent_vouchers(state, updated, context):
        return removal
    if updated.is_settled:
        return complete_sale(state, updated, tendered_minor)
    if len(updated.payments) >= SALE_TENDERS_MAX and not order.refunds_due:
        return notify(state, TapNotice.TOO_MANY_PARTS, next_basket(order))
    state, effects = await_rest(state, updated, context)
    return state, (SaveOrder(state.partial), *effects)


def await_rest(state: TapState, order: CheckoutOrder, context: TapContext) -> Transition:
    phase = Armed(next_basket(order), context.now_us)
    return remind_of_partial_order(replace(state, phase=phase, partial=SavedOrder(order)))


def complete_sale(state: TapState, order: CheckoutOrder, tendered_minor: int = 0) -> Transition:
    """Record a settled order whose last payment was not a tap."""
    state = replace(state, phase=Idle(), partial=None, last_sale=_last_sale_after(state.last_sale, order))
    return state, (events.RecordSale(order), Show(events.OrderSettled(order, tendered_minor)), SaveOrder(None))


def _last_sale_after(last_sale: CheckoutOrder | None, settled: CheckoutOrder) -> CheckoutOrder | None:
    """Return the sale that `void` would refund next. A partly refunded sale can no longer be voided."""
    if not settled.about:
        return settled
    return None if last_sale is not None and last_sale.nonce == settled.about else last_sale


# --- Taps within an order ---


def on_partial_tap_committed(state: TapState, phase: Committing, context: TapContext) -> Transition:
    """Wait for the next payment. There is no green light, because nothing may be served yet."""
    order = phase.intent.order_after
    assert order is not None
    basket, saved = next_basket(order), state.partial
    if state.share is not None and state.share.tap_id == phase.intent.tap_id:
        basket = next_basket(order, state.share.amount_minor - phase.intent.amount_minor)
    removal = None if saved is None else spent_vouchers.removal_notice(saved.order, order, context)
    state, _ = close_intent(replace(state, partial=SavedOrder(order)), phase.intent, basket, context)
    displaced = None if phase.armed is None or phase.armed.order == order else phase.armed
    return state, (Show(removal or order_notice(TapNotice.STILL_TO_PAY, basket, events.PreviousOrder(displaced))),)


def await_card_refund(state: TapState, phase: Committing, refund: CheckoutOrder, context: TapContext) -> Transition:
    """Continue the void of a top-up. There is no green light, because the guest does not have the money yet."""
    state, _ = close_intent(replace(state, partial=SavedOrder(refund)), phase.intent, None, context)
    return state, (Show(order_notice(CARD_REFUND_DUE, next_basket(refund), events.PreviousOrder(phase.armed))),)


def on_final_tap_committed(state: TapState, phase: Committing) -> tuple[TapState, Basket | None]:
    """Update the last sale and the partially paid order. Also return the basket to arm after the green light."""
    intent, armed, last_sale = phase.intent, phase.armed, state.last_sale
    saved = split.partial_after_commit(state.partial, intent)
    if intent.operation is Operation.SALE or intent.order_after is not None:
        # Intents stored by early versions have no order.
        order = intent.order or order_for_amount(intent.amount_minor, intent.tap_id, 0)
        last_sale = _last_sale_after(last_sale, order.with_payment(intent.payment))
    elif intent.operation is Operation.VOID and saved == state.partial:
        last_sale = None
    elif intent.operation is Operation.VOID:  # A cancellation continues with the next wristband, if there is one.
        armed = split.void_basket(saved.order) if saved is not None and saved.is_cancelling else None
    return replace(state, last_sale=last_sale, partial=saved), armed


def on_tap_aborted(state: TapState, phase: Aborting) -> tuple[TapState, Basket | None]:
    """Retire the aborted tap id. Also return the basket to arm next."""
    saved = split.partial_after_abort(state.partial, phase.intent)
    return replace(state, partial=saved), split.renew_basket(phase.armed, phase.intent, saved)


def on_partial_tap_cancelled(state: TapState, cancelled: Amber) -> Transition:
    """Report that only the tap is cancelled. The order's other payments stand, so none is listed for handing back."""
    assert state.partial is not None
    reminder = order_notice(TapNotice.STILL_TO_PAY, next_basket(state.partial.order))
    return state, (Show(replace(cancelled, order=None)), Show(reminder))


def resolve_torn_partial_tap(
    state: TapState, intent: Intent, armed: Basket | None, read: events.WristbandRead
) -> Transition | None:
    """Handle an earlier partial payment that did reach its wristband. Return None if it should be committed."""
    if intent.operation not in CREDITS:  # The rest was never paid, so nothing was served.
        return abort(state, Aborting(intent, phases.AbortReason.NOT_SERVED, armed, read))
    return defer_to_saved_order(state, intent)  # The wristband keeps the credit, and the rest of that refund follows.


def defer_to_saved_order(state: TapState, intent: Intent) -> Transition | None:
    """Postpone a torn tap whose order would have to be saved. Return None unless another order is saved already."""
    if state.partial is None or split.belongs_to(state.partial, intent):
        return None
    return remind_of_unseen_sale(state) or remind_of_partial_order(state, TapNotice.FINISH_FIRST)


# --- Restart (rule 6) ---


def restore_order(state: TapState, context: TapContext | None = None) -> Transition:
    saved = state.partial
    if saved is None or saved.order.is_settled:
        return remind_of_unseen_sale(state) or (state, ())
    if saved.is_aborted:
        return announce_aborted_order(state, saved.order)
    if saved.is_cancelling:
        phase = Armed(split.void_basket(saved.order), 0 if context is None else context.now_us)
        return remind_of_partial_order(replace(state, phase=phase))
    basket = next_basket(saved.order)
    if saved.at_terminal or saved.order.is_card_refund:
        return notify(replace(state, phase=ConfirmingCharge(basket)), TapNotice.ASK_TERMINAL, basket)
    state = replace(state, phase=Idle(basket))
    # The vouchers of an order with a torn tap are checked when that tap is committed.
    if context is not None and not any(split.belongs_to(saved, torn) for torn in state.torn_intents):
        return spent_vouchers.remove_spent_vouchers(state, saved.order, context) or remind_of_partial_order(state)
    return remind_of_partial_order(state)


def announce_aborted_order(state: TapState, order: CheckoutOrder) -> Transition:
    return replace(state, partial=None, cancelled_order=order), (Show(cancellation_notice(order)),)


def forget_cancelled_order(state: TapState) -> Transition:
    return replace(state, cancelled_order=None), (SaveOrder(state.partial),)


def may_resume(state: TapState, torn: Intent) -> bool:
    """Return False if the restored order takes precedence over a torn tap."""
    return state.partial is None or (not state.partial.at_terminal and split.belongs_to(state.partial, torn))


def remind_of_unseen_sale(state: TapState) -> Transition | None:
    if state.partial is None or not state.partial.order.is_settled:
        return None
    return state, (_show_settled(TapNotice.SOLD_BEFORE_RESTART, state.partial.order),)


def acknowledge_sale(state: TapState) -> Transition:
    assert state.partial is not None
    return replace(state, partial=None), (SaveOrder(None), _show_settled(TapNotice.PAID_SEEN, state.partial.order))


def _show_settled(notice: TapNotice, order: CheckoutOrder) -> Show:
    operation = Operation.SALE if order.total_minor >= 0 else Operation.REFUND
    return Show(Amber(notice, order.nonce, operation, abs(order.total_minor), order=order, is_refund=bool(order.about)))


# --- Card terminal (rule 3) ---


def _request_card_payment(state: TapState, order: CheckoutOrder) -> Transition:
    saved, basket, request = SavedOrder(order, at_terminal=True), next_basket(order), state.terminal_requests + 1
    state = replace(state, phase=AwaitingTerminal(basket, request), partial=saved, terminal_requests=request)
    show = Show(order_notice(TapNotice.AT_TERMINAL, basket))
    return state, (SaveOrder(saved), show, events.RequestCardPayment(order.due_minor, request))


def wait_for_terminal(state: TapState) -> Transition:
    """Tell staff that the result of a card payment is still unknown."""
    if isinstance(state.phase, AwaitingTerminal):
        return notify(state, TapNotice.AT_TERMINAL, state.phase.basket)
    assert isinstance(state.phase, ConfirmingCharge)
    note = "" if state.phase.tap_confirms_since_us is None else top_ups.TAP_CONFIRMS
    return notify(state, TapNotice.ASK_TERMINAL, state.phase.basket, note)


def _on_terminal_result(state: TapState, result: events.TerminalResult, context: TapContext) -> Transition:
    assert isinstance(state.phase, AwaitingTerminal | ConfirmingCharge)
    basket, request, order = state.phase.basket, state.phase.request, state.phase.basket.order
    assert order is not None, "every card payment has an order"
    match result:
        case events.CardCharged(reference=reference) if order.is_card_refund:
            state = replace(state, phase=Idle(), partial=None, last_charged_request=request)
            record = events.RecordCardRefund(as_refunded(order, reference))
            return state, (record, Show(order_notice(TapNotice.TOP_UP_REFUNDED, basket)))
        case events.CardCharged(reference=reference):
            payment = OrderPayment(PaymentMethod.CARD, order.due_minor, reference)
            return _add_payment(replace(state, last_charged_request=request), order, payment, context)
        case events.CardNotCharged(reason=reason):
            saved = SavedOrder(order) if order.payments or order.is_card_refund else None
            unpaid = top_ups.unpaid_top_up(order) if basket.operation in TOP_UPS else basket
            notice = replace(order_notice(TapNotice.CARD_NOT_CHARGED, unpaid), note=reason)
            return replace(state, phase=Idle(unpaid, context.now_us), partial=saved), (SaveOrder(saved), Show(notice))
        case events.CardResultUnknown(is_manual=is_manual):
            since_us = context.now_us if is_manual and basket.operation in TOP_UPS else None
            return wait_for_terminal(replace(state, phase=ConfirmingCharge(basket, request, since_us)))
