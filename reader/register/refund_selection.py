"""Selection of the lines that `back` refunds, and of the payments to which the money returns. No I/O.

Lines and payments may have either sign: a returned deposit is a negative line, and refunding it charges the guest.
However a sale is divided, its refunds sum exactly to it: the amounts in every line, and the VAT at every rate.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from mesh.errors import LocalError
from mesh.messages import _, message_of
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import DiscountReason, LineKind, OrderLine, SaleBody, Tender
from mesh.payments.entries.tap_body import TapBody
from mesh.payments.formats.currency import Currency
from mesh.payments.views.register.open_product import OPEN_PRODUCT
from mesh.payments.views.register.sales import format_plain_amount
from mesh.payments.views.register.vat import refund_net_amounts
from mesh.values import replace
from reader.orders.item_list import AMOUNT, TIP, Item, amount_of, split_items
from reader.orders.name_index import NameIndex
from reader.orders.order import CheckoutOrder, OrderPayment
from reader.payments.refunds import plan_refund, splits_token
from reader.payments.table import HANDLERS
from reader.register.drawer import RegisterError
from reader.register.own_sales import SaleHistory, payment_of


@dataclass(frozen=True, slots=True)
class RefundRequest:
    """A `back` command. `selection` is a list such as "fries, 2 beer", or empty for all that is not refunded yet."""

    receipt_id: str
    selection: str
    nonce: bytes
    cashier: int
    begun_ms: int
    currency: Currency
    has_allowances: bool = False


@dataclass(frozen=True, slots=True)
class _OpenLine:
    """A line of the sale with the name of its product, and the number of its units that are not refunded yet."""

    line: OrderLine
    product_name: str
    units: int
    net_minor: int
    """The line's net amount less that of its refunds."""

    @property
    def is_return(self) -> bool:
        return self.line.kind is LineKind.CUP_BACK

    @property
    def name(self) -> str:
        return f"{self.product_name} back" if self.is_return else self.product_name

    @property
    def is_open_amount(self) -> bool:
        line = self.line
        has_open_product = not line.product or self.name.casefold() == OPEN_PRODUCT.casefold()
        return line.kind is LineKind.GOODS and has_open_product and line.reason != DiscountReason.STAFF

    def share(self, units: int) -> OrderLine:
        """Return the part of the line for the next `units`. Its net amount is an estimate."""
        line, whole = self.line, abs(self.line.quantity)

        def prorate(amount: int) -> int:
            return amount * self.units // whole - amount * (self.units - units) // whole

        return replace(
            line,
            quantity=prorate(line.quantity),
            discount_minor=prorate(line.discount_minor),
            gross_minor=prorate(line.gross_minor),
            net_minor=None if line.net_minor is None else self.net_minor * units // max(1, self.units),
        )


def build_refund(history: SaleHistory, request: RefundRequest, name_of: Callable[[OrderLine], str]) -> CheckoutOrder:
    """Return the refund order, or raise `RegisterError`. `name_of` names a line's product, or returns ""."""
    sale, number = history.sale, request.receipt_id
    if sale.about:
        text = _("receipt {number} is itself a refund: enter the number of the sale. Nothing was changed")
        raise RegisterError(text.format(number=number))
    all_lines = _open_lines(sale, history.refunds, name_of)
    lines = [item for item in all_lines if item.units]
    if not lines:
        raise RegisterError(
            _("receipt {number} has already been refunded in full. Nothing was changed").format(number=number)
        )
    chosen = _select(all_lines, request) if request.selection else {item: item.units for item in lines}
    summary = ", ".join(f"{units} {item.name}" for item, units in chosen.items())
    unrefunded = replace(sale.order, lines=tuple(item.share(item.units) for item in lines))
    original = CheckoutOrder(sale.nonce, unrefunded, payments=open_payments(history))
    shares = _shares(all_lines, chosen)
    refund = plan_refund(
        original,
        request.nonce,
        shares,
        summary,
        cashier=request.cashier,
        begun_ms=request.begun_ms,
        has_allowances=request.has_allowances,
    )
    if splits_token(refund, original):
        raise RegisterError(
            _(
                "a voucher can only be refunded in full: refund all of receipt {number}, then enter the items that "
                "the guest keeps. Nothing was changed"
            ).format(number=number)
        )
    return refund


def _open_lines(sale: SaleBody, refunds: Sequence[SaleBody], name_of: Callable[[OrderLine], str]) -> list[_OpenLine]:
    lines = []
    for line in sale.order.lines:
        refunded = refunds_of(line, refunds)
        units = abs(line.quantity) - sum(abs(other.quantity) for other in refunded)
        net_minor = sum(part.net_minor or 0 for part in (line, *refunded))
        name = name_of(line) or (TIP if line.kind is LineKind.TIP else AMOUNT)
        lines.append(_OpenLine(line, name, max(0, units), net_minor))
    return lines


def refunds_of(line: OrderLine, refunds: Sequence[SaleBody]) -> list[OrderLine]:
    """Return the lines of a sale's refunds that reverse this line of it."""
    return [other for refund in refunds for other in refund.order.lines if _line_key(other) == _line_key(line)]


def _line_key(line: OrderLine) -> tuple[LineKind, int, int, int]:
    return line.kind, line.product, line.unit_minor, line.reason


def _shares(lines: Sequence[_OpenLine], chosen: Mapping[_OpenLine, int]) -> list[OrderLine]:
    """Return the chosen parts of the lines, with net amounts that leave the VAT of a sale of the rest."""
    shares = {item: item.share(units) for item, units in chosen.items()}
    for rate, is_return in {(item.line.rate, item.is_return) for item in chosen if item.line.net_minor is not None}:
        if rate is None:
            continue
        group = [item for item in lines if (item.line.rate, item.is_return) == (rate, is_return)]
        # A rounding difference goes to a line that keeps some units, if possible: its next refund evens it out.
        refunded = sorted((item for item in group if item in chosen), key=lambda item: chosen[item] == item.units)
        nets = refund_net_amounts(
            [(shares[item].gross_minor, shares[item].net_minor or 0) for item in refunded],
            rate,
            open_gross_minor=sum(item.share(item.units).gross_minor for item in group),
            open_net_minor=sum(item.net_minor for item in group),
        )
        shares |= {item: replace(shares[item], net_minor=net) for item, net in zip(refunded, nets, strict=True)}
    return list(shares.values())


def _select(lines: Sequence[_OpenLine], request: RefundRequest) -> Counter[_OpenLine]:
    """Return the requested units of each line. A line without a quantity is requested in full."""
    names, chosen = NameIndex(line.product_name for line in lines), Counter[_OpenLine]()
    try:
        items = split_items(request.selection, names) or [Item(request.selection)]
        requested = [(item, _find_lines(lines, item, request.currency)) for item in items]
    except LocalError as error:
        raise RegisterError(_("{reason}. Nothing was changed").format(reason=message_of(error))) from error
    for item, matches in requested:
        if len(matches) != 1:
            text = _("{name} does not match exactly one item on receipt {number}. Nothing was changed")
            if matches and all(line.is_open_amount for line in matches):
                text = _("receipt {number} has several amounts: type one, like 'amount {example}'. Nothing was changed")
            example = format_plain_amount(matches[0].line.unit_minor, request.currency) if matches else ""
            raise RegisterError(text.format(name=repr(item.text), number=request.receipt_id, example=example))
        (line,) = matches
        units = line.units if item.quantity is None else item.quantity
        if not 0 < units <= line.units - chosen[line]:
            text = _("receipt {number} has {available} of {name} left to refund. Nothing was changed")
            raise RegisterError(text.format(number=request.receipt_id, available=line.units, name=repr(item.text)))
        chosen[line] += units
    return chosen


def _find_lines(lines: Sequence[_OpenLine], item: Item, currency: Currency) -> list[_OpenLine]:
    """Return the lines that an item may mean, preferring those that are not fully refunded.

    A deposit that was both handed out and returned means the returned line only with the suffix ``back``.
    """
    found = _matching_lines([line for line in lines if line.is_return or not item.is_return], item, currency)
    found = [line for line in found if not line.is_return] or found
    return [line for line in found if line.units] or found


def _matching_lines(lines: Sequence[_OpenLine], item: Item, currency: Currency) -> list[_OpenLine]:
    """Match by product number, which the page sends and which therefore always wins, by name, or by amount."""
    if numbered := [line for line in lines if line.line.product == item.product_number]:
        return [line for line in numbered if line.is_return == item.is_return]
    names = NameIndex(line.product_name for line in lines)
    if (amount_minor := amount_of(item, AMOUNT, names, currency)) is not None:
        return [line for line in lines if line.is_open_amount and line.line.unit_minor == amount_minor]
    tips = [line for line in lines if line.line.kind is LineKind.TIP]
    if (tip_minor := amount_of(item, TIP, names, currency)) is not None:
        return [line for line in tips if line.line.unit_minor == tip_minor]
    if item.text == AMOUNT and not item.is_whole_name:  # Earlier releases also called a tip "amount".
        return [line for line in lines if line.is_open_amount] or tips
    named = [lines[position] for position in names.find(item.text)]
    return [line for line in named if line.line.product] or named  # A product may be called "Amount" or "Tip".


def open_payments(history: SaleHistory) -> tuple[OrderPayment, ...]:
    """Return the payments that stand after a sale's refunds, oldest first. They sum to the unrefunded lines.

    A refund's tender offsets the payments that it reverses. Any rest becomes a payment itself, as when the refunded
    goods were paid with returned deposits.
    """
    payments = [_payment_of_tender(tender, history.taps) for tender in history.sale.tenders]
    for new in (payment for refund in history.refunds for payment in _payments_of_refund(refund, history.taps)):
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


def _payments_of_refund(refund: SaleBody, taps: Mapping[bytes, TapBody]) -> Iterator[OrderPayment]:
    """A final tap is stored with its receipt, so it cannot be lost. A last tender without one is an owed rest."""
    for position, tender in enumerate(refund.tenders, 1):
        yield _payment_of_tender(tender, taps, may_be_owed=position == len(refund.tenders))


def _payment_of_tender(tender: Tender, taps: Mapping[bytes, TapBody], *, may_be_owed: bool = False) -> OrderPayment:
    if tender.kind is not PaymentMethod.WRISTBAND or (may_be_owed and tender.reference not in taps):
        return OrderPayment(tender.kind, tender.amount_minor, tender.reference)
    if tender.reference not in taps:
        raise RegisterError(
            _("this register has lost the record of that payment: refund it at a till. Nothing was changed")
        )
    return replace(payment_of(taps[tender.reference]), amount_minor=tender.amount_minor)


def _reverses(refund: OrderPayment, payment: OrderPayment, taps: Mapping[bytes, TapBody]) -> bool:
    if refund.kind is not payment.kind:
        return False
    if refund.kind is not PaymentMethod.WRISTBAND:
        return refund.reference == payment.reference or not HANDLERS[refund.kind].is_token
    if not refund.card:
        return False  # An owed rest.
    if refund.amount_minor > 0:
        return refund.card == payment.card
    # The tender names a void of the tap or, if the refund was made in the ledger, the tap itself.
    return payment.reference in {refund.reference, taps[refund.reference].about}
