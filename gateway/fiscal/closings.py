"""What a register sold, receipt by receipt, and closed by day, month and year with its perpetual total. Pure.

The API closes by itself too. These tables are made from the signed entries alone, so anybody can make them again.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import tzinfo

from gateway.fiscal.formats import format_euros, format_percentage, format_timestamp
from mesh.core.certificate import DeviceCertificate
from mesh.core.entry import Entry
from mesh.entries.sale import LineKind, SaleBody

SALE_COLUMNS = (
    *("register", "certificate", "receipt", "time", "line", "what", "quantity", "unit price", "discount", "VAT %"),
    *("net", "with VAT", "takes back receipt", "entry"),
)
CLOSING_COLUMNS = (
    *("register", "certificate", "period", "receipts", "first", "last", "with VAT", "net by VAT %", "VAT"),
    *("perpetual total", "perpetual total of absolute amounts"),
)
_PERIOD_PREFIX_CHARS = (10, 7, 4)
"""Characters of a time that name its day, its month and its year."""


@dataclass(frozen=True, slots=True)
class Signed:
    """A sale, and who signed it."""

    author: DeviceCertificate
    entry: Entry
    sale: SaleBody


@dataclass(slots=True)
class _PeriodTotals:
    numbers: list[int] = field(default_factory=list)
    gross: int = 0
    vat: int = 0
    net: defaultdict[int | None, int] = field(default_factory=lambda: defaultdict(int))
    perpetual: int = 0
    absolute: int = 0


def sale_rows(
    sales: Sequence[Signed], names: Mapping[tuple[bytes, int], str], zone: tzinfo
) -> Iterator[tuple[object, ...]]:
    """A row for each line that was sold; `names` of products by price list and number."""
    numbers = {(one.author.serial, one.sale.nonce): one.sale.number for one in sales}
    for one in sales:
        about = numbers.get((one.author.serial, one.sale.about), "")
        for at, line in enumerate(one.sale.order.lines, 1):
            what = names.get((one.sale.order.catalogue, line.product), "Tip" if line.kind is LineKind.TIP else "")
            yield (
                *(
                    one.author.name,
                    f"{one.author.serial:x}",
                    one.sale.number,
                    format_timestamp(one.entry.time_ms, zone),
                    at,
                    what,
                ),
                *(line.quantity, format_euros(line.unit_minor), format_euros(line.discount_minor)),
                "" if line.rate is None else format_percentage(line.rate),
                format_euros(line.gross_minor if line.net_minor is None else line.net_minor),
                *(format_euros(line.gross_minor), about, one.entry.id.hex()),
            )


def closing_rows(sales: Sequence[Signed], zone: tzinfo) -> Iterator[tuple[object, ...]]:
    """A row for each register and each day, month and year. Sums are sums of receipts, never worked out again."""
    totals: defaultdict[int, tuple[int, int]] = defaultdict(lambda: (0, 0))
    periods: dict[tuple[str, int, int, str], _PeriodTotals] = {}
    for one in sales:
        gross = sum(line.gross_minor for line in one.sale.order.lines)
        signed, absolute = totals[one.author.serial]
        totals[one.author.serial] = signed, absolute = signed + gross, absolute + abs(gross)
        for kind, chars in enumerate(_PERIOD_PREFIX_CHARS):
            key = one.author.name, one.author.serial, kind, format_timestamp(one.entry.time_ms, zone)[:chars]
            period = periods.setdefault(key, _PeriodTotals())
            period.numbers.append(one.sale.number)
            period.gross += gross
            period.perpetual, period.absolute = signed, absolute
            for line in one.sale.order.lines:
                net = line.gross_minor if line.net_minor is None else line.net_minor
                period.net[line.rate] += net
                period.vat += line.gross_minor - net
    for (name, serial, _, period_name), period in sorted(periods.items()):
        by_rate = "; ".join(
            f"{'none' if rate is None else format_percentage(rate)}: {format_euros(net)}"
            for rate, net in sorted(period.net.items(), key=lambda one: -(one[0] or 0))
        )
        yield (
            *(name, f"{serial:x}", period_name, len(period.numbers), min(period.numbers), max(period.numbers)),
            *(
                format_euros(period.gross),
                by_rate,
                format_euros(period.vat),
                format_euros(period.perpetual),
                format_euros(period.absolute),
            ),
        )
