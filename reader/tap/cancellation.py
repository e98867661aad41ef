"""Cancellation of a partially paid order or a started refund: rules 2 and 4 of :mod:`reader.tap.payment_flow`."""

from collections.abc import Sequence
from dataclasses import replace

from reader.orders.intent import Basket, Intent, next_basket
from reader.orders.order import CheckoutOrder, OrderPayment
from reader.orders.saved_order import SavedOrder
from reader.payments import split
from reader.payments.top_up_voids import as_paid_top_up
from reader.tap import events
from reader.tap.events import Show, TapNotice
from reader.tap.payment_flow import announce_aborted_order, await_rest, complete_sale, restore_order
from reader.tap.phases import Armed, Idle
from reader.tap.state import TapContext, TapState, Transition, notify, order_notice
from reader.wristbands.authorisation import PresentedWristband


def can_cancel(order: CheckoutOrder | None, *, is_armed: bool) -> bool:
    """Return False for a started refund, unless `cancel` can skip the wristband that it waits for."""
    if order is None or not _is_started_refund(order):
        return True
    return is_armed and bool(order.refunds_due and order.refunds_due[0].written_hash)


def _is_started_refund(order: CheckoutOrder) -> bool:
    return any(payment.amount_minor < 0 for payment in order.payments)


def cancel_partial_order(state: TapState, context: TapContext) -> Transition:
    """Ask for the wristbands that paid. On a second `cancel`, refund them in the ledger instead."""
    assert state.partial is not None
    order, phase = state.partial.order, state.phase
    if order.is_card_refund:
        state, effects = await_rest(state, as_paid_top_up(order), context)
        return state, (events.SaveOrder(state.partial), *effects)
    if not can_cancel(order, is_armed=isinstance(phase, Armed)):
        return notify(state, TapNotice.FINISH_FIRST, next_basket(order))
    if _is_started_refund(order):
        return _continue_refund_in_ledger(state, order, context)
    taps = split.wristband_payments(order)
    if taps and not state.is_cancelling:
        state, effects = restore_order(replace(state, partial=SavedOrder(order, is_cancelling=True)), context)
        return state, (events.SaveOrder(state.partial), *effects)
    state, torn_voids = _remove_torn_voids(replace(state, phase=Idle(), partial=None), taps)
    return state, (events.AbortOrder(order, torn_voids), *announce_aborted_order(order))


def refund_to_replacement(
    state: TapState, basket: Basket, presented: PresentedWristband, context: TapContext
) -> Transition | None:
    """Refund a whole payment in the ledger if this wristband has replaced the one that paid. Otherwise return None."""
    order = basket.order
    if order is None or not (order.refunds_due and order.refunds_due[0].written_hash):
        return None
    is_replacement = presented.settlement.inherits_from(order.refunds_due[0].card)
    return _continue_refund_in_ledger(state, order, context) if is_replacement else None


def _continue_refund_in_ledger(state: TapState, order: CheckoutOrder, context: TapContext) -> Transition:
    """Skip an absent wristband, so that a started refund does not wait for a guest who may never return."""
    due = order.refunds_due[0]
    updated = order.with_payment(due)
    state, torn_voids = _remove_torn_voids(state, [due])
    refund = events.RefundInLedger(updated, torn_voids), Show(order_notice(TapNotice.CREDITED, next_basket(order)))
    state, effects = complete_sale(state, updated) if updated.is_settled else await_rest(state, updated, context)
    # RefundInLedger writes the SALE entry in its own transaction.
    return state, (*refund, *(effect for effect in effects if not isinstance(effect, events.RecordSale)))


def _remove_torn_voids(state: TapState, payments: Sequence[OrderPayment]) -> tuple[TapState, tuple[Intent, ...]]:
    """Remove and return the uncommitted intents that tried to void these payments."""
    tap_ids = {payment.reference for payment in payments}
    voids = tuple(intent for intent in state.torn_intents if intent.about in tap_ids)
    remaining = tuple(opened for opened in state.open_intents if opened.intent not in voids)
    return replace(state, open_intents=remaining), voids
