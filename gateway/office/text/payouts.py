"""The output of `tapmesh payouts`, as JSON documents and as text. Bank details appear only where they are asked for."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime
from pathlib import Path
from typing import Any, Final

from mesh.core.currency import Currency
from mesh.core.text import format_count
from mesh.entries.bank_payout import PayoutMethod
from mesh.formatting.table import format_section, format_table, join_sections
from mesh.messages import capitalise
from mesh.office.payouts.claim import Claim
from mesh.office.payouts.claims import Fetched, Imported
from mesh.office.payouts.payee import format_iban
from mesh.office.payouts.planning import REASON_TEXTS, ClaimHold, HeldBack, Plan, Reason
from mesh.office.payouts.procedure import Export
from mesh.office.payouts.runs import Run, short_id, total_minor
from mesh.office.payouts.selection import ClaimStatus, StoredClaim, by_wristband, classify_claims
from mesh.remedies import BackUp, CancelRun, ListCases, ListClaims, SettleMissingTaps, advise, option
from mesh.views.device_views import DeviceViews
from mesh.views.payable import Hold
from mesh.views.wristbands.number import wristband_number
from mesh.views.wristbands.payouts import PayoutState, SignedPayout

Document = dict[str, Any]

METHOD_LABELS: Final = {
    PayoutMethod.TRANSFER: "SEPA transfers",
    PayoutMethod.OTHER_TRANSFER: "Other transfers",
    PayoutMethod.DONATION: "Donations",
}
STATE_LABELS: Final = {
    PayoutState.PENDING: "signed",
    PayoutState.RELEASED: "exported",
    PayoutState.RETURNED: "returned",
    PayoutState.CANCELLED: "cancelled",
    PayoutState.IN_DOUBT: "in doubt",
}
_CASES: Final = advise("Resolve the case", ListCases().phrase("; see '{}'", ""), ".")
_SEE_CHARGE: Final = advise(option("; see 'tapmesh cases show NUMBER'"), ListCases().offer("."))
_REMEDIES: Final[dict[Reason, str]] = {
    Hold.BLOCKED: _CASES,
    Hold.DOUBLE_REISSUE: _CASES,
    Hold.MISSING_TAPS: advise(
        "Sync the missing reader. If it is lost for good, write it off and ",
        SettleMissingTaps(),
        ". To pay first where the amount is certain, ",
        option("add --allow-missing-taps.", "tick 'Also pay wristbands whose taps have not all synced'."),
    ),
    Hold.RIVAL_PAYOUT: advise(
        "Export the other run, or sign a new one if it is cancelled", option("; see 'tapmesh payouts list'"), "."
    ),
    Hold.PAYOUT_IN_DOUBT: advise(
        "Check your bank statement, then use 'tapmesh payouts confirm' or ", CancelRun().phrase("'cancel'"), "."
    ),
    Hold.RESERVED: "Sync that till. If it is lost and did not pay, see 'tapmesh venue release --help'.",
    Hold.OVERDRAWN: "The next run pays what is left.",
    ClaimHold.COMPETING: ListClaims().phrase("See '{} --competing', then use 'tapmesh payouts choose'.", "Choose one."),
    ClaimHold.UNKNOWN_WRISTBAND: ListClaims().offer("Sync the office, or reject the claim."),
    ClaimHold.REPLACED_WRISTBAND: ListClaims().offer(
        "Reject it: the guest claims with the new wristband. If money is left here, 'reissue' this number at a till, "
        "or 'choose' a claim that you know is the guest's."
    ),
    ClaimHold.UNDECIDED_CHARGE: advise("Decide what to charge", _SEE_CHARGE),
    ClaimHold.OVERCHARGED: advise("Repeat the charge", _SEE_CHARGE, " The next run refunds the excess."),
    ClaimHold.UNFINISHED_TOP_UP: advise("To accept or reject the top-up, ", SettleMissingTaps(), "."),
    ClaimHold.EXPIRED: advise(
        "To pay it, ", option("run 'tapmesh adjust restore NUMBER'.", "restore it under Adjustments.")
    ),
    ClaimHold.NAME_NOT_LATIN: "Ask the guest how the bank spells the name, and import a new claim.",
    ClaimHold.WITHDRAWN: "The next run pays the guest's current claim, if there is one.",
}
_HELD_SHOWN_MAX: Final = 50
_DIGITS_SHOWN: Final = 4


def fetched_text(fetched: Fetched) -> str:
    text = f"Fetched {format_count(fetched.new, 'new claim')}; the guest page has {fetched.on_page:,}."
    text += f" Rejected or erased at another copy of the office: {fetched.withdrawn:,}." if fetched.withdrawn else ""
    return text + (f" Skipped as damaged or invalid: {len(fetched.unreadable):,}." if fetched.unreadable else "")


def import_lines(imported: Imported, *, dry_run: bool) -> Iterator[str]:
    verb = "The list has" if dry_run else "Imported"
    yield f"{verb} {format_count(imported.new, 'new claim')}; already imported: {imported.known:,}."
    if count := imported.statuses[ClaimStatus.RETURNED]:
        yield f"Not paid again, because the transfer was returned: {count:,}. Correct the row, or raise its 'attempt'."
    if paid := imported.already_paid:
        numbers = ", ".join(map(wristband_number, paid[:_HELD_SHOWN_MAX])) + ", ..." * (len(paid) > _HELD_SHOWN_MAX)
        yield f"WARNING: already paid out for another claim, and not paid again: {numbers}."


def chosen_lines(chosen: Claim, rejected: Sequence[Claim]) -> Iterator[str]:
    yield f"Chose {claim_text(chosen)}."
    if rejected:
        yield f"Rejected: {', '.join(short_id(claim.id) for claim in rejected)}."


def claim_text(claim: Claim) -> str:
    return f"claim {short_id(claim.id)} for wristband {wristband_number(claim.wristband)}"


def totals_lines(amounts: Iterable[tuple[PayoutMethod, int]], currency: Currency) -> list[str]:
    """Return a table of the number and sum of payments by method."""
    counts, sums = Counter[PayoutMethod](), Counter[PayoutMethod]()
    for method, amount_minor in amounts:
        counts[method] += 1
        sums[method] += amount_minor
    rows = [(label, counts[method], sums[method]) for method, label in METHOD_LABELS.items() if counts[method]]
    rows.append(("Total", counts.total(), sums.total()))
    return format_table([(label, f"{count:,}", currency.format(total)) for label, count, total in rows], "<>")


def describe_hold(reason: Reason) -> str:
    return advise(capitalise(REASON_TEXTS[reason]), ". ", _REMEDIES[reason])


def held_lines(title: str, held: Sequence[HeldBack], currency: Currency) -> list[str]:
    """List wristbands under each reason, with its remedy."""
    lines = []
    for reason in REASON_TEXTS:
        if group := [one for one in held if reason in one.reasons]:
            rows = [(wristband_number(one.wristband), currency.format(one.amount_minor)) for one in group]
            lines.append(advise("  ", describe_hold(reason)))
            lines += (f"    {row}" for row in format_table(rows[:_HELD_SHOWN_MAX], "<>"))
            if (more := len(rows) - _HELD_SHOWN_MAX) > 0:
                lines.append(advise(f"    and {more:,} more", option("; --json lists all")))
    total = currency.format(sum(one.amount_minor for one in held))
    return [f"{title}: {format_count(len(held), 'wristband')}, {total}", *lines] if lines else []


def held_fields(held: HeldBack) -> Document:
    return {**_wristband_fields(held.wristband), "amount_minor": held.amount_minor, "reasons": list(held.reasons)}


def plan_lines(plan: Plan) -> Iterator[str]:
    amounts = [(payment.method, payment.payable.amount_minor) for payment in plan.payments]
    empty = f"Nothing is due for {format_count(plan.nothing_due, 'claimed wristband')}: empty, or already in a run."
    return join_sections(
        format_section("To pay", totals_lines(amounts, plan.currency)) if amounts else ["There is nothing to pay."],
        held_lines("Held back", plan.held, plan.currency),
        [empty] if plan.nothing_due else [],
    )


def plan_document(plan: Plan, run_id: bytes | None) -> Document:
    payments = [
        {
            "claim": payment.claim.id.hex(),
            **_wristband_fields(payment.claim.wristband),
            "amount_minor": payment.payable.amount_minor,
            "method": payment.method.name.lower(),
        }
        for payment in plan.payments
    ]
    return {
        "run": None if run_id is None else run_id.hex(),
        "currency": plan.currency.code,
        "total_minor": sum(payment.payable.amount_minor for payment in plan.payments),
        "payments": payments,
        "held_back": list(map(held_fields, plan.held)),
        "nothing_due": plan.nothing_due,
        "obstacles": list(plan.obstacles),
    }


def export_lines(result: Export, paths: list[Path], entries: Path | None) -> Iterator[str]:
    run, files, totals = result.run, result.files, list[str]()
    if files is not None:
        amounts = [(payout.body.method, payout.body.amount_minor) for payout in files.payouts]
        title = f"Run {run.name}, for execution on {files.execution_date}"
        totals = format_section(title, totals_lines(amounts, result.currency))
    lines = [f"Wrote {path}" for path in paths] or ["There are no transfers, so there is no file for the bank."]
    if paths and result.is_repeat:
        lines.append("WARNING: this run was exported before. Submit these files only if your bank does not have them.")
    elif paths:
        lines.append("Submit each file to your bank once, and keep it as an accounting record.")
    if pending := run.in_state(PayoutState.PENDING):
        lines.append(f"Not in the files: {len(pending):,}. To pay them in a new run, first cancel run {run.name}.")
    if entries:
        lines.append(f"Copy {entries} to another disk. It is not for the bank: it tells a restored office of this run.")
        lines.append(advise("Then ", BackUp("FILE"), "."))
    return join_sections(totals, held_lines("Left out and cancelled", result.left_out, result.currency), lines)


def run_fields(run: Run) -> Document:
    states = {state.value: run.in_state(state) for state in PayoutState}
    totals = {state: {"count": len(group), "amount_minor": total_minor(group)} for state, group in states.items()}
    return {"run": run.id.hex(), "signed_ms": run.signed_ms, "states": totals}


def runs_lines(runs: Sequence[Run], currency: Currency) -> list[str]:
    rows = [
        (run.name, _local_time(run.signed_ms), label, f"{len(group):,}", currency.format(total_minor(group)))
        for run in runs
        for state, label in STATE_LABELS.items()
        if (group := run.in_state(state))
    ]
    header = ("Run", "Signed", "State", "Payouts", "Amount")
    return format_table([header, *rows], "<<<>") if rows else ["There are no payout runs yet."]


def payout_fields(payout: SignedPayout) -> Document:
    body = payout.body
    return {
        "payment_id": payout.id.hex(),
        "claim": body.claim.hex(),
        **_wristband_fields(body.card),
        "amount_minor": body.amount_minor,
        "method": body.method.name.lower(),
        "state": payout.state.value,
    }


def payouts_lines(payouts: Sequence[SignedPayout], currency: Currency) -> list[str]:
    rows = [
        (
            payout.id.hex(),
            wristband_number(payout.body.card),
            METHOD_LABELS[payout.body.method].removesuffix("s"),
            STATE_LABELS[payout.state],
            currency.format(payout.body.amount_minor),
        )
        for payout in payouts
    ]
    return format_table([("Payment id", "Wristband", "Method", "State", "Amount"), *rows], "<<<<>")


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
            shown = payee and (format_iban(payee.account) if show_accounts else f"...{payee.account[-_DIGITS_SHOWN:]}")
            yield {
                "claim": claim.id.hex(),
                **_wristband_fields(wristband),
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
            _local_time(one["time_ms"]),
            one["source"],
            ", ".join(dict.fromkeys(filter(None, (one["status"], one["payout_state"])))),
            one["account"] or "donation",
            one["name"] or "",
        )
        for one in documents
    ]
    header = ("Claim", "Wristband", "Received", "Source", "Status", "Account", "Account holder")
    return format_table([header, *rows]) if rows else ["There are no such claims."]


def _wristband_fields(wristband: bytes) -> Document:
    return {"wristband": wristband_number(wristband), "wristband_id": wristband.hex()}


def _local_time(time_ms: int) -> str:
    try:
        return datetime.fromtimestamp(time_ms / 1000).astimezone().strftime("%Y-%m-%d %H:%M")
    except (ValueError, OverflowError, OSError):
        return "unknown"
