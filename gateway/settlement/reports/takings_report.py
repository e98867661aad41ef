"""Formats takings as text, CSV rows and JSON. No I/O."""

import math
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import datetime
from functools import cache, partial
from typing import Final

from gateway.settlement.accounting.takings import (
    BarHour,
    ProductTotals,
    TakingsReport,
    compute_takings,
    place_adjustments,
)
from gateway.settlement.reports.amount_table import MoneyFormat, format_amounts
from mesh.payments.entries.manager_adjustment import EXCEPT_EXPIRY
from mesh.payments.entries.payment_methods import PAYMENT_LABELS, PaymentMethod, takings_columns
from mesh.payments.formats.csv_export import NameCell
from mesh.payments.formats.currency import Currency
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.formatting.sales_table import format_sales
from mesh.payments.formatting.table import format_section, format_table, join_sections
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.lists.catalogue import current_product_names
from mesh.payments.views.lists.staff import cashier_label
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.missing_money import unposted_changes
from mesh.payments.views.night.provisional import Finality
from mesh.payments.views.night.scope import Scope
from mesh.payments.views.night.shifts import stored_shifts
from mesh.payments.views.night.wristbands import TapReader, examine_wristbands
from mesh.payments.views.register.day import AdjustmentGroup, CashierTotal
from mesh.payments.views.register.sales import OPEN_AMOUNT_LABEL, amount_cells, format_plain_amount
from mesh.payments.views.register.z_report import CREDIT_LABELS
from mesh.payments.views.reports.labels import CREDITS_TITLE, SALES_TITLE, product_title, rate_title, register_labels
from mesh.payments.views.sales.takings import Takings, sum_takings
from mesh.payments.views.sales.totals import SalesTotal
from mesh.payments.views.wristbands.number import wristband_number

_COLUMNS: Final = ("device", "hour", "sales", "sold", "given back", "to be paid", "put on wristbands", "paid out")
_EXTRA_COLUMNS: Final = ("deposits charged", "deposits returned", "tips", "rounding", "top-ups by card")
REFUNDS_NOTE: Final = "Note: Refunds are those to wristbands, including voided sales and returned deposits."
NO_DEVICE: Final = "No bar or till"
CREDITS_COLUMN: Final = "Credits"
_CREDIT_HEADINGS: Final = (SALES_TITLE.lower(), CREDITS_TITLE.lower())
_SALES_COUNT: Final = "No. of sales"


def total_sales_lines(report: TakingsReport, money: MoneyFormat) -> list[str]:
    """Return the two figures that head the Sales page."""
    total = report.total()
    rows = [(SALES_TITLE, money(total.turnover_minor))]
    if total.credits_minor:
        rows.append((f"{CREDITS_TITLE}, not included", money(total.credits_minor)))
    return format_section("Total sales, all payment methods", format_table(rows, "<>"))


def total_sales_fields(takings: Takings) -> dict[str, object]:
    """Return the same figures for JSON, whose released keys for sales deduct the credits."""
    return {"turnover_minor": takings.turnover_minor, "credits_minor": takings.credits_minor}


def takings_lines(report: TakingsReport, money: MoneyFormat, format_hour: Callable[[int], str]) -> Iterable[str]:
    """Return the takings of each device, and those of the whole venue in each hour."""
    if not (report.hours or report.adjusted):
        return ["No sales or top-ups."]
    table = partial(format_amounts, money=money, optional=["Voucher sales", CREDITS_COLUMN], counts=[_SALES_COUNT])
    devices = [(label, _figures(takings)) for label, takings in takings_by_label(report)]
    hours = [(format_hour(start_ms), _figures(takings)) for start_ms, takings in report.by_hour()]
    if report.adjusted:
        hours.append(("Adjustments", _figures(sum_takings(report.adjusted.values()))))
    notes = ("Note: The number of sales covers all payment methods.", REFUNDS_NOTE)
    return join_sections(
        format_section("By bar and till", [*table("Bar or till", devices), *notes]),
        format_section("By hour", table("Hour", hours)),
    )


def _figures(takings: Takings) -> dict[str, int]:
    return {
        _SALES_COUNT: takings.sales,
        "Wristband sales": takings.sold_minor,
        "Refunds": takings.refunded_minor - takings.credits_minor,
        "Voucher sales": takings.by_method[PaymentMethod.VOUCHER],
        "By wristband or voucher": takings.owed_minor + takings.credits_minor,
        CREDITS_COLUMN: takings.credits_minor,
        "Top-ups": takings.topped_up_minor,
        "Payouts": takings.paid_out_minor,
    }


def payment_lines(report: TakingsReport, money: MoneyFormat) -> list[str]:
    """Return the sales of each device that took payments other than wristbands."""
    devices = [(label, takings.by_method) for label, takings in takings_by_label(report) if takings.by_method]
    methods = takings_columns({method for _, paid in devices for method in paid})
    rows = [(label, {PAYMENT_LABELS[method]: paid[method] for method in methods}) for label, paid in devices]
    return format_section("Sales by other payment methods, less refunds", format_amounts("Bar or till", rows, money))


def deposit_lines(report: TakingsReport, money: MoneyFormat) -> list[str]:
    """Return the deposits and tips of each device that has any."""
    headings = ("Deposits charged", "Deposits returned", "Tips")
    rows = [
        (label, dict(zip(headings, amounts, strict=True)))
        for label, takings in takings_by_label(report)
        if any(amounts := (takings.deposits_charged_minor, takings.deposits_returned_minor, takings.tips_minor))
    ]
    return format_section("Deposits and tips, all payment methods", format_amounts("Bar or till", rows, money))


def cashier_lines(report: TakingsReport, money: MoneyFormat, names: Mapping[int, str]) -> list[str]:
    """Return the amounts that each cashier handled, if anybody signed in."""
    rows = [
        (
            label,
            {
                "Top-ups": total.top_ups_minor,
                "Payouts": total.paid_out_minor,
                "Credits without receipt": total.credits_minor,
                "Refunds": total.refunds_minor,
                "Sales less refunds": total.minor,
            },
        )
        for label, total in _cashiers_by_label(report, names)
    ]
    note = "Note: Sales and refunds are those with a receipt, by all payment methods."
    return format_section("By cashier", [*format_amounts("Cashier", rows, money), note] if rows else [])


def cup_lines(report: TakingsReport, names: Mapping[int, str]) -> Iterable[str]:
    """Return the numbers of deposit items that each bar and each of its cashiers handled."""

    def table(heading: str, totals: Iterable[tuple[str, Takings | CashierTotal]]) -> list[str]:
        rows = [(label, {"Sold": one.cups_sold, "Returned": one.cups_returned}) for label, one in totals]
        return format_amounts(heading, (row for row in rows if any(row[1].values())), str, counts=["Sold", "Returned"])

    return join_sections(
        format_section("Cups by bar and till", table("Bar or till", takings_by_label(report))),
        format_section("Cups by cashier", table("Cashier", _cashiers_by_label(report, names))),
    )


def _cashiers_by_label(report: TakingsReport, names: Mapping[int, str]) -> list[tuple[str, CashierTotal]]:
    """Return the totals of each cashier at each register, or nothing if nobody signed in."""
    cashiers, labels = report.by_cashier(), register_labels(report.devices.values())
    if not any(number for _, number in cashiers):
        return []
    return [
        (f"{cashier_label(names, number) or 'Not signed in'}, {labels[serial]}", total)
        for (serial, number), total in sorted(cashiers.items(), key=lambda item: (labels[item[0][0]], item[0]))
    ]


def adjustment_lines(report: TakingsReport, money: MoneyFormat, names: Mapping[int, str]) -> Iterable[str]:
    """Return the voids of top-ups and the credits without a receipt, by till and cashier, and managers' adjustments."""
    labels, void_rows, credit_rows = register_labels(report.devices.values()), [], []
    for device, (cashier, reason), total in report.adjustments():
        who = ", ".join(filter(None, (labels[device.serial], cashier_label(names, cashier))))
        figures = {"Number": total.quantity, "Amount": total.gross_minor}
        if reason is None:
            void_rows.append((who, figures))
        else:
            credit_rows.append((f"{who}: {CREDIT_LABELS[reason]}", figures))
    table = partial(format_amounts, money=money, optional=[CREDITS_COLUMN], counts=["Number"])
    due_rows = [(labels[serial], {"Amount": minor}) for serial, minor in report.card_refunds_due().items()]
    adjusted = [
        (
            name,
            {
                "Sales less refunds": one.turnover_minor,
                CREDITS_COLUMN: one.credits_minor,
                "Top-ups": one.topped_up_minor,
                "Payouts": one.paid_out_minor,
            },
        )
        for name, _, one in _adjusted(report)
    ]
    return join_sections(
        format_section("Missing taps and corrections, included in the totals", table("Bar or till", adjusted)),
        format_section("Card refunds still due for voided top-ups", format_amounts("Till", due_rows, money)),
        format_section("Voided top-ups, already deducted from the top-ups", table("Till and cashier", void_rows)),
        format_section("Credits without receipt", table("Till, cashier and reason", credit_rows)),
    )


def product_lines(products: ProductTotals, currency: Currency, *, with_rates: bool = True) -> Iterable[str]:
    """Return the sales by product, largest first, and by VAT rate."""
    sold = products.sales_by_name()
    if set(sold) <= {OPEN_AMOUNT_LABEL}:
        return []
    table = partial(format_sales, currency=currency, credits_minor=products.credits_minor)
    by_name = sorted(sold.items(), key=lambda item: (-item[1].gross_minor, item[0]))
    names = [(product_title(name), total) for name, total in by_name]
    by_rate = sorted(products.sales_by_rate().items(), key=lambda item: -1 if item[0] is None else item[0])
    rates = table("Rate", [(rate_title(rate), total) for rate, total in by_rate], quantities=False)
    return join_sections(
        format_section("By product, all payment methods", table("Product", names)),
        format_section("By VAT rate, all payment methods", rates if with_rates else []),
    )


def takings_by_label(report: TakingsReport) -> list[tuple[str, Takings]]:
    labels = register_labels(report.devices.values())
    rows = report.by_bar() if report.bars else [(labels[one.serial], takings) for one, takings in report.by_device()]
    return [*rows, (NO_DEVICE, report.adjusted[None])] if None in report.adjusted else rows


def _adjusted(report: TakingsReport) -> list[tuple[str, int | None, Takings]]:
    """Return the name, the serial and the managers' adjustments of each device that has any."""
    return sorted(
        (
            (NO_DEVICE if serial is None else report.devices[serial].name, serial, takings)
            for serial, takings in report.adjusted.items()
        ),
        key=lambda row: (row[0], row[1] or 0),
    )


def manager_adjustment_fields(report: TakingsReport) -> list[dict[str, object]]:
    """Return the part of each device's sales, and top-ups less payouts, that comes from managers' adjustments."""
    return [
        {
            "device": None if serial is None else name,
            "serial": None if serial is None else str(serial),
            "sales_minor": takings.owed_minor,
            "top_ups_minor": takings.topped_up_minor - takings.paid_out_minor,
        }
        for name, serial, takings in _adjusted(report)
    ]


def product_rows(products: ProductTotals, currency: Currency) -> Iterator[Sequence[str | int]]:
    """Yield a CSV header and a row per product."""
    yield ("product", "number", "amount", "net", "VAT")
    for name, total in sorted(products.by_name.items()):
        yield NameCell(name), total.quantity, *amount_cells(total, currency)


def takings_rows(
    report: TakingsReport, currency: Currency, format_hour: Callable[[int], str]
) -> Iterator[Sequence[str | int]]:
    """Yield a CSV header and a row per device and hour. The rows of managers' adjustments have no hour.

    An event with bars has a further column for them, and a row for each bar that a register was in during the hour.
    "Given back" includes the credits without a receipt. If there are any, two further columns state them and the sales.
    """
    methods = takings_columns(report.total().by_method)
    has_credits = any(takings.credits_minor for takings in report.bar_hours.values())
    has_tickets = any(takings.ticket_top_ups_minor for takings in report.hours.values())
    extras = (*_EXTRA_COLUMNS, *["ticket credit"] * has_tickets, *["bar"] * bool(report.bars))
    totals = _CREDIT_HEADINGS if has_credits else ()
    yield (*_COLUMNS, *(method.name.lower() for method in methods), *extras, *totals)

    def name_of(serial: int | None) -> str:
        return NO_DEVICE if serial is None else report.devices[serial].name

    def order(key: BarHour) -> tuple[float, str, int, str]:
        serial, start_ms, bar = key
        return (math.inf, name_of(serial), serial or 0, bar) if start_ms is None else (start_ms, "", serial or 0, bar)

    # A festival has thousands of rows, in which most cells recur.
    name_cell, hour_cell = cache(NameCell), cache(format_hour)
    amount_cell = cache(partial(format_plain_amount, currency=currency))
    for serial, start_ms, bar in sorted(report.bar_hours, key=order):
        name, takings = name_of(serial), report.bar_hours[serial, start_ms, bar]
        hour = "" if start_ms is None else hour_cell(start_ms)
        others = (takings.by_method[method] for method in methods)
        tickets = [takings.ticket_top_ups_minor] * has_tickets
        amounts = map(amount_cell, (*_amounts(takings), *others, *_extras(takings), *tickets))
        row: list[str | int] = [name_cell(name), hour, takings.sales, *amounts]
        if report.bars:
            row.append(name_cell(bar or name))
        if has_credits:
            row += amount_cell(takings.turnover_minor), amount_cell(takings.credits_minor)
        yield row


def mark_export(table: Iterable[Sequence[str | int]], scope: Scope, finality: Finality) -> Iterator[list[str | int]]:
    """Add the columns "night" and "provisional" where they apply.

    The columns of credits go behind them, because released scripts may read those two by their position.
    """
    header, *rows = finality.mark_rows(scope.mark_rows(table))
    order = sorted(range(len(header)), key=lambda index: header[index] in _CREDIT_HEADINGS)
    for row in (header, *rows):
        yield [row[index] for index in order]


def wristband_rows(posted: dict[bytes, int], unposted: dict[bytes, int], config: VenueConfig) -> Iterator[list[str]]:
    """Yield a CSV header and the wristband balances, largest first. The column `left` sums to what guests are owed."""
    unposted = unposted if rules_of(config.rules).reports_all_missing_taps else {}
    balances = posted | {wristband: posted.get(wristband, 0) + minor for wristband, minor in unposted.items()}
    yield (header := ["wristband", "left", "overdrawn", *(["unposted"] if unposted else [])])
    for wristband, balance_minor in sorted(balances.items(), key=lambda item: (-item[1], item[0])):
        amounts = max(0, balance_minor), max(0, -balance_minor), unposted.get(wristband, 0)
        yield [wristband_number(wristband), *_format_all(amounts, config.currency)][: len(header)]


def takings_fields(report: TakingsReport, names: Mapping[int, str]) -> dict[str, object]:
    """Return the tables as JSON fields, with amounts in minor units."""

    def describe(serial: int) -> dict[str, object]:
        device = report.devices[serial]
        return {"device": device.name, "serial": str(serial), "receipt_series": device.receipt_series}

    products = report.products
    return {
        "total": _takings_fields(report.total()),
        "devices": [describe(device.serial) | _takings_fields(takings) for device, takings in report.by_device()],
        "bars": [{"bar": label} | _takings_fields(takings) for label, takings in report.by_bar()],
        "hours": [{"start_ms": start_ms} | _takings_fields(takings) for start_ms, takings in report.by_hour()],
        "cashiers": [
            describe(serial) | {"cashier": number, "name": names.get(number), **total.to_json()}
            for (serial, number), total in sorted(report.by_cashier().items())
        ],
        "adjustments": [
            describe(device.serial) | _adjustment_fields(group, total, names)
            for device, group, total in report.adjustments()
        ],
        "manager_adjustments": manager_adjustment_fields(report),
        "card_refunds_due": [
            describe(serial) | {"amount_minor": minor} for serial, minor in report.card_refunds_due().items()
        ],
        "products": [
            {
                "product": name,
                "quantity": total.quantity,
                "gross_minor": total.gross_minor,
                "net_minor": total.net_minor,
            }
            for name, total in sorted(products.by_name.items())
        ],
        "rates": [
            {"rate": rate, "gross_minor": total.gross_minor, "net_minor": total.net_minor}
            for rate, total in sorted(products.by_rate.items(), key=lambda item: -1 if item[0] is None else item[0])
        ],
    }


def _adjustment_fields(group: AdjustmentGroup, total: SalesTotal, names: Mapping[int, str]) -> dict[str, object]:
    return {
        "cashier": group.cashier,
        "name": names.get(group.cashier),
        "type": "top_up_void" if group.reason is None else "credit",
        "reason": None if group.reason is None else group.reason.name.lower(),
        "count": total.quantity,
        "amount_minor": total.gross_minor,
    }


def _takings_fields(takings: Takings) -> dict[str, object]:
    by_method = {method.name.lower(): takings.by_method[method] for method in takings_columns(takings.by_method)}
    return {
        "sales": takings.sales,
        "sold_minor": takings.sold_minor,
        "refunded_minor": takings.refunded_minor,
        "topped_up_minor": takings.topped_up_minor,
        "card_top_ups_minor": takings.card_top_ups_minor,
        "paid_out_minor": takings.paid_out_minor,
        "deposits_charged_minor": takings.deposits_charged_minor,
        "deposits_returned_minor": takings.deposits_returned_minor,
        "tips_minor": takings.tips_minor,
        "rounding_minor": takings.rounding_minor,
        "by_method": by_method,
        "ticket_top_ups_minor": takings.ticket_top_ups_minor,
        "cups_sold": takings.cups_sold,
        "cups_returned": takings.cups_returned,
        "owed_minor": takings.owed_minor,
        **total_sales_fields(takings),
    }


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


def stored_takings(holdings: Holdings, scope: Scope) -> TakingsReport:
    views, name_of = holdings.views, current_product_names(holdings.views.catalogue.known())
    report = compute_takings(stored_shifts(holdings, scope), start_of_hour, name_of, views.venue.bars())
    adjustments = (signed.body for signed in views.cards.adjustments(*EXCEPT_EXPIRY))
    report.add_adjustments(place_adjustments(adjustments, views), scope.night)
    return report


@cache
def start_of_hour(time_ms: int) -> int:
    """Round down to the local hour. The UTC offset may not be a whole number of hours."""
    try:
        moment = datetime.fromtimestamp(time_ms / 1000).astimezone()
    except ValueError, OverflowError, OSError:
        return time_ms  # Devices can sign times that are out of range.
    return int(moment.replace(minute=0, second=0, microsecond=0).timestamp()) * 1000


def stored_balances(holdings: Holdings) -> tuple[dict[bytes, int], dict[bytes, int]]:
    """Return the posted balances other than zero, and what missing taps add to them, by wristband id."""
    views, reader = holdings.views, TapReader(holdings)
    cards = {*views.cards.cards(), *(signed.body.card for signed in views.cards.adjustments())}
    posted = {card: left for card in cards if (left := views.cards.account(card).balance_minor)}
    return posted, unposted_changes(reader.source, examine_wristbands(holdings, reader).uncertain())
