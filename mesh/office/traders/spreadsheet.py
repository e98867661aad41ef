"""A statement as CSV (docs/spec/statement.md). Verification compares it byte for byte: see `StatementFormat`."""

from collections.abc import Iterable
from functools import partial
from typing import Final

from mesh.office.traders.figures import amount_due, settlement
from mesh.office.traders.statement import WHOLE_EVENT, Statement
from mesh.payments.formats.csv_export import NameCell, NumberCell, encode_csv
from mesh.payments.views.register.sales import format_plain_amount

_CSV_HEADER: Final = "statement trader period status section day night bar item vat_rate method gross net vat currency"


def render_csv(statement: Statement, *, decimal_comma: bool) -> bytes:
    contents, columns = statement.contents, _CSV_HEADER.split()
    period = {WHOLE_EVENT: "event", contents.corrections_night: "corrections"}
    common = {
        "statement": statement.number,
        "trader": NameCell(contents.trader),
        "period": period.get(contents.night, f"night {contents.night}"),
        "status": "provisional" if contents.is_provisional else "final",
        "currency": contents.currency.code,
    }
    rows = ([(common | row).get(column, "") for column in columns] for row in _csv_rows(statement))
    return encode_csv([columns, *rows], decimal_comma=decimal_comma)


def _csv_rows(statement: Statement) -> Iterable[dict[str, object]]:
    contents = statement.contents
    money = partial(format_plain_amount, currency=contents.currency)
    for bar in contents.bars:
        night = "corrections" if bar.night == contents.corrections_night else bar.night
        for line in bar.takings.lines:
            yield {
                "section": "takings",
                "day": bar.day,
                "night": night,
                "bar": NameCell(bar.bar),
                "item": line.item.value,
                "vat_rate": NumberCell("" if line.rate is None else f"{line.rate / 100:g}"),
                "method": line.method.name.lower(),
                "gross": money(line.gross_minor),
                "net": money(line.gross_minor - line.vat_minor),
                "vat": money(line.vat_minor),
            }
    for one in contents.corrections:
        night = "corrections" if one.night == contents.corrections_night else one.night
        yield {"section": "corrections", "night": night, "item": NameCell(one.note), "gross": money(one.trader_minor)}
    for device in contents.lost_devices:
        yield {
            "section": "lost_devices",
            "bar": NameCell(device),
            "item": "sales_may_be_incomplete_or_include_deposits",
        }
    for payment in contents.payments:
        yield {"section": "payments", "day": payment.day, "item": "payment", "gross": money(payment.applied_minor)}
    for key, amount_minor in settlement(contents.amounts, contents.withheld_minor).items():
        if amount_minor or key not in {"corrections", "withheld_credits"}:
            yield {"section": "settlement", "item": key, "gross": money(amount_minor)}
    due = amount_due(contents.amounts)
    yield {"section": "total", "day": statement.day, "item": "amount_due", "gross": money(due)}
    if (previous := statement.previous) is not None:
        earlier = amount_due(previous.amounts)
        yield {
            "section": "replaces",
            "day": previous.day,
            "item": f"statement {previous.number}",
            "gross": money(earlier),
        }
        yield {"section": "replaces", "item": "difference", "gross": money(due - earlier)}
