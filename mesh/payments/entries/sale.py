"""SALE: an order's lines and payments. It is committed together with the TAP that completes the payment, if any.

::

    body   = [1, number, nonce(16), order, tenders, about, reason]
    order  = [catalogue, cashier, place, begun_ms, [line, ...]]
    line   = [kind, product, quantity, unit_minor, discount_minor, reason, rate, gross_minor, net_minor]
    tender = [kind, amount_minor, reference]

Amounts are stored as charged and never recomputed, so they cannot depend on a later version's arithmetic. A tap id is a
hash of the order, so the signed TAP commits to its lines (:func:`derive_tap_id`). A SALE changes no wristband balance.
"""

import hashlib
from enum import IntEnum
from functools import lru_cache
from typing import Final, TypeGuard

from msgspec import Struct

from mesh.core.certificate import DeviceCertificate
from mesh.core.codec import Value, decode_array, encode
from mesh.core.kinds import SELLING, Kind, Lane
from mesh.errors import PeerError
from mesh.limits import AMOUNT_MINOR_MAX, ENTRY_BODY_BYTES_MAX, SALE_LINES_MAX, SALE_TENDERS_MAX, TIME_MS_MAX
from mesh.payments.entries.definition import DisplayValue, EntryDefinition
from mesh.payments.entries.fields import UINT32_MAX, is_int_in
from mesh.payments.entries.payment_methods import PAYMENT_METHODS, PaymentMethod
from mesh.payments.entries.tap_body import TAP_ID_BYTES

SALE_VERSION: Final = 1
NONCE_BYTES: Final = 16
NUMBER_MAX: Final = UINT32_MAX
RATE_MAX: Final = 10_000
TAP_ID_DOMAIN: Final = b"tapmesh/order/1"
_BAD_LINE: Final = "a line of an order has nine fields, each within its range"


class BadSale(PeerError):
    """Malformed SALE entry body. Ledgers store the message, so its wording must not change."""


class LineKind(IntEnum):
    """The type of an order line. `CUP_OUT` charges a deposit, and `CUP_BACK` returns one."""

    GOODS = 0
    CUP_OUT = 1
    CUP_BACK = 2
    TIP = 3


class DiscountReason(IntEnum):
    """The reason for a discount. The numbers are stored and must not change."""

    NONE = 0
    STAFF = 1
    GIFT = 2
    ARTIST = 3
    SPILLED = 4


RECEIPT_SKIP_MIN: Final = 100_000
RECEIPT_SKIP_BLOCK: Final = 1000
"""A register that has lost entries skips at least `RECEIPT_SKIP_MIN` receipt numbers, up to a multiple of this."""
ON_SITE: Final = 0
TAKEAWAY: Final = 1
"""Values of `Order.place`. Takeaway orders may have a different VAT rate."""


_METHOD_MAX: Final = int(max(PAYMENT_METHODS))


class OrderLine(Struct, frozen=True):
    """A line of an order. `rate` (VAT in hundredths of a percent) and `net_minor` are None if no VAT is stated."""

    kind: LineKind
    product: int
    """The product's number in the price list; 0 for a manually entered amount."""
    quantity: int
    unit_minor: int
    discount_minor: int
    reason: int
    """A :class:`DiscountReason`."""
    rate: int | None
    gross_minor: int
    net_minor: int | None


def _line_value(line: OrderLine) -> Value:
    return [
        line.kind,
        line.product,
        line.quantity,
        line.unit_minor,
        line.discount_minor,
        line.reason,
        line.rate,
        line.gross_minor,
        line.net_minor,
    ]


class Order(Struct, frozen=True):
    catalogue: bytes
    """Digest of the price list, 32 bytes; empty where the venue has none."""
    cashier: int
    """The cashier's number in the staff list; 0 if nobody signed in."""
    place: int
    """:data:`ON_SITE` or :data:`TAKEAWAY`."""
    begun_ms: int
    lines: tuple[OrderLine, ...]

    def as_value(self) -> Value:
        lines: list[Value] = [_line_value(line) for line in self.lines]
        return [self.catalogue, self.cashier, self.place, self.begun_ms, lines]


class Tender(Struct, frozen=True):
    """A payment towards an order. `reference` is a tap id, a voucher number or a bank card terminal's response."""

    kind: PaymentMethod
    amount_minor: int
    reference: bytes


class SaleBody(Struct, frozen=True):
    number: int
    """The receipt number, which is consecutive on each device, even across restarts, unless entries were lost."""
    nonce: bytes
    order: Order
    tenders: tuple[Tender, ...]
    about: bytes = b""
    """The nonce of the sale that this one refunds or corrects; otherwise empty."""
    reason: int = 0

    def encode(self) -> bytes:
        tenders: list[Value] = [[tender.kind, tender.amount_minor, tender.reference] for tender in self.tenders]
        order = self.order.as_value()
        return encode([SALE_VERSION, self.number, self.nonce, order, tenders, self.about, self.reason])


def open_amount_line(amount_minor: int) -> OrderLine:
    """Return the line for a manually entered amount, without product or VAT."""
    return OrderLine(LineKind.GOODS, 0, 1, amount_minor, 0, 0, None, amount_minor, None)


def derive_tap_id(nonce: bytes, order: Order, tender: int) -> bytes:
    """Return the id of the order's tap with the zero-based index `tender`."""
    return hashlib.sha256(TAP_ID_DOMAIN + encode([nonce, order.as_value(), tender])).digest()[:TAP_ID_BYTES]


@lru_cache(maxsize=1)  # `_validate` decodes the same body again immediately.
def decode_sale(body: bytes) -> SaleBody:
    """Decode and validate a SALE body, or raise :class:`BadSale` or another `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [version, number, bytes(nonce), order, list(tenders), bytes(about), reason] if (
            is_int_in(version, SALE_VERSION, SALE_VERSION)
            and is_int_in(number, 1, NUMBER_MAX)
            and len(nonce) == NONCE_BYTES
            and len(tenders) <= SALE_TENDERS_MAX
            and len(about) in {0, NONCE_BYTES}
            and is_int_in(reason, 0, NUMBER_MAX)
        ):
            return SaleBody(number, nonce, parse_order(order), tuple(map(_parse_tender, tenders)), about, reason)
        case _:
            raise BadSale("a sale is [1, number, nonce(16), order, tenders, about, reason]")


def parse_order(value: Value) -> Order:
    """Parse the result of :meth:`Order.as_value`, or raise :class:`BadSale`."""
    match value:
        case [bytes(catalogue), cashier, place, begun_ms, list(lines)] if (
            len(catalogue) in {0, 32}
            and is_int_in(cashier, 0, NUMBER_MAX)
            and is_int_in(place, 0, NUMBER_MAX)
            and is_int_in(begun_ms, 0, TIME_MS_MAX)
            and 0 < len(lines) <= SALE_LINES_MAX
        ):
            return Order(catalogue, cashier, place, begun_ms, tuple(map(_parse_line, lines)))
        case _:
            raise BadSale("an order is [catalogue, cashier, place, begun_ms, lines]")


def _parse_line(value: Value) -> OrderLine:
    if type(value) is not list:
        raise BadSale(_BAD_LINE)
    try:
        return _parse_line_fields(*value)
    except TypeError as error:  # A nested array is unhashable, so the cache rejects it.
        raise BadSale(_BAD_LINE) from error


@lru_cache(maxsize=4096, typed=True)
def _parse_line_fields(*fields: Value) -> OrderLine:
    """Validate a line. Cached, because the ledger reads every sale and the same few lines recur all night."""
    match fields:
        case [kind, product, quantity, unit, discount, reason, rate, gross, net] if (
            is_int_in(kind, 0, max(LineKind))
            and is_int_in(product, 0, NUMBER_MAX)
            and _is_amount(quantity)
            and _is_amount(unit)
            and is_int_in(discount, 0, AMOUNT_MINOR_MAX)
            and is_int_in(reason, 0, NUMBER_MAX)
            and (rate is None or is_int_in(rate, 0, RATE_MAX))
            and _is_amount(gross)
            and (net is None or _is_amount(net))
        ):
            return OrderLine(
                kind=LineKind(kind),
                product=product,
                quantity=quantity,
                unit_minor=unit,
                discount_minor=discount,
                reason=reason,
                rate=rate,
                gross_minor=gross,
                net_minor=net,
            )
        case _:
            raise BadSale(_BAD_LINE)


def _parse_tender(value: Value) -> Tender:
    match value:
        case [kind, amount, bytes(reference)] if is_int_in(kind, 0, _METHOD_MAX) and _is_amount(amount):
            return Tender(PaymentMethod(kind), amount, reference)
        case _:
            raise BadSale("a tender is [kind, amount_minor, reference]")


def _is_amount(value: Value) -> TypeGuard[int]:
    return is_int_in(value, -AMOUNT_MINOR_MAX, AMOUNT_MINOR_MAX)


def _show(sale: SaleBody) -> dict[str, DisplayValue]:
    return {
        "number": sale.number,
        "catalogue": sale.order.catalogue.hex(),
        "cashier": sale.order.cashier,
        "place": sale.order.place,
        "begun_ms": sale.order.begun_ms,
        "lines": [_show_line(line) for line in sale.order.lines],
        "tenders": [_show_tender(tender) for tender in sale.tenders],
        "about": sale.about.hex(),
        "reason": sale.reason,
    }


def _show_line(line: OrderLine) -> dict[str, DisplayValue]:
    return {
        "kind": line.kind.name,
        "product": line.product,
        "quantity": line.quantity,
        "unit_minor": line.unit_minor,
        "discount_minor": line.discount_minor,
        "reason": line.reason,
        "rate": line.rate,
        "gross_minor": line.gross_minor,
        "net_minor": line.net_minor,
    }


def _show_tender(tender: Tender) -> dict[str, DisplayValue]:
    return {"kind": tender.kind.name, "amount_minor": tender.amount_minor, "reference": tender.reference.hex()}


def _validate(body: bytes, author: DeviceCertificate) -> str | None:
    return imbalance(decode_sale(body))


def imbalance(sale: SaleBody) -> str | None:
    """Return an error message unless the tenders pay exactly for the lines."""
    owed = sum(line.gross_minor for line in sale.order.lines)
    paid = sum(tender.amount_minor for tender in sale.tenders)
    return None if owed == paid else f"its lines come to {owed} and its tenders to {paid}"


SALE: Final = EntryDefinition(Kind.SALE, Lane.MONEY, decode_sale, _show, SELLING, _validate)
