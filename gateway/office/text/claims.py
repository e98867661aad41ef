"""Claims and printed codes, as JSON documents and as text. Bank details appear only where they are asked for."""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from gateway.office.text.payouts import STATE_LABELS, Document, describe_hold, late_lines, local_time, wristband_fields
from mesh.core.text import format_count
from mesh.office.payouts.claim import Claim
from mesh.office.payouts.claims import Choice, Fetched, Imported
from mesh.office.payouts.contacts import Contact
from mesh.office.payouts.holds import ClaimHold
from mesh.office.payouts.payee import Payee, format_iban, mask_account
from mesh.office.payouts.printed_codes import CodeImport
from mesh.office.payouts.runs import short_id
from mesh.office.payouts.selection import ClaimStatus, Decision, StoredClaim, by_wristband, classify_claims
from mesh.payments.formats.csv_export import NameCell, encode_csv
from mesh.payments.formats.currency import Currency
from mesh.payments.formatting.table import format_table
from mesh.payments.remedies import Caution, FetchClaims, advise
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.register.sales import format_plain_amount
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.payouts import PayoutState
from mesh.payments.views.wristbands.replacements import current_replacements

CODES_REMOVED: Final = "Removed the printed codes. Tills show the guest page's QR code again."
_CONTACT_COLUMNS: Final = ("claim", "wristband", "email", "account_holder", "amount", "currency", "reason")
_ROWS_SHOWN_MAX: Final = 50


def fetched_text(fetched: Fetched) -> str:
    text = f"Fetched {format_count(fetched.new, 'new claim')}; the guest page has {fetched.on_page:,}."
    text += f" Rejected or erased at another copy of the office: {fetched.withdrawn:,}." if fetched.withdrawn else ""
    text += f" Sent it {format_count(fetched.codes_sent, 'printed code')}." if fetched.codes_sent else ""
    if fetched.has_foreign_codes:
        text += " Its printed codes are from another copy of the office, and were left alone. An import replaces them."
    return text + (f" Skipped as damaged or invalid: {len(fetched.unreadable):,}." if fetched.unreadable else "")


def import_lines(imported: Imported, *, dry_run: bool) -> Iterator[str]:
    verb = "The list has" if dry_run else "Imported"
    yield f"{verb} {format_count(imported.new, 'new claim')}; already imported: {imported.known:,}."
    if imported.updated:
        yield f"Of those, with a new email address, BIC or separators: {imported.updated:,}."
    if count := imported.statuses[ClaimStatus.RETURNED]:
        yield advise(f"Not paid again: {count:,}. ", describe_hold(ClaimHold.RETURNED))
    if paid := imported.already_paid:
        numbers = ", ".join(map(wristband_number, paid[:_ROWS_SHOWN_MAX])) + ", ..." * (len(paid) > _ROWS_SHOWN_MAX)
        yield Caution(f"WARNING: already paid out for another claim, and not paid again: {numbers}.")
    yield from late_lines(imported.late)


def import_table(imported: Imported) -> list[Sequence[str]]:
    """Return a heading and the first new claims. Accounts without check digits come first, to be checked by eye."""
    rows: list[Sequence[str]] = [("Wristband", "Account holder", "Account", "BIC", "Address", "Email")]
    for claim in sorted(imported.claims, key=lambda one: one.payee is None or one.payee.is_sepa)[:_ROWS_SHOWN_MAX]:
        payee = claim.payee or Payee("", "donation")
        account = format_iban(payee.account)
        rows.append((wristband_number(claim.wristband), payee.name, account, payee.bic, payee.address, claim.email))
    if (more := len(imported.claims) - _ROWS_SHOWN_MAX) > 0:
        rows.append((f"and {more:,} more", "", "", "", "", ""))
    return rows if imported.claims else []


def code_import_lines(result: CodeImport, *, dry_run: bool) -> Iterator[str]:
    verb = "The list has" if dry_run else "Imported"
    new = format_count(result.new, "new code")
    yield f"{verb} {new}; already imported: {result.known:,}; in all: {result.total:,}."
    if result.replaced:
        yield Caution(
            f"WARNING: earlier codes that stop working, because this list contradicts them: {result.replaced:,}."
        )
    if result.page_had_others:
        yield Caution(
            "WARNING: the page had codes from another copy of the office. Import every list that this one lacks."
        )
    if result.unsent:
        yield advise(
            f"The codes open nothing yet: {result.unsent}. Once the page runs, ", FetchClaims(), " to send them."
        )
    elif not dry_run:
        yield "The guest page has them. Now check a sample wristband."


def sample_text(number: str) -> str:
    return f"The list is right for this sample: its code opens wristband {number}."


def retried_text(claim: Claim) -> str:
    return f"Renewed {claim_text(claim)}. To pay it, sign a new run."


def choice_effects(views: DeviceViews, choice: Choice) -> Iterator[str]:
    yield from late_lines(choice.late)
    for replacement in current_replacements(views.cards, choice.chosen.wristband):
        yield f"The choice also claims the balance of its replacement, wristband {wristband_number(replacement)}."


def chosen_lines(views: DeviceViews, choice: Choice) -> Iterator[str]:
    yield f"Chose {claim_text(choice.chosen)}."
    yield from choice_effects(views, choice)
    if choice.rejected:
        yield f"Rejected: {', '.join(short_id(claim.id) for claim in choice.rejected)}."


def claim_text(claim: Claim) -> str:
    return f"claim {short_id(claim.id)} for wristband {wristband_number(claim.wristband)}"


def claim_documents(views: DeviceViews, claims: Iterable[StoredClaim], *, show_accounts: bool) -> Iterator[Document]:
    """Yield the claims by wristband. A claim in a run has the status of its latest payout."""
    for wristband, group in by_wristband(claims).items():
        payouts = views.cards.payouts.of(wristband)
        statuses = classify_claims(group, payouts)
        for stored in sorted(group, key=lambda one: one.claim.time_ms):
            claim, payee = stored.claim, stored.claim.payee
            own = [one for one in payouts if one.body.claim == claim.id and one.state is not PayoutState.CANCELLED]
            status = statuses[claim.id].value
            if statuses[claim.id] is ClaimStatus.ACTIVE:
                status = STATE_LABELS[own[-1].state] if own else "open"
            if status == "open" and stored.decision is Decision.CHOSEN and current_replacements(views.cards, wristband):
                status = "chosen"  # Its copy shows how far the payment has got.
            shown = payee and (format_iban(payee.account) if show_accounts else mask_account(payee.account))
            yield {
                "claim": claim.id.hex(),
                **wristband_fields(wristband),
                "time_ms": claim.time_ms,
                "source": "page" if stored.from_page else "import",
                "status": status,
                "payout_state": STATE_LABELS[own[-1].state] if own else None,
                "name": payee and payee.name,
                "account": shown,
                "payment_ids": [payout.id.hex() for payout in own],
            }


def claims_lines(documents: Sequence[Document]) -> list[str]:
    rows = [
        (
            short_id(bytes.fromhex(one["claim"])),
            one["wristband"],
            local_time(one["time_ms"]),
            one["source"],
            ", ".join(dict.fromkeys(filter(None, (one["status"], one["payout_state"])))),
            one["account"] or "donation",
            one["name"] or "",
        )
        for one in documents
    ]
    header = ("Claim", "Wristband", "Received", "Source", "Status", "Account", "Account holder")
    return format_table([header, *rows]) if rows else ["There are no such claims."]


def contacts_csv(contacts: Iterable[Contact], currency: Currency, *, decimal_comma: bool) -> bytes:
    rows = (
        (
            NameCell(short_id(claim.id)),
            NameCell(wristband_number(claim.wristband)),
            NameCell(claim.email),
            NameCell("" if claim.payee is None else claim.payee.name),
            format_plain_amount(amount_minor, currency),
            currency.code,
            reason,
        )
        for claim, amount_minor, reason in contacts
    )
    return encode_csv([_CONTACT_COLUMNS, *rows], decimal_comma=decimal_comma)
