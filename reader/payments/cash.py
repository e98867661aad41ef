"""Cash: accepted while the drawer is open. Less than the amount due pays a part; more produces change.

Only multiples of the venue's smallest coin change hands. The payment that settles an amount records the difference.
"""

from collections.abc import Callable
from typing import Final

from mesh.messages import _
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.formats.cash_rounding import round_cash
from reader.messages import type_or_touch
from reader.orders.order import CheckoutOrder, OrderPayment
from reader.payments import handler
from reader.payments.abilities import Abilities

NO_CASH: Final = _("this bar takes no cash")
BELOW_SMALLEST_COIN: Final = handler.PaymentNotice(
    "below_smallest_coin",
    _("TRY AGAIN"),
    _("One moment, please."),
    _("That is less than the smallest coin. {amount} still to pay."),
)


class CashHandler(handler.PaymentHandler):
    method = PaymentMethod.CASH
    command = "cash"
    example = "cash 20.00"
    label = _("Cash")
    manner = "in cash"
    amount_text = _("{amount} in cash")
    refund_notice = handler.PaymentNotice(
        "only_cash",
        _("IN CASH"),
        _("It was paid in cash."),
        _("Refund {amount} in cash, as it was paid, and {choose}."),
        type_or_touch("type 'cash'", label),
    )
    refund_instruction = _("Refund in cash, as it was paid.")
    repayment_notice = handler.PaymentNotice(
        "only_cash",
        _("IN CASH"),
        _("Please repay the refunded deposit."),
        _("The guest must pay {amount} back: collect it and {choose}."),
        type_or_touch("type 'cash'", label),
    )
    opens_drawer = True

    def obstacle(self, abilities: Abilities) -> str:
        if not abilities.takes_cash:
            return NO_CASH
        text = _("open the drawer before you take cash: enter the float, like 'float 100'")
        return "" if abilities.has_open_drawer else text

    def parse(self, words: list[str], parse_amount: Callable[[list[str]], int]) -> handler.Pay | None:
        return handler.Pay(self.method, parse_amount(words[1:])) if words[:1] == [self.command] else None

    def pay(
        self, request: handler.Pay, order: CheckoutOrder, context: handler.PaymentContext
    ) -> handler.PaymentDecision:
        due, rounded = order.due_minor, order.cash_due_minor
        tendered = rounded if request.amount_minor is None else round_cash(request.amount_minor, order.cash_increment)
        if tendered >= rounded:
            return OrderPayment(self.method, due, rounding_minor=rounded - due)
        return OrderPayment(self.method, tendered) if tendered else handler.PaymentRejected(BELOW_SMALLEST_COIN)
