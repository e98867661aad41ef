"""Voiding a top-up, in full or in part: a payout tap that follows an ADJUSTMENT entry (docs/spec/tap.md).

1. The wristband must still have the record that the top-up left. Then nothing was spent or voided since.
2. The money returns by the method that paid it, and only once the tap is committed.
3. A refund to a bank card is saved with that commit, and blocks the register like a partially paid order. It has no
   entry of its own. After a restart, staff are asked for its result, because the store may be a restored backup.
4. Cancelling that refund leaves a top-up that a card has paid (:mod:`reader.payments.top_ups`).
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from mesh.core.kinds import Operation
from mesh.entries.payment_methods import PaymentMethod
from mesh.messages import _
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


def card_refund_after(intent: Intent) -> CheckoutOrder | None:
    """Return the refund to a bank card that is due once this tap is committed, if any."""
    payment = intent.supplement
    if intent.info is not TOP_UP_VOID or payment is None or payment.method is not PaymentMethod.CARD:
        return None
    order = order_for_amount(intent.amount_minor, intent.tap_id, 0, payment.cashier)
    due = OrderPayment(PaymentMethod.CARD, -intent.amount_minor, payment.reference)
    return replace(order, top_up=Operation.TOP_UP, refunds_due=(due,))


def as_paid_top_up(refund: CheckoutOrder) -> CheckoutOrder:
    """Return the top-up that puts the money back, because the card was not refunded."""
    (due,) = refund.refunds_due
    return replace(refund, refunds_due=(), payments=(replace(due, amount_minor=-due.amount_minor),))
