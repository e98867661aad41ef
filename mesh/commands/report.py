"""`tapmesh report`: a cash register's takings and Z reports, from a device, the ledger or an archive."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from operator import itemgetter
from pathlib import Path
from typing import Final

import click

from mesh.commands.inspection import PartlyUnreadableStore, format_time, print_json
from mesh.commands.options import FILE, check_csv_outputs, decimal_comma_option
from mesh.commands.output import echo, echo_lines, exit_on_error
from mesh.commands.report_source import ReportRequest, open_verified_archive, source_options
from mesh.core.csv_export import encode_csv
from mesh.core.currency import Currency
from mesh.core.kinds import Role
from mesh.entries.payment_methods import PAYMENT_LABELS, PaymentMethod
from mesh.errors import LocalError, PeerError
from mesh.shell.identity.keys import read_device_certificates
from mesh.shell.service.night import open_holdings
from mesh.shell.service.status_text import truncate
from mesh.shell.storage.register_logs import read_journals
from mesh.shell.storage.stored_finality import read_scope
from mesh.shell.system.files import write_new_file
from mesh.views.night.holdings import Holdings
from mesh.views.night.provisional import Finality, find_finality
from mesh.views.night.scope import Scope, find_scope
from mesh.views.register import z_report
from mesh.views.register.sales import (
    COLUMNS,
    SalesGroup,
    format_plain_amount,
    sales_rows,
)
from mesh.views.reports.journals import JournalSource, RegisterJournal, RegisterJournals, ReportedDay, build_journals
from mesh.views.reports.labels import cashier_label, register_suffixes
from mesh.views.sales.totals import SalesTotal

_NAME_CHARS: Final = 28
_DAY_CHARS: Final = 24


class ZReportMismatch(PeerError):
    """The totals that a register signed at closing differ from the sum of its entries."""


class NoSuchZReport(LocalError):
    """The register signed no report with this number."""


@click.command()
@source_options
@click.option("--of", "name", help="Name of a register [default: the device itself if it is one, or else all].")
@click.option("--z", "number", type=click.IntRange(min=1), help="Show this Z report in full.")
@click.option(
    "--csv", "to_csv", type=FILE, help="Export to a new CSV file, by day, hour, product, VAT rate and payment method."
)
@decimal_comma_option
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object per day.")
def report(
    request: ReportRequest,
    name: str | None,
    number: int | None,
    to_csv: Path | None,
    decimal_comma: bool,
    as_json: bool,
) -> None:
    """Show a register's takings per day, and the latest day or one night by product, VAT rate and hour.

    SOURCE is the directory of a device or of the ledger, whose program may be running, or the archive of a night.

    A day runs from one drawer count to the next. Totals are computed from the signed sales and checked against the
    Z report that the register signed at closing. The report is provisional until the nights in it are complete.

    \b
    Examples:
      tapmesh report ./crepes
      tapmesh report ./crepes --z 12
      tapmesh report ./crepes --csv july.csv
      tapmesh report ./ledger --of "Bar A" --night 2
      tapmesh report night-2.zip --root venue.pem
    """
    if request.night is not None and number is not None:
        raise click.UsageError("--z and --night cannot be combined: a Z report is always shown in full.")
    with exit_on_error():
        check_csv_outputs(to_csv, decimal_comma=decimal_comma)
        logs, scope, finality = _read(request, name)
        if as_json:
            for journal in logs.journals:
                _print_json(journal, logs, scope, finality)
        else:
            echo_lines(_report_lines(logs, scope, number))
        if number is None and not as_json:  # A signed Z report is final, and is checked against its entries.
            echo_lines(finality.lines())
        if to_csv is not None:
            rows = finality.mark_rows(scope.mark_rows(_csv_rows(logs)))
            write_new_file(to_csv, encode_csv(rows, decimal_comma=decimal_comma))
            if not as_json:
                echo(f"CSV written to {to_csv}")
        _raise_if_inconsistent(logs)


def _read(request: ReportRequest, name: str | None) -> tuple[RegisterJournals, Scope, Finality]:
    path, _, night = request

    def from_holdings(holdings: Holdings) -> tuple[RegisterJournals, Scope, Finality]:
        scope = find_scope(holdings.views, night)
        logs = build_journals(JournalSource.of_holdings(str(path), holdings), name, _format_hour, scope)
        return logs, scope, find_finality(holdings, scope.night)

    if path.is_file():
        with open_verified_archive(request) as archive:
            return from_holdings(archive.holdings)
    if Role.SETTLEMENT in read_device_certificates(path)[1].roles:
        with open_holdings(path) as holdings:
            return from_holdings(holdings)
    scope, finality = read_scope(path, night)
    return read_journals(path, name, _format_hour, scope), scope, finality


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


def _report_lines(logs: RegisterJournals, scope: Scope, number: int | None) -> Iterator[str]:
    journals = logs.journals
    if number is not None:
        journals = tuple(journal for journal in journals if _find_z(journal, number) is not None)
        if not journals:
            names = {journal.register.name for journal in logs.journals}
            subject = f"{names.pop()} has no" if len(names) == 1 else "no register has a"
            raise NoSuchZReport(f"{subject} report Z {number} stored here")
    suffixes = register_suffixes([journal.register for journal in logs.journals])
    for index, journal in enumerate(journals):
        if index:
            yield ""
        title = "" if scope.night is None else f", {scope.title}"
        yield f"{journal.register.name}{suffixes[journal.register.serial]}{title}, amounts in {logs.currency.code}"
        yield from _register_lines(journal, logs, scope, number)


def _find_z(journal: RegisterJournal, number: int) -> ReportedDay | None:
    return next((daily for daily in journal.days if daily.signed is not None and daily.day.z == number), None)


def _register_lines(
    journal: RegisterJournal, logs: RegisterJournals, scope: Scope, number: int | None
) -> Iterator[str]:
    currency = logs.currency
    if journal.missing:
        yield f"{journal.missing} entries of it have not come to this device yet: totals may be too low."
    if journal.invalid:
        yield f"{journal.invalid} of its entries are invalid: its log forked, it was revoked, or they break a rule."
    for z in (daily.day.z for daily in journal.days if daily.day.signed_after_restore):
        yield f"Z {z} was signed after a restore, without some earlier entries. The figures here include them."
    if not journal.days:
        yield "nothing was sold yet" if scope.night is None else "no sales"
        return
    if number is not None and (selected := _find_z(journal, number)) is not None:
        yield from z_report.z_report_lines(selected.day, _heading(journal, logs), currency)
        yield from _breakdown_lines(f"Z {number}", [selected], currency)
        return
    yield from _days_table(journal.days, currency)
    yield from _without_receipt_lines(journal.days, currency)
    with_lines = [daily for daily in journal.days if daily.lines]
    if with_lines and scope.night is not None:
        yield from _breakdown_lines(scope.title.capitalize(), with_lines, currency)
    elif with_lines:
        latest = with_lines[-1]
        yield from _breakdown_lines(
            f"Z {latest.day.z}" if latest.signed else "The day that is open", [latest], currency
        )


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
        if daily.signed is None:
            name = f"open   {_format_minute(daily.day.opened_ms)}"
        elif daily.is_part:
            name = f"Z {daily.day.z:<4} (part)"
        else:
            name = f"Z {daily.day.z:<4} {_format_minute(daily.day.closed_ms)}"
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


def _breakdown_lines(title: str, days: Sequence[ReportedDay], currency: Currency) -> Iterator[str]:
    totals = sorted((item for daily in days for item in daily.lines.items()), key=itemgetter(0))
    yield from ("", f"{title}, by product")
    yield from _subtotal_lines(totals, lambda group: group.product, currency, by_amount=True)
    yield "by VAT rate"
    yield from _subtotal_lines(totals, _rate_label, currency, by_amount=True)
    yield "by hour"
    yield from _subtotal_lines(totals, lambda group: group.hour, currency)


def _subtotal_lines(
    totals: Sequence[tuple[SalesGroup, SalesTotal]],
    key: Callable[[SalesGroup], str],
    currency: Currency,
    *,
    by_amount: bool = False,
) -> Iterator[str]:
    subtotals: defaultdict[str, SalesTotal] = defaultdict(SalesTotal)
    for group, total in totals:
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
    register, name_of = journal.register, partial(cashier_label, logs.cashiers)
    return z_report.ReportHeading(register.name, _format_minute, name_of, register.receipt_id, journal.carried)


def _format_minute(time_ms: int) -> str:
    return format_time(time_ms, "%Y-%m-%d %H:%M", zone=None)


def _format_hour(time_ms: int) -> str:
    return format_time(time_ms, "%Y-%m-%d %H:00", zone=None)


# -- JSON and CSV output -----------------------------------------------------------------------------------------------


def _print_json(journal: RegisterJournal, logs: RegisterJournals, scope: Scope, finality: Finality) -> None:
    for daily in journal.days:
        fields = z_report.z_report_fields(daily.day, _heading(journal, logs))
        integrity = {"ties_out": daily.ties_out, "missing_entries": journal.missing, "not_counted": journal.invalid}
        fields |= {"fingerprint": journal.register.fingerprint, "receipt_series": journal.register.receipt_series}
        fields |= {"z": daily.day.z if daily.signed else None, "is_part": daily.is_part}
        fields |= {"signed_after_restore": True} if daily.day.signed_after_restore else {}
        print_json({**fields, **integrity, **scope.fields(), **finality.fields()})


def _csv_rows(logs: RegisterJournals) -> Iterator[Sequence[str | int]]:
    yield COLUMNS
    for journal in logs.journals:
        for daily in journal.days:
            yield from sales_rows(
                journal.register.name, daily.day.z if daily.signed else None, daily.lines, logs.currency
            )
