"""A register's sales by day, hour, product, VAT rate and payment method, for traders and accountants.

The figures come from the same entries as the Z reports and agree with them. The lines of a split payment are divided
exactly between its methods, and each line's quantity is attributed to the first method that paid for it.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final, TypeAlias

from mesh.core.currency import Currency
from mesh.core.entry import Entry
from mesh.core.kinds import Kind
from mesh.core.text import escape_formula
from mesh.entries.payment_methods import PAYMENT_LABELS, PaymentMethod
from mesh.entries.sale import LineKind, OrderLine, SaleBody, decode_sale
from mesh.entries.till import ClosingTotals
from mesh.views.register.day import BusinessDay, business_days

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

ProductNameLookup: TypeAlias = Callable[[bytes, int], str]
"""Maps a price list digest and a product number to the product's name, or to "" if it is unknown."""


@dataclass(frozen=True, slots=True)
class DaySales:
    """A business day with its computed totals, its signed totals and its sales."""

    day: BusinessDay
    signed: ClosingTotals | None
    """None until the day is closed."""
    sales: tuple[tuple[int, SaleBody], ...]
    """(Unix time in milliseconds, sale) pairs."""

    @property
    def ties_out(self) -> bool:
        return self.signed is None or self.signed == self.day.closing


@dataclass(slots=True)
class SalesTotal:
    """The sum of some order lines. `net_minor` is None if none of them states VAT."""

    quantity: int = 0
    gross_minor: int = 0
    net_minor: int | None = None

    def add(self, quantity: int, gross_minor: int, net_minor: int | None) -> None:
        self.quantity += quantity
        self.gross_minor += gross_minor
        if net_minor is not None:
            self.net_minor = (self.net_minor or 0) + net_minor


@dataclass(frozen=True, slots=True, order=True)
class SalesGroup:
    """The key by which order lines are grouped."""

    hour: str
    kind: str
    product: str
    rate: int
    """The VAT rate in hundredths of a percent, or -1 if none is stated."""
    tender: PaymentMethod


def sales_by_day(entries: Iterable[Entry]) -> Iterator[DaySales]:
    """Yield each business day in a register's money entries, oldest first. The last may still be open."""
    sales: list[tuple[int, SaleBody]] = []

    def collect_sales() -> Iterator[Entry]:
        for entry in entries:
            if entry.kind == Kind.SALE:
                sales.append((entry.time_ms, decode_sale(entry.body)))
            yield entry

    for day, signed in business_days(collect_sales()):
        if signed is not None or day.opened_ms:  # A float that was carried over does not open a day.
            yield DaySales(day, signed, tuple(sales))
        sales.clear()


def group_sales(
    sales: Iterable[tuple[int, SaleBody]], name_of: ProductNameLookup, hour_of: Callable[[int], str]
) -> dict[SalesGroup, SalesTotal]:
    """Sum order lines by :class:`SalesGroup`. `hour_of` formats a timestamp as its date and hour."""
    totals: defaultdict[SalesGroup, SalesTotal] = defaultdict(SalesTotal)
    for time_ms, sale in sales:
        for line, tender, part in split_by_method(sale):
            name = name_of(sale.order.catalogue, line.product) or (
                OPEN_AMOUNT_LABEL if line.kind is LineKind.GOODS else LINE_KIND_LABELS[line.kind]
            )
            rate = -1 if line.rate is None else line.rate
            totals[SalesGroup(hour_of(time_ms), LINE_KIND_LABELS[line.kind], name, rate, tender)].add(*part)
    return dict(totals)


def split_by_method(sale: SaleBody) -> Iterator[tuple[OrderLine, PaymentMethod, tuple[int, int, int | None]]]:
    """Yield each line's (quantity, gross, net) share for each payment method. The shares add up to the line."""
    paid: defaultdict[PaymentMethod, int] = defaultdict(int)
    for tender in sale.tenders:
        paid[tender.kind] += tender.amount_minor
    methods = list(paid) or [PaymentMethod.GIVEN]
    lines = sale.order.lines
    for line, row in zip(
        lines, allocate_tenders([line.gross_minor for line in lines], list(paid.values())), strict=True
    ):
        quantity, net = line.quantity, line.net_minor
        shares = [(method, amount) for method, amount in zip(methods, row, strict=True) if amount] or [(methods[0], 0)]
        for number, (method, amount) in enumerate(shares, 1):
            share = net if net is None or number == len(shares) else net * amount // line.gross_minor
            yield line, method, (quantity, amount, share)
            quantity, net = 0, None if net is None or share is None else net - share


def allocate_tenders(lines: Sequence[int], tenders: Sequence[int]) -> list[list[int]]:
    """Return the amount of each line that each tender paid. Rows sum to the lines, and columns to the tenders.

    >>> allocate_tenders([1300, -200], [500, 600])
    [[700, 600], [-200, 0]]
    """
    table = [[amount, *([0] * (len(tenders) - 1))] for amount in lines]
    for column, owed in enumerate(tenders[1:], 1):
        remaining = owed
        for row in table:
            moved = max(0, min(remaining, row[0])) if remaining > 0 else min(0, max(remaining, row[0]))
            row[0], row[column], remaining = row[0] - moved, row[column] + moved, remaining - moved
        table[-1][0] -= remaining
        table[-1][column] += remaining
    return table


def spreadsheet_rows(
    days_of: Iterable[tuple[str, DaySales]],
    name_of: ProductNameLookup,
    hour_of: Callable[[int], str],
    currency: Currency,
) -> Iterator[Sequence[str | int]]:
    """Yield the heading and the rows for (register name, day) pairs."""
    yield COLUMNS
    for register, day_sales in days_of:
        z = day_sales.day.z if day_sales.signed else ""
        for group, sold in sorted(group_sales(day_sales.sales, name_of, hour_of).items()):
            date, _, hour = group.hour.partition(" ")
            rate = "" if group.rate < 0 else f"{group.rate / 100:g}"
            vat = () if sold.net_minor is None else (sold.net_minor, sold.gross_minor - sold.net_minor)
            amounts = [format_plain_amount(amount, currency) for amount in (sold.gross_minor, *vat)]
            labels = (group.kind, escape_formula(group.product), rate, PAYMENT_LABELS[group.tender].lower())
            yield (
                escape_formula(register),
                z,
                date,
                hour,
                *labels,
                sold.quantity,
                *amounts,
                *([""] * (3 - len(amounts))),
            )


def format_plain_amount(amount_minor: int, currency: Currency) -> str:
    """Format an amount without the currency code.

    >>> format_plain_amount(-650, Currency("EUR", 2))
    '-6.50'
    """
    return currency.format(amount_minor).removeprefix(f"{currency.code} ")
