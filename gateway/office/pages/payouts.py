"""Claims and payout runs. Claims are decrypted only by actions, because that takes seconds at a large event."""

from __future__ import annotations

import secrets
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from datetime import date
from typing import Final

from gateway.office.commands.payout_connections import connect_office
from gateway.office.handlers import Done, Page, Routes, Submission, Visit
from gateway.office.pages.exports import download_address, export_directory, list_exports
from gateway.office.text import payouts as reports
from gateway.upstreams.settlement import SettlementAddress, parse_upstream
from mesh.entries.bank_payout import ID_BYTES
from mesh.errors import LocalError
from mesh.limits import CLAIM_LIST_BYTES_MAX
from mesh.office.payouts.bank_files import make_debtor
from mesh.office.payouts.claims import Claims, open_claims
from mesh.office.payouts.directory import DirectoryOffice, write_bank_files
from mesh.office.payouts.payee import format_iban
from mesh.office.payouts.planning import REASON_TEXTS, event_config, plan_run
from mesh.office.payouts.procedure import cancel_run, export_run, record_returns, sign_run
from mesh.office.payouts.release import Exporter, ExportOptions
from mesh.office.payouts.runs import find_runs, select_by_id, select_run, short_id, total_minor
from mesh.office.payouts.selection import ClaimStatus
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, MANAGER_DIRECTORY, open_authority
from mesh.shell.service.night import open_holdings
from mesh.shell.service.notice_text import unix_ms
from mesh.views.night.holdings import Holdings
from mesh.views.wristbands.number import wristband_number
from mesh.views.wristbands.payouts import PayoutState

_BANK_FILES: Final = "bank"
_ROWS_SHOWN_MAX: Final = 200

routes = Routes()


def parse_day(text: str) -> date | None:
    """Parse the value of a date field, which may be empty."""
    try:
        return date.fromisoformat(text) if text else None
    except ValueError as error:
        raise LocalError(f"{text!r} is not a date: write it like 2031-07-06") from error


def today() -> date:
    return date.today()  # noqa: DTZ011  # The local date is meant.


@contextmanager
def _open(form: Submission, *, use_page: bool) -> Iterator[tuple[Claims, Holdings]]:
    with (
        open_claims(form.venue, use_page=use_page and not form.flag("no_page")) as claims,
        open_holdings(form.venue / MANAGER_DIRECTORY) as holdings,
    ):
        yield claims, holdings


def _office(form: Submission, ledger: SettlementAddress | None = None) -> DirectoryOffice:
    def sync() -> None:
        form.sync()

    if ledger is None and form.office.sync.ledger is not None:
        ledger = parse_upstream(form.office.sync.ledger)
    settings = form.office.network
    network = {"mdns": settings.mdns, "interface": next(iter(settings.interfaces or ()), None)}
    return replace(connect_office(form.venue, network, ledger), sync=sync)


@routes.page("/payouts")
def payouts(visit: Visit) -> Page:
    with visit.replica() as replica:
        runs = [reports.run_fields(run) | {"name": run.name} for run in find_runs(replica.holdings.views)]
        context = {"report": replica.report, "has_ended": replica.holdings.views.closes.last_night() is not None}
    files = list_exports(visit.venue, _BANK_FILES)
    return Page("payouts.html", runs=runs, files=files, state_labels=reports.STATE_LABELS, **context)


@routes.action("/payouts/fetch", "Fetching claims")
def fetch(form: Submission) -> Done:
    with open_claims(form.venue, use_page=True) as claims:
        return Done(reports.fetched_text(claims.fetch()))


@routes.action("/payouts/import", "Importing claims")
def import_claims(form: Submission) -> Done:
    data, notes = form.upload("list", csv_bytes_max=CLAIM_LIST_BYTES_MAX), list[str]()
    with _open(form, use_page=False) as (claims, holdings):
        listed = claims.import_list(holdings.views, data, unix_ms(), notes.append, dry_run=True)
        lines = [*reports.import_lines(listed, dry_run=True), *notes]
        form.confirm("text_preview.html", button="Import", title="Import these claims?", lines=lines)
        imported = claims.import_list(holdings.views, data, unix_ms(), notes.append, dry_run=False)
    competing = imported.statuses[ClaimStatus.COMPETING]
    warnings = [f"Competing claims: {competing:,}. Show the claims, and choose one per wristband."] if competing else []
    return Done(*reports.import_lines(imported, dry_run=False), *warnings)


@routes.action("/payouts/claims", "Reading the claims")
def list_claims(form: Submission) -> Page:
    digits = "".join(filter(str.isalnum, form.text("number"))).lower()
    with _open(form, use_page=False) as (claims, holdings):
        stored = [one for one in claims.store.load() if one.claim.wristband.hex().startswith(digits)]
        listed = list(reports.claim_documents(holdings.views, stored, show_accounts=form.flag("show_accounts")))
    listed.sort(key=lambda claim: claim["status"] != ClaimStatus.COMPETING)
    return Page("claims.html", claims=listed[:_ROWS_SHOWN_MAX], counts=Counter(claim["status"] for claim in listed))


@routes.action("/payouts/decide", "Recording the decision")
def decide(form: Submission) -> Done:
    verb, name = ("Choose", form.text("choose")) if form.flag("choose") else ("Reject", form.text("reject"))
    with _open(form, use_page=True) as (claims, holdings):
        claim, _ = claims.find(name)
        payee = "a donation" if claim.payee is None else f"{claim.payee.name}, {format_iban(claim.payee.account)}"
        lines = [f"Wristband {wristband_number(claim.wristband)}: {payee}."]
        lines += ["The wristband's other claims will be rejected."] if form.flag("choose") else []
        form.confirm("text_preview.html", button=verb, title=f"{verb} this claim?", lines=lines)
        if form.flag("choose"):
            claim, rejected = claims.choose(holdings.views, name)
            outcome = f"Chose claim {short_id(claim.id)}, and rejected {len(rejected)} more"
        else:
            claim = claims.reject(holdings.views, name)
            outcome = f"Rejected claim {short_id(claim.id)}"
    return Done(f"{outcome} for wristband {wristband_number(claim.wristband)}.", to="/payouts")


@routes.action("/payouts/run", "Preparing the payout run")
def run(form: Submission) -> Done | Page:
    with _open(form, use_page=True) as (claims, holdings):
        claims.fetch()
        plan = plan_run(holdings, claims.store.load(), allow_missing_taps=form.flag("allow_missing_taps"))
    labels = {method.name.lower(): label for method, label in reports.METHOD_LABELS.items()}
    context = {"plan": reports.plan_document(plan, None), "methods": labels, "reasons": REASON_TEXTS}
    if plan.obstacles or not plan.payments:
        return Page("run.html", rows_max=_ROWS_SHOWN_MAX, **context)
    form.confirm("run_preview.html", button="Sign the run", rows_max=_ROWS_SHOWN_MAX, **context)
    open_authority(form.venue / AUTHORITY_DIRECTORY).require_up_to_date()
    sign_run(_office(form), plan, claims.commitments, run_id := secrets.token_bytes(ID_BYTES))
    return Done(f"Signed run {short_id(run_id)}. No money moves until you export it and submit the files.")


@routes.action("/payouts/export", "Exporting the run")
def export(form: Submission) -> Done:
    account = form.text("holder"), form.text("iban"), form.text("bic")
    debtor = make_debtor(*account) if any(account) else None
    options = ExportOptions(today(), debtor, parse_day(form.text("day")), form.flag("decimal_comma"))
    ledger = parse_upstream(form.text("ledger")) if form.text("ledger") else None
    office, directory = _office(form, ledger), export_directory(form.venue, _BANK_FILES)
    with open_claims(form.venue, use_page=not form.flag("no_page")) as claims:
        claims.fetch()
        exporter = Exporter(claims.store.load(), claims.commitments, options)
    result = export_run(office, form.text("run"), exporter)
    paths = write_bank_files(directory, result)
    links = {f"Download {path.name}": download_address(path) for path in paths}
    return Done(*filter(None, reports.export_lines(result, paths)), links=links)


@routes.action("/payouts/cancel", "Cancelling the run")
def cancel(form: Submission) -> Done:
    with open_holdings(form.venue / MANAGER_DIRECTORY) as holdings:
        chosen = select_run(holdings.views, form.text("run"))
        pending, money = chosen.in_state(PayoutState.PENDING), event_config(holdings.views).currency.format
    lines = [f"Payouts that are signed but not exported: {len(pending):,}, {money(total_minor(pending))}."]
    form.confirm("text_preview.html", button="Cancel the run", title=f"Cancel run {chosen.name}?", lines=lines)
    cancelled = cancel_run(_office(form), chosen.id.hex())
    return Done(f"Payouts cancelled: {len(cancelled):,}. The next run includes their claims.")


@routes.action("/payouts/returned", "Recording the returned transfer")
def returned(form: Submission) -> Done:
    with open_holdings(form.venue / MANAGER_DIRECTORY) as holdings:
        known = {payout.id: payout for payout in holdings.views.cards.payouts.all()}
        amount = event_config(holdings.views).currency.format
    payout = select_by_id(known, form.text("payment"), "payment", "see your bank statement. Nothing was changed")
    subject = f"{amount(payout.body.amount_minor)} for wristband {wristband_number(payout.body.card)}"
    lines = [
        f"Payment {payout.id.hex()}: {subject}.",
        "This restores the balance, and cannot be undone. Confirm only if your bank statement shows the money.",
    ]
    form.confirm("text_preview.html", button="Record", title="Record a returned transfer?", lines=lines)
    (before,) = record_returns(_office(form), [payout.id.hex()])
    verb = "was already" if before.is_reversed else "is"
    return Done(f"The transfer of {subject} {verb} recorded as returned. The guest can claim again.")
