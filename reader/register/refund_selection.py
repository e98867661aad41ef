"""Selection of the lines that `back` refunds, and of the payments to which the money returns. No I/O.

Lines and payments may have either sign: a returned deposit is a negative line, and refunding it charges the guest.
However a sale is divided, its refunds sum exactly to it in every line.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final

from mesh.core.currency import Currency
from mesh.entries.payment_methods import PaymentMethod
from mesh.entries.sale import DiscountReason, LineKind, OrderLine, SaleBody, Tender
from mesh.entries.tap_body import TapBody
from mesh.messages import _
from mesh.views.register.open_product import OPEN_PRODUCT
from reader.orders.order import CheckoutOrder, OrderPayment
from reader.payments.refunds import plan_refund, splits_token
from reader.payments.table import HANDLERS
from reader.register.drawer import RegisterError
from reader.register.own_sales import SaleHistory, payment_of

_QUANTITY_AND_NAME: Final = re.compile(r"(?:([0-9]{1,3})\s+)?(.+)")


@dataclass(frozen=True, slots=True)
class RefundRequest:
    """A `back` command. `selection` is a list such as "fries, 2 beer", or empty for all that is not refunded yet."""

    receipt_id: str
    selection: str
    nonce: bytes
    cashier: int
    begun_ms: int
    currency: Currency


@dataclass(frozen=True, slots=True)
class _OpenLine:
    """A line of the sale with its display name, and the number of its units that are not refunded yet."""

    line: OrderLine
    name: str
    units: int

    @property
    def is_open_amount(self) -> bool:
        line = self.line
        has_open_product = not line.product or self.name.casefold() == OPEN_PRODUCT.casefold()
        return line.kind is LineKind.GOODS and has_open_product and line.reason != DiscountReason.STAFF

    def share(self, units: int) -> OrderLine:
        """Return the part of the line for the next `units`. Successive shares sum exactly to the line."""
        line, whole = self.line, abs(self.line.quantity)

        def prorate(amount: int) -> int:
            return amount * self.units // whole - amount * (self.units - units) // whole

        return replace(
            line,
            quantity=prorate(line.quantity),
            discount_minor=prorate(line.discount_minor),
            gross_minor=prorate(line.gross_minor),
            net_minor=None if line.net_minor is None else prorate(line.net_minor),
        )


def build_refund(history: SaleHistory, request: RefundRequest, name_of: Callable[[OrderLine], str]) -> CheckoutOrder:
    """Return the refund order, or raise `RegisterError`. `name_of` names a line's product, or returns ""."""
    sale, number = history.sale, request.receipt_id
    if sale.about:
        text = _("receipt {number} gave money back itself: say the number of the sale. Nothing was changed")
        raise RegisterError(text.format(number=number))
    lines = _open_lines(sale, history.refunds, name_of)
    if not lines:
        raise RegisterError(
            _("all of receipt {number} was given back already. Nothing was changed").format(number=number)
        )
    chosen = _select(lines, request) if request.selection else {item: item.units for item in lines}
    summary = ", ".join(f"{units} {item.name}" for item, units in chosen.items())
    unrefunded = replace(sale.order, lines=tuple(item.share(item.units) for item in lines))
    original = CheckoutOrder(sale.nonce, unrefunded, payments=open_payments(history))
    shares = [item.share(units) for item, units in chosen.items()]
    refund = plan_refund(original, request.nonce, shares, summary, cashier=request.cashier, begun_ms=request.begun_ms)
    if splits_token(refund, original):
        raise RegisterError(
            _(
                "a voucher paid for that, and goes back whole: type 'back {number}', and ring up again what is "
                "kept. Nothing was changed"
            ).format(number=number)
        )
    return refund


def _open_lines(sale: SaleBody, refunds: Sequence[SaleBody], name_of: Callable[[OrderLine], str]) -> list[_OpenLine]:
    refunded = Counter[tuple[LineKind, int, int, int]]()
    for refund in refunds:
        for line in refund.order.lines:
            refunded[line.kind, line.product, line.unit_minor, line.reason] += abs(line.quantity)
    lines = []
    for line in sale.order.lines:
        name = (name_of(line) or "amount") + (" back" if line.kind is LineKind.CUP_BACK else "")
        if (units := abs(line.quantity) - refunded[line.kind, line.product, line.unit_minor, line.reason]) > 0:
            lines.append(_OpenLine(line, name, units))
    return lines


def _select(lines: Sequence[_OpenLine], request: RefundRequest) -> Counter[_OpenLine]:
    """Return the requested units of each line. A line without a quantity is requested in full."""
    chosen = Counter[_OpenLine]()
    for part in [part.strip() for part in request.selection.split(",") if part.strip()] or [request.selection]:
        match = _QUANTITY_AND_NAME.fullmatch(part)
        assert match is not None, "the pattern matches any non-empty text"
        matches, name = _find_lines(lines, match[2].casefold(), request.currency), repr(match[2])
        if len(matches) != 1:
            text = _("{name} is not one line of receipt {number}. Nothing was changed")
            raise RegisterError(text.format(name=name, number=request.receipt_id))
        (item,) = matches
        units = int(match[1] or item.units)
        if not 0 < units <= item.units - chosen[item]:
            text = _("receipt {number} has {available} of {name} left. Nothing was changed")
            raise RegisterError(text.format(number=request.receipt_id, available=item.units, name=name))
        chosen[item] += units
    return chosen


def _find_lines(lines: Sequence[_OpenLine], text: str, currency: Currency) -> list[_OpenLine]:
    """Match by the whole name, or else by a part of it. `#17` is product 17, unless it was a returned deposit."""
    if text.startswith("#"):
        return [item for item in lines if text == f"#{item.line.product}" and item.line.quantity > 0]
    exact = [item for item in lines if text == item.name.casefold()]
    if not exact and text.startswith("amount "):
        amount_minor = currency.parse(text.removeprefix("amount "))
        amounts = [item for item in lines if item.is_open_amount]
        return [item for item in amounts if item.line.unit_minor == amount_minor]
    return exact or [item for item in lines if text in item.name.casefold()]


def open_payments(history: SaleHistory) -> tuple[OrderPayment, ...]:
    """Return the payments that stand after a sale's refunds, oldest first. They sum to the unrefunded lines.

    A refund's tender offsets the payments that it reverses. Any rest becomes a payment itself, as when the refunded
    goods were paid with returned deposits.
    """
    payments = [_payment_of_tender(tender, history.taps) for tender in history.sale.tenders]
    for tender in (tender for refund in history.refunds for tender in refund.tenders):
        new = _payment_of_tender(tender, history.taps)
        rest = new.amount_minor
        for index, payment in reversed(list(enumerate(payments))):
            if payment.amount_minor * rest < 0 and _reverses(new, payment, history.taps):
                offset = min(rest, -payment.amount_minor, key=abs)
                # Without its record hash, the rest of a tap cannot be refunded by aborting the whole tap.
                payments[index] = replace(payment, amount_minor=payment.amount_minor + offset, written_hash=b"")
                rest -= offset
        if rest:
            payments.append(new if rest == new.amount_minor else replace(new, amount_minor=rest, written_hash=b""))
    return tuple(payments)


def _payment_of_tender(tender: Tender, taps: Mapping[bytes, TapBody]) -> OrderPayment:
    if tender.kind is not PaymentMethod.WRISTBAND:
        return OrderPayment(tender.kind, tender.amount_minor, tender.reference)
    if tender.reference not in taps:
        raise RegisterError(
            _("this register has lost the tap that paid for that receipt: refund it at a till. Nothing was changed")
        )
    return replace(payment_of(taps[tender.reference]), amount_minor=tender.amount_minor)


def _reverses(refund: OrderPayment, payment: OrderPayment, taps: Mapping[bytes, TapBody]) -> bool:
    if refund.kind is not payment.kind:
        return False
    if refund.kind is not PaymentMethod.WRISTBAND:
        return refund.reference == payment.reference or not HANDLERS[refund.kind].is_token
    if refund.amount_minor > 0:
        return refund.card == payment.card
    # The tender names a void of the tap or, if the refund was made in the ledger, the tap itself.
    return payment.reference in {refund.reference, taps[refund.reference].about}
