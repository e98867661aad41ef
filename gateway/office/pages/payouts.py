"""The page of the guest payouts, and its actions on runs."""

import re
from collections.abc import Sequence
from datetime import date, datetime
from typing import Any, Final

from gateway.office.bank_debits import debit_warnings, save_debit, save_statement
from gateway.office.handlers import Done, Page, Routes, Submission, Visit
from gateway.office.pages.exports import download_address, export_directory, list_exports
from gateway.office.pages.open_items import SETTLE_FIRST
from gateway.office.payout_connections import connect_office
from gateway.office.payout_steps import claims_in_no_run, payout_steps
from gateway.office.text import bank_outcomes
from gateway.office.text import payouts as reports
from gateway.office.text.claim_checks import describe_checks
from mesh.core.text import format_count
from mesh.errors import LocalError, StorageError
from mesh.limits import STATEMENT_BYTES_MAX
from mesh.messages import message_of
from mesh.office.payouts.claim_store import ClaimStore, payer_values
from mesh.office.payouts.claims import open_claims, update_payer
from mesh.office.payouts.debits import Debit, check_amount
from mesh.office.payouts.directory import DirectoryOffice, restore_obstacles
from mesh.office.payouts.holds import ClaimHold
from mesh.office.payouts.late_claims import LateClaim, find_late_claims
from mesh.office.payouts.payer import PAYER_FIELDS, Payer, make_payer
from mesh.office.payouts.planning import Plan, event_config, plan_run, run_obstacles
from mesh.office.payouts.procedure import Correction, Reversal, cancel_run, record_paid, record_returns
from mesh.office.payouts.release import ExportOptions
from mesh.office.payouts.return_list import read_returns
from mesh.office.payouts.returns import Outcome, Return, Returns
from mesh.office.payouts.run_limits import RunLimits
from mesh.office.payouts.runs import FILE_METHODS, find_runs, select_run, total_minor
from mesh.office.venue import read_config
from mesh.payments.formats.currency import Currency
from mesh.payments.views.wristbands.payouts import PayoutState, SignedPayout

_BANK_FILES: Final = "bank"
_ALL_RUNS: Final = "all"
_ROWS_SHOWN_MAX: Final = 200
_CLAIMS_ASSESSED_MAX: Final = 1000
"""More are left to the preview of a run, which has a progress page."""

routes = Routes()


def parse_day(text: str) -> date | None:
    """Parse the value of a date field, which may be empty."""
    try:
        return date.fromisoformat(text) if text else None
    except ValueError as error:
        raise LocalError(f"{text!r} is not a date: write it like 2031-07-06") from error


def _office(form: Submission) -> DirectoryOffice:
    ledger = form.text("ledger") or form.office.sync.ledger or form.office.hosting.ledger.url
    network = form.office.network
    interface = next(iter(network.interfaces or ()), None)
    return connect_office(form.venue, lambda address: form.sync(), ledger, interface, mdns=network.mdns)


@routes.page("/payouts")
def payouts(visit: Visit) -> Page:
    with visit.replica() as replica:
        runs = replica.runs
        obstacles = [*restore_obstacles(visit.venue), *run_obstacles(replica.holdings)]
        warnings = list(debit_warnings(visit.venue, replica.holdings.views, lambda: runs))
        with_balance = replica.reporter.money.wristbands.not_emptied
    names = {f"payouts-{run.name}.{suffix}": (run, suffix) for run in runs for suffix in FILE_METHODS}
    cancelled = {name for name, (run, suffix) in names.items() if run.is_file_cancelled(suffix)}
    files = {path: link for path, link in list_exports(visit.venue, _BANK_FILES).items() if path.name not in cancelled}
    claims, payers, nothing_due = set[bytes](), list[Payer](), 0
    try:
        with open_claims(visit.venue) as opened:
            claims, payers = opened.store.unrejected_ids(), opened.store.payers()
            if runs and (left := claims_in_no_run(claims, runs)):
                opened.store.load_of((), visit.office.claim_index)  # This completes the index.
                warnings += reports.late_lines(_find_late(visit, opened.store, left))
                if len(left) < _CLAIMS_ASSESSED_MAX:
                    nothing_due = _count_nothing_due(visit, opened.store, left)
    except StorageError as error:  # Downloads and returned transfers need no claims.
        obstacles.append(message_of(error))
    return Page(
        "payouts.html",
        report=replica.report,
        steps=payout_steps(
            claims, runs, [path.name for path in files], with_balance, can_sign=not obstacles, nothing_due=nothing_due
        ),
        obstacles=obstacles,
        warnings=warnings,
        runs=[reports.run_fields(run) | {"name": run.name} for run in runs],
        files=files,
        rejectable={
            name: name for name, (run, suffix) in names.items() if run.in_file(suffix) and name not in cancelled
        },
        cancelled={name: name for name in names if name in cancelled},
        has_returns=any(run.in_state(PayoutState.RETURNED) for run in runs),
        payer=payer_values(payers[0]) if payers else {},
        payer_fields=PAYER_FIELDS,
        state_labels=reports.STATE_LABELS,
    )


def _find_late(visit: Visit, store: ClaimStore, claims: set[bytes]) -> list[LateClaim]:
    index = visit.office.claim_index
    with visit.replica() as replica:
        cards = replica.holdings.views.cards
        signed = {index[claim] for claim in claims if cards.payouts.of(index[claim])}
        return list(find_late_claims(store.load_of(signed, index), cards))


def _count_nothing_due(visit: Visit, store: ClaimStore, claims: set[bytes]) -> int:
    index = visit.office.claim_index
    stored = store.load_of({index[claim] for claim in claims}, index)
    with visit.replica() as replica:
        plan = plan_run(replica.holdings, stored)
    due = {one.claim.wristband for one in plan.payments} | {one.wristband for one in plan.held}
    return sum(index[claim] not in due for claim in claims)


@routes.action("/payouts/run", "Preparing the payout run", first=SETTLE_FIRST)
def run(form: Submission) -> Done | Page:
    labels = {method.name.lower(): label for method, label in reports.METHOD_LABELS.items()}
    context = {"methods": labels, "describe_hold": reports.describe_hold, "rows_max": _ROWS_SHOWN_MAX}

    def show(plan: Plan) -> dict[str, Any]:
        texts = {"limit_lines": reports.limit_lines(plan), "no_payments": reports.no_payments_text(plan)}
        checks = describe_checks(plan.checks, plan.currency)
        groups = {title: list(map(reports.held_fields, held)) for title, held in reports.held_groups(plan).items()}
        return context | texts | {"plan": reports.plan_document(plan), "checks": checks, "held_groups": groups}

    def review(plan: Plan) -> bool:
        if can_sign := bool(plan.runs) and not plan.obstacles:
            form.confirm("run_preview.html", button="Sign the runs" if plan.runs[1:] else "Sign the run", **show(plan))
        return can_sign

    if not re.fullmatch("([1-9][0-9]{0,8})?", count := form.text("max_transfers")):
        raise LocalError("the most transfers in a run must be a whole number, such as 500")
    limits = RunLimits(int(count) if count else None, form.text("max_total"), form.flag("all_runs"))
    use_page, allow_missing_taps = not form.flag("no_page"), form.flag("allow_missing_taps")
    plan, run_ids = _office(form).create_runs(review, limits, use_page=use_page, allow_missing_taps=allow_missing_taps)
    if not run_ids:
        return Page("run.html", summary="No payout run was signed.", **show(plan))
    total = plan.currency.format(sum(payment.payable.amount_minor for payment in plan.payments))
    summary = f"Approved {total} in payouts and donations for {format_count(len(plan.payments), 'wristband')}."
    return Done(summary, reports.signed_text(run_ids))


@routes.action("/payouts/payer", "Storing the account")
def set_payer(form: Submission) -> Done:
    update_payer(form.venue, {key: form.text(key) for key in PAYER_FIELDS})
    return Done("Stored the account to pay from.")


@routes.action("/payouts/export", "Exporting the run", first=SETTLE_FIRST)
def export(form: Submission) -> Done:
    account = {"name": form.text("holder"), "iban": form.text("iban"), "bic": form.text("bic")}
    payers = [make_payer(account)] if any(account.values()) else []
    today, day = datetime.now().astimezone().date(), parse_day(form.text("day"))
    options = ExportOptions(today, payers, day, form.flag("decimal_comma"), form.text("earlier_runs"))
    if warnings := _office(form).export_warnings(options):
        _confirm(form, "Export", bank_outcomes.Preview("Export anyway?", warnings))
    names = None if form.text("run") == _ALL_RUNS else [form.text("run")]
    directory = export_directory(form.venue, _BANK_FILES)
    exported = _office(form).export(names, options, directory, None, use_page=not form.flag("no_page"))
    paths = [*(path for _, paths in exported.runs for path in paths), exported.entries]
    links = {f"Download {path.name}": download_address(path) for path in paths if path}
    payouts = [payout for result, _ in exported.runs if result.files for payout in result.files.payouts]
    summary = f"Exported {_describe_payouts(payouts, read_config(form.venue).currency)}."
    return Done(summary, *filter(None, reports.export_lines(exported)), links=links)


def _describe_payouts(payouts: Sequence[SignedPayout], currency: Currency) -> str:
    return f"{format_count(len(payouts), 'guest payout')}, {currency.format(total_minor(payouts))} in all"


def _chosen_file(form: Submission) -> tuple[str, str]:
    """Return the name of the file's run, and its suffix."""
    name, _, suffix = form.text("file").removeprefix("payouts-").partition(".")
    if suffix not in FILE_METHODS:
        raise LocalError("choose a bank file")
    return name, suffix


@routes.action("/payouts/debited", "Checking the debit")
def debited(form: Submission) -> Done:
    name, suffix = _chosen_file(form)
    with _office(form).holdings() as holdings:
        currency = event_config(holdings.views).currency
        check = check_amount(select_run(find_runs(holdings.views), name), suffix, form.text("amount"), currency)
    save_debit(form.venue, check)
    return Done(*bank_outcomes.debit_lines(check, currency))


@routes.action("/payouts/rejected", "Cancelling the file")
def cancel_file(form: Submission) -> Done:
    name, suffix = _chosen_file(form)

    def review(reversal: Reversal) -> bool:
        return _confirm(form, "Cancel the file", bank_outcomes.cancel_preview(reversal, name, suffix))

    cancelled = cancel_run(_office(form), name, review, not_submitted=True, file=suffix)
    return Done(
        f"Cancelled {_describe_payouts(cancelled.payouts, cancelled.currency)}.",
        "Their claims stay in force: sign a new run.",
    )


@routes.action("/payouts/cancel", "Cancelling the run")
def cancel(form: Submission) -> Done:
    def review(reversal: Reversal) -> bool:
        return _confirm(form, "Cancel the run", bank_outcomes.cancel_preview(reversal, form.text("run"), None))

    cancelled = cancel_run(_office(form), form.text("run"), review)
    return Done(
        f"Cancelled {_describe_payouts(cancelled.payouts, cancelled.currency)}.", "The next run includes their claims."
    )


@routes.action("/payouts/returned", "Recording the returned transfer")
def returned(form: Submission) -> Done:
    def review(returns: Returns) -> bool:
        preview = bank_outcomes.returns_preview(returns)
        return bool(preview.table) and _confirm(form, "Record" if preview.changes_anything else "Close", preview, notes)

    notes = list[str]()
    reported: Sequence[str | Return | Debit] = [form.text("payment")]
    if not form.flag("payment"):
        data = form.upload("list", csv_bytes_max=STATEMENT_BYTES_MAX)
        reported = read_returns(data, notes.append, lambda _: form.flag("all_returned"))
    returns = record_returns(_office(form), reported, review)
    save_statement(form.venue, returns)
    closing = [reports.describe_hold(ClaimHold.RETURNED)] if returns.payouts(Outcome.NEW) else []
    return Done(*bank_outcomes.return_lines(returns), *closing, *notes)


@routes.action("/payouts/paid", "Correcting the payouts")
def paid(form: Submission) -> Done:
    def review(correction: Correction) -> bool:
        return _confirm(form, "Record", bank_outcomes.paid_preview(correction))

    name, _, suffix = form.text("file").removeprefix("payouts-").partition(".")
    names = [name] if suffix in FILE_METHODS else form.text("payments").replace(",", " ").split()
    corrected = record_paid(_office(form), names, review, suffix if suffix in FILE_METHODS else None)
    return Done(f"Recorded as paid: {_describe_payouts(corrected.payouts, corrected.currency)}.")


def _confirm(form: Submission, button: str, preview: bank_outcomes.Preview, notes: Sequence[str] = ()) -> bool:
    lines = [*preview.lines, *notes]
    form.confirm("text_preview.html", button=button, title=preview.title, lines=lines, table=preview.table)
    return True
