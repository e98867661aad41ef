"""Conversion of log entries into fiscal API records: an INTENTION and a TRANSACTION per sale, a DUPLICATE per copy.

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

from collections import Counter, defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import tzinfo
from enum import Enum, IntEnum
from itertools import compress
from typing import Final

from gateway.fiscal.formats import JsonObject, document_number, format_timestamp, sanitise_text
from gateway.fiscal.ordering import ReceiptCopy
from gateway.fiscal.payments import build_payments
from gateway.fiscal.receipt import NamedLine, NoVatCode, VatCodes, build_receipt
from gateway.fiscal.settings import Settings
from mesh.core.entry import Entry
from mesh.errors import LocalError
from mesh.payments.entries.catalogue import Catalogue
from mesh.payments.entries.sale import LineKind, Order, OrderLine, SaleBody
from mesh.payments.views.register.open_product import OPEN_PRODUCT, open_product
from mesh.payments.views.register.vat import net_amounts
from mesh.values import replace

TEXT_CHARS_MAX: Final = 256
INTENTION_LEAD_MS_MAX: Final = 60_000
"""Limit on backdating an intention. Orders can stay open for hours, and the API rejects records older than a day."""
_TIP: Final = "Pourboire"
_UNKNOWN_CASHIER: Final = "STAFF"
_FULL_REFUND: Final = "Annulation"
_PARTIAL_REFUND: Final = "Retour"
_COPY_REASON: Final = "Demande du client"


class NoPriceList(LocalError):
    """A sale is blocked because its price list has not arrived or lacks `OPEN_PRODUCT`."""


class RecordStep(IntEnum):
    """Distinguishes the records of one log entry. The values are stored at the API and must not change."""

    INTENTION = 0
    TRANSACTION = 1
    EVENT = 2
    """An event that follows the entry's own records."""
    COPY = 3

    @property
    def is_final(self) -> bool:
        """True for the record that completes a sale or copy."""
        return self in {RecordStep.TRANSACTION, RecordStep.COPY}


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
    DUPLICATE = "DUPLICATE"
    EVENT = "EVENT"


@dataclass(frozen=True, slots=True)
class FiscalRecord:
    """A record without the fields that are known only at submission."""

    source: RecordSource
    kind: RecordOperation
    time_ms: int
    """Time of the record, by the register's clock."""
    sold_ms: int
    """Completion time of the sale, by the same clock."""
    nonce: bytes
    """Identifies the sale or copy, even in a forked log."""
    body: JsonObject
    number: str
    """The receipt's document number."""
    original_nonce: bytes = b""
    """Nonce of the refunded or copied sale, or empty."""
    problem: str = ""
    """The reason why the record cannot be built, if any. It is then treated as rejected."""

    def operation(self, issued_at: str, original_id: str) -> JsonObject:
        """Build the request's `operation`. `original_id` is the API's id of the refunded or copied record."""
        receipt = {"type": "RECEIPT", "document": {"number": self.number, "issued_at": issued_at}, **self.body}
        reference = {"type": self.kind.value, "record": {"id": original_id}}
        match self.kind:
            case RecordOperation.START_SALE | RecordOperation.EVENT:
                return {"type": self.kind.value, **self.body}
            case RecordOperation.RECEIPT:
                return receipt
            case RecordOperation.CORRECTION:
                return {**reference, "reason": _PARTIAL_REFUND, "data": receipt}
            case RecordOperation.CANCELLATION:
                return {**reference, "reason": _FULL_REFUND}
            case RecordOperation.DUPLICATE:
                return {**reference, "reason": _COPY_REASON, **self.body}


@dataclass(frozen=True, slots=True)
class Declared:
    """Configuration for declaring one register's sales: its name, time zone, VAT codes and API settings."""

    register: str
    zone: tzinfo
    codes: VatCodes
    settings: Settings
    is_training: bool = False
    """True for a test event, whose sales are submitted with the training flag."""


def record_details(config: Declared, properties: JsonObject, cashier: int = 0) -> JsonObject:
    """Build the `details` of an intention."""
    return {
        "creators": [{"type": "PERSON", "label": f"C{cashier}" if cashier else _UNKNOWN_CASHIER}],
        "properties": properties,
        **({"training": True} if config.is_training else {}),
    }


def records_of(
    entry: Entry, sale: SaleBody, config: Declared, prices: Catalogue | None, original: SaleBody | None = None
) -> tuple[FiscalRecord, FiscalRecord]:
    """Build a sale's INTENTION and TRANSACTION, or raise :class:`NoPriceList`.

    `prices` is the price list that the order references, or else the one in effect at the time. `original` is the sale
    being refunded, provided that it was declared.
    """
    # A refund's order carries the start time of the original, so use the entry's time instead.
    begun_ms = min(sale.order.begun_ms or entry.time_ms, entry.time_ms) if not sale.about else entry.time_ms
    number = document_number(config.register, entry.log_id, sale.number)
    properties = {
        # A cancellation has no document, but every receipt number must be accounted for.
        "receipt": number,
        # The register's own times are preserved here, because the record's time may be clamped.
        "begun_at": format_timestamp(begun_ms, config.zone),
        "sold_at": format_timestamp(entry.time_ms, config.zone),
    }
    intention = FiscalRecord(
        RecordSource(entry.log_id, entry.seq, RecordStep.INTENTION),
        RecordOperation.START_SALE,
        max(begun_ms, entry.time_ms - INTENTION_LEAD_MS_MAX),
        entry.time_ms,
        sale.nonce,
        {"details": record_details(config, properties, sale.order.cashier)},
        number,
    )
    try:
        receipt = build_receipt(_name_lines(sale.order, prices, original), config.codes)
    except NoVatCode as error:
        receipt, intention = {}, replace(intention, problem=str(error))
    return intention, replace(
        intention,
        source=replace(intention.source, step=RecordStep.TRANSACTION),
        kind=RecordOperation.RECEIPT if original is None else _refund_operation(sale.order, original.order),
        time_ms=entry.time_ms,
        body={**receipt, "payments": build_payments(sale.tenders, config.settings.wristband_payment)},
        original_nonce=b"" if original is None else sale.about,
    )


def copy_record(entry: Entry, copy: ReceiptCopy, config: Declared, original_log: bytes | None) -> FiscalRecord:
    """Build the DUPLICATE of a reprinted receipt. `original_log` is the id of the sale's log, if it was declared."""
    number = document_number(config.register, original_log or entry.log_id, copy.number)
    properties = {"original_document_number": number, "printed_at": format_timestamp(entry.time_ms, config.zone)}
    return FiscalRecord(
        RecordSource(entry.log_id, entry.seq, RecordStep.COPY),
        RecordOperation.DUPLICATE,
        entry.time_ms,
        entry.time_ms,
        copy.nonce,
        {"number": str(copy.copy), "details": record_details(config, properties, copy.cashier)},
        number,
        original_nonce=copy.about if original_log else b"",
        problem="" if original_log else "the original receipt was not declared to this system",
    )


def _refund_operation(order: Order, original: Order) -> RecordOperation:
    sold = Counter((line.kind, line.product, line.quantity, line.gross_minor) for line in original.lines)
    refunded = Counter((line.kind, line.product, -line.quantity, -line.gross_minor) for line in order.lines)
    return RecordOperation.CANCELLATION if sold == refunded else RecordOperation.CORRECTION


def _name_lines(order: Order, prices: Catalogue | None, original: SaleBody | None) -> list[NamedLine]:
    if order.catalogue and (prices is None or prices.digest != order.catalogue):
        raise NoPriceList(f"price list {order.catalogue.hex()[:8]} has not arrived yet; its sales stay queued")
    lines = _apply_open_product(order, prices)
    numbers = range(1, len(lines) + 1) if original is None else _original_line_numbers(order, original.order)
    return [NamedLine(line, _line_text(line, prices), number) for line, number in zip(lines, numbers, strict=True)]


def _apply_open_product(order: Order, prices: Catalogue | None) -> Sequence[OrderLine]:
    """Assign `OPEN_PRODUCT` and its VAT to manually entered amounts that a register stored without VAT."""
    product = None if prices is None else open_product(prices)
    is_open = [line.kind is LineKind.GOODS and not line.product for line in order.lines]
    if order.catalogue and (product is None or not any(is_open)):
        return order.lines  # The sale names its list, so waiting for another one would not help.
    if product is None:
        raise NoPriceList(
            f"an amount was entered manually, but the price list has no product {OPEN_PRODUCT!r} to supply its VAT "
            "rate. The sale stays queued until such a list is published"
        )
    nets = iter(net_amounts([(line.gross_minor, product.rate) for line in compress(order.lines, is_open)]))
    return [
        replace(line, product=product.number, rate=product.rate, net_minor=next(nets)) if needs_vat else line
        for line, needs_vat in zip(order.lines, is_open, strict=True)
    ]


def _line_text(line: OrderLine, prices: Catalogue | None) -> str:
    """Return the line's description, falling back to the product number if the name sanitises to nothing."""
    if line.kind is LineKind.TIP:
        return _TIP
    product = None if prices is None else prices.product(line.product)
    return sanitise_text("" if product is None else product.name, TEXT_CHARS_MAX) or f"Article {line.product}"


def _original_line_numbers(order: Order, original: Order) -> list[int]:
    """Map each refunded line to its position on the original receipt. The API requires distinct positions."""
    positions = defaultdict[tuple[LineKind, int, int], list[int]](list)
    for position, line in enumerate(original.lines, 1):
        positions[line.kind, line.product, line.unit_minor].append(position)
    candidates = (positions[line.kind, line.product, line.unit_minor] for line in order.lines)
    return [unused.pop(0) if unused else len(original.lines) + extra for extra, unused in enumerate(candidates, 1)]
