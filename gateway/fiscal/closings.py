"""Export tables: sale lines, and daily, monthly and yearly closings with perpetual (cumulative) totals.

The API computes its own closings. These derive from the signed log entries alone, so an auditor can reproduce them.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import tzinfo

from gateway.fiscal.formats import format_euros, format_percentage, format_timestamp
from mesh.core.certificate import DeviceCertificate
from mesh.core.entry import Entry
from mesh.entries.sale import LineKind, SaleBody
from mesh.views.sales.postings import Posting, sale_postings
from mesh.views.sales.totals import sum_totals, vat_by_rate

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
class _PeriodTotals:
    numbers: list[int] = field(default_factory=list)
    postings: Counter[Posting] = field(default_factory=Counter)
    perpetual: int = 0
    absolute: int = 0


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
            rate = "" if line.rate is None else format_percentage(line.rate)
            net = line.gross_minor if line.net_minor is None else line.net_minor
            prices = map(format_euros, (line.unit_minor, line.discount_minor))
            totals = map(format_euros, (net, line.gross_minor))
            yield (*receipt, position, product, line.quantity, *prices, rate, *totals, refunded_receipt, entry.id.hex())


def closing_rows(sales: Sequence[Signed], zone: tzinfo) -> Iterator[tuple[object, ...]]:
    """Yield a row per register and period. VAT is summed from the receipts, never recomputed."""
    totals: defaultdict[int, tuple[int, int]] = defaultdict(lambda: (0, 0))
    periods: dict[tuple[str, int, int, str], _PeriodTotals] = {}
    for signed in sales:
        postings = sale_postings(signed.sale)
        gross = sum_totals(vat_by_rate(postings).values()).gross_minor
        perpetual, absolute = totals[signed.author.serial]
        totals[signed.author.serial] = perpetual, absolute = perpetual + gross, absolute + abs(gross)
        for granularity, chars in enumerate(_PERIOD_PREFIX_CHARS):
            key = (
                signed.author.name,
                signed.author.serial,
                granularity,
                format_timestamp(signed.entry.time_ms, zone)[:chars],
            )
            period = periods.setdefault(key, _PeriodTotals())
            period.numbers.append(signed.sale.number)
            period.postings.update(postings)
            period.perpetual, period.absolute = perpetual, absolute
    for (name, serial, _, period_name), period in sorted(periods.items()):
        rates = vat_by_rate(period.postings)
        total = sum_totals(rates.values())
        by_rate = "; ".join(
            f"{'none' if rate is None else format_percentage(rate)}: {format_euros(lines.without_vat_minor)}"
            for rate, lines in sorted(rates.items(), key=lambda item: -(item[0] or 0))
        )
        yield (
            *(name, f"{serial:x}", period_name, len(period.numbers), min(period.numbers), max(period.numbers)),
            format_euros(total.gross_minor),
            by_rate,
            *map(format_euros, (total.vat_minor, period.perpetual, period.absolute)),
        )
