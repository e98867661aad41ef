"""The parts of the amount that a panel asks for, so that a guest can check it. They always add up to that amount."""

from collections import Counter
from typing import Final

from mesh.messages import _
from mesh.payments.entries.sale import LineKind, OrderLine
from reader.orders.intent import Basket
from reader.orders.operations import PAYS_GUEST

_LABELS: Final = {LineKind.CUP_OUT: _("Deposit"), LineKind.CUP_BACK: _("Deposit back"), LineKind.TIP: _("Tip")}


def break_down(basket: Basket) -> list[tuple[str, int]]:
    """Return labels with amounts in minor units. Empty if the amount has a single part, and so explains itself."""
    order = basket.order
    if order is None or order.top_up is not None:
        return []
    parts = Counter[str]()
    for line in order.content.lines:
        parts[_label(line)] += line.gross_minor + line.discount_minor
    parts[_("Discount")] -= sum(line.discount_minor for line in order.content.lines)
    parts[_("Rounding")] += order.rounding_minor
    for payment in order.payments:
        parts[_("Paid") if payment.amount_minor > 0 else _("Refunded")] -= payment.rounded_minor
    # A panel shows money for the guest as a positive amount too.
    sign = -1 if basket.operation in PAYS_GUEST else 1
    parts[_("Later")] = sign * basket.amount_minor - order.remaining_minor
    listed = [(label, sign * minor) for label, minor in parts.items() if minor]
    return listed if len(listed) > 1 else []


def _label(line: OrderLine) -> str:
    if line.kind is LineKind.GOODS:
        return _("Items") if line.product else _("Amount")
    return _LABELS[line.kind]
