"""The balances and the export of `tapmesh settlement journal`, from the office's replica."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from gateway.office.backup import EXPORTS_DIRECTORY
from gateway.office.handlers import Done, Download, Page, Routes, Submission, Visit
from gateway.office.pages.sales import csv_download
from gateway.office.progress import Progress
from gateway.office.replica import StillLoading
from gateway.settlement.journal import text
from gateway.settlement.journal.accounts import (
    NUMBER_COLUMNS,
    NUMBERS_CSV_BYTES_MAX,
    Account,
    AccountNumbers,
    number_of,
    read_numbers,
)
from gateway.settlement.journal.entries import EventJournal, build_journal
from mesh.office.payouts.directory import prepare_directory
from mesh.payments.formats.csv_export import escape_formula
from mesh.shell.system.files import explain_write_errors, replace_file

_NUMBERS_FILE: Final = Path(EXPORTS_DIRECTORY, "account-numbers")
"""The list as it was uploaded."""

routes = Routes()


def _read(visit: Visit) -> tuple[EventJournal, AccountNumbers]:
    with visit.replica() as replica:
        if isinstance(sales := replica.sales, Progress):
            raise StillLoading(sales)
        _, takings = sales.select("")
        journal = build_journal(replica.holdings, replica.reporter.money, replica.report, takings, sales.sellers)
    path = visit.venue / _NUMBERS_FILE
    return journal, read_numbers(path.read_bytes()) if path.exists() else {}


@routes.page("/summary")
def summary_page(visit: Visit) -> Page:
    journal, numbers = _read(visit)
    verdict, warnings = text.journal_verdict(journal), text.number_warnings(journal, numbers)
    status = {"is_finished": verdict.startswith(text.FINISHED), "finality": journal.summary.finality}
    return Page(
        "summary.html", verdict=verdict, tables=text.balance_tables(journal), number_warnings=warnings, **status
    )


@routes.page("/summary/csv")
def download_journal(visit: Visit) -> Download:
    (journal, numbers), decimal_comma = _read(visit), "decimal_comma" in visit.query
    if visit.query.get("table") == "accounts":
        rows = ((name, escape_formula(number_of(name, numbers))) for name in sorted({*Account, *journal.balances()}))
        return csv_download("accounts", [NUMBER_COLUMNS, *rows], decimal_comma)
    return csv_download(
        "journal", journal.summary.finality.mark_rows(text.journal_rows(journal, numbers)), decimal_comma
    )


@routes.action("/summary/accounts", "Reading the account numbers")
def import_numbers(form: Submission) -> Done:
    data, notes = form.upload("list", csv_bytes_max=NUMBERS_CSV_BYTES_MAX), list[str]()
    numbers, path = read_numbers(data, notes.append), form.venue / _NUMBERS_FILE
    prepare_directory(path.parent)
    with explain_write_errors(path):
        replace_file(path, data)
    return Done(f"Account numbers saved: {len(numbers)}. They replace any earlier ones.", *notes)
