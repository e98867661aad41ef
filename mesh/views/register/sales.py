"""What a register sold, by day, hour, product, VAT and how it was paid: for its trader and for an accountant. Pure.

Made from the same signed entries as its Z reports, so the sums are theirs: goods are the turnover, deposits and tips
stand apart, and every way to pay comes to what the report says. Where one receipt was paid in several ways its lines
are divided among them, to the cent; the products are counted where the first of the money is.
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
"""The name of a product by the digest of its price list and its number; empty where it is not known."""


@dataclass(frozen=True, slots=True)
class DaySales:
    """One day of a register: what its entries come to, and what it signed when the drawer was counted."""

    day: BusinessDay
    signed: ClosingTotals | None
    """None while the day is not over."""
    sales: tuple[tuple[int, SaleBody], ...]
    """Each with its time, in milliseconds since 1970."""

    @property
    def ties_out(self) -> bool:
        return self.signed is None or self.signed == self.day.closing


@dataclass(slots=True)
class SalesTotal:
    """What a number of lines come to. `net_minor` is None where no VAT was stated."""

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
    """Where a part of a line belongs."""

    hour: str
    kind: str
    product: str
    rate: int
    """Hundredths of a percent of VAT; -1: none stated."""
    tender: PaymentMethod


def sales_by_day(entries: Iterable[Entry]) -> Iterator[DaySales]:
    """Each day of a register's own money entries, oldest first; the last may be open."""
    sales: list[tuple[int, SaleBody]] = []

    def noted() -> Iterator[Entry]:
        for entry in entries:
            if entry.kind == Kind.SALE:
                sales.append((entry.time_ms, decode_sale(entry.body)))
            yield entry

    for day, signed in business_days(noted()):
        if signed is not None or day.opened_ms:  # what was counted stays in the drawer overnight: that is no day yet
            yield DaySales(day, signed, tuple(sales))
        sales.clear()


def group_sales(
    sales: Iterable[tuple[int, SaleBody]], name_of: ProductNameLookup, hour_of: Callable[[int], str]
) -> dict[SalesGroup, SalesTotal]:
    """What was sold, as finely as anybody asks; `hour_of` writes the hour in which a moment lies."""
    found: defaultdict[SalesGroup, SalesTotal] = defaultdict(SalesTotal)
    for time_ms, sale in sales:
        for line, tender, part in split_by_method(sale):
            name = name_of(sale.order.catalogue, line.product) or (
                OPEN_AMOUNT_LABEL if line.kind is LineKind.GOODS else LINE_KIND_LABELS[line.kind]
            )
            rate = -1 if line.rate is None else line.rate
            found[SalesGroup(hour_of(time_ms), LINE_KIND_LABELS[line.kind], name, rate, tender)].add(*part)
    return dict(found)


def split_by_method(sale: SaleBody) -> Iterator[tuple[OrderLine, PaymentMethod, tuple[int, int, int | None]]]:
    """Each line with how it was paid: quantity, amount and net amount, which all add up to the line's."""
    paid: defaultdict[PaymentMethod, int] = defaultdict(int)
    for tender in sale.tenders:
        paid[tender.kind] += tender.amount_minor
    kinds = list(paid) or [PaymentMethod.GIVEN]
    lines = sale.order.lines
    for line, row in zip(
        lines, allocate_tenders([line.gross_minor for line in lines], list(paid.values())), strict=True
    ):
        quantity, net = line.quantity, line.net_minor
        held = [(kind, amount) for kind, amount in zip(kinds, row, strict=True) if amount] or [(kinds[0], 0)]
        for number, (kind, amount) in enumerate(held, 1):
            share = net if net is None or number == len(held) else net * amount // line.gross_minor
            yield line, kind, (quantity, amount, share)
            quantity, net = 0, None if net is None or share is None else net - share


def allocate_tenders(lines: Sequence[int], tenders: Sequence[int]) -> list[list[int]]:
    """How much of each line each tender paid. Rows come to the lines, and columns to the tenders.

    >>> divided([1300, -200], [500, 600])
    [[700, 600], [-200, 0]]
    """
    table = [[amount, *([0] * (len(tenders) - 1))] for amount in lines]
    for column, owed in enumerate(tenders[1:], 1):
        left = owed
        for row in table:
            moved = max(0, min(left, row[0])) if left > 0 else min(0, max(left, row[0]))
            row[0], row[column], left = row[0] - moved, row[column] + moved, left - moved
        table[-1][0] -= left
        table[-1][column] += left
    return table


def spreadsheet_rows(
    days_of: Iterable[tuple[str, DaySales]],
    name_of: ProductNameLookup,
    hour_of: Callable[[int], str],
    currency: Currency,
) -> Iterator[Sequence[str | int]]:
    """For a spreadsheet: registers' days, each with the register's name."""
    yield COLUMNS
    for register, one in days_of:
        z = one.day.z if one.signed else ""
        for place, sold in sorted(group_sales(one.sales, name_of, hour_of).items()):
            date, _, hour = place.hour.partition(" ")
            rate = "" if place.rate < 0 else f"{place.rate / 100:g}"
            vat = () if sold.net_minor is None else (sold.net_minor, sold.gross_minor - sold.net_minor)
            amounts = [format_plain_amount(amount, currency) for amount in (sold.gross_minor, *vat)]
            what = (place.kind, escape_formula(place.product), rate, PAYMENT_LABELS[place.tender].lower())
            yield (
                escape_formula(register),
                z,
                date,
                hour,
                *what,
                sold.quantity,
                *amounts,
                *([""] * (3 - len(amounts))),
            )


def format_plain_amount(amount_minor: int, currency: Currency) -> str:
    """An amount without its currency.

    >>> plain(-650, Currency("EUR", 2))
    '-6.50'
    """
    return currency.format(amount_minor).removeprefix(f"{currency.code} ")
