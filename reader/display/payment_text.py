"""Texts about the payments of an order."""

from collections.abc import Iterable
from typing import Final

from mesh.core.kinds import Operation
from mesh.messages import Message, _, join, sentences, with_console_text
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import LineKind
from mesh.payments.formats.currency import Currency
from mesh.payments.views.wristbands.number import wristband_number
from mesh.shell.system.output import Json
from reader.display import prompts
from reader.display.notices import notice_style
from reader.orders.operations import PAYS_GUEST
from reader.orders.order import CheckoutOrder, OrderPayment
from reader.payments import voucher
from reader.payments.abilities import Abilities
from reader.payments.cash import CashHandler
from reader.payments.handler import PaymentNotice
from reader.payments.table import HANDLERS, HANDLERS_BY_COMMAND
from reader.tap.cancellation import can_cancel, is_started_refund, way_out
from reader.tap.events import Amber, OrderSettled, TapNotice

_CASH_NOTICES: Final = frozenset({CashHandler.refund_notice, CashHandler.repayment_notice})
_METHOD_BY_NOTICE: Final = {
    notice: handler.method
    for handler in HANDLERS_BY_COMMAND.values()
    for notice in (handler.refund_notice, handler.repayment_notice)
    if notice is not None
}
_ASK_FOR_PAYMENT: Final = frozenset(
    {TapNotice.STILL_TO_PAY, TapNotice.FINISH_FIRST, TapNotice.CARD_NOT_CHARGED, TapNotice.TOO_MANY_PARTS}
)
_REPAID_BEFORE_RESTART: Final = _(
    "{amount} was REPAID by the guest before the restart{payments}. Do not charge again. There is nothing to hand "
    "over: type 'served'."
)


def payments_text(payments: Iterable[OrderPayment], currency: Currency) -> str:
    """List payments or refunds, as in "EUR 5.00 in cash, EUR 8.00 by wristband"."""
    return join(", ", (_payment_text(payment, currency) for payment in payments))


def _payment_text(payment: OrderPayment, currency: Currency) -> str:
    text = _("{amount} to the account") if payment.is_only_in_account else HANDLERS[payment.kind].amount_text
    return text.format(amount=currency.format(abs(payment.rounded_minor)))


def sync_text(order: CheckoutOrder | None, currency: Currency) -> str:
    """Say what a refund has credited only to an account. Empty if there is nothing."""
    if order is None or not (credited := [payment for payment in order.payments if payment.is_only_in_account]):
        return ""
    amount = payments_total_text(credited, currency)
    if len({part.card for part in (*order.payments, *order.refunds_due) if part.card}) == 1:
        return _("The wristband lacks {amount} until a till uses Sync balance.").format(amount=amount)
    numbers = ", ".join(dict.fromkeys(wristband_number(payment.card) for payment in credited))
    return _("Sync balance is needed for {numbers}: {amount}.").format(numbers=numbers, amount=amount)


def payments_total_text(payments: Iterable[OrderPayment], currency: Currency) -> str:
    """State what changed hands in these payments, after cash rounding."""
    return currency.format(abs(sum(payment.rounded_minor for payment in payments)))


def notice_text(screen: Amber, currency: Currency, abilities: Abilities) -> str:
    """Fill in the staff text of an order notice or of a payment method's notice."""
    notice, order, amount = screen.notice, screen.order, currency.format(notice_amount_minor(screen))
    in_cash = "" if notice in _CASH_NOTICES else cash_text(screen.cash_minor, currency)
    if isinstance(notice, PaymentNotice):
        text: str = notice.staff.format(amount=amount, note=screen.note or "?", choose=notice.choose)
        if notice in _METHOD_BY_NOTICE:
            text = prompts.method_prompt(text, _METHOD_BY_NOTICE[notice], amount, abilities)
        return sentences(text, in_cash)
    payments = "" if order is None else payments_text(order.payments, currency)
    text = _template(screen).format(
        amount=amount,
        note=screen.note,
        # Translators: these two verbs fill {pay} in "{amount} still to {pay}".
        pay=_("refund") if screen.operation in PAYS_GUEST else _("pay"),
        payments=payments and join("", (", ", payments)),
        reason=screen.note and join("", (": ", screen.note)),
        instruction=_next_step(screen, currency, abilities),
    )
    if notice in {TapNotice.STILL_TO_PAY, TapNotice.FINISH_FIRST} and screen.operation not in PAYS_GUEST and payments:
        text = sentences(text, _("Paid so far: {payments}.").format(payments=payments))
    if notice is TapNotice.STILL_TO_PAY and screen.operation not in PAYS_GUEST:
        text = sentences(text, _("'cancel' refunds what was paid."))
    if notice is TapNotice.FINISH_FIRST and way_out(order) is not None:
        text = sentences(text, with_console_text("", "If that is not possible, type 'abandon'."))
    if notice is TapNotice.CARD_NOT_CHARGED and screen.operation is Operation.SALE:
        needs_float = abilities.takes_cash and not (abilities.has_open_drawer or abilities.can_tap(Operation.SALE))
        text = sentences(text, prompts.OPEN_DRAWER if needs_float else "")
    if notice is TapNotice.PART_CREDITED:
        return sentences(text, hand_back_text(order, currency))
    if notice in _ASK_FOR_PAYMENT:
        is_limited = order is not None and voucher.is_limited_to_goods(order)
        return sentences(text, voucher.GOODS_ONLY_TEXT if is_limited else "", in_cash)
    return sentences(text, screen.note) if notice is TapNotice.ASK_TERMINAL else text


def _template(screen: Amber) -> Message:
    match screen.notice:
        case TapNotice.SOLD_BEFORE_RESTART if screen.is_refund and screen.operation is Operation.SALE:
            return _REPAID_BEFORE_RESTART
        case TapNotice.CARD_NOT_CHARGED if not can_cancel(screen.order, is_armed=False):
            return _("Try again. {amount} was not refunded to the card{reason}.")
        case _:
            return notice_style(screen.notice, screen.operation).staff


def _next_step(screen: Amber, currency: Currency, abilities: Abilities) -> str:
    order = screen.order
    if order is not None and order.is_settled:
        return hand_over_text(order, currency)
    if order is not None and order.required_method is not None:
        return refund_prompt(order, currency, abilities)
    rest = prompts.rest_prompt(screen.operation or Operation.SALE, abilities)
    split = prompts.split_prompt(screen.basket, currency, abilities)
    return prompts.over_limit(screen.basket, abilities) or sentences(rest, split)


def notice_amount_minor(screen: Amber) -> int:
    """Return the amount that a notice states: the rounded one if it asks for cash."""
    return (
        screen.cash_minor if screen.notice in _CASH_NOTICES and screen.cash_minor is not None else screen.amount_minor
    )


def cash_text(cash_minor: int | None, currency: Currency) -> str:
    """State the rounded amount of an order. Empty if rounding does not change it."""
    return "" if cash_minor is None else _("In cash, rounded: {amount}.").format(amount=currency.format(cash_minor))


def hand_over_text(order: CheckoutOrder, currency: Currency) -> str:
    """Tell staff what to hand over for a settled refund whose last payment was not displayed."""
    cash_minor = OrderSettled(order).change_minor
    hand_out = _("Hand over {amount} in cash if you have not already.").format(amount=currency.format(cash_minor))
    serve = serve_text(order, may_be_served=True) if has_goods(order) else ""
    return sentences(hand_out if cash_minor else _("Do not refund it again."), serve, sync_text(order, currency))


def serve_text(order: CheckoutOrder, *, may_be_served: bool = False) -> str:
    """Tell staff what to serve. `may_be_served` is True if they may have done so before a restart."""
    items = order.items_to_serve
    if may_be_served:
        text = _("Serve {items} if you have not already.") if items else _("Serve it if you have not already.")
    else:
        text = _("Serve {items}.") if items else _("Serve.")
    return text.format(items=items)


def refund_prompt(order: CheckoutOrder, currency: Currency, abilities: Abilities) -> str:
    """Tell staff how the next part of a refund returns to the method that paid it."""
    method = order.required_method
    assert method is not None
    notice = HANDLERS[method].refund_notice
    amount = currency.format(-(order.cash_due_minor if method is PaymentMethod.CASH else order.due_minor))
    return prompts.method_prompt(notice.staff.format(amount=amount, choose=notice.choose), method, amount, abilities)


def has_goods(order: CheckoutOrder | None) -> bool:
    """Return True if the order has items from the price list to serve."""
    if order is None or not order.summary:
        return False
    return any(line.kind is LineKind.GOODS and line.quantity > 0 for line in order.content.lines)


def hand_back_text(order: CheckoutOrder | None, currency: Currency) -> str:
    """Tell staff what to return by hand for a cancelled order. Empty if there is nothing."""
    if order is not None and is_started_refund(order):
        return _("Take back {payments}.").format(payments=payments_text(order.payments, currency))
    paid = [] if order is None else [(payment, HANDLERS[payment.kind]) for payment in order.payments]
    money = [payment for payment, handler in paid if not (handler.uses_antenna or handler.is_token)]
    tokens = dict.fromkeys(handler.return_token_text for _payment, handler in paid)
    return sentences(_("Refund {payments}.").format(payments=payments_text(money, currency)) if money else "", *tokens)


def settled_line(screen: OrderSettled, currency: Currency) -> str:
    order = screen.order
    total, items = currency.format(abs(order.total_minor + order.rounding_minor)), order.summary or "sale"
    if order.rounding_minor:
        total += f" (rounded from {currency.format(abs(order.total_minor))})"
    paid = (
        HANDLERS[order.payments[0].kind].manner if len(order.payments) == 1 else payments_text(order.payments, currency)
    )
    if warning := sync_text(order, currency):
        return f"AMBER  {items}: {total} refunded: {payments_text(order.payments, currency)}. {warning}"
    if order.total_minor < 0:
        return f"GREEN  {items}: {total} refunded{':' if len(order.payments) > 1 else ''} {paid}"
    change = f"; change {currency.format(screen.change_minor)}" if screen.change_minor else ""
    if order.about:
        outcome = f"{total} repaid by the guest, {paid}{change}" if paid else "voided, nothing to refund"
        return f"GREEN  {items}: {outcome}"
    return f"GREEN  {items} for {total}{', ' if paid else ''}{paid}{change}"


def settled_fields(screen: OrderSettled) -> dict[str, Json]:
    """Return the fields of the `paid` event. `cash_minor` is the order's effect on the drawer, rounding included."""
    order = screen.order
    return {
        "receipt": screen.receipt,
        "amount_minor": order.total_minor,
        "change_minor": screen.change_minor,
        "rounding_minor": order.rounding_minor,
        "cash_minor": sum(paid.rounded_minor for paid in order.payments if paid.kind is PaymentMethod.CASH),
        "tenders": [{"kind": paid.kind.name.lower(), "amount_minor": paid.amount_minor} for paid in order.payments],
    }
