"""The first cash movement of a shift asks for the float (docs/spec/sales.md, "Drawers").

The register refuses the page's command. The page asks for the amount, and sends `float 100 then COMMAND`.
"""

import re
from typing import Final

from mesh.core.kinds import Operation
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import NONCE_BYTES
from mesh.values import replace
from reader.orders.intent import Basket
from reader.payments.abilities import Abilities
from reader.payments.handler import Pay
from reader.payments.table import takes_cards
from reader.payments.top_ups import is_cash_top_up
from reader.register.drawer import FloatNeeded
from reader.tap.commands import Command, NewOrder
from reader.tap.phases import Idle, Phase

FLOAT_THEN_COMMAND: Final = re.compile(r"(?P<float>float \S+ then) (?P<command>.+)")


def require_float(command: Command, phase: Phase, abilities: Abilities) -> Command:
    """Return a page's command, or raise :class:`FloatNeeded` if it would move cash at a closed drawer."""
    if abilities.has_open_drawer or not abilities.takes_cash:
        return command
    match command, phase:
        case NewOrder() as order, _:
            basket = order.to_basket(bytes(NONCE_BYTES), 0)
            if is_cash_top_up(basket) and takes_cards(abilities):
                return replace(order, asks_method=True)  # The guest may pay by card, which needs no float.
            moves_cash = _tap_moves_cash(basket)
        case Pay(method=PaymentMethod.WRISTBAND), Idle(unpaid=Basket() as basket):
            moves_cash = _tap_moves_cash(basket)
        case _:
            moves_cash = isinstance(command, Pay) and command.method is PaymentMethod.CASH
    if moves_cash:
        raise FloatNeeded
    return command


def _tap_moves_cash(basket: Basket) -> bool:
    if basket.corrects is not None:
        return basket.corrects.payment.method is PaymentMethod.CASH
    return basket.operation is Operation.PAYOUT or is_cash_top_up(basket)
