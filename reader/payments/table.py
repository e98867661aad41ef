"""The table of payment handlers, which drives typed commands, page buttons, panels, receipts and the cash drawer."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

from mesh.entries.payment_methods import PaymentMethod
from reader.orders.intent import Basket
from reader.orders.operations import TOP_UPS
from reader.payments.bank_card import BankCardHandler
from reader.payments.cash import CashHandler
from reader.payments.gift import GiftHandler
from reader.payments.handler import PaymentEquipment, PaymentHandler
from reader.payments.voucher import VoucherHandler
from reader.payments.wristband import WristbandHandler

HANDLERS: Final[Mapping[PaymentMethod, PaymentHandler]] = {
    handler.method: handler
    for handler in (CashHandler(), BankCardHandler(), WristbandHandler(), VoucherHandler(), GiftHandler())
}
"""One handler for each payment method, in the order of buttons and of `help`."""
HANDLERS_BY_COMMAND: Final = {handler.command: handler for handler in HANDLERS.values() if handler.command}


def offered_payments(equipment: PaymentEquipment) -> tuple[str, ...]:
    """Return the commands of the methods that get a button on every unpaid order."""
    return tuple(handler.command for handler in HANDLERS.values() if handler.is_offered(equipment))


def payment_choices(basket: Basket, offered: Collection[str]) -> tuple[str, ...]:
    """Return the ways to pay for `basket` other than presenting a wristband."""
    order = basket.order
    if order is None or order.top_up is not None:
        is_unpaid_top_up = order is None and basket.operation in TOP_UPS and basket.amount_minor > 0
        return (BankCardHandler.command,) if is_unpaid_top_up and BankCardHandler.command in offered else ()
    if order.required_method is not None:
        handler = HANDLERS[order.required_method]
        return (handler.command,) if handler.command and not handler.uses_antenna else ()
    prompts = [handler.prompt for handler in HANDLERS.values() if handler.prompt and handler.payable_minor(order) > 0]
    return (*(command for command in HANDLERS_BY_COMMAND if command in offered), *prompts)
