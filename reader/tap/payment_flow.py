"""Order-level transitions: choosing a payment method, split payments, the card terminal and cancellation.

The tap machine handles one tap at a time and calls this module when a tap affects a larger order.

1. Each partial payment is saved with its order, so a power cut loses neither. The SALE entry is written last.
2. No other order starts meanwhile. Staff either collect the rest or cancel. Cancelling refunds each wristband by a
   tap or, if it is absent, in the ledger only; a till corrects the wristband later.
3. A bank card request is never repeated. If the terminal does not report the result, staff read it off the terminal.
   If it reports a charge after staff denied one, staff are warned, however the order was paid since.
4. A refund returns money to the original payments, last first. Once started it must be completed; an absent
   wristband is refunded in the ledger.
5. A declined order can be paid by another method for a while, and by wristband only once staff re-arm it.
6. If power fails before a completed sale was displayed, staff must acknowledge it after the restart. The money to
   hand back for a cancelled order is displayed again too.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from mesh.core.kinds import Operation
from mesh.entries.payment_methods import PaymentMethod
from mesh.entries.transaction import CREDITS
from mesh.limits import SALE_TENDERS_MAX
from reader.orders.intent import Basket, Intent, next_basket
from reader.orders.order import CheckoutOrder, OrderPayment, order_for_amount
from reader.orders.saved_order import SavedOrder
from reader.payments import split
from reader.payments.handler import AwaitTerminal, AwaitWristband, Pay, PaymentContext, PaymentRejected, PendingPayment
from reader.payments.table import HANDLERS
from reader.tap import events, phases
from reader.tap.events import Amber, SaveOrder, Show, TapNotice
from reader.tap.phases import Aborting, Armed, AwaitingTerminal, Committing, ConfirmingCharge, Idle, Unfinished
from reader.tap.state import TapContext, TapState, Transition, abort, close_intent, notify, order_notice


def handle_payment_event(state: TapState, event: Pay | events.TerminalResult, context: TapContext) -> Transition:
    match state.phase:
        case AwaitingTerminal() | ConfirmingCharge():
            return wait_for_terminal(state) if isinstance(event, Pay) else _on_terminal_result(state, event, context)
        case phases.ConfirmingServed(intent=intent):
            return notify(state, TapNotice.ASK_SERVED, intent)
        case Unfinished(intent=intent):
            return notify(state, TapNotice.HOLD_AGAIN, intent)
        case _ if isinstance(event, Pay):
            return remind_of_unseen_sale(state) or _pay(state, event, context)
        case _:
            return state, (Show(Amber(TapNotice.NOTHING_TO_ANSWER)),)


def _payable_basket(state: TapState) -> Basket | None:
    if state.partial is not None:
        return next_basket(state.partial.order)
    assert isinstance(state.phase, Armed | Idle)
    return state.phase.basket if isinstance(state.phase, Armed) else state.phase.unpaid


def _pay(state: TapState, request: Pay, context: TapContext) -> Transition:
    basket, handler = _payable_basket(state), HANDLERS[request.method]
    if basket is None or basket.order is None:
        return state, (Show(Amber(TapNotice.NOTHING_TO_PAY)),)
    order, pending = basket.order, state.pending_payment
    if order.refunds_due and order.refunds_due[0].kind is not request.method:
        return notify(state, HANDLERS[order.refunds_due[0].kind].refund_notice, basket)
    if handler.is_token and not order.refunds_due and order.remaining_minor < 0:
        return notify(state, TapNotice.NOTHING_TO_PAY, basket)
    earlier = (
        pending.request if pending and pending.is_for(order) and pending.request.method is request.method else None
    )
    decision = handler.pay(
        request, order, PaymentContext(context.terms, context.name_of, context.voucher_uses, earlier)
    )
    match decision:
        case OrderPayment():
            return _add_payment(state, order, decision, context, request.amount_minor or 0)
        case PaymentRejected():
            return notify(state, decision.notice, basket, decision.note)
        case PendingPayment():
            return notify(replace(state, pending_payment=decision), decision.notice, basket, decision.note)
        case AwaitTerminal():
            return _request_card_payment(state, order)
        case AwaitWristband(basket=armed):
            if armed.amount_minor < order.remaining_minor and len(order.payments) + 1 >= SALE_TENDERS_MAX:
                return notify(state, TapNotice.TOO_MANY_PARTS, next_basket(order))
            notice = TapNotice.STILL_TO_PAY if order.payments else TapNotice.ARMED
            return notify(replace(state, phase=Armed(armed, context.now_us)), notice, armed)


def _add_payment(
    state: TapState, order: CheckoutOrder, payment: OrderPayment, context: TapContext, tendered_minor: int = 0
) -> Transition:
    updated = order.with_payment(payment)
    if updated.is_settled:
        return complete_sale(state, updated, tendered_minor)
    if len(updated.payments) >= SALE_TENDERS_MAX and not order.about:
        return notify(state, TapNotice.TOO_MANY_PARTS, next_basket(order))
    state, effects = _await_rest(state, updated, context)
    return state, (SaveOrder(state.partial), *effects)


def _await_rest(state: TapState, order: CheckoutOrder, context: TapContext) -> Transition:
    basket = next_basket(order)
    state = replace(state, phase=Armed(basket, context.now_us), partial=SavedOrder(order))
    return notify(state, TapNotice.STILL_TO_PAY, basket)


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
    basket = next_basket(order)
    state, _ = close_intent(replace(state, partial=SavedOrder(order)), phase.intent, basket, context)
    displaced = None if phase.armed is None or phase.armed.order == order else phase.armed
    return state, (Show(order_notice(TapNotice.STILL_TO_PAY, basket, events.PreviousOrder(displaced))),)


def on_final_tap_committed(state: TapState, phase: Committing) -> tuple[TapState, Basket | None]:
    """Update the last sale and the partially paid order. Also return the basket to arm after the green light."""
    intent, armed, last_sale = phase.intent, phase.armed, state.last_sale
    saved = split.partial_after_commit(state.partial, intent)
    if intent.operation is Operation.SALE or intent.order is not None:
        # Intents stored by early versions have no order.
        order = intent.order or order_for_amount(intent.amount_minor, intent.tap_id, 0)
        last_sale = _last_sale_after(last_sale, order.with_payment(intent.payment))
    elif intent.operation is Operation.VOID and saved == state.partial:
        last_sale = None
    if saved != state.partial and saved is not None and any(payment.card for payment in saved.order.payments):
        armed = split.void_basket(saved.order)  # A cancellation continues with the next wristband.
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
    if state.partial is not None and not split.belongs_to(state.partial, intent):
        # The wristband keeps the credit, but the rest of that refund must wait for the current order.
        return remind_of_unseen_sale(state) or notify(state, TapNotice.FINISH_FIRST, next_basket(state.partial.order))
    return None


# --- Restart (rule 6) ---


def restore_order(state: TapState) -> Transition:
    saved = state.partial
    if saved is None or saved.order.is_settled:
        return remind_of_unseen_sale(state) or (state, ())
    if saved.is_aborted:
        return replace(state, partial=None), _announce_aborted_order(saved.order)
    basket = next_basket(saved.order)
    if saved.at_terminal:
        return notify(replace(state, phase=ConfirmingCharge(basket)), TapNotice.ASK_TERMINAL, basket)
    return notify(replace(state, phase=Idle(basket)), TapNotice.STILL_TO_PAY, basket)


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
    return Show(Amber(notice, order.nonce, operation, abs(order.total_minor), order=order))


# --- Card terminal (rule 3) ---


def _request_card_payment(state: TapState, order: CheckoutOrder) -> Transition:
    saved, basket, request = SavedOrder(order, at_terminal=True), next_basket(order), state.terminal_requests + 1
    state = replace(state, phase=AwaitingTerminal(basket, request), partial=saved, terminal_requests=request)
    show = Show(order_notice(TapNotice.AT_TERMINAL, basket))
    return state, (SaveOrder(saved), show, events.RequestCardPayment(order.due_minor, request))


def wait_for_terminal(state: TapState) -> Transition:
    """Reject an event because the result of a card payment is still unknown."""
    assert isinstance(state.phase, AwaitingTerminal | ConfirmingCharge)
    notice = TapNotice.AT_TERMINAL if isinstance(state.phase, AwaitingTerminal) else TapNotice.ASK_TERMINAL
    return notify(state, notice, state.phase.basket)


def _on_terminal_result(state: TapState, result: events.TerminalResult, context: TapContext) -> Transition:
    assert isinstance(state.phase, AwaitingTerminal | ConfirmingCharge)
    basket, request, order = state.phase.basket, state.phase.request, state.phase.basket.order
    assert order is not None, "only sales and their refunds reach the terminal"
    match result:
        case events.CardCharged(reference=reference):
            payment = OrderPayment(PaymentMethod.CARD, order.due_minor, reference)
            return _add_payment(replace(state, last_charged_request=request), order, payment, context)
        case events.CardNotCharged(reason=reason):
            saved = SavedOrder(order) if order.payments else None
            notice = replace(order_notice(TapNotice.CARD_NOT_CHARGED, basket), note=reason)
            return replace(state, phase=Idle(basket, context.now_us), partial=saved), (SaveOrder(saved), Show(notice))
        case events.CardResultUnknown():
            return notify(replace(state, phase=ConfirmingCharge(basket, request)), TapNotice.ASK_TERMINAL, basket)


# --- Cancellation (rules 2 and 4) ---


def cancel_partial_order(state: TapState, context: TapContext) -> Transition:
    """Ask for the wristbands that paid. On a second `cancel`, refund them in the ledger instead."""
    assert state.partial is not None
    order, phase = state.partial.order, state.phase
    if any(payment.amount_minor < 0 for payment in order.payments):
        return _continue_refund_in_ledger(state, order, context)
    taps = split.wristband_payments(order)
    is_voiding = isinstance(phase, Armed) and phase.basket.operation is Operation.VOID and phase.basket.order is None
    if taps and not is_voiding:
        basket = split.void_basket(order)
        return notify(replace(state, phase=Armed(basket, context.now_us)), TapNotice.VOID_ARMED, basket)
    state, torn_voids = _remove_torn_voids(replace(state, phase=Idle(), partial=None), taps)
    return state, (events.AbortOrder(order, torn_voids), *_announce_aborted_order(order))


def _announce_aborted_order(order: CheckoutOrder) -> tuple[Show, SaveOrder]:
    notice = TapNotice.PART_CREDITED if split.wristband_payments(order) else TapNotice.CANCELLED
    return Show(order_notice(notice, next_basket(order))), SaveOrder(None)


def _continue_refund_in_ledger(state: TapState, order: CheckoutOrder, context: TapContext) -> Transition:
    """Skip an absent wristband, so that a started refund does not wait for a guest who may never return."""
    due = order.refunds_due[0] if order.refunds_due else None
    if due is None or not due.written_hash or not isinstance(state.phase, Armed):
        return notify(state, TapNotice.FINISH_FIRST, next_basket(order))
    updated = order.with_payment(due)
    state, torn_voids = _remove_torn_voids(state, [due])
    refund = events.RefundInLedger(updated, torn_voids), Show(order_notice(TapNotice.CREDITED, next_basket(order)))
    state, effects = complete_sale(state, updated) if updated.is_settled else _await_rest(state, updated, context)
    # RefundInLedger writes the SALE entry in its own transaction.
    return state, (*refund, *(effect for effect in effects if not isinstance(effect, events.RecordSale)))


def _remove_torn_voids(state: TapState, payments: Sequence[OrderPayment]) -> tuple[TapState, tuple[Intent, ...]]:
    """Remove and return the uncommitted intents that tried to void these payments."""
    tap_ids = {payment.reference for payment in payments}
    voids = tuple(intent for intent in state.torn_intents if intent.about in tap_ids)
    remaining = tuple(opened for opened in state.open_intents if opened.intent not in voids)
    return replace(state, open_intents=remaining), voids
