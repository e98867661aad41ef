"""Cancellation of a partially paid order or a started refund: rules 2 and 4 of :mod:`reader.tap.payment_flow`.

Suppose that a guest is due 8.00, has 6.00 on a wristband, and leaves before the tap for the other 2.00. Nothing can be
taken back, and the ledger can only abort a whole tap. So the 2.00 are *owed*: the refund gets its receipt as if they
were paid, and they become an unfinished tap, which blocks nothing. Only the office credits them, in the closing.
"""

from collections.abc import Sequence
from enum import Enum, auto

from mesh.payments.entries.transaction import HASH_PREFIX_BYTES
from mesh.payments.formats.tap_labels import UNTAPPED_REST, with_prefix
from mesh.payments.views.wristbands.number import wristband_number
from mesh.values import replace
from reader.orders.intent import Basket, Intent, OpenIntent, next_basket
from reader.orders.order import CheckoutOrder, OrderPayment
from reader.orders.saved_order import SavedOrder
from reader.payments import split
from reader.payments.top_up_voids import as_paid_top_up
from reader.tap import events
from reader.tap.events import Show, TapNotice
from reader.tap.payment_flow import announce_aborted_order, await_rest, complete_sale, restore_order
from reader.tap.phases import Aborting, AbortReason, Armed, Idle
from reader.tap.state import TapContext, TapState, Transition, abort, notify, order_notice
from reader.wristbands.authorisation import PresentedWristband


class WayOut(Enum):
    """What `abandon` does about the next part of a started refund, if that cannot go back the way it was paid."""

    CREDIT_ACCOUNT = auto()
    """Abort the tap that paid it. The ledger can abort only a whole tap."""
    TAKE_BACK = auto()
    """Cancel the refund. Staff take back what they have returned, and the sale stays refundable."""
    OTHER_METHOD = auto()
    """Let staff choose its method, because a wristband has had another part, which cannot be taken back."""
    OWE = auto()
    """Owe the rest to a wristband, because no method can pay a guest who has left."""


def way_out(order: CheckoutOrder | None) -> WayOut | None:
    """Return None unless this is a started refund that `abandon` can help."""
    if order is None or not is_started_refund(order):
        return None
    if order.refunds_due and order.refunds_due[0].written_hash:
        return WayOut.CREDIT_ACCOUNT
    if not split.wristband_payments(order):
        return WayOut.TAKE_BACK
    return WayOut.OTHER_METHOD if order.refunds_due else WayOut.OWE


def can_cancel(order: CheckoutOrder | None, *, is_armed: bool) -> bool:
    """Return False for a started refund, unless `cancel` can skip the wristband that it waits for."""
    return not is_started_refund(order) or (is_armed and way_out(order) is WayOut.CREDIT_ACCOUNT)


def is_started_refund(order: CheckoutOrder | None) -> bool:
    return order is not None and any(payment.amount_minor < 0 for payment in order.payments)


def cancel_partial_order(state: TapState, context: TapContext) -> Transition:
    """Ask for the wristbands that paid. On a second `cancel`, refund them in the ledger instead."""
    assert state.partial is not None
    order, phase = state.partial.order, state.phase
    if order.is_card_refund:
        state, effects = await_rest(state, as_paid_top_up(order), context)
        return state, (events.SaveOrder(state.partial), *effects)
    if not can_cancel(order, is_armed=isinstance(phase, Armed)):
        return notify(state, TapNotice.FINISH_FIRST, next_basket(order))
    if is_started_refund(order):
        return _continue_refund_in_ledger(state, order, context)
    taps = split.wristband_payments(order)
    if taps and not state.is_cancelling:
        state, effects = restore_order(replace(state, partial=SavedOrder(order, is_cancelling=True)), context)
        return state, (events.SaveOrder(state.partial), *effects)
    state, torn_voids = _remove_torn_voids(replace(state, phase=Idle(), partial=None), taps)
    return _abort_order(state, order, torn_voids)


def abandon_refund(state: TapState, context: TapContext) -> Transition:
    """Take the way out of a started refund. Any other order is cancelled as usual."""
    assert state.partial is not None
    order = state.partial.order
    way = way_out(order)
    if way is None:
        return cancel_partial_order(state, context)
    if way is WayOut.CREDIT_ACCOUNT:
        return _continue_refund_in_ledger(state, order, context)
    for torn in state.torn_intents:
        if split.belongs_to(state.partial, torn):  # Otherwise its wristband could complete the refund a second time.
            return abort(state, Aborting(torn, AbortReason.REFUND_ABANDONED))
    if way is WayOut.TAKE_BACK:
        return _abort_order(replace(state, phase=Idle()), order, ())
    if way is WayOut.OWE:
        return _owe_rest(state, order)
    skipped, *later = order.refunds_due
    order = replace(order, refunds_due=tuple(later), rest_card=order.rest_card or skipped.card)
    state, effects = await_rest(state, order, context)
    return state, (events.SaveOrder(state.partial), *effects)


def _owe_rest(state: TapState, order: CheckoutOrder) -> Transition:
    rest, card = next_basket(order), order.rest_card or split.wristband_payments(order)[-1].card
    intent = Intent(
        rest.tap_id if order.rest_card else with_prefix(rest.tap_id, UNTAPPED_REST),
        card,
        rest.operation,
        rest.amount_minor,
        witness=b"",
        written=b"",
        slot=0,
        document=bytes(32),
        order=order,
    )
    opened, settled = OpenIntent(intent, committed=False), order.with_payment(intent.payment)
    state = complete_sale(replace(state, open_intents=(*state.open_intents, opened)), settled)[0]
    notice = replace(order_notice(TapNotice.REST_OWED, intent), note=wristband_number(card))
    return state, (events.OweRest(settled, opened), Show(notice))


def _abort_order(state: TapState, order: CheckoutOrder, torn_voids: tuple[Intent, ...]) -> Transition:
    state, announcement = announce_aborted_order(state, order)
    return state, (events.AbortOrder(order, torn_voids), *announcement)


def refund_without_write(
    state: TapState, basket: Basket, presented: PresentedWristband, context: TapContext
) -> Transition | None:
    """Refund a whole payment in the ledger if this wristband must not be credited with it. Otherwise return None."""
    order = basket.order
    if order is None or not (order.refunds_due and order.refunds_due[0].written_hash):
        return None
    due, known = order.refunds_due[0], presented.settlement
    is_replacement = due.card != presented.card and known.inherits_from(due.card)
    # The chip may have a manager's refund already. The abort takes that refund's place.
    is_refunded = due.written_hash[:HASH_PREFIX_BYTES] in known.refunded_taps()
    return _continue_refund_in_ledger(state, order, context) if is_replacement or is_refunded else None


def _continue_refund_in_ledger(state: TapState, order: CheckoutOrder, context: TapContext) -> Transition:
    """Skip an absent wristband, so that a started refund does not wait for a guest who may never return."""
    due = order.refunds_due[0]
    updated = order.with_payment(replace(due, written_hash=b""))
    state, torn_voids = _remove_torn_voids(state, [due])
    credited = Show(order_notice(TapNotice.CREDITED, next_basket(order)))
    refund = events.RefundInLedger(updated, due, torn_voids), credited
    state, effects = complete_sale(state, updated) if updated.is_settled else await_rest(state, updated, context)
    # RefundInLedger writes the SALE entry in its own transaction.
    return state, (*refund, *(effect for effect in effects if not isinstance(effect, events.RecordSale)))


def _remove_torn_voids(state: TapState, payments: Sequence[OrderPayment]) -> tuple[TapState, tuple[Intent, ...]]:
    """Remove and return the uncommitted intents that tried to void these payments."""
    tap_ids = {payment.reference for payment in payments}
    voids = tuple(intent for intent in state.torn_intents if intent.about in tap_ids)
    remaining = tuple(opened for opened in state.open_intents if opened.intent not in voids)
    return replace(state, open_intents=remaining), voids
