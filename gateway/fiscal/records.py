"""Conversion of a SALE log entry into two fiscal API records: an INTENTION, then a TRANSACTION.

======================================  =====================================================================
Sale                                    TRANSACTION type
======================================  =====================================================================
ordinary sale                           RECEIPT
full refund                             CANCELLATION that references the original record
partial refund                          CORRECTION that references it and lists the refunded lines
refund of an undeclared sale            RECEIPT whose lines are returns
======================================  =====================================================================

Every sale within `mesh.limits` fits the API's limits: 128 lines (API: 1,000), under 10^10 euros (10^12) and names of 32
characters (256). Up to 16 tenders (10) are merged in `payments.py`. `prices.py` rejects non-French VAT rates.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import tzinfo
from enum import Enum, IntEnum
from typing import Final

from gateway.fiscal.formats import JsonObject, document_number, format_timestamp, sanitise_text
from gateway.fiscal.payments import build_payments
from gateway.fiscal.receipt import NamedLine, VatCodes, build_receipt
from gateway.fiscal.settings import Settings
from mesh.core.entry import Entry
from mesh.entries.catalogue import Catalogue
from mesh.entries.sale import LineKind, Order, OrderLine, SaleBody
from mesh.errors import LocalError
from mesh.views.register.vat import net_amounts

OPEN_PRODUCT: Final = "Bar"
"""Name of the product whose VAT rate applies when staff enter an amount instead of choosing products."""
TEXT_CHARS_MAX: Final = 256
INTENTION_LEAD_MS_MAX: Final = 60_000
"""Limit on backdating an intention. Orders can stay open for hours, and the API rejects records older than a day."""
_TIP: Final = "Pourboire"
_UNKNOWN_CASHIER: Final = "STAFF"
_FULL_REFUND: Final = "Annulation"
_PARTIAL_REFUND: Final = "Retour"


class NoPriceList(LocalError):
    """A sale is blocked because its price list has not arrived or lacks `OPEN_PRODUCT`."""


class RecordStep(IntEnum):
    """Distinguishes the records of one log entry. The values are part of idempotency keys and must not change."""

    INTENTION = 0
    TRANSACTION = 1
    EVENT = 2
    """An event that follows the entry's own records."""


@dataclass(frozen=True, slots=True)
class RecordSource:
    """The log entry and step from which a record derives."""

    log_id: bytes
    seq: int
    step: RecordStep


class RecordOperation(Enum):
    """The API's `operation.type`."""

    START_SALE = "TRANSACTION"
    RECEIPT = "RECEIPT"
    CORRECTION = "CORRECTION"
    CANCELLATION = "CANCELLATION"


@dataclass(frozen=True, slots=True)
class FiscalRecord:
    """A record without the fields that are known only at submission."""

    source: RecordSource
    kind: RecordOperation
    time_ms: int
    """Time of the record, by the register's clock."""
    sold_ms: int
    """Completion time of the sale, by the same clock."""
    sale: bytes
    """The sale's nonce, under which the API's transaction id is stored."""
    body: JsonObject
    number: str = ""
    """Document number. Also used to look up a record whose response was lost."""
    original_nonce: bytes = b""
    """Nonce of the refunded sale, or empty."""

    def operation(self, issued_at: str, original_id: str) -> JsonObject:
        """Build the request's `operation`. `original_id` is the API's id of the refunded record."""
        document = {"document": {"number": self.number, "issued_at": issued_at}}
        refund = {"type": self.kind.value, "record": {"id": original_id}}
        match self.kind:
            case RecordOperation.START_SALE:
                return {"type": self.kind.value, **self.body}
            case RecordOperation.RECEIPT:
                return {"type": self.kind.value, **document, **self.body}
            case RecordOperation.CORRECTION:
                return {**refund, "reason": _PARTIAL_REFUND, "data": {**document, **self.body}}
            case RecordOperation.CANCELLATION:
                return {**refund, "reason": _FULL_REFUND}


@dataclass(frozen=True, slots=True)
class Declared:
    """Configuration for declaring one register's sales: its name, time zone, VAT codes and API settings."""

    register: str
    zone: tzinfo
    codes: VatCodes
    settings: Settings
    is_training: bool = False
    """True for a test event, whose sales are submitted with the training flag."""


def records_of(
    entry: Entry, sale: SaleBody, config: Declared, prices: Catalogue | None, original: SaleBody | None = None
) -> tuple[FiscalRecord, FiscalRecord]:
    """Build a sale's INTENTION and TRANSACTION, or raise :class:`NoPriceList` or :class:`NoVatCode`.

    `prices` is the price list that the order references, or else the one in effect at the time. `original` is the sale
    being refunded, provided that it was declared.
    """
    # A refund's order carries the start time of the original, so use the entry's time instead.
    begun_ms = min(sale.order.begun_ms or entry.time_ms, entry.time_ms) if not sale.about else entry.time_ms
    number = document_number(config.register, entry.log_id, sale.number)
    properties = {
        # A cancellation has no document, but every receipt number must be accounted for.
        "receipt": number,
        "begun_at": format_timestamp(begun_ms, config.zone),
        "sold_at": format_timestamp(entry.time_ms, config.zone),
    }
    cashier = f"C{sale.order.cashier}" if sale.order.cashier else _UNKNOWN_CASHIER
    intention: JsonObject = {
        "details": {"creators": [{"type": "PERSON", "label": cashier}]},
        # Preserve the register's own times, because the record's time may be clamped.
        "properties": properties,
        **({"training": True} if config.is_training else {}),
    }
    lines = _name_lines(sale.order, prices, original)
    payments = build_payments(sale.tenders, config.settings.wristband_payment)
    body = {**build_receipt(lines, config.codes), "payments": payments}
    kind = RecordOperation.RECEIPT if original is None else _refund_operation(sale.order, original.order)
    original_nonce = b"" if original is None else sale.about
    first, second = (
        RecordSource(entry.log_id, entry.seq, step) for step in (RecordStep.INTENTION, RecordStep.TRANSACTION)
    )
    return (
        FiscalRecord(
            first,
            RecordOperation.START_SALE,
            max(begun_ms, entry.time_ms - INTENTION_LEAD_MS_MAX),
            entry.time_ms,
            sale.nonce,
            intention,
        ),
        FiscalRecord(second, kind, entry.time_ms, entry.time_ms, sale.nonce, body, number, original_nonce),
    )


def _refund_operation(order: Order, original: Order) -> RecordOperation:
    sold = Counter((line.kind, line.product, line.quantity, line.gross_minor) for line in original.lines)
    refunded = Counter((line.kind, line.product, -line.quantity, -line.gross_minor) for line in order.lines)
    return RecordOperation.CANCELLATION if sold == refunded else RecordOperation.CORRECTION


def _name_lines(order: Order, prices: Catalogue | None, original: SaleBody | None) -> list[NamedLine]:
    lines = order.lines if order.catalogue else _apply_open_product(order.lines, prices)
    if order.catalogue and (prices is None or prices.digest != order.catalogue):
        raise NoPriceList(f"price list {order.catalogue.hex()[:8]} has not arrived yet; its sales stay queued")
    numbers = range(1, len(lines) + 1) if original is None else _original_line_numbers(order, original.order)
    return [NamedLine(line, _line_text(line, prices), number) for line, number in zip(lines, numbers, strict=True)]


def _apply_open_product(lines: Sequence[OrderLine], prices: Catalogue | None) -> list[OrderLine]:
    """Assign `OPEN_PRODUCT` and its VAT to manually entered amounts, which are stored without VAT."""
    products = () if prices is None else prices.products
    open_product = next((product for product in products if product.name.casefold() == OPEN_PRODUCT.casefold()), None)
    if open_product is None:
        raise NoPriceList(
            f"an amount was entered manually, but the price list has no product {OPEN_PRODUCT!r} to supply its VAT "
            "rate. The sale stays queued until such a list is published"
        )
    nets = net_amounts([(line.gross_minor, open_product.rate) for line in lines])
    return [
        replace(line, product=open_product.number, rate=open_product.rate, net_minor=net)
        for line, net in zip(lines, nets, strict=True)
    ]


def _line_text(line: OrderLine, prices: Catalogue | None) -> str:
    """Return the line's description, falling back to the product number if the name sanitises to nothing."""
    if line.kind is LineKind.TIP:
        return _TIP
    product = None if prices is None else prices.product(line.product)
    return sanitise_text("" if product is None else product.name, TEXT_CHARS_MAX) or f"Article {line.product}"


def _original_line_numbers(order: Order, original: Order) -> list[int]:
    """Map each refunded line to its position on the original receipt."""
    sold = [(line.kind, line.product, line.unit_minor) for line in original.lines]
    refunded = [(line.kind, line.product, line.unit_minor) for line in order.lines]
    return [sold.index(key) + 1 if key in sold else len(sold) + position for position, key in enumerate(refunded, 1)]
