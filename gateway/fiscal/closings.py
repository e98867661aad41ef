"""Export tables: sale lines, and daily, monthly and yearly closings with perpetual (cumulative) totals.

The API computes its own closings. These derive from the signed log entries alone, so an auditor can reproduce them.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import tzinfo
from itertools import groupby

from gateway.fiscal.formats import format_euros, format_percentage, format_timestamp
from mesh.core.certificate import DeviceCertificate
from mesh.core.device_name import folded_name
from mesh.core.entry import Entry
from mesh.payments.entries.sale import LineKind, SaleBody
from mesh.payments.formats.csv_export import NumberCell
from mesh.payments.views.register.predecessors import PerpetualTotals
from mesh.payments.views.sales.postings import Posting, sale_postings
from mesh.payments.views.sales.totals import sum_totals, vat_by_rate

SALE_COLUMNS = (
    *("register", "certificate", "receipt", "time", "line", "what", "quantity", "unit price", "discount", "VAT %"),
    *("net", "with VAT", "takes back receipt", "entry"),
)
CLOSING_COLUMNS = (
    *("register", "certificate", "period", "receipts", "first", "last", "with VAT", "net by VAT %", "VAT"),
    *("perpetual total", "perpetual total of absolute amounts"),
)
_PERIOD_PREFIX_CHARS = (10, 7, 4)
"""Lengths of the ISO timestamp prefixes that identify a day, a month and a year."""


@dataclass(frozen=True, slots=True)
class Signed:
    """A sale with its log entry and the certificate of the register that signed it."""

    author: DeviceCertificate
    entry: Entry
    sale: SaleBody


@dataclass(slots=True)
class _Period:
    """One certificate's sales in a day, month or year."""

    author: DeviceCertificate
    granularity: int
    name: str
    first_ms: int
    numbers: list[int] = field(default_factory=list)
    postings: Counter[Posting] = field(default_factory=Counter)
    own_totals: PerpetualTotals = field(default_factory=PerpetualTotals)
    """The certificate's totals after the last of these sales."""


def sale_rows(
    sales: Sequence[Signed], names: Mapping[tuple[bytes, int], str], zone: tzinfo
) -> Iterator[tuple[object, ...]]:
    """Yield a row per sale line. `names` maps (price list digest, product number) to the product's name."""
    numbers = {(signed.author.serial, signed.sale.nonce): signed.sale.number for signed in sales}
    for signed in sales:
        author, entry, sale = signed.author, signed.entry, signed.sale
        receipt = (author.name, f"{author.serial:x}", sale.number, format_timestamp(entry.time_ms, zone))
        refunded_receipt = numbers.get((author.serial, sale.about), "")
        for position, line in enumerate(sale.order.lines, 1):
            product = names.get((sale.order.catalogue, line.product), "Tip" if line.kind is LineKind.TIP else "")
            rate = NumberCell("" if line.rate is None else format_percentage(line.rate))
            net = line.gross_minor if line.net_minor is None else line.net_minor
            prices = map(_euros, (line.unit_minor, line.discount_minor))
            totals = map(_euros, (net, line.gross_minor))
            yield (*receipt, position, product, line.quantity, *prices, rate, *totals, refunded_receipt, entry.id.hex())


def closing_rows(
    sales: Sequence[Signed], zone: tzinfo, *, per_certificate: bool = False
) -> Iterator[tuple[object, ...]]:
    """Yield a row per certificate and period. VAT is summed from the receipts, never recomputed.

    Each certificate's sales must be in receipt order. Certificates with one name are one register, and its rows of one
    period are in the order of their first sales. The perpetual totals run on from row to row, except `per_certificate`,
    as in archives of format 1.
    """

    def series(period: _Period) -> tuple[str, int, int]:
        name, serial = period.author.name, period.author.serial
        return (name, serial, period.granularity) if per_certificate else (folded_name(name), 0, period.granularity)

    periods = sorted(_sum_periods(sales, zone), key=lambda period: (series(period), period.name, period.first_ms))
    for _, rows in groupby(periods, series):
        latest: dict[int, PerpetualTotals] = {}
        for period in rows:
            latest[period.author.serial] = period.own_totals
            yield _closing_row(period, sum(latest.values(), PerpetualTotals()))


def _sum_periods(sales: Sequence[Signed], zone: tzinfo) -> Iterable[_Period]:
    totals: defaultdict[int, PerpetualTotals] = defaultdict(PerpetualTotals)
    periods: dict[tuple[int, str], _Period] = {}
    for signed in sales:
        author, time_ms, postings = signed.author, signed.entry.time_ms, sale_postings(signed.sale)
        gross = sum_totals(vat_by_rate(postings).values()).gross_minor
        totals[author.serial] += PerpetualTotals(gross, abs(gross))
        for granularity, chars in enumerate(_PERIOD_PREFIX_CHARS):
            name = format_timestamp(time_ms, zone)[:chars]
            period = periods.setdefault((author.serial, name), _Period(author, granularity, name, time_ms))
            period.numbers.append(signed.sale.number)
            period.postings.update(postings)
            period.own_totals = totals[author.serial]
    return periods.values()


def _closing_row(period: _Period, perpetual: PerpetualTotals) -> tuple[object, ...]:
    rates, numbers = vat_by_rate(period.postings), period.numbers
    total = sum_totals(rates.values())
    by_rate = "; ".join(
        f"{'none' if rate is None else format_percentage(rate)}: {format_euros(lines.without_vat_minor)}"
        for rate, lines in sorted(rates.items(), key=lambda item: -(item[0] or 0))
    )
    return (
        *(period.author.name, f"{period.author.serial:x}", period.name, len(numbers), min(numbers), max(numbers)),
        _euros(total.gross_minor),
        by_rate,
        *map(_euros, (total.vat_minor, perpetual.total_minor, perpetual.absolute_minor)),
    )


def _euros(minor: int) -> NumberCell:
    return NumberCell(format_euros(minor))
