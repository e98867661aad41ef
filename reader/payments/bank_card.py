"""Bank cards: the card terminal (:mod:`reader.bank_cards`) charges or refunds the whole amount due."""

from mesh.messages import _
from mesh.payments.entries.payment_methods import PaymentMethod
from reader.messages import type_or_touch
from reader.orders.order import CheckoutOrder
from reader.payments import handler
from reader.payments.abilities import Abilities


class BankCardHandler(handler.PaymentHandler):
    method = PaymentMethod.CARD
    command = "card"
    label = _("Card")
    manner = "by card"
    amount_text = _("{amount} by card")
    refund_notice = handler.PaymentNotice(
        "only_card",
        _("BY CARD"),
        _("It was paid by card."),
        _("Refund {amount} to the card that paid: {choose}."),
        type_or_touch("type 'card'", label),
    )
    refund_instruction = _("Refund to the card that paid.")
    repayment_notice = handler.PaymentNotice(
        "only_card",
        _("BY CARD"),
        _("Please repay the refunded deposit."),
        _("The guest must pay {amount} back: {choose} to charge the guest's card."),
        type_or_touch("type 'card'", label),
    )

    def obstacle(self, abilities: Abilities) -> str:
        if self.method not in abilities.methods:
            return _("this bar takes no bank cards")
        text = _("no card terminal is set up here: set card_terminal in device.toml, or use --card-terminal").vary(
            on_page="no card terminal is set up here: ask a manager"
        )
        return "" if abilities.has_card_terminal else text

    def pay(
        self, request: handler.Pay, order: CheckoutOrder, context: handler.PaymentContext
    ) -> handler.PaymentDecision:
        return handler.AwaitTerminal(order)
