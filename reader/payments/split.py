"""Split payments: the effect of a committed or aborted tap on the partially paid order (`saved`)."""

from mesh.core.kinds import Operation
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import derive_tap_id
from mesh.values import replace
from reader.orders.intent import Basket, Intent
from reader.orders.order import CheckoutOrder, OrderPayment
from reader.orders.saved_order import SavedOrder
from reader.payments.top_up_voids import card_refund_after, refund_order


def partial_after_commit(saved: SavedOrder | None, intent: Intent) -> SavedOrder | None:
    if (refund := card_refund_after(intent)) is not None:
        return SavedOrder(refund_order(refund))
    if intent.order is None:
        if saved is None or not belongs_to(saved, intent):
            return saved
        order = saved.order.without_tap(intent.about)  # The tap voided one of the payments.
        has_taps = bool(wristband_payments(order))
        return SavedOrder(order, is_aborted=not has_taps, is_cancelling=has_taps) if order.payments else None
    if intent.is_partial_payment:
        return SavedOrder(intent.order.with_payment(intent.payment))
    return None if saved is not None and saved.order.nonce == intent.order.nonce else saved


def partial_after_abort(saved: SavedOrder | None, intent: Intent) -> SavedOrder | None:
    if saved is None and intent.order is not None and intent.is_paid_by_card:
        return SavedOrder(intent.order, is_aborted=True)  # Staff cancelled it earlier, and must now refund the card.
    if saved is None or not belongs_to(saved, intent):
        return saved
    return replace(saved, order=saved.order.with_new_tap_id())


def belongs_to(saved: SavedOrder, intent: Intent) -> bool:
    """Return True if the tap pays part of the order or voids one of its payments."""
    if intent.order is None:
        return any(payment.reference == intent.about for payment in saved.order.payments if payment.card)
    return intent.order.nonce == saved.order.nonce


def renew_basket(basket: Basket | None, aborted: Intent, saved: SavedOrder | None) -> Basket | None:
    """Give the waiting basket a new tap id if the aborted tap used up its current one."""
    if basket is None or basket.tap_id != aborted.tap_id:
        return basket
    if basket.order is None:
        return basket if saved is None else void_basket(saved.order)
    order = basket.order.with_new_tap_id()
    return replace(basket, order=order, tap_id=order.tap_id)


def wristband_payments(order: CheckoutOrder) -> list[OrderPayment]:
    return [payment for payment in order.payments if payment.kind is PaymentMethod.WRISTBAND]


def void_basket(order: CheckoutOrder) -> Basket:
    """Build the basket that voids the latest wristband payment of an order that is being cancelled."""
    payment = wristband_payments(order)[-1]
    tap_id = derive_tap_id(payment.reference, order.content, order.tap_attempts)
    return Basket(Operation.VOID, payment.amount_minor, tap_id, payment.reference, payment.card)
