"""Formats takings as text, CSV rows and JSON. No I/O."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import asdict, fields
from typing import Final

from gateway.settlement.accounting.takings import ProductTotals, Takings, TakingsReport, sum_takings
from mesh.core.csv_export import NameCell
from mesh.core.currency import Currency
from mesh.entries.payment_methods import takings_columns
from mesh.shell.service.status_text import truncate
from mesh.views.register.sales import OPEN_AMOUNT_LABEL, amount_cells, format_plain_amount
from mesh.views.reports.labels import cashier_label, register_suffixes
from mesh.views.wristbands.number import wristband_number

_COLUMNS: Final = ("device", "hour", "sales", "sold", "given back", "to be paid", "put on wristbands", "paid out")
_EXTRA_COLUMNS: Final = ("deposits charged", "deposits returned", "tips", "rounding", "top-ups by card")
_NAME_CHARS: Final = 24
_LABEL_CHARS: Final = _NAME_CHARS + 6


def takings_lines(report: TakingsReport, currency: Currency, format_hour: Callable[[int], str]) -> Iterator[str]:
    """Yield a line per device, the total, and a line per hour for the whole venue."""
    if not report.hours:
        yield "No sales or top-ups."
        return
    headings = _cells(("sold", "refunded", "owed", "top-ups", "payouts"))
    yield f"{f'amounts in {currency.code}':<{_NAME_CHARS}}{'sales':>6}{headings}"
    labels = _device_labels(report)
    for device, takings in report.by_device():
        yield _line(labels[device.serial], takings, currency)
    yield _line("all", sum_takings(report.hours.values()), currency)
    yield ""
    for start_ms, takings in report.by_hour():
        yield _line(format_hour(start_ms), takings, currency)


def payment_lines(report: TakingsReport, currency: Currency) -> Iterator[str]:
    """Yield each device's payments other than wristbands, then its deposits and tips. Empty tables are omitted."""
    devices, labels = list(report.by_device()), _device_labels(report)
    methods = takings_columns({method for _, takings in devices for method in takings.by_method})
    paid = [(labels[device.serial], [takings.by_method[method] for method in methods]) for device, takings in devices]
    if has_payments := any(takings.by_method for _, takings in devices):
        yield from _table("other payment methods", [method.name.lower() for method in methods], paid, currency)
    extras = [(labels[device.serial], _extras(takings)[:3]) for device, takings in devices if any(_extras(takings)[:3])]
    if extras:
        yield from [""] if has_payments else []
        yield from _table("deposits and tips", ("charged", "returned", "tips"), extras, currency)


def cashier_lines(report: TakingsReport, currency: Currency, names: Mapping[int, str]) -> Iterator[str]:
    """Yield each cashier's receipts, the refunds among them, and taps without a receipt, if anybody signed in."""
    cashiers = report.by_cashier()
    if any(number for _, number in cashiers):
        rows = [
            (
                f"{cashier_label(names, number) or 'nobody signed in'}, {report.devices[serial].name}",
                (total.top_ups_minor, total.paid_out_minor, total.credits_minor, total.refunds_minor, total.minor),
            )
            for (serial, number), total in sorted(cashiers.items())
        ]
        headings = ("top-ups", "payouts", "credited", "refunded", "net receipts")
        yield from _table("cashier", headings, rows, currency)


def product_lines(products: ProductTotals, currency: Currency) -> Iterator[str]:
    """Yield sales by product, largest first, then VAT by rate."""
    if set(products.by_name) <= {OPEN_AMOUNT_LABEL}:
        return
    yield f"{'product':<{_NAME_CHARS}}{'number':>6}{_cells(['amount'])}"
    for name, total in sorted(products.by_name.items(), key=lambda item: (-item[1].gross_minor, item[0])):
        gross = _cells(amount_cells(total, currency)[:1])
        yield f"{truncate(name, _NAME_CHARS):<{_NAME_CHARS}}{total.quantity or '':>6}{gross}"
    yield ""
    yield f"{'VAT':<{_NAME_CHARS}}{'rate':>6}{_cells(('amount', 'net', 'VAT'))}"
    for rate, total in sorted(products.by_rate.items(), key=lambda item: -1 if item[0] is None else item[0]):
        label = "none" if rate is None else f"{rate / 100:g} %"
        yield f"{label:>{_LABEL_CHARS}}{_cells(amount_cells(total, currency))}".rstrip()


def _device_labels(report: TakingsReport) -> dict[int, str]:
    return {
        serial: truncate(report.devices[serial].name, _NAME_CHARS - len(suffix)) + suffix
        for serial, suffix in register_suffixes(report.devices.values()).items()
    }


def _table(
    title: str, headings: Sequence[str], rows: Iterable[tuple[str, Sequence[int]]], currency: Currency
) -> Iterator[str]:
    yield f"{title:<{_LABEL_CHARS}}{_cells(headings)}"
    for label, amounts in rows:
        yield f"{truncate(label, _LABEL_CHARS):<{_LABEL_CHARS}}{_cells(_format_all(amounts, currency))}"


def _line(name: str, takings: Takings, currency: Currency) -> str:
    amounts = _cells(_format_all(_amounts(takings), currency))
    return f"{truncate(name, _NAME_CHARS):<{_NAME_CHARS}}{takings.sales:>6,}{amounts}"


def _cells(texts: Iterable[str]) -> str:
    return "".join(f" {text:>12}" for text in texts)


def product_rows(products: ProductTotals, currency: Currency) -> Iterator[Sequence[str | int]]:
    """Yield a CSV header and a row per product."""
    yield ("product", "number", "amount", "net", "VAT")
    for name, total in sorted(products.by_name.items()):
        yield NameCell(name), total.quantity, *amount_cells(total, currency)


def takings_rows(
    report: TakingsReport, currency: Currency, format_hour: Callable[[int], str]
) -> Iterator[Sequence[str | int]]:
    """Yield a CSV header and a row per device and hour."""
    methods = takings_columns(sum_takings(report.hours.values()).by_method)
    yield (*_COLUMNS, *(method.name.lower() for method in methods), *_EXTRA_COLUMNS)
    for (serial, start_ms), takings in sorted(report.hours.items(), key=lambda item: (item[0][1], item[0][0])):
        others = (takings.by_method[method] for method in methods)
        amounts = _format_all((*_amounts(takings), *others, *_extras(takings)), currency)
        yield [NameCell(report.devices[serial].name), format_hour(start_ms), takings.sales, *amounts]


def wristband_rows(balances: Mapping[bytes, int], currency: Currency) -> Iterator[Sequence[str]]:
    """Yield a CSV header and the wristband balances, largest first."""
    yield ("wristband", "left")
    for wristband, left_minor in sorted(balances.items(), key=lambda item: (-item[1], item[0])):
        yield wristband_number(wristband), format_plain_amount(left_minor, currency)


def takings_fields(report: TakingsReport, names: Mapping[int, str]) -> dict[str, object]:
    """Return the tables as JSON fields, with amounts in minor units."""

    def describe(serial: int) -> dict[str, object]:
        device = report.devices[serial]
        return {"device": device.name, "serial": str(serial), "receipt_series": device.receipt_series}

    products = report.products
    return {
        "total": _takings_fields(sum_takings(report.hours.values())),
        "devices": [describe(device.serial) | _takings_fields(takings) for device, takings in report.by_device()],
        "hours": [{"start_ms": start_ms} | _takings_fields(takings) for start_ms, takings in report.by_hour()],
        "cashiers": [
            describe(serial) | {"cashier": number, "name": names.get(number)} | asdict(total)
            for (serial, number), total in sorted(report.by_cashier().items())
        ],
        "products": [{"product": name} | asdict(total) for name, total in sorted(products.by_name.items())],
        "rates": [
            {"rate": rate, "gross_minor": total.gross_minor, "net_minor": total.net_minor}
            for rate, total in sorted(products.by_rate.items(), key=lambda item: -1 if item[0] is None else item[0])
        ],
    }


def _takings_fields(takings: Takings) -> dict[str, object]:
    by_method = {method.name.lower(): takings.by_method[method] for method in takings_columns(takings.by_method)}
    amounts = {member.name: getattr(takings, member.name) for member in fields(takings)}
    return amounts | {"owed_minor": takings.owed_minor, "by_method": by_method}


def _amounts(takings: Takings) -> tuple[int, ...]:
    return (
        takings.sold_minor,
        takings.refunded_minor,
        takings.owed_minor,
        takings.topped_up_minor,
        takings.paid_out_minor,
    )


def _extras(takings: Takings) -> tuple[int, ...]:
    return (
        takings.deposits_charged_minor,
        takings.deposits_returned_minor,
        takings.tips_minor,
        takings.rounding_minor,
        takings.card_top_ups_minor,
    )


def _format_all(amounts: Iterable[int], currency: Currency) -> list[str]:
    return [format_plain_amount(amount_minor, currency) for amount_minor in amounts]
