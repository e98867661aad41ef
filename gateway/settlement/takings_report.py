"""Formats takings as text and CSV rows. No I/O."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Final

from gateway.settlement.products import ProductTotals
from gateway.settlement.takings import Takings, TakingsReport, sum_takings, wristband_balances
from mesh.core.currency import Currency
from mesh.entries.payment_methods import takings_columns
from mesh.shell.service.status_text import truncate
from mesh.views.register.sales import OPEN_AMOUNT_LABEL, SalesTotal

_COLUMNS: Final = ("device", "hour", "sales", "sold", "given back", "to be paid", "put on wristbands", "paid out")
_FORMULA_PREFIXES: Final = ("=", "+", "-", "@", "\t", "\r")
_NAME_CHARS: Final = 24


def takings_lines(report: TakingsReport, currency: Currency, format_hour: Callable[[int], str]) -> Iterator[str]:
    """Yield a line per device, the total, and a line per hour for the whole venue."""
    if not report.devices:
        yield "nothing was sold or put on a wristband yet"
        return
    headings = "".join(f"{heading:>13}" for heading in ("sold", "given back", "to be paid", "put on", "paid out"))
    yield f"{f'amounts in {currency.code}':<{_NAME_CHARS}}{'sales':>6}{headings}"
    for device, takings in report.by_device():
        yield _line(device.name, takings, currency)
    yield _line("all", sum_takings(report.hours.values()), currency)
    for start_ms in sorted({start_ms for _, start_ms in report.hours}):
        takings = sum_takings(part for (_, start), part in report.hours.items() if start == start_ms)
        yield _line(format_hour(start_ms), takings, currency)


def payment_lines(report: TakingsReport, currency: Currency, name_of: Callable[[int], str]) -> Iterator[str]:
    """Yield non-wristband payments by device, and sales by cashier. Empty sections are omitted."""
    if used := sum_takings(report.hours.values()).by_method:
        methods = takings_columns(used)
        headings = "".join(f"{method.name.lower():>13}" for method in methods)
        yield f"{'sold for cash and cards':<{_NAME_CHARS + 6}}{headings}"
        for device, takings in report.by_device():
            amounts = "".join(f"{format_amount(takings.by_method[method], currency):>13}" for method in methods)
            yield f"{truncate(device.name, _NAME_CHARS + 6):<{_NAME_CHARS + 6}}{amounts}"
    if any(number for _, number in report.cashiers):
        yield "sold by, however it was paid"
        for (serial, number), amount in sorted(report.cashiers.items()):
            label = f"{name_of(number) or 'nobody signed in'}, {report.devices[serial].name}"
            yield f"{truncate(label, _NAME_CHARS + 6):<{_NAME_CHARS + 6}}{format_amount(amount, currency):>13}"


def product_lines(products: ProductTotals, currency: Currency) -> Iterator[str]:
    """Yield sales by product, largest first, then VAT by rate."""
    if set(products.by_name) <= {OPEN_AMOUNT_LABEL}:
        return
    yield f"{'sold':<{_NAME_CHARS}}{'number':>6}{'amount':>13}"
    for name, total in sorted(products.by_name.items(), key=lambda item: (-item[1].gross_minor, item[0])):
        gross = format_amount(total.gross_minor, currency)
        yield f"{truncate(name, _NAME_CHARS):<{_NAME_CHARS}}{total.quantity or '':>6}{gross:>13}"
    yield f"{'VAT':<{_NAME_CHARS}}{'rate':>6}{'amount':>13}{'net':>13}{'VAT':>13}"
    for rate, total in _rates(products):
        vat = () if total.net_minor is None else (total.net_minor, total.gross_minor - total.net_minor)
        amounts = "".join(f"{format_amount(amount, currency):>13}" for amount in (total.gross_minor, *vat))
        yield f"{'':<{_NAME_CHARS}}{rate:>6}{amounts}"


def product_rows(products: ProductTotals, currency: Currency) -> Iterator[Sequence[str | int]]:
    """Yield a CSV header and a row per product."""
    yield ("product", "number", "amount", "net", "VAT")
    for name, total in sorted(products.by_name.items()):
        net = "" if total.net_minor is None else format_amount(total.net_minor, currency)
        vat = "" if total.net_minor is None else format_amount(total.gross_minor - total.net_minor, currency)
        yield escape_formula(name), total.quantity, format_amount(total.gross_minor, currency), net, vat


def _rates(products: ProductTotals) -> Iterator[tuple[str, SalesTotal]]:
    for rate, total in sorted(products.by_rate.items(), key=lambda item: -1 if item[0] is None else item[0]):
        yield ("none" if rate is None else f"{rate / 100:g} %"), total


def _line(name: str, takings: Takings, currency: Currency) -> str:
    amounts = "".join(f"{format_amount(amount, currency):>13}" for amount in _amounts(takings))
    return f"{truncate(name, _NAME_CHARS):<{_NAME_CHARS}}{takings.sales:>6,}{amounts}"


def takings_rows(
    report: TakingsReport, currency: Currency, format_hour: Callable[[int], str]
) -> Iterator[Sequence[str | int]]:
    """Yield a CSV header and a row per device and hour."""
    methods = takings_columns(sum_takings(report.hours.values()).by_method)
    yield (*_COLUMNS, *(method.name.lower() for method in methods))
    for (serial, start_ms), takings in sorted(report.hours.items(), key=lambda item: (item[0][1], item[0][0])):
        others = (takings.by_method[method] for method in methods)
        amounts = [format_amount(amount, currency) for amount in (*_amounts(takings), *others)]
        yield [escape_formula(report.devices[serial].name), format_hour(start_ms), takings.sales, *amounts]


def wristband_rows(report: TakingsReport, currency: Currency) -> Iterator[Sequence[str]]:
    """Yield a CSV header and the wristband balances, largest first."""
    yield ("wristband", "left")
    for number, left_minor in wristband_balances(report):
        yield number, format_amount(left_minor, currency)


def _amounts(takings: Takings) -> tuple[int, ...]:
    return (
        takings.sold_minor,
        takings.refunded_minor,
        takings.owed_minor,
        takings.topped_up_minor,
        takings.paid_out_minor,
    )


def format_amount(amount_minor: int, currency: Currency) -> str:
    """Format an amount without its currency code.

    >>> format_amount(-650, Currency("EUR", 2))
    '-6.50'
    """
    return currency.format(amount_minor).removeprefix(f"{currency.code} ")


def escape_formula(name: str) -> str:
    """Escape text that a spreadsheet would evaluate as a formula.

    >>> escape_formula("=1+1"), escape_formula("Bar A")
    ("'=1+1", 'Bar A')
    """
    return f"'{name}" if name.startswith(_FORMULA_PREFIXES) else name
