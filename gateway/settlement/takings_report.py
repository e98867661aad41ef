"""What each bar took, for people and for spreadsheets. Pure: a report in, lines and rows out."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Final

from gateway.settlement.products import Products
from gateway.settlement.takings import Report, Takings, total, wristbands
from mesh.core.currency import Currency
from mesh.entries.sale import TenderKind
from mesh.shell.service.status_text import cut
from mesh.views.register.sales import TYPED, Sum

COLUMNS: Final = (
    *("device", "hour", "sales", "sold", "given back", "to be paid", "put on wristbands", "paid out"),
    *("cash", "card", "voucher"),
)
_OTHERS: Final = (TenderKind.CASH, TenderKind.CARD, TenderKind.VOUCHER)
_FORMULA: Final = ("=", "+", "-", "@", "\t", "\r")
"""What a spreadsheet takes for the beginning of a formula."""
_NAME_CHARS: Final = 24


def lines(report: Report, currency: Currency, hour: Callable[[int], str]) -> Iterator[str]:
    """A line for each device, then one for each hour of the whole venue. `hour` writes when one began."""
    if not report.devices:
        yield "nothing was sold or put on a wristband yet"
        return
    heads = "".join(f"{head:>13}" for head in ("sold", "given back", "to be paid", "put on", "paid out"))
    yield f"{f'amounts in {currency.code}':<{_NAME_CHARS}}{'sales':>6}{heads}"
    for device, took in report.by_device():
        yield _line(device.name, took, currency)
    yield _line("all", total(report.hours.values()), currency)
    for began_ms in sorted({began_ms for _, began_ms in report.hours}):
        took = total(one for (_, began), one in report.hours.items() if began == began_ms)
        yield _line(hour(began_ms), took, currency)


def cash_lines(report: Report, currency: Currency, name_of: Callable[[int], str]) -> Iterator[str]:
    """What was not paid by wristbands, and what each cashier sold; nothing where all is."""
    if any(took.other_ways for took in report.hours.values()):
        heads = "".join(f"{kind.name.lower():>13}" for kind in _OTHERS)
        yield f"{'sold for cash and cards':<{_NAME_CHARS + 6}}{heads}"
        for device, took in report.by_device():
            amounts = "".join(f"{plain(took.other_ways[kind], currency):>13}" for kind in _OTHERS)
            yield f"{cut(device.name, _NAME_CHARS + 6):<{_NAME_CHARS + 6}}{amounts}"
    if any(number for _, number in report.cashiers):
        yield "sold by, however it was paid"
        for (serial, number), amount in sorted(report.cashiers.items()):
            who = f"{name_of(number) or 'nobody signed in'}, {report.devices[serial].name}"
            yield f"{cut(who, _NAME_CHARS + 6):<{_NAME_CHARS + 6}}{plain(amount, currency):>13}"


def product_lines(sold: Products, currency: Currency) -> Iterator[str]:
    """What was sold, the most first, then VAT by its rates."""
    if set(sold.by_name) <= {TYPED}:
        return
    yield f"{'sold':<{_NAME_CHARS}}{'number':>6}{'amount':>13}"
    for name, one in sorted(sold.by_name.items(), key=lambda item: (-item[1].gross_minor, item[0])):
        yield f"{cut(name, _NAME_CHARS):<{_NAME_CHARS}}{one.quantity or '':>6}{plain(one.gross_minor, currency):>13}"
    yield f"{'VAT':<{_NAME_CHARS}}{'rate':>6}{'amount':>13}{'net':>13}{'VAT':>13}"
    for rate, one in _rates(sold):
        vat = () if one.net_minor is None else (one.net_minor, one.gross_minor - one.net_minor)
        amounts = "".join(f"{plain(amount, currency):>13}" for amount in (one.gross_minor, *vat))
        yield f"{'':<{_NAME_CHARS}}{rate:>6}{amounts}"


def product_rows(sold: Products, currency: Currency) -> Iterator[Sequence[str | int]]:
    """For a spreadsheet: one row for each product."""
    yield ("product", "number", "amount", "net", "VAT")
    for name, one in sorted(sold.by_name.items()):
        net = "" if one.net_minor is None else plain(one.net_minor, currency)
        vat = "" if one.net_minor is None else plain(one.gross_minor - one.net_minor, currency)
        yield text(name), one.quantity, plain(one.gross_minor, currency), net, vat


def _rates(sold: Products) -> Iterator[tuple[str, Sum]]:
    for rate, one in sorted(sold.by_rate.items(), key=lambda item: -1 if item[0] is None else item[0]):
        yield ("none" if rate is None else f"{rate / 100:g} %"), one


def _line(name: str, took: Takings, currency: Currency) -> str:
    amounts = "".join(f"{plain(amount, currency):>13}" for amount in _amounts(took))
    return f"{cut(name, _NAME_CHARS):<{_NAME_CHARS}}{took.sales:>6,}{amounts}"


def rows(report: Report, currency: Currency, hour: Callable[[int], str]) -> Iterator[Sequence[str | int]]:
    """For a spreadsheet: one row for each device and hour."""
    yield COLUMNS
    for (serial, began_ms), took in sorted(report.hours.items(), key=lambda one: (one[0][1], one[0][0])):
        others = (took.other_ways[kind] for kind in _OTHERS)
        amounts = [plain(amount, currency) for amount in (*_amounts(took), *others)]
        yield [text(report.devices[serial].name), hour(began_ms), took.sales, *amounts]


def wristband_rows(report: Report, currency: Currency) -> Iterator[Sequence[str]]:
    """For a spreadsheet: what is left on each wristband, most first."""
    yield ("wristband", "left")
    for number, left_minor in wristbands(report):
        yield number, plain(left_minor, currency)


def _amounts(took: Takings) -> tuple[int, ...]:
    return took.sold_minor, took.back_minor, took.owed_minor, took.put_on_minor, took.paid_out_minor


def plain(amount_minor: int, currency: Currency) -> str:
    """An amount without its currency.

    >>> plain(-650, Currency("EUR", 2))
    '-6.50'
    """
    return currency.format(amount_minor).removeprefix(f"{currency.code} ")


def text(name: str) -> str:
    """A name that no spreadsheet takes for a formula.

    >>> text("=1+1"), text("Bar A")
    ("'=1+1", 'Bar A')
    """
    return f"'{name}" if name.startswith(_FORMULA) else name
