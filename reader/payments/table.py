"""The table of payment handlers, which drives typed commands, page buttons, panels, receipts and the cash drawer."""

from collections.abc import Mapping
from typing import Final

from mesh.payments.entries.payment_methods import PaymentMethod
from reader.orders.intent import Basket
from reader.payments.abilities import Abilities
from reader.payments.bank_card import BankCardHandler
from reader.payments.cash import CashHandler
from reader.payments.gift import GiftHandler
from reader.payments.handler import PaymentHandler
from reader.payments.top_ups import is_cash_top_up
from reader.payments.voucher import VoucherHandler
from reader.payments.wristband import WristbandHandler

HANDLERS: Final[Mapping[PaymentMethod, PaymentHandler]] = {
    handler.method: handler
    for handler in (CashHandler(), BankCardHandler(), WristbandHandler(), VoucherHandler(), GiftHandler())
}
"""One handler for each payment method, in the order of buttons and of `help`."""
HANDLERS_BY_COMMAND: Final = {handler.command: handler for handler in HANDLERS.values() if handler.command}
FLOAT: Final = "float"
"""The choice that stands in for `cash` while the drawer is closed."""


def offered_payments(abilities: Abilities) -> tuple[str, ...]:
    """Return the commands that settle any order at this register now, without a tap or a number."""
    direct = (handler for handler in HANDLERS_BY_COMMAND.values() if not handler.prompt)
    return tuple(handler.command for handler in direct if not handler.obstacle(abilities))


def takes_cards(abilities: Abilities) -> bool:
    return not HANDLERS[PaymentMethod.CARD].obstacle(abilities)


def payment_choices(basket: Basket, abilities: Abilities, *, is_armed: bool = True) -> tuple[str, ...]:
    """Return the commands that can settle `basket` here. A basket that is not armed needs one for a tap too."""
    if basket.asks_method:
        return _direct_choices([HANDLERS[PaymentMethod.CASH], HANDLERS[PaymentMethod.CARD]], abilities)
    order, operation = basket.order, basket.operation
    required = None if order is None else order.required_method
    can_arm = not is_armed and required in {None, PaymentMethod.WRISTBAND} and abilities.can_tap(operation)
    arm = (WristbandHandler.command,) if can_arm else ()
    if order is None or (order.top_up is not None and not order.is_card_refund):
        by_card = is_cash_top_up(basket) and takes_cards(abilities) and abilities.can_tap(operation)
        return (BankCardHandler.command, *arm) if by_card else arm
    if required is not None:
        return arm if HANDLERS[required].uses_antenna else _direct_choices([HANDLERS[required]], abilities.for_refund())
    handlers = HANDLERS_BY_COMMAND.values()
    prompts = [
        handler.prompt
        for handler in handlers
        if handler.prompt and handler.can_settle(operation, abilities) and handler.payable_minor(order) > 0
    ]
    return (*_direct_choices([handler for handler in handlers if not handler.prompt], abilities), *prompts, *arm)


def _direct_choices(handlers: list[PaymentHandler], abilities: Abilities) -> tuple[str, ...]:
    choices = (
        (FLOAT if handler.opens_drawer and abilities.takes_cash else "")
        if handler.obstacle(abilities)
        else handler.command
        for handler in handlers
    )
    return tuple(filter(None, choices))
