"""`tapmesh settlement journal`: the organiser's books, from the ledger, a device or an archive."""

from __future__ import annotations

import json
from functools import partial
from pathlib import Path

import click

from gateway.settlement.checkpoint import ServiceHoldings
from gateway.settlement.journal import text
from gateway.settlement.journal.accounts import NUMBERS_CSV_BYTES_MAX, AccountNumbers, read_numbers
from gateway.settlement.journal.entries import EventJournal, build_journal
from gateway.settlement.reports.sellers import Sellers
from gateway.settlement.reports.takings_command import stored_takings
from mesh.commands.list_import import read_list_file
from mesh.commands.options import FILE, check_csv_outputs, decimal_comma_option
from mesh.commands.output import echo, echo_lines
from mesh.commands.report_source import ReportRequest, open_source, source_options
from mesh.payments.formats.csv_export import encode_csv
from mesh.payments.formatting.table import format_section, format_table, join_sections
from mesh.payments.views.night.assemble import NightReporter
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.scope import WHOLE_EVENT, find_scope, with_nights
from mesh.shell.system.files import write_new_file
from mesh.shell.system.garbage_collector import freeze_loaded_objects
from mesh.shell.system.runtime import unix_ms


def read_journal(holdings: Holdings) -> EventJournal:
    """Read every sale. The ledger does that faster, because it has validated them already."""
    scope = with_nights(WHOLE_EVENT, holdings.views)
    takings = (
        holdings.takings(scope=scope) if isinstance(holdings, ServiceHoldings) else stored_takings(holdings, scope)
    )
    reporter = NightReporter(holdings, unix_ms(), None, None)
    return build_journal(holdings, reporter.money, reporter.report(), takings, Sellers(holdings))


@click.command("journal")
@source_options
@click.option("--json", "as_json", is_flag=True, help="Print JSON instead of text.")
@click.option("--csv", "to_csv", type=FILE, help="Export the double-entry journal to this CSV file.")
@click.option("--accounts", type=FILE, help="Add your account numbers from this CSV file or workbook.")
@decimal_comma_option
def show_journal(
    request: ReportRequest, as_json: bool, to_csv: Path | None, accounts: Path | None, decimal_comma: bool
) -> None:
    """Show what the organiser earned, lost, holds and owes, and export the journal. Works while the service runs.

    SOURCE is the directory of the ledger or of a device, or the archive of a night. The balances are always those of
    the whole event: --night selects the rows of the CSV file.
    """
    check_csv_outputs(to_csv, decimal_comma=decimal_comma)
    if to_csv is None and (accounts or request.night):
        raise click.UsageError("--accounts and --night apply only to the CSV file: name one with --csv.")
    numbers: AccountNumbers = {}
    note = partial(click.echo, err=True)
    if accounts is not None:
        data = read_list_file(accounts, csv_bytes_max=NUMBERS_CSV_BYTES_MAX, meaning="the list of accounts")
        numbers = read_numbers(data, note)
    with open_source(request) as holdings:
        freeze_loaded_objects()
        night, journal = find_scope(holdings.views, request.night).night, read_journal(holdings)
    currency, finality, verdict = journal.summary.currency, journal.summary.finality, text.journal_verdict(journal)
    if to_csv is not None:
        rows = finality.mark_rows(text.journal_rows(journal, numbers, night))
        write_new_file(to_csv, encode_csv(rows, decimal_comma=decimal_comma))
    for warning in text.number_warnings(journal, numbers):
        note(warning)
    if as_json:
        fields = {
            "balances_minor": journal.balances(),
            "finished": verdict.startswith(text.FINISHED),
            "verdict": verdict,
        }
        echo(json.dumps({"currency": currency.code, "exponent": currency.exponent, **fields, **finality.fields()}))
        return
    sections = (
        format_section(title, format_table(((label, currency.format_plain(table[label])) for label in table), "<>"))
        for title, table in text.balance_tables(journal).items()
    )
    title = f"Balances for {journal.summary.venue}, whole event, amounts in {currency.code}"
    echo_lines(join_sections([title], *sections, [verdict], finality.lines()))
