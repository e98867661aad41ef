"""Texts about the payments of an order."""

from __future__ import annotations

from collections.abc import Iterable

from mesh.core.currency import Currency
from mesh.messages import _, join, sentences
from mesh.shell.system.output import Json
from reader.display.notices import ORDER_NOTICES
from reader.orders.order import CheckoutOrder, OrderPayment
from reader.payments.handler import PaymentNotice
from reader.payments.table import HANDLERS
from reader.tap.events import Amber, OrderSettled, TapNotice


def payments_text(payments: Iterable[OrderPayment], currency: Currency) -> str:
    """List payments or refunds, as in "EUR 5.00 in cash, EUR 8.00 by wristband"."""
    amounts = ((HANDLERS[payment.kind], currency.format(abs(payment.amount_minor))) for payment in payments)
    return join(", ", (handler.amount_text.format(amount=amount) for handler, amount in amounts))


def notice_text(screen: Amber, currency: Currency) -> str:
    """Fill in the staff text of an order notice or of a payment method's notice."""
    notice, order, amount = screen.notice, screen.order, currency.format(screen.amount_minor)
    if isinstance(notice, PaymentNotice):
        return notice.staff.format(amount=amount, note=screen.note or "?", choose=notice.choose)
    payments = "" if order is None else payments_text(order.payments, currency)
    # Translators: these two verbs fill {pay} in "{amount} still to {pay}".
    verb = _("give back") if order is not None and order.total_minor < 0 else _("pay")
    text = ORDER_NOTICES[notice].staff.format(
        amount=amount,
        pay=join(", ", (verb, payments)),
        payments=payments and join("", (", ", payments)),
        reason=screen.note and join("", (": ", screen.note)),
    )
    return sentences(text, hand_back_text(order, currency) if notice is TapNotice.PART_CREDITED else "")


def hand_back_text(order: CheckoutOrder | None, currency: Currency) -> str:
    """Tell staff what to return by hand for a cancelled order. Empty if there is nothing."""
    paid = [] if order is None else [(payment, HANDLERS[payment.kind]) for payment in order.payments]
    money = [payment for payment, handler in paid if not (handler.uses_antenna or handler.is_token)]
    tokens = dict.fromkeys(handler.return_token_text for _payment, handler in paid)
    return sentences(
        _("Give back {payments}.").format(payments=payments_text(money, currency)) if money else "", *tokens
    )


def settled_line(screen: OrderSettled, currency: Currency) -> str:
    order = screen.order
    total, items = currency.format(abs(order.total_minor)), order.summary or "sale"
    paid = (
        HANDLERS[order.payments[0].kind].manner if len(order.payments) == 1 else payments_text(order.payments, currency)
    )
    if order.total_minor < 0:
        return f"GREEN  {items}: {total} given back {paid}".rstrip()
    change = f"; change {currency.format(screen.change_minor)}" if screen.change_minor else ""
    return f"GREEN  {items} for {total}{', ' if paid else ''}{paid}{change}"


def settled_fields(screen: OrderSettled) -> dict[str, Json]:
    order = screen.order
    return {
        "receipt": screen.receipt,
        "amount_minor": order.total_minor,
        "change_minor": screen.change_minor,
        "tenders": [{"kind": paid.kind.name.lower(), "amount_minor": paid.amount_minor} for paid in order.payments],
    }
