"""A register's sales by day, hour, product, VAT rate and payment method, for traders and accountants.

The figures group the same postings as the Z reports (:mod:`mesh.payments.views.sales`), and agree with them.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import Final

from msgspec import Struct

from mesh.payments.entries.catalogue import Catalogue
from mesh.payments.entries.payment_methods import PAYMENT_LABELS, PaymentMethod
from mesh.payments.entries.sale import LineKind
from mesh.payments.formats.csv_export import NameCell, NumberCell
from mesh.payments.formats.currency import Currency
from mesh.payments.views.sales.postings import LINE_KINDS, Posting
from mesh.payments.views.sales.totals import SalesTotal, Tally, sum_lines

OPEN_AMOUNT_LABEL: Final = "typed amounts"
COLUMNS: Final = (
    *("register", "Z", "day", "hour", "kind", "product", "VAT rate", "paid by"),
    *("number", "amount", "net", "VAT"),
)
LINE_KIND_LABELS: Final = {
    LineKind.GOODS: "sale",
    LineKind.CUP_OUT: "deposit",
    LineKind.CUP_BACK: "deposit",
    LineKind.TIP: "tip",
}

type ProductNameLookup = Callable[[bytes, int], str]
"""Maps a price list digest and a product number to the product's name, or to "" if it is unknown."""


class SalesGroup(Struct, frozen=True, order=True):
    """The key by which order lines are grouped."""

    hour: str
    kind: str
    product: str
    rate: int
    """The VAT rate in hundredths of a percent, or -1 if none is stated."""
    tender: PaymentMethod


def product_names(catalogues: Iterable[Catalogue]) -> ProductNameLookup:
    """Return a lookup of each product's name in the price list that it was sold from."""
    names = {(prices.digest, product.number): product.name for prices in catalogues for product in prices.products}
    return lambda digest, number: names.get((digest, number), "")


def product_label(line: Posting, name_of: ProductNameLookup) -> str:
    """Return the name under which reports list a receipt line."""
    kind = LINE_KINDS[line.account]
    return name_of(line.catalogue, line.product) or (
        OPEN_AMOUNT_LABEL if kind is LineKind.GOODS else LINE_KIND_LABELS[kind]
    )


def group_postings(hours: Mapping[str, Tally], name_of: ProductNameLookup) -> dict[SalesGroup, SalesTotal]:
    """Sum the receipt lines of each hour by :class:`SalesGroup`."""

    def group_of(hour: str, line: Posting) -> SalesGroup:
        kind, rate = LINE_KIND_LABELS[LINE_KINDS[line.account]], -1 if line.rate is None else line.rate
        return SalesGroup(hour, kind, product_label(line, name_of), rate, line.method)

    totals: dict[SalesGroup, SalesTotal] = {}
    for hour, postings in hours.items():
        totals |= sum_lines(postings, partial(group_of, hour))
    return totals


def sales_rows(
    register: str, z: int | None, totals: Mapping[SalesGroup, SalesTotal], currency: Currency
) -> Iterator[Sequence[str | int]]:
    """Yield a day's rows under the heading :data:`COLUMNS`. `z` is None while the day is open."""
    for group, sold in sorted(totals.items()):
        date, _, hour = group.hour.partition(" ")
        rate = NumberCell("" if group.rate < 0 else f"{group.rate / 100:g}")
        labels = (group.kind, NameCell(group.product), rate, PAYMENT_LABELS[group.tender].lower())
        yield (NameCell(register), z or "", date, hour, *labels, sold.quantity, *amount_cells(sold, currency))


def amount_cells(total: SalesTotal, currency: Currency) -> tuple[str, str, str]:
    """Format the gross amount, the net amount and the VAT. The last two are empty if no VAT is stated."""
    gross = format_plain_amount(total.gross_minor, currency)
    if total.net_minor is None:
        return gross, "", ""
    return gross, format_plain_amount(total.net_minor, currency), format_plain_amount(total.vat_minor, currency)


def format_plain_amount(amount_minor: int, currency: Currency) -> NumberCell:
    """Format an amount without the currency code.

    >>> format_plain_amount(-650, Currency("EUR", 2))
    '-6.50'
    """
    return NumberCell(currency.format_plain(amount_minor))
