"""Claims and printed codes. Claims are decrypted only by actions, because that takes seconds at a large event."""

from collections import Counter
from datetime import datetime, time
from typing import Final

from gateway.office.handlers import Done, Download, Page, Routes, Submission, Visit
from gateway.office.pages.payouts import parse_day
from gateway.office.text import claims as reports
from gateway.office.text.erasure import erased_lines, preview_lines
from gateway.office.text.payouts import late_lines
from mesh.core.text import format_count
from mesh.errors import LocalError
from mesh.limits import CLAIM_LIST_BYTES_MAX, CODE_LIST_BYTES_MAX
from mesh.office.erasure import Erasure, ErasureRequest, erase_claims
from mesh.office.payouts.claim import Claim
from mesh.office.payouts.claim_import import BadClaimList
from mesh.office.payouts.claims import Choice, Imported, fetch_claims, list_contacts, open_claims, open_with_views
from mesh.office.payouts.holds import awaits_owner
from mesh.office.payouts.late_claims import find_late_claims
from mesh.office.payouts.payee import format_iban
from mesh.office.payouts.printed_codes import CodeImport, check_sample, import_codes, remove_codes
from mesh.office.payouts.selection import ClaimStatus
from mesh.payments.formats.csv_export import encode_csv
from mesh.payments.remedies import ListClaims
from mesh.payments.views.wristbands.number import wristband_number

_ROWS_SHOWN_MAX: Final = 200
_HELD_AS_LOST: Final = "held back: reported lost"
_LATE: Final = "arrived after signing"
_UNDECIDED: Final = (ClaimStatus.COMPETING, _HELD_AS_LOST, _LATE)
_CLAIM_FIELDS: Final = {
    "number": "wristband",
    "holder": "account holder",
    "iban": "iban",
    "bic": "bic",
    "address": "address",
}
"""The list's column for each field of the form."""
_DECISIONS: Final = {
    "choose": ("Choose", "Choose this claim?"),
    "retry": ("Pay again", "Pay this account again?"),
    "reject": ("Reject", "Reject this claim?"),
}

routes = Routes()


@routes.action("/payouts/fetch", "Fetching claims")
def fetch(form: Submission) -> Done:
    fetched = fetch_claims(form.venue)
    return Done(reports.fetched_text(fetched), *late_lines(fetched.late))


@routes.action("/payouts/import", "Importing claims")
def import_claims(form: Submission) -> Done:
    return _import(form, form.upload("list", csv_bytes_max=CLAIM_LIST_BYTES_MAX), "Import these claims?")


@routes.action("/payouts/claim", "Adding the claim")
def add_claim(form: Submission) -> Done:
    """Import a list with one row, so that the same checks and preview apply."""
    rows = [list(_CLAIM_FIELDS.values()), [form.text(name) for name in _CLAIM_FIELDS]]
    try:
        return _import(form, encode_csv(rows), "Import this claim?")
    except BadClaimList as error:
        cause = "; ".join(error.causes) or "enter the wristband's number, the account holder and the IBAN"
        raise LocalError(f"{cause}. The claim was not added") from error


def _import(form: Submission, data: bytes, title: str) -> Done:
    notes = list[str]()

    def review(listed: Imported) -> bool:
        lines = [*reports.import_lines(listed, dry_run=True), *notes]
        table = reports.import_table(listed)
        form.confirm("text_preview.html", button="Import", title=title, lines=lines, table=table)
        return True

    with open_with_views(form.venue, use_page=True) as (claims, views):
        imported = claims.import_list(views, data, notes.append, review)
    lines = list(reports.import_lines(imported, dry_run=False))
    if competing := imported.statuses[ClaimStatus.COMPETING]:
        lines.append(ListClaims().offer(f"Competing claims: {competing:,}. Choose one per wristband."))
    return Done(*lines)


@routes.action("/payouts/claims", "Reading the claims")
def list_claims(form: Submission) -> Page:
    digits, ending = _alphanumeric(form.text("number")), _alphanumeric(form.text("account"))
    with open_with_views(form.venue, use_page=False) as (claims, views):
        stored = [one for one in claims.store.load() if one.claim.wristband.hex().startswith(digits)]
        listed = list(reports.claim_documents(views, stored, show_accounts=form.flag("show_accounts")))
        unconfirmed = {entry.claim.id.hex() for entry in stored if awaits_owner(views, entry)}
        late = {one.claim.id.hex() for one in find_late_claims(stored, views.cards)}
    if ending:  # A status depends on the wristband's other claims, so those are left out only now.
        matching = {entry.claim.id.hex() for entry in stored if _account_ends_with(entry.claim, ending)}
        listed = [claim for claim in listed if claim["claim"] in matching]
    for claim in listed:
        if claim["status"] == "open" and claim["claim"] in unconfirmed:
            claim["status"] = _HELD_AS_LOST
        elif claim["status"] == "open" and claim["claim"] in late:
            claim["status"] = _LATE
    listed.sort(key=lambda claim: claim["status"] not in _UNDECIDED)
    counts = Counter(claim["status"] for claim in listed)
    return Page("claims.html", claims=listed[:_ROWS_SHOWN_MAX], counts=counts, search=form.data, undecided=_UNDECIDED)


def _alphanumeric(text: str) -> str:
    return "".join(filter(str.isalnum, text)).lower()


def _account_ends_with(claim: Claim, ending: str) -> bool:
    return claim.payee is not None and _alphanumeric(claim.payee.account).endswith(ending)


@routes.action("/payouts/decide", "Recording the decision")
def decide(form: Submission) -> Done:
    action = next(filter(form.flag, _DECISIONS), "reject")
    name = form.text(action)
    button, title = _DECISIONS[action]

    def review(claim: Claim, *effects: str) -> None:
        payee = "a donation" if claim.payee is None else f"{claim.payee.name}, {format_iban(claim.payee.account)}"
        lines = [f"Wristband {wristband_number(claim.wristband)}: {payee}.", *effects]
        form.confirm("text_preview.html", button=button, title=title, lines=lines)

    def review_choice(choice: Choice) -> None:
        review(choice.chosen, "The wristband's other claims will be rejected.", *reports.choice_effects(views, choice))

    with open_with_views(form.venue, use_page=not form.flag("no_page")) as (claims, views):
        if action == "retry":
            return Done(reports.retried_text(claims.retry(views, name, review)), to="/payouts")
        if action == "choose":
            return Done(*reports.chosen_lines(views, claims.choose(views, name, review_choice)), to="/payouts")
        return Done(f"Rejected {reports.claim_text(claims.reject(views, name, review))}.", to="/payouts")


@routes.action("/payouts/contacts", "Finding the guests to contact")
def contacts(form: Submission) -> Download:
    content = reports.contacts_csv(*list_contacts(form.venue), decimal_comma=form.flag("decimal_comma"))
    return Download("contacts.csv", "text/csv; charset=utf-8", content)


@routes.action("/payouts/erase", "Erasing claims")
def erase(form: Submission) -> Done:
    def review(erasure: Erasure) -> bool:
        if erasure.claims:
            button = f"Erase {format_count(len(erasure.claims), 'claim')}"
            form.confirm("text_preview.html", button=button, title=f"{button}?", lines=list(preview_lines(erasure)))
        return True

    numbers = [form.text("number")] if form.text("number") else []
    request = ErasureRequest(numbers, _start_of_day_ms(form.text("paid_before")), keep_unpaid=not form.flag("unpaid"))
    return Done(*erased_lines(erase_claims(form.venue, request, review, use_page=not form.flag("no_page"))))


def _start_of_day_ms(text: str) -> int | None:
    if (day := parse_day(text)) is None:
        return None
    try:
        return int(datetime.combine(day, time.min).timestamp() * 1000)
    except (ValueError, OverflowError, OSError) as error:
        raise LocalError(f"the date {text} is out of range. Nothing was erased") from error


@routes.page("/devices/codes")
def printed_codes_page(visit: Visit) -> Page:
    with open_claims(visit.venue) as claims:
        return Page("printed_codes.html", code_count=claims.store.count_printed_codes())


@routes.action("/payouts/codes", "Importing printed codes")
def import_printed_codes(form: Submission) -> Done:
    data, notes = form.upload("list", csv_bytes_max=CODE_LIST_BYTES_MAX), list[str]()

    def review(listed: CodeImport) -> bool:
        lines = [*reports.code_import_lines(listed, dry_run=True), *notes]
        form.confirm("text_preview.html", button="Import", title="Import these codes?", lines=lines)
        return True

    return Done(*reports.code_import_lines(import_codes(form.venue, data, notes.append, review), dry_run=False))


@routes.action("/payouts/codes/check", "Checking the sample")
def check_printed_code(form: Submission) -> Done:
    return Done(reports.sample_text(check_sample(form.venue, form.text("code"), form.text("number"))))


@routes.action("/payouts/codes/remove", "Removing the printed codes")
def remove_printed_codes(form: Submission) -> Done:
    lines = ["They will no longer open the guest page. Claims are kept."]
    form.confirm("text_preview.html", button="Remove", title="Remove all printed codes?", lines=lines)
    remove_codes(form.venue, use_page=not form.flag("no_page"))
    return Done(reports.CODES_REMOVED)
