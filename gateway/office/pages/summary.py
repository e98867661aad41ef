"""The balances and the export of `tapmesh settlement journal`, from the office's replica."""

from functools import partial
from pathlib import Path
from typing import Final

from gateway.office.backup import EXPORTS_DIRECTORY
from gateway.office.closing_state import ClosingState
from gateway.office.handlers import Done, Download, Page, Routes, Submission, Visit
from gateway.office.pages.sales import csv_download
from gateway.office.replica import Replica
from gateway.office.totals import CARD_HINT, CASH_HINT, TotalsPreview, record_totals, recorded_text
from gateway.settlement.journal import text
from gateway.settlement.journal.accounts import (
    NUMBER_COLUMNS,
    NUMBERS_CSV_BYTES_MAX,
    Account,
    AccountNumbers,
    number_of,
    read_numbers,
)
from gateway.settlement.journal.entries import EventJournal
from gateway.settlement.journal.reading import add_claims, read_unpaid_claims
from mesh.office.payouts.directory import prepare_directory
from mesh.payments.formats.csv_export import escape_formula
from mesh.shell.system.files import explain_write_errors, replace_file

_NUMBERS_FILE: Final = Path(EXPORTS_DIRECTORY, "account-numbers")
"""The list as it was uploaded."""

routes = Routes()


def office_journal(visit: Visit, replica: Replica) -> EventJournal:
    journal = replica.journal
    if journal.summary.owed_to_guests_minor and not journal.summary.expired_minor:
        return journal  # Thousands of claims may be unpaid, and paying the guests is a remaining step anyway.
    claims = read_unpaid_claims(visit.venue, replica.reporter.money.wristbands.payouts, visit.office.claim_index)
    return add_claims(journal, replica.holdings, claims)


def closing_state(visit: Visit, replica: Replica) -> ClosingState:
    read_journal = partial(office_journal, visit, replica)
    return ClosingState(visit.venue, replica.holdings, replica.report, read_journal, lambda: replica.runs)


def _read_numbers(visit: Visit) -> AccountNumbers:
    path = visit.venue / _NUMBERS_FILE
    return read_numbers(path.read_bytes()) if path.exists() else {}


@routes.page("/summary")
def summary_page(visit: Visit) -> Page:
    with visit.replica() as replica:
        state = closing_state(visit, replica)
        journal = state.books or office_journal(visit, replica)
        verdict, is_finished, warnings = state.verdict, state.is_finished, state.debit_warnings
    if state.books is None and (problem := text.journal_problem(journal)):  # The verdict has not read the books.
        warnings = [problem, *warnings]
    return Page(
        "summary.html",
        journal=journal,
        verdict=verdict,
        warnings=warnings,
        is_finished=is_finished,
        result_minor=text.result_minor(journal),
        tables=text.balance_tables(journal),
        lost_devices=list(text.lost_device_lines(journal)),
        number_warnings=text.number_warnings(journal, _read_numbers(visit)),
        cash_hint=CASH_HINT,
        card_hint=CARD_HINT,
    )


@routes.action("/summary/totals", "Comparing the totals")
def enter_totals(form: Submission) -> Done:
    def review(preview: TotalsPreview) -> None:
        form.confirm("totals_preview.html", button="Record", preview=preview)

    is_new = record_totals(form.venue, form.text("cash"), form.text("card"), review)
    summary = f"The organiser received {form.text('cash')} in cash and {form.text('card')} by card."
    return Done(summary, recorded_text(is_new=is_new))


@routes.page("/summary/csv")
def download_journal(visit: Visit) -> Download:
    with visit.replica() as replica:
        journal = office_journal(visit, replica)
    numbers, decimal_comma = _read_numbers(visit), "decimal_comma" in visit.query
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
    return Done(f"Account numbers saved: {len(numbers)}.", "They replace any earlier ones.", *notes)
