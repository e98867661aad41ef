"""A SALE entry and its price list in, the records of the fiscal API out: an INTENTION, then a TRANSACTION. Pure.

======================================  =====================================================================
The sale                                Its TRANSACTION
======================================  =====================================================================
sold something                          RECEIPT
takes an earlier sale back whole        CANCELLATION: names the record of that sale
takes a part of it back                 CORRECTION: the same, with the lines that came back
takes back what was never declared      RECEIPT whose lines are returns
======================================  =====================================================================

The API can take any sale that our own limits (`mesh.limits`) allow:

* an order has at most 128 lines; the API takes 1,000;
* all its lines at the largest amount come to less than 10^10 euros; the API takes 10^12;
* a name has at most 32 characters; the API takes 256;
* an order can be paid in 16 parts and the API takes 10, so parts of one kind are added up where there are more.

One thing is left: a rate of VAT that France does not have. :meth:`VatCodes.unsupported_products` finds it in a price
list.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import tzinfo
from enum import Enum, IntEnum
from typing import Final

from gateway.fiscal.canonical import JsonObject, sanitise_text
from gateway.fiscal.formats import document_number, format_timestamp
from gateway.fiscal.payments import build_payments
from gateway.fiscal.receipt import NamedLine, VatCodes, build_receipt
from gateway.fiscal.settings import Settings
from mesh.core.entry import Entry
from mesh.entries.catalogue import Catalogue
from mesh.entries.sale import LineKind, Order, OrderLine, SaleBody
from mesh.errors import LocalError
from mesh.views.register.vat import net_amounts

OPEN_PRODUCT: Final = "Bar"
"""What is sold where staff types an amount: a product of the price list, with its VAT."""
TEXT_CHARS_MAX: Final = 256
INTENTION_LEAD_MS_MAX: Final = 60_000
"""An order can stay open for hours, and the API takes no record that is older than a day: its sale would be refused."""
_TIP: Final = "Pourboire"
_UNKNOWN_CASHIER: Final = "STAFF"
_FULL_REFUND: Final = "Annulation"
_PARTIAL_REFUND: Final = "Retour"


class NoPriceList(LocalError):
    """The price list that a sale needs is not here, or lacks the product for typed amounts. The sale waits."""


class RecordStep(IntEnum):
    """Which record of an entry; the numbers are in idempotency keys for ever."""

    INTENTION = 0
    TRANSACTION = 1
    EVENT = 2
    """None of the entry itself: it stands behind its records."""


@dataclass(frozen=True, slots=True)
class RecordSource:
    """Where a record comes from."""

    log_id: bytes
    seq: int
    step: RecordStep


class RecordOperation(Enum):
    """What a record says."""

    START_SALE = "TRANSACTION"
    RECEIPT = "RECEIPT"
    CORRECTION = "CORRECTION"
    CANCELLATION = "CANCELLATION"


@dataclass(frozen=True, slots=True)
class FiscalRecord:
    """One record, but for what is known only when it is sent."""

    source: RecordSource
    kind: RecordOperation
    time_ms: int
    """When it happened, by the register's clock."""
    sold_ms: int
    """When its sale was over, by the same clock."""
    sale: bytes
    """The nonce of the sale: keep the id that the API gives its TRANSACTION under it."""
    body: JsonObject
    number: str = ""
    """Of the document; also to look for a record whose answer was lost."""
    original_nonce: bytes = b""
    """The nonce of the sale that it takes back: the record with this key is named. Empty for none."""

    def operation(self, at: str, about_id: str) -> JsonObject:
        """What is sent. `at` is its time; `about_id` the API's id of what it takes back."""
        document = {"document": {"number": self.number, "issued_at": at}}
        about = {"type": self.kind.value, "record": {"id": about_id}}
        match self.kind:
            case RecordOperation.START_SALE:
                return {"type": self.kind.value, **self.body}
            case RecordOperation.RECEIPT:
                return {"type": self.kind.value, **document, **self.body}
            case RecordOperation.CORRECTION:
                return {**about, "reason": _PARTIAL_REFUND, "data": {**document, **self.body}}
            case RecordOperation.CANCELLATION:
                return {**about, "reason": _FULL_REFUND}


@dataclass(frozen=True, slots=True)
class Declared:
    """How the sales of one register are declared."""

    register: str
    """Its name."""
    zone: tzinfo
    """The venue's."""
    codes: VatCodes
    settings: Settings
    is_training: bool = False
    """Nothing is sold for real: a test event. Such sales are declared all the same, and marked."""


def records_of(
    entry: Entry, sale: SaleBody, declared: Declared, prices: Catalogue | None, original: SaleBody | None = None
) -> tuple[FiscalRecord, FiscalRecord]:
    """The INTENTION and the TRANSACTION of a SALE entry and its body, or :class:`NoPriceList` or :class:`NoVatCode`.

    `prices` is the list that the order names; the one that held then, where it names none. `original` is the sale that
    this one takes back, if that one was declared.
    """
    # What takes a sale back repeats when that one was begun.
    begun_ms = min(sale.order.begun_ms or entry.time_ms, entry.time_ms) if not sale.about else entry.time_ms
    number = document_number(declared.register, entry.log_id, sale.number)
    claimed = {
        # A cancellation has no document, and the accountant asks for every number.
        "receipt": number,
        "begun_at": format_timestamp(begun_ms, declared.zone),
        "sold_at": format_timestamp(entry.time_ms, declared.zone),
    }
    cashier = f"C{sale.order.cashier}" if sale.order.cashier else _UNKNOWN_CASHIER
    begins: JsonObject = {
        "details": {"creators": [{"type": "PERSON", "label": cashier}]},
        # What the register's clock showed: a time that goes back or lies in the future is not sent as the record's.
        "properties": claimed,
        **({"training": True} if declared.is_training else {}),
    }
    lines = _name_lines(sale.order, prices, original)
    paid = build_payments(sale.tenders, declared.settings.wristband_payment)
    body = {**build_receipt(lines, declared.codes), "payments": paid}
    what = RecordOperation.RECEIPT if original is None else _refund_operation(sale.order, original.order)
    about = b"" if original is None else sale.about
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
            begins,
        ),
        FiscalRecord(second, what, entry.time_ms, entry.time_ms, sale.nonce, body, number, about),
    )


def _refund_operation(order: Order, original: Order) -> RecordOperation:
    left = Counter((line.kind, line.product, line.quantity, line.gross_minor) for line in original.lines)
    back = Counter((line.kind, line.product, -line.quantity, -line.gross_minor) for line in order.lines)
    return RecordOperation.CANCELLATION if left == back else RecordOperation.CORRECTION


def _name_lines(order: Order, prices: Catalogue | None, original: SaleBody | None) -> list[NamedLine]:
    lines = order.lines if order.catalogue else _apply_open_product(order.lines, prices)
    if order.catalogue and (prices is None or prices.digest != order.catalogue):
        raise NoPriceList(f"price list {order.catalogue.hex()[:8]} has not arrived here; its sales wait for it")
    numbers = range(1, len(lines) + 1) if original is None else _original_line_numbers(order, original.order)
    return [NamedLine(line, _line_text(line, prices), number) for line, number in zip(lines, numbers, strict=True)]


def _apply_open_product(lines: Sequence[OrderLine], prices: Catalogue | None) -> list[OrderLine]:
    """Typed amounts as the open product: nothing was stored of their VAT."""
    products = () if prices is None else prices.products
    bar = next((one for one in products if one.name.casefold() == OPEN_PRODUCT.casefold()), None)
    if bar is None:
        raise NoPriceList(
            f"an amount was typed, and the price list has no product {OPEN_PRODUCT!r} that says its VAT. Publish "
            f"a list with one: the sale waits for it"
        )
    found = net_amounts([(line.gross_minor, bar.rate) for line in lines])
    return [
        replace(line, product=bar.number, rate=bar.rate, net_minor=net) for line, net in zip(lines, found, strict=True)
    ]


def _line_text(line: OrderLine, prices: Catalogue | None) -> str:
    """Never refused: a name of which nothing can be written is replaced by the product's number."""
    if line.kind is LineKind.TIP:
        return _TIP
    product = None if prices is None else prices.product(line.product)
    return sanitise_text("" if product is None else product.name, TEXT_CHARS_MAX) or f"Article {line.product}"


def _original_line_numbers(order: Order, original: Order) -> list[int]:
    """The line of the earlier receipt that each line takes back."""
    sold = [(line.kind, line.product, line.unit_minor) for line in original.lines]
    wanted = [(line.kind, line.product, line.unit_minor) for line in order.lines]
    return [sold.index(one) + 1 if one in sold else len(sold) + at for at, one in enumerate(wanted, 1)]
