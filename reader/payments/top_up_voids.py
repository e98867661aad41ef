"""Voiding a top-up, in full or in part: a payout tap that follows an ADJUSTMENT entry (docs/spec/tap.md).

1. The wristband must still have the record that the top-up left. Then nothing was spent or voided since.
2. The money returns by the method that paid it, and only once the tap is committed.
3. A refund to a bank card is recorded as due in that commit, and blocks the register like a partially paid order.
   A second CARD_REFUND entry records its outcome. Without one, the till asks for the result after every restart, and
   when peers return the first entry to a restored till.
4. Cancelling that refund leaves a top-up that a card has paid (:mod:`reader.payments.top_ups`). Its tap is the
   outcome.
"""

from typing import Final

from mesh.core.kinds import Operation
from mesh.messages import _
from mesh.payments.entries.card_refund import CardRefund, RefundState
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.values import replace
from reader.messages import type_or_touch
from reader.orders.intent import Intent
from reader.orders.operations import TOP_UP_VOID
from reader.orders.order import CheckoutOrder, OrderPayment, order_for_amount
from reader.payments.handler import PaymentNotice

CARD_REFUND_DUE: Final = PaymentNotice(
    "card_refund_due",
    "",
    "",
    _("To refund {amount} to the card, {choose}. Cancel to put it back on the wristband."),
    type_or_touch("type 'card'", _("Card")),
)


def card_refund_after(intent: Intent) -> CardRefund | None:
    """Return the refund to a bank card that is due once this tap is committed, if any."""
    payment = intent.supplement
    if intent.info is not TOP_UP_VOID or payment is None or payment.method is not PaymentMethod.CARD:
        return None
    return CardRefund(intent.tap_id, RefundState.DUE, intent.amount_minor, payment.cashier, payment.reference)


def refund_order(refund: CardRefund) -> CheckoutOrder:
    """Return the order that makes a refund. Its nonce is the void's tap id."""
    order = order_for_amount(refund.amount_minor, refund.void, 0, refund.cashier)
    due = OrderPayment(PaymentMethod.CARD, -refund.amount_minor, refund.reference)
    return replace(order, top_up=Operation.TOP_UP, refunds_due=(due,))


def as_refunded(order: CheckoutOrder, reference: bytes) -> CardRefund:
    return CardRefund(order.nonce, RefundState.REFUNDED, order.total_minor, order.content.cashier, reference)


def as_paid_top_up(refund: CheckoutOrder) -> CheckoutOrder:
    """Return the top-up that puts the money back, because the card was not refunded."""
    (due,) = refund.refunds_due
    return replace(refund, refunds_due=(), payments=(replace(due, amount_minor=-due.amount_minor),))
