"""`tapmesh settlement journal`: the organiser's books, from the ledger, a device or an archive."""

import json
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import click

from gateway.settlement.journal import text
from gateway.settlement.journal.accounts import NUMBERS_CSV_BYTES_MAX, AccountNumbers, read_numbers
from gateway.settlement.journal.entries import EventJournal
from gateway.settlement.journal.reading import read_journal, read_unpaid_claims
from mesh.commands.list_import import read_list_file
from mesh.commands.options import FILE, check_csv_outputs, decimal_comma_option
from mesh.commands.output import echo, echo_lines
from mesh.commands.report_source import ReportRequest, open_source, source_options
from mesh.payments.formats.csv_export import encode_csv
from mesh.payments.formatting.table import format_section, format_table, join_sections
from mesh.payments.views.night.scope import find_scope
from mesh.payments.views.wristbands.payout_totals import PayoutTotals
from mesh.shell.system.files import write_new_file
from mesh.shell.system.garbage_collector import freeze_loaded_objects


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

    SOURCE is the directory of the office, the ledger or a device, or the archive of a night. Only the office knows
    the guests' claims. The balances are always those of the whole event: --night selects the rows of the CSV file.
    """
    check_csv_outputs(to_csv, decimal_comma=decimal_comma)
    if to_csv is None and (accounts or request.night):
        raise click.UsageError("--accounts and --night apply only to the CSV file: name one with --csv.")
    numbers: AccountNumbers = {}
    note = partial(click.echo, err=True)
    if accounts is not None:
        data = read_list_file(accounts, csv_bytes_max=NUMBERS_CSV_BYTES_MAX, meaning="the list of accounts")
        numbers = read_numbers(data, note)
    venue = request.venue
    with open_source(request) as holdings:
        freeze_loaded_objects()
        night = find_scope(holdings.views, request.night).night
        claims = (
            None if venue is None else read_unpaid_claims(venue, PayoutTotals(holdings.views.cards.payouts.all()), {})
        )
        journal = read_journal(holdings, claims)
    if to_csv is not None:
        rows = journal.summary.finality.mark_rows(text.journal_rows(journal, numbers, night))
        write_new_file(to_csv, encode_csv(rows, decimal_comma=decimal_comma))
    for warning in text.number_warnings(journal, numbers):
        note(warning)
    if as_json:
        echo(json.dumps(_journal_fields(journal)))
    else:
        echo_lines(_journal_lines(journal))


def _journal_fields(journal: EventJournal) -> dict[str, object]:
    return {
        "currency": journal.summary.currency.code,
        "exponent": journal.summary.currency.exponent,
        "balances_minor": journal.balances(),
        "finished": text.is_finished(journal),
        "verdict": text.journal_verdict(journal),
        "result_minor": text.result_minor(journal),
        "risks_minor": journal.risks,
        "open_items": [text.item_fields(item) for item in journal.open_items],
        "needs_totals": journal.totals.is_needed,
        "unanswered_claims": journal.unanswered_claims,
        "lost_devices": [
            {
                "device": device.name,
                "serial": str(device.serial),
                "since_ms": since_ms,
                "unknown_amounts": [kind for kind, devices in journal.unknown_amounts.items() if device in devices],
            }
            for device, since_ms in journal.lost_devices
        ],
        "interrupted_returns": [
            {"device": device.name, "serial": str(device.serial)} for device in journal.interrupted_returns
        ],
        **journal.summary.finality.fields(),
    }


def _journal_lines(journal: EventJournal) -> Iterator[str]:
    currency = journal.summary.currency
    sections = (
        format_section(title, format_table(((label, currency.format_plain(table[label])) for label in table), "<>"))
        for title, table in text.balance_tables(journal).items()
    )
    return join_sections(
        [f"Balances for {journal.summary.venue}, whole event, amounts in {currency.code}"],
        *sections,
        format_section("Lost devices", list(text.lost_device_lines(journal))),
        [f"Result, earned less lost: {currency.format(text.result_minor(journal))}", text.journal_verdict(journal)],
        journal.summary.finality.lines(),
    )
