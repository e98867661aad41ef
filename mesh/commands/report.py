"""`tapmesh report`: a cash register's takings and Z reports, from a device, the ledger or an archive."""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from operator import attrgetter, itemgetter
from pathlib import Path
from typing import NamedTuple

import click
from rich.cells import cell_len

from mesh.commands.inspection import print_json, raise_if_damaged
from mesh.commands.options import FILE, check_csv_outputs, decimal_comma_option
from mesh.commands.output import echo, echo_lines
from mesh.commands.report_source import ReportRequest, open_source, source_options
from mesh.core.kinds import Role
from mesh.errors import LocalError, PeerError
from mesh.payments.entries.payment_methods import PAYMENT_LABELS, PaymentMethod
from mesh.payments.formats.csv_export import encode_csv
from mesh.payments.formats.currency import Currency
from mesh.payments.formatting.labels import format_local_minute, format_time
from mesh.payments.formatting.sales_table import format_giveaways, format_sales
from mesh.payments.formatting.table import format_section, format_table, join_sections
from mesh.payments.storage.stored_state import StoredState, read_surviving_state
from mesh.payments.storage.stores import read_surviving, require_store
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.provisional import Finality, find_finality
from mesh.payments.views.night.scope import Scope, find_scope
from mesh.payments.views.register import z_report
from mesh.payments.views.register.sales import COLUMNS, SalesGroup, format_plain_amount, sales_rows
from mesh.payments.views.reports.drawers import NO_DRAWERS, Drawers, ShiftKey, has_kept_cash, may_be_adjusted
from mesh.payments.views.reports.journals import (
    JournalSource,
    RegisterJournal,
    RegisterJournals,
    ReportedDay,
    build_journals,
)
from mesh.payments.views.reports.labels import product_title, rate_title, register_labels
from mesh.payments.views.sales.totals import SalesTotal
from mesh.shell.identity.keys import read_device_certificates
from mesh.shell.system.files import write_new_file


@click.command()
@source_options
@click.option("--of", "name", help="Show only this register [default: all, or on a register only itself].")
@click.option("--z", "number", type=click.IntRange(min=1), help="Show this Z report in full.")
@click.option(
    "--csv", "to_csv", type=FILE, help="Export to a new CSV file, by day, hour, product, VAT rate and payment method."
)
@decimal_comma_option
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object per shift.")
def report(
    request: ReportRequest,
    name: str | None,
    number: int | None,
    to_csv: Path | None,
    decimal_comma: bool,
    as_json: bool,
) -> None:
    """Show a register's takings per shift, and the latest shift or one night by product, VAT rate and hour.

    SOURCE is the directory of a device or of the ledger, whose program may be running, or the archive of a night.

    A shift runs from one drawer count to the next. Totals are computed from the signed sales and checked against the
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
    check_csv_outputs(to_csv, decimal_comma=decimal_comma)
    (logs, scope, finality, drawers), damage = _read(request, name, number, with_drawers=not as_json)
    if as_json:
        for journal in logs.journals:
            _print_json(journal, logs, scope, finality)
    else:
        # A signed Z report is final, and is checked against its entries.
        echo_lines(join_sections(*_report_sections(logs, drawers, scope, number), () if number else finality.lines()))
    if to_csv is not None:
        rows = finality.mark_rows(scope.mark_rows(_csv_rows(logs)))
        write_new_file(to_csv, encode_csv(rows, decimal_comma=decimal_comma))
        if not as_json:
            echo(f"CSV written to {to_csv}")
    raise_if_damaged(damage)
    _raise_if_inconsistent(logs)


class _Source(NamedTuple):
    logs: RegisterJournals
    scope: Scope
    finality: Finality
    drawers: Drawers = NO_DRAWERS


type _DrawerReader = Callable[[Holdings], Drawers]


def _read(
    request: ReportRequest, name: str | None, number: int | None, *, with_drawers: bool
) -> tuple[_Source, list[str]]:
    path, _, night, _ = request

    def read(holdings: Holdings, finality: Callable[[int | None], Finality]) -> tuple[_Source, _DrawerReader | None]:
        scope = find_scope(holdings.views, night)
        logs = build_journals(JournalSource.of_holdings(str(path), holdings), name, _format_hour, scope)
        reader = _choose_drawer_reader(holdings, logs, is_z_report=number is not None) if with_drawers else None
        return _Source(logs, scope, finality(scope.night)), reader

    if path.is_file() or Role.SETTLEMENT in read_device_certificates(path)[1].roles:
        with open_source(request) as holdings:
            source, reader = read(holdings, partial(find_finality, holdings))
            return source if reader is None else source._replace(drawers=reader(holdings)), []
    require_store(path)
    (source, reader), damage = read_surviving(
        path, lambda stores: read(state := StoredState.of_closes(stores), state.find_finality)
    )
    if damage or reader is None:
        return source, damage
    drawers, damage = read_surviving_state(path, partial(_read_stored_drawers, reader))
    return source._replace(drawers=drawers), damage


def _choose_drawer_reader(holdings: Holdings, logs: RegisterJournals, *, is_z_report: bool) -> _DrawerReader | None:
    """Return the cheapest way to find the cash that was not rung up, or None if there is none.

    Only a till can have any: what staff kept for torn top-ups, and what managers have added.
    """
    serials = [journal.register.serial for journal in logs.journals]
    if not any(Role.TILL in journal.register.roles for journal in logs.journals):
        return None
    is_adjusted = may_be_adjusted(holdings, serials)
    if not (is_adjusted or has_kept_cash(holdings, serials)):
        return None
    from mesh.payments.views.reports.drawer_reading import read_drawers  # noqa: PLC0415 - loads the night report

    # Finding the unposted taps takes a pass over every wristband. They change a shift's expected cash, which a Z
    # report's notes state, and which decides the shift that an adjustment corrects. Kept cash does not depend on it.
    needs_expected_cash = is_z_report or is_adjusted
    only = serials[0] if len(serials) == 1 else None
    return partial(read_drawers, unposted=None if needs_expected_cash else {}, serial=only)


def _read_stored_drawers(reader: _DrawerReader, state: StoredState) -> tuple[Drawers, list[str]]:
    state.fold_money()
    return reader(state), state.stores.problems


def _raise_if_inconsistent(logs: RegisterJournals) -> None:
    mismatches = [(journal, daily) for journal in logs.journals for daily in journal.days if not daily.ties_out]
    if mismatches:
        names = ", ".join(f"Z {daily.day.z} of {journal.register.name}" for journal, daily in mismatches)
        advice = (
            "Some entries are missing: sync this device with the others and try again"
            if any(journal.missing for journal, _ in mismatches)
            else "Keep the register's directory, and compare its printed Z report with this one"
        )
        raise PeerError(
            f"{names}: the stored sales do not match the totals that the register signed at closing. {advice}"
        )


# -- Text output -------------------------------------------------------------------------------------------------------


def _report_sections(
    logs: RegisterJournals, drawers: Drawers, scope: Scope, number: int | None
) -> Iterator[Iterable[str]]:
    journals = logs.journals
    if number is not None:
        journals = tuple(journal for journal in journals if _find_z(journal, number) is not None)
        if not journals:
            names = {journal.register.name for journal in logs.journals}
            subject = f" of {names.pop()}" if len(names) == 1 else ""
            raise LocalError(f"Z report {number}{subject} was not found. Leave out --z to list the Z reports")
    labels = register_labels([journal.register for journal in logs.journals])
    period = "" if scope.night is None else f", {scope.title}"
    for journal in journals:
        title = f"{labels[journal.register.serial]}{period}, amounts in {logs.currency.code}"
        yield [title, "=" * cell_len(title), *journal.caveats()]
        yield from _register_sections(journal, logs, drawers, scope, number)


def _find_z(journal: RegisterJournal, number: int) -> ReportedDay | None:
    return next((daily for daily in journal.days if daily.signed is not None and daily.day.z == number), None)


def _register_sections(
    journal: RegisterJournal, logs: RegisterJournals, drawers: Drawers, scope: Scope, number: int | None
) -> Iterator[Iterable[str]]:
    currency = logs.currency
    if not journal.days:
        yield ["No sales."]
        return
    if number is not None and (selected := _find_z(journal, number)) is not None:
        yield z_report.z_report_lines(selected.day, journal.heading(logs.cashiers, format_local_minute), currency)
        yield drawers.z_report_notes(ShiftKey.of_day(journal.register.serial, selected.day), currency.format)
        yield from _breakdown_sections(f"Z {number}", [selected], currency)
        return
    yield format_section("Receipts by shift", _shift_table(journal, drawers, currency))
    yield format_section("Without a receipt (not included above)", _without_receipt_table(journal.days, currency))
    yield format_section(
        "Giveaways and cash out", format_giveaways(journal.giveaways, partial(format_plain_amount, currency=currency))
    )
    with_lines = [daily for daily in journal.days if daily.lines]
    if with_lines and scope.night is not None:
        yield from _breakdown_sections(scope.title.capitalize(), with_lines, currency)
    elif with_lines:
        latest = with_lines[-1]
        yield from _breakdown_sections(f"Z {latest.day.z}" if latest.signed else "Open shift", [latest], currency)


def _shift_table(journal: RegisterJournal, drawers: Drawers, currency: Currency) -> list[str]:
    """Return one row per shift, and the totals if there are several."""
    days, key_of = journal.days, partial(ShiftKey.of_day, journal.register.serial)
    methods = sorted(
        {method for daily in days for method, paid in daily.day.tenders.items() if paid.in_minor or paid.back_minor}
    )

    def figures(included: Sequence[ReportedDay]) -> list[str]:
        amounts = [
            sum(daily.day.sold_minor for daily in included),
            sum(daily.day.turnover.vat_minor for daily in included),
            *(sum(_net_paid_minor(daily, method) for daily in included) for method in methods),
        ]
        differences = [
            daily.day.difference_minor - drawers.added_minor(key_of(daily.day))
            for daily in included
            if daily.day.difference_minor is not None
        ]
        amounts += [sum(differences)] if differences else []
        receipts = sum(daily.day.receipts for daily in included)
        return [f"{receipts:,}", *(format_plain_amount(amount, currency) for amount in amounts)]

    rows = [("Shift", "Time", "Receipts", "Gross", "VAT", *map(PAYMENT_LABELS.__getitem__, methods), "Cash difference")]
    rows += [(*_shift_cells(daily), *figures([daily])) for daily in days]
    rows += [("Total", "", *figures(days))] if len(days) > 1 else []
    mismatches = [f"Z {daily.day.z} DOES NOT MATCH THE SIGNED Z REPORT." for daily in days if not daily.ties_out]
    notes = [
        f"Z {daily.day.z}: {reason}"
        for daily in days
        if daily.day.difference_minor is not None
        for reason in drawers.explain(key_of(daily.day), partial(format_plain_amount, currency=currency))
    ]
    return [*format_table(rows, "<<>"), *mismatches, *notes]


def _shift_cells(daily: ReportedDay) -> tuple[str, str]:
    if daily.signed is None:
        return "Open", f"since {format_local_minute(daily.day.opened_ms)}" if daily.day.opened_ms else ""
    if daily.is_part:
        return f"Z {daily.day.z} (part)", ""
    return f"Z {daily.day.z}", f"until {format_local_minute(daily.day.closed_ms)}"


def _without_receipt_table(days: Sequence[ReportedDay], currency: Currency) -> list[str]:
    amounts = {
        "Wristband sales": sum(daily.day.unitemised_minor for daily in days),
        "Credits without receipt": sum(daily.day.credits_minor for daily in days),
    }
    rows = [(label, format_plain_amount(minor, currency)) for label, minor in amounts.items() if minor]
    return format_table(rows, "<>")


def _net_paid_minor(daily: ReportedDay, method: PaymentMethod) -> int:
    paid = daily.day.tenders.get(method)
    return 0 if paid is None else paid.in_minor - paid.back_minor


def _breakdown_sections(title: str, days: Sequence[ReportedDay], currency: Currency) -> Iterator[list[str]]:
    totals = sorted((item for daily in days for item in daily.lines.items()), key=itemgetter(0))
    if not totals:
        return

    def largest_first(key: Callable[[SalesGroup], str]) -> list[tuple[str, SalesTotal]]:
        return sorted(_subtotals(totals, key), key=lambda item: -item[1].gross_minor)

    products = [(product_title(name), total) for name, total in largest_first(attrgetter("product"))]
    rates, hours = largest_first(_rate_label), _subtotals(totals, attrgetter("hour"))
    yield format_section(f"{title}, by product", format_sales("Product", products, currency))
    yield format_section(f"{title}, by VAT rate", format_sales("Rate", rates, currency, quantities=False))
    yield format_section(f"{title}, by hour", format_sales("Hour", hours, currency))


def _subtotals(
    totals: Sequence[tuple[SalesGroup, SalesTotal]], key: Callable[[SalesGroup], str]
) -> list[tuple[str, SalesTotal]]:
    subtotals: defaultdict[str, SalesTotal] = defaultdict(SalesTotal)
    for group, total in totals:
        subtotals[key(group)].add(total.quantity, total.gross_minor, total.net_minor)
    return list(subtotals.items())


def _rate_label(group: SalesGroup) -> str:
    if group.rate >= 0:
        return rate_title(group.rate)
    return rate_title(None) if group.kind == "sale" else f"{product_title(group.kind)} (no VAT)"


def _format_hour(time_ms: int) -> str:
    return format_time(time_ms, "%Y-%m-%d %H:00", zone=None)


# -- JSON and CSV output -----------------------------------------------------------------------------------------------


def _print_json(journal: RegisterJournal, logs: RegisterJournals, scope: Scope, finality: Finality) -> None:
    for daily in journal.days:
        fields = z_report.z_report_fields(daily.day, journal.heading(logs.cashiers, format_local_minute))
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
