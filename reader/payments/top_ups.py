"""Payment for top-ups and issues, and the SUPPLEMENT entry of a tap that has no receipt.

A top-up is paid in cash unless staff choose `card` before the tap. It then becomes a saved order, like a partially paid
sale, so that no timeout, decline or power cut loses the charge. Its tap or `cancel` ends it. It has no SALE entry.
"""

from typing import Final

from mesh.messages import _, sentences
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.supplement import Supplement
from mesh.payments.views.wristbands.caps import ZERO_TOTALS
from mesh.values import replace
from reader.messages import type_or_touch
from reader.orders.intent import Basket, Intent
from reader.orders.operations import TOP_UP_VOID, TOP_UPS, WITHOUT_RECEIPT
from reader.orders.order import CheckoutOrder, order_for_amount
from reader.payments import handler
from reader.payments.top_up_voids import CARD_REFUND_DUE
from reader.wristbands.authorisation import DeclineReason, TapRefusal
from reader.wristbands.order_checks import check_order, next_tap

ARM_AGAIN: Final = type_or_touch("type 'wristband'", _("Wristband"))
TAP_CONFIRMS: Final = _("Tapping the wristband also confirms that the card was charged.")
RETURN_CASH: Final = _("Return any cash taken.")
CASH_OR_CARD: Final = handler.PaymentNotice("cash_or_card", "", "", _("Cash or card?"))
NOT_POSSIBLE: Final = handler.PaymentNotice(
    "top_up_not_possible",
    _("NOT CHARGED"),
    _("Your card was not charged."),
    _("Cancel the top-up: this device is not allowed to top up {amount}. The card was not charged."),
    is_decline=True,
)


def is_cash_top_up(basket: Basket) -> bool:
    """Return True for a new top-up or issue that a tap would now record as paid in cash."""
    return is_paid_in_cash(basket) and basket.corrects is None


def is_paid_in_cash(tap: Basket | Intent) -> bool:
    """Return True if staff take cash before this tap: for a top-up or issue, or for raising one."""
    return tap.operation in TOP_UPS and tap.amount_minor > 0 and tap.order is None and tap.credit is None


def pay_top_up(request: handler.Pay, basket: Basket, context: handler.PaymentContext) -> handler.PaymentStep | None:
    """Decide on a payment for a basket that is not a sale or a refund. Return None if it does not apply."""
    if basket.order is not None and basket.order.is_card_refund:
        is_card = request.method is PaymentMethod.CARD
        return handler.AwaitTerminal(basket.order) if is_card else handler.PaymentRejected(CARD_REFUND_DUE)
    if basket.corrects is not None or basket.credit is not None:  # Its method is not for staff to choose.
        return handler.AwaitWristband(basket)
    if basket.operation not in TOP_UPS or not basket.amount_minor:
        return None
    if basket.is_paid_by_card:
        return handler.AwaitWristband(basket)
    match request:
        case handler.Pay(PaymentMethod.CARD) if not _is_possible(basket, context):
            return handler.PaymentRejected(NOT_POSSIBLE)
        case handler.Pay(PaymentMethod.CARD):
            order = order_for_amount(basket.amount_minor, basket.tap_id, 0, basket.cashier)
            return handler.AwaitTerminal(replace(order, top_up=basket.operation, cash_increment=basket.cash_increment))
        case handler.Pay(PaymentMethod.CASH | PaymentMethod.WRISTBAND, amount_minor=None):
            return handler.AwaitWristband(replace(basket, asks_method=False))
        case _:
            return None


def _is_possible(basket: Basket, context: handler.PaymentContext) -> bool:
    """Return False if this device would decline the top-up on every wristband."""
    terms = context.terms
    return terms is not None and check_order(next_tap(basket, terms), terms, context.roles, ZERO_TOTALS) is None


def unpaid_top_up(order: CheckoutOrder) -> Basket:
    """Return the basket from which a top-up's order was made, because the card was not charged."""
    assert order.top_up is not None
    cashier, increment = order.content.cashier, order.cash_increment
    return Basket(order.top_up, order.total_minor, order.nonce, cashier=cashier, cash_increment=increment)


def with_charge_status(refusal: TapRefusal, tap: Basket | Intent) -> TapRefusal:
    """Correct a decline's "Nothing was charged" if cash or a bank card has paid for the tap."""
    if tap.info is TOP_UP_VOID:
        return replace(refusal, charge_status=_("The top-up was not voided: return no money."))
    if is_paid_in_cash(tap) and refusal.reason not in {DeclineReason.NOT_WRITTEN, DeclineReason.SPENT_ELSEWHERE}:
        return replace(refusal, explanation=sentences(RETURN_CASH, refusal.explanation), charge_status="")
    if not tap.is_paid_by_card:
        return refusal
    status = _("The card was charged: {choose} to try again, or cancel and refund the card.")
    attendee = _("Your card payment is not lost. One moment, please.")
    return replace(refusal, attendee=attendee, charge_status=status.format(choose=ARM_AGAIN))


def tap_supplement(basket: Basket) -> Supplement | None:
    """Return the supplement for the basket's tap, or None if the TAP entry says everything.

    Without one, reports book the tap to the cashier of the latest TILL entry, who may work at another screen.
    """
    if basket.order is not None and basket.is_paid_by_card:
        return Supplement(basket.order.content.cashier, PaymentMethod.CARD, basket.order.payments[0].reference)
    supplement = Supplement(basket.cashier, rounding_minor=basket.rounding_minor, supervisor=basket.supervisor)
    if basket.credit is not None:
        return replace(supplement, method=PaymentMethod.TICKET, reference=basket.credit.encode())
    if basket.corrects is not None:
        return replace(supplement, method=basket.corrects.payment.method, reference=basket.corrects.payment.reference)
    has_cashier = bool(basket.cashier) and basket.operation in WITHOUT_RECEIPT
    return supplement if supplement.rounding_minor or has_cashier or basket.adjustment else None
