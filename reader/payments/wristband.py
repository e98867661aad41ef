"""Wristbands, the default method. `wristband` re-arms a declined order; `part 8.00` limits the next tap's amount."""

from collections.abc import Callable

from mesh.core.kinds import Operation
from mesh.messages import _
from mesh.payments.entries.payment_methods import PaymentMethod
from reader.orders.intent import next_basket
from reader.orders.order import CheckoutOrder
from reader.payments import handler
from reader.payments.abilities import Abilities


class WristbandHandler(handler.PaymentHandler):
    method = PaymentMethod.WRISTBAND
    command = "wristband"
    prompt = "part"
    example = prompt_example = "part 8.00"
    label = _("Wristband")
    manner = "by wristband"
    amount_text = _("{amount} by wristband")
    refund_notice = handler.PaymentNotice(
        "only_wristband",
        _("BY WRISTBAND"),
        _("Please tap the wristband that paid."),
        _("Refund {amount} to the wristband that paid: tap it now."),
    )
    uses_antenna = True

    def obstacle(self, abilities: Abilities) -> str:
        return "" if abilities.has_antenna else abilities.tap_obstacle(Operation.SALE)

    def can_settle(self, operation: Operation, abilities: Abilities) -> bool:
        return abilities.can_tap(operation)

    def parse(self, words: list[str], parse_amount: Callable[[list[str]], int]) -> handler.Pay | None:
        return handler.Pay(self.method, parse_amount(words[1:])) if words[:1] == [self.prompt] else None

    def pay(
        self, request: handler.Pay, order: CheckoutOrder, context: handler.PaymentContext
    ) -> handler.PaymentDecision:
        return handler.AwaitWristband(next_basket(order, request.amount_minor))
