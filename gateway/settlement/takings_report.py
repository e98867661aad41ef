"""What each bar took, for people and for spreadsheets. Pure: a report in, lines and rows out."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Final

from gateway.settlement.products import ProductTotals
from gateway.settlement.takings import Takings, TakingsReport, sum_takings, wristband_balances
from mesh.core.currency import Currency
from mesh.entries.sale import PaymentMethod
from mesh.shell.service.status_text import truncate
from mesh.views.register.sales import OPEN_AMOUNT_LABEL, SalesTotal

COLUMNS: Final = (
    *("device", "hour", "sales", "sold", "given back", "to be paid", "put on wristbands", "paid out"),
    *("cash", "card", "voucher"),
)
_OTHERS: Final = (PaymentMethod.CASH, PaymentMethod.CARD, PaymentMethod.VOUCHER)
_FORMULA_PREFIXES: Final = ("=", "+", "-", "@", "\t", "\r")
"""What a spreadsheet takes for the beginning of a formula."""
_NAME_CHARS: Final = 24


def takings_lines(report: TakingsReport, currency: Currency, hour: Callable[[int], str]) -> Iterator[str]:
    """A line for each device, then one for each hour of the whole venue. `hour` writes when one began."""
    if not report.devices:
        yield "nothing was sold or put on a wristband yet"
        return
    heads = "".join(f"{head:>13}" for head in ("sold", "given back", "to be paid", "put on", "paid out"))
    yield f"{f'amounts in {currency.code}':<{_NAME_CHARS}}{'sales':>6}{heads}"
    for device, took in report.by_device():
        yield _line(device.name, took, currency)
    yield _line("all", sum_takings(report.hours.values()), currency)
    for began_ms in sorted({began_ms for _, began_ms in report.hours}):
        took = sum_takings(one for (_, began), one in report.hours.items() if began == began_ms)
        yield _line(hour(began_ms), took, currency)


def payment_lines(report: TakingsReport, currency: Currency, name_of: Callable[[int], str]) -> Iterator[str]:
    """What was not paid by wristbands, and what each cashier sold; nothing where all is."""
    if any(took.by_method for took in report.hours.values()):
        heads = "".join(f"{kind.name.lower():>13}" for kind in _OTHERS)
        yield f"{'sold for cash and cards':<{_NAME_CHARS + 6}}{heads}"
        for device, took in report.by_device():
            amounts = "".join(f"{format_amount(took.by_method[kind], currency):>13}" for kind in _OTHERS)
            yield f"{truncate(device.name, _NAME_CHARS + 6):<{_NAME_CHARS + 6}}{amounts}"
    if any(number for _, number in report.cashiers):
        yield "sold by, however it was paid"
        for (serial, number), amount in sorted(report.cashiers.items()):
            who = f"{name_of(number) or 'nobody signed in'}, {report.devices[serial].name}"
            yield f"{truncate(who, _NAME_CHARS + 6):<{_NAME_CHARS + 6}}{format_amount(amount, currency):>13}"


def product_lines(sold: ProductTotals, currency: Currency) -> Iterator[str]:
    """What was sold, the most first, then VAT by its rates."""
    if set(sold.by_name) <= {OPEN_AMOUNT_LABEL}:
        return
    yield f"{'sold':<{_NAME_CHARS}}{'number':>6}{'amount':>13}"
    for name, one in sorted(sold.by_name.items(), key=lambda item: (-item[1].gross_minor, item[0])):
        yield f"{truncate(name, _NAME_CHARS):<{_NAME_CHARS}}{one.quantity or '':>6}{format_amount(one.gross_minor, currency):>13}"
    yield f"{'VAT':<{_NAME_CHARS}}{'rate':>6}{'amount':>13}{'net':>13}{'VAT':>13}"
    for rate, one in _rates(sold):
        vat = () if one.net_minor is None else (one.net_minor, one.gross_minor - one.net_minor)
        amounts = "".join(f"{format_amount(amount, currency):>13}" for amount in (one.gross_minor, *vat))
        yield f"{'':<{_NAME_CHARS}}{rate:>6}{amounts}"


def product_rows(sold: ProductTotals, currency: Currency) -> Iterator[Sequence[str | int]]:
    """For a spreadsheet: one row for each product."""
    yield ("product", "number", "amount", "net", "VAT")
    for name, one in sorted(sold.by_name.items()):
        net = "" if one.net_minor is None else format_amount(one.net_minor, currency)
        vat = "" if one.net_minor is None else format_amount(one.gross_minor - one.net_minor, currency)
        yield escape_formula(name), one.quantity, format_amount(one.gross_minor, currency), net, vat


def _rates(sold: ProductTotals) -> Iterator[tuple[str, SalesTotal]]:
    for rate, one in sorted(sold.by_rate.items(), key=lambda item: -1 if item[0] is None else item[0]):
        yield ("none" if rate is None else f"{rate / 100:g} %"), one


def _line(name: str, took: Takings, currency: Currency) -> str:
    amounts = "".join(f"{format_amount(amount, currency):>13}" for amount in _amounts(took))
    return f"{truncate(name, _NAME_CHARS):<{_NAME_CHARS}}{took.sales:>6,}{amounts}"


def takings_rows(
    report: TakingsReport, currency: Currency, hour: Callable[[int], str]
) -> Iterator[Sequence[str | int]]:
    """For a spreadsheet: one row for each device and hour."""
    yield COLUMNS
    for (serial, began_ms), took in sorted(report.hours.items(), key=lambda one: (one[0][1], one[0][0])):
        others = (took.by_method[kind] for kind in _OTHERS)
        amounts = [format_amount(amount, currency) for amount in (*_amounts(took), *others)]
        yield [escape_formula(report.devices[serial].name), hour(began_ms), took.sales, *amounts]


def wristband_rows(report: TakingsReport, currency: Currency) -> Iterator[Sequence[str]]:
    """For a spreadsheet: what is left on each wristband, most first."""
    yield ("wristband", "left")
    for number, left_minor in wristband_balances(report):
        yield number, format_amount(left_minor, currency)


def _amounts(took: Takings) -> tuple[int, ...]:
    return took.sold_minor, took.refunded_minor, took.owed_minor, took.topped_up_minor, took.paid_out_minor


def format_amount(amount_minor: int, currency: Currency) -> str:
    """An amount without its currency.

    >>> plain(-650, Currency("EUR", 2))
    '-6.50'
    """
    return currency.format(amount_minor).removeprefix(f"{currency.code} ")


def escape_formula(name: str) -> str:
    """A name that no spreadsheet takes for a formula.

    >>> text("=1+1"), text("Bar A")
    ("'=1+1", 'Bar A')
    """
    return f"'{name}" if name.startswith(_FORMULA_PREFIXES) else name
