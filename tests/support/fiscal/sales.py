"""Sample sales, and the fiscal records made from them."""

from typing import Final
from zoneinfo import ZoneInfo

from gateway.fiscal.receipt import vat_codes
from gateway.fiscal.records import Declared, FiscalRecord, records_of
from gateway.fiscal.settings import Settings
from mesh.core.entry import Entry
from mesh.core.kinds import Kind
from mesh.payments.entries.catalogue import Catalogue, Product, decode_catalogue
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import DiscountReason, LineKind, Order, OrderLine, SaleBody, Tender
from mesh.payments.views.register.vat import net_amounts

PARIS: Final = ZoneInfo("Europe/Paris")
SOLD_MS: Final = 1_783_192_221_000
"""2026-07-04 21:10:21 in Paris."""
PRICES: Final = decode_catalogue(
    Catalogue(
        (
            Product(1, "Bière 50 cl", "", 650, 2000, deposit=3),
            Product(2, "Fish & chips", "", 435, 1000),
            Product(3, "Gobelet", "", 100, None),
            Product(4, "Bar", "", 0, 2000),
            Product(5, " ", "", 100, 550),
        )
    ).encode()
)
CODES: Final = vat_codes(
    [
        {"code": "STANDARD", "percentage": "20.00", "description": "", "historic": False},
        {"code": "REDUCED_1", "percentage": "10", "description": "", "historic": False},
        {"code": "REDUCED_2", "percentage": "5.5", "description": "", "historic": False},
        {"code": "REDUCED_3", "percentage": "19.6", "description": "", "historic": True},
    ],
    "NOT_SUBJECT",
)
DECLARED: Final = Declared("B07 Main stage bar", PARIS, CODES, Settings())


def sold(
    *lines: tuple[LineKind, int, int, int, int | None],
    by: dict[PaymentMethod, int] | None = None,
    discount: int = 0,
    about: bytes = b"",
) -> SaleBody:
    """Lines are kind, product, quantity, unit price, rate; the discount is on the first."""
    discounts = [discount] + [0] * (len(lines) - 1)
    gross = [quantity * unit - off for (_, _, quantity, unit, _), off in zip(lines, discounts, strict=True)]
    net = net_amounts([(one, line[4]) for one, line in zip(gross, lines, strict=True)])
    found = tuple(
        OrderLine(*item, off, DiscountReason.STAFF if discount else 0, rate, *amounts)
        for (*item, rate), off, *amounts in zip(lines, discounts, gross, net, strict=True)
    )
    tenders = tuple(Tender(kind, minor, b"") for kind, minor in (by or {PaymentMethod.CASH: sum(gross)}).items())
    return SaleBody(412, bytes(16), Order(PRICES.digest, 1, 0, SOLD_MS - 16_000, found), tenders, about)


def records(sale: SaleBody, original: SaleBody | None = None) -> tuple[FiscalRecord, FiscalRecord]:
    entry = Entry(bytes(16), 7, b"", SOLD_MS, Kind.SALE, sale.encode(), b"")
    return records_of(entry, sale, DECLARED, PRICES, original)


BEERS: Final = ((LineKind.GOODS, 1, 2, 650, 2000), (LineKind.CUP_OUT, 3, 2, 100, None))
