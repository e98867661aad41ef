"""`tapmesh report`: a cash register's takings and Z reports, computed on any device that stores its logs."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Final

import click

from mesh.commands.inspection import PartlyUnreadableStore, format_time, print_json, resolve_device_directory
from mesh.commands.options import FILE, check_csv_outputs, decimal_comma_option
from mesh.commands.output import echo, echo_lines, exit_on_error
from mesh.core.csv_export import encode_csv
from mesh.core.currency import Currency
from mesh.entries.payment_methods import PAYMENT_LABELS, PaymentMethod
from mesh.errors import LocalError, PeerError
from mesh.shell.service.status_text import truncate
from mesh.shell.storage.register_logs import RegisterJournal, RegisterJournals, ReportedDay, read_journals
from mesh.shell.storage.stored_finality import read_finality
from mesh.shell.system.files import write_new_file
from mesh.views.night.provisional import Finality
from mesh.views.register import z_report
from mesh.views.register.sales import (
    COLUMNS,
    SalesGroup,
    format_plain_amount,
    sales_rows,
)
from mesh.views.sales.totals import SalesTotal

_NAME_CHARS: Final = 28
_DAY_CHARS: Final = 24


class ZReportMismatch(PeerError):
    """The totals that a register signed at closing differ from the sum of its entries."""


class NoSuchZReport(LocalError):
    """The register signed no report with this number."""


@click.command()
@click.argument("place", type=click.Path(path_type=Path), metavar="[DIR]", required=False)
@click.option("--dir", "directory", type=click.Path(path_type=Path), help="Device directory; same as DIR.")
@click.option("--of", "name", help="Name of another register whose logs this device stores.")
@click.option("--z", "number", type=click.IntRange(min=1), help="Show this Z report in full.")
@click.option(
    "--csv", "to_csv", type=FILE, help="Export to a new CSV file, by day, hour, product, VAT rate and payment method."
)
@decimal_comma_option
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object per day.")
def report(
    place: Path | None,
    directory: Path | None,
    name: str | None,
    number: int | None,
    to_csv: Path | None,
    decimal_comma: bool,
    as_json: bool,
) -> None:
    """Show a register's takings per day, and the latest day by product, VAT rate and hour.

    A day runs from one drawer count to the next. Totals are computed from the signed sales and checked against the
    Z report that the register signed at closing. The report is provisional until the night is complete. Safe while
    the register is running.

    \b
    Examples:
      tapmesh report ./crepes
      tapmesh report ./crepes --z 12
      tapmesh report ./crepes --csv july.csv
      tapmesh report ./bar-b --of "Bar A"
    """
    with exit_on_error():
        path = resolve_device_directory(place, directory)
        check_csv_outputs(to_csv, decimal_comma=decimal_comma)
        logs = read_journals(path, name, _format_hour)
        finality = read_finality(path)
        for journal in logs.journals:
            if as_json:
                _print_json(journal, logs, finality)
            else:
                echo_lines(_register_lines(journal, logs, number))
        if number is None and not as_json:  # A signed Z report is final, and is checked against its entries.
            echo_lines(finality.lines())
        if to_csv is not None:
            write_new_file(to_csv, encode_csv(finality.mark_rows(_csv_rows(logs)), decimal_comma=decimal_comma))
            if not as_json:
                echo(f"CSV written to {to_csv}")
        _raise_if_inconsistent(logs)


def _raise_if_inconsistent(logs: RegisterJournals) -> None:
    if logs.problems:
        raise PartlyUnreadableStore(
            f"{'; '.join(logs.problems)}. The report covers only the readable entries. Nothing was changed: keep a "
            "copy of these files"
        )
    mismatches = [(journal, daily) for journal in logs.journals for daily in journal.days if not daily.ties_out]
    if mismatches:
        names = ", ".join(f"Z {daily.day.z} of {journal.register.name}" for journal, daily in mismatches)
        advice = (
            "Entries are missing here: sync this device with the others and try again"
            if any(journal.missing for journal, _ in mismatches)
            else "Keep its directory, and compare its printed report with this one"
        )
        raise ZReportMismatch(
            f"{names}: the stored sales do not match the totals that the register signed at closing. {advice}"
        )


# -- Text output -------------------------------------------------------------------------------------------------------


def _register_lines(journal: RegisterJournal, logs: RegisterJournals, number: int | None) -> Iterator[str]:
    currency = logs.currency
    series = journal.register.receipt_series
    yield f"{journal.register.name}{f', receipt series {series}' if series > 1 else ''}, amounts in {currency.code}"
    if journal.missing:
        yield f"{journal.missing} entries of it have not come to this device yet: totals may be too low."
    if journal.invalid:
        yield f"{journal.invalid} of its entries are invalid: its log forked, it was revoked, or they break a rule."
    if not journal.days:
        yield "nothing was sold yet"
        return
    if number is None:
        yield from _days_table(journal.days, currency)
        yield from _without_receipt_lines(journal.days, currency)
        selected = next((daily for daily in reversed(journal.days) if daily.lines), None)
    else:
        selected = next((daily for daily in journal.days if daily.signed is not None and daily.day.z == number), None)
        if selected is None:
            raise NoSuchZReport(f"{journal.register.name} has no report Z {number} stored on this device")
        yield from z_report.z_report_lines(selected.day, _heading(journal, logs), currency)
    if selected is not None:
        yield ""
        yield from _breakdown_lines(selected, logs)


def _days_table(days: Sequence[ReportedDay], currency: Currency) -> Iterator[str]:
    """Yield one row per day, then the totals."""
    methods = sorted(
        {method for daily in days for method, paid in daily.day.tenders.items() if paid.in_minor or paid.back_minor}
    )
    headings = ("sold", "VAT", *(PAYMENT_LABELS[method].lower() for method in methods), "difference")
    yield f"{'':<{_DAY_CHARS}}{'receipts':>9}" + "".join(f" {head:>10}" for head in headings)

    def row(name: str, included: Sequence[ReportedDay], difference: int | None) -> str:
        amounts = [
            sum(daily.day.sold_minor for daily in included),
            sum(daily.day.turnover.vat_minor for daily in included),
        ]
        amounts += [sum(_net_paid_minor(daily, method) for daily in included) for method in methods]
        cells: list[str] = [format_plain_amount(amount, currency) for amount in amounts]
        cells.append("" if difference is None else format_plain_amount(difference, currency))
        count = sum(daily.day.receipts for daily in included)
        return f"{name:<{_DAY_CHARS}}{count:>9}" + "".join(f" {text:>10}" for text in cells).rstrip()

    for daily in days:
        name = (
            f"Z {daily.day.z:<4} {_format_minute(daily.day.closed_ms)}"
            if daily.signed
            else f"open   {_format_minute(daily.day.opened_ms)}"
        )
        yield row(name, [daily], daily.day.difference_minor) + ("" if daily.ties_out else "  NOT WHAT IT SIGNED")
    yield row("all", days, sum(daily.day.difference_minor or 0 for daily in days))


def _without_receipt_lines(days: Sequence[ReportedDay], currency: Currency) -> Iterator[str]:
    for label, amount_minor in (
        ("sold to wristbands", sum(daily.day.unitemised_minor for daily in days)),
        ("refunded to wristbands", sum(daily.day.credits_minor for daily in days)),
    ):
        if amount_minor:
            yield f"{label} without a receipt, and not in this table: {format_plain_amount(amount_minor, currency)}"


def _net_paid_minor(daily: ReportedDay, method: PaymentMethod) -> int:
    paid = daily.day.tenders.get(method)
    return 0 if paid is None else paid.in_minor - paid.back_minor


def _breakdown_lines(daily: ReportedDay, logs: RegisterJournals) -> Iterator[str]:
    totals, currency = daily.lines, logs.currency
    yield f"Z {daily.day.z}, by product" if daily.signed else "The day that is open, by product"
    yield from _subtotal_lines(totals, lambda group: group.product, currency, by_amount=True)
    yield "by VAT rate"
    yield from _subtotal_lines(totals, _rate_label, currency, by_amount=True)
    yield "by hour"
    yield from _subtotal_lines(totals, lambda group: group.hour, currency)


def _subtotal_lines(
    totals: dict[SalesGroup, SalesTotal],
    key: Callable[[SalesGroup], str],
    currency: Currency,
    *,
    by_amount: bool = False,
) -> Iterator[str]:
    subtotals: defaultdict[str, SalesTotal] = defaultdict(SalesTotal)
    for group, total in sorted(totals.items()):
        subtotals[key(group)].add(total.quantity, total.gross_minor, total.net_minor)
    order = sorted(subtotals.items(), key=lambda item: -item[1].gross_minor) if by_amount else subtotals.items()
    for name, total in order:
        vat = "" if total.net_minor is None else f"  VAT {format_plain_amount(total.vat_minor, currency)}"
        amount = format_plain_amount(total.gross_minor, currency)
        yield f"  {truncate(name, _NAME_CHARS):<{_NAME_CHARS}}{total.quantity:>7} {amount:>11}{vat}"


def _rate_label(group: SalesGroup) -> str:
    if group.rate >= 0:
        return f"{group.rate / 100:g} %"
    return "none stated" if group.kind == "sale" else f"{group.kind}s"


def _heading(journal: RegisterJournal, logs: RegisterJournals) -> z_report.ReportHeading:
    register, names = journal.register, logs.cashiers
    return z_report.ReportHeading(
        register.name, _format_minute, lambda number: names.get(number, ""), register.receipt_id, journal.carried
    )


def _format_minute(time_ms: int) -> str:
    return format_time(time_ms, "%Y-%m-%d %H:%M", zone=None)


def _format_hour(time_ms: int) -> str:
    return format_time(time_ms, "%Y-%m-%d %H:00", zone=None)


# -- JSON and CSV output -----------------------------------------------------------------------------------------------


def _print_json(journal: RegisterJournal, logs: RegisterJournals, finality: Finality) -> None:
    for daily in journal.days:
        fields = z_report.z_report_fields(daily.day, _heading(journal, logs))
        integrity = {"ties_out": daily.ties_out, "missing_entries": journal.missing, "not_counted": journal.invalid}
        fields |= {"fingerprint": journal.register.fingerprint, "receipt_series": journal.register.receipt_series}
        print_json({**fields, **integrity, **finality.fields()})


def _csv_rows(logs: RegisterJournals) -> Iterator[Sequence[str | int]]:
    yield COLUMNS
    for journal in logs.journals:
        for daily in journal.days:
            yield from sales_rows(
                journal.register.name, daily.day.z if daily.signed else None, daily.lines, logs.currency
            )
