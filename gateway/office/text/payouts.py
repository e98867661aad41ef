"""Payout runs and their bank files, as JSON documents and as text."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime
from pathlib import Path
from typing import Any, Final

from gateway.office.text.claim_checks import check_fields, check_lines
from mesh.core.text import format_count, format_list
from mesh.messages import capitalise
from mesh.office.payouts.claim_checks import MANY_CLAIMS
from mesh.office.payouts.claim_store import payer_values
from mesh.office.payouts.directory import Exported
from mesh.office.payouts.doubted_claims import OWNERS_DAYS
from mesh.office.payouts.holds import BEYOND_BALANCE, REASON_TEXTS, ClaimHold, HeldBack, Reason
from mesh.office.payouts.late_claims import LateClaim
from mesh.office.payouts.payee import format_iban
from mesh.office.payouts.payer import PAYER_FIELDS, Payer
from mesh.office.payouts.planning import Plan
from mesh.office.payouts.procedure import Export
from mesh.office.payouts.runs import Run, short_id, total_minor
from mesh.payments.entries.bank_payout import PayoutMethod
from mesh.payments.formats.currency import Currency
from mesh.payments.formatting.table import format_section, format_table, join_sections
from mesh.payments.remedies import (
    BackUp,
    CancelRun,
    Caution,
    ChangeLimits,
    ListClaims,
    SettleDoubts,
    advise,
    option,
)
from mesh.payments.views.payable import Hold
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.payouts import PayoutState, SignedPayout

Document = dict[str, Any]

_METHOD_NAMES: Final = {
    PayoutMethod.TRANSFER: "SEPA transfer",
    PayoutMethod.OTHER_TRANSFER: "Other transfer",
    PayoutMethod.DONATION: "Donation",
}
METHOD_LABELS: Final = {method: f"{name}s" for method, name in _METHOD_NAMES.items()}
STATE_LABELS: Final = {
    PayoutState.PENDING: "signed",
    PayoutState.RELEASED: "exported",
    PayoutState.RETURNED: "returned",
    PayoutState.CANCELLED: "cancelled",
    PayoutState.IN_DOUBT: "in doubt",
}
_SETTLE: Final = advise("Before the next run, ", SettleDoubts(), ".")
"""The remedy for every reason that has a standard outcome. The others follow."""
_REMEDIES: Final[dict[Reason, str]] = {
    Hold.MISSING_TAPS: advise(
        "Sync that reader. If it is missing or stolen, revoke it. If it will never sync, write it off and ",
        SettleDoubts(),
        ". To pay first where the amount is certain, ",
        option("add --allow-missing-taps.", "tick 'Also pay wristbands whose taps have not all synced'."),
    ),
    Hold.RIVAL_PAYOUT: advise(
        "Export the other run, or sign a new one if it is cancelled", option("; see 'tapmesh payouts list'"), "."
    ),
    Hold.PAYOUT_IN_DOUBT: advise(
        "Check your bank statement, then use 'tapmesh payouts confirm' or ", CancelRun().phrase("'cancel'"), "."
    ),
    Hold.RESERVED: advise(
        "Sync that till. If it is missing or stolen, revoke it. If it will never sync, write it off and ",
        SettleDoubts(),
        ".",
    ),
    Hold.EXCESS_RETURN: advise("Revoke that reader or, if its returns are genuine, ", ChangeLimits(), "."),
    Hold.OVERDRAWN: "The next run pays what is left.",
    ClaimHold.COMPETING: ListClaims().phrase("See '{} --competing', then use 'tapmesh payouts choose'.", "Choose one."),
    ClaimHold.UNKNOWN_WRISTBAND: ListClaims().offer("Sync the office, or reject the claim."),
    ClaimHold.REPLACED_WRISTBAND: ListClaims().offer(
        "If you know that it is the guest's, 'choose' it, which also claims the replacement. Otherwise reject it."
    ),
    ClaimHold.LOST_WRISTBAND: ListClaims().offer(
        "If you know that it is the owner's, 'choose' it. Otherwise reject it."
    ),
    ClaimHold.MISSING_REGISTER: ListClaims().offer(
        f"It is paid after {OWNERS_DAYS} days, unless its account has {MANY_CLAIMS} or more such claims. "
        "If you know that it is the owner's, 'choose' it."
    ),
    ClaimHold.POSSIBLE_REPLACEMENT: ListClaims().offer(
        "It is paid once the totals, or what a trader's lost till took, include that money. If they lack it, ask the "
        "guest whether a wristband was replaced. Reject a claim for the old one. If that was used or paid out since, "
        "deduct the amount from the new one, less the cap on copies. Then 'choose' any other claim."
    ),
    ClaimHold.UNCOUNTED_CREDIT: ListClaims().offer(
        "Enter the totals, or what a trader's lost till took, and resolve the open items again. "
        "If that money cannot be counted, 'choose' the claim to pay all of it."
    ),
    ClaimHold.RETURNED: advise(
        "The guest can claim again. Otherwise ",
        ListClaims().phrase("see '{}', and use 'tapmesh payouts retry'", "choose 'Pay again'"),
        " to pay the same account, or reject the claim so that the balance can expire.",
    ),
    ClaimHold.CHARGED_CASH: (
        "If a finder took it, resolve that wristband's case again. "
        "Otherwise reject the claim, once any balance is paid."
    ),
    ClaimHold.REJECTED_CREDIT: advise(
        "If the guest did pay, ",
        option("run 'tapmesh adjust missing-taps --wristband NUMBER --decide accept'", "accept it under Adjustments"),
        ". Otherwise reject the claim, once any balance is paid.",
    ),
    ClaimHold.EXPIRED: advise(
        "To pay it, ", option("run 'tapmesh adjust restore NUMBER'.", "restore it under Adjustments.")
    ),
    ClaimHold.NAME_NOT_LATIN: "The guest must claim again, or tell you how the bank spells the name.",
    ClaimHold.INVALID_ACCOUNT: ListClaims().offer("Reject the claim. The guest must give the right number."),
    ClaimHold.ABOVE_LIMIT: "Sign a run with a higher limit.",
    ClaimHold.WITHDRAWN: "The next run pays the guest's current claim, if there is one.",
}
_CHOOSE_IF_PAID: Final = advise(
    "That till is written off. Choose whether it paid this out in cash when you ", SettleDoubts(), "."
)
_LATE_FOR_FILE: Final = advise(
    "Its bank file has the earlier ones. If you have not submitted it, ",
    option("run 'tapmesh payouts cancel RUN --not-submitted'", "use 'Cancel a rejected file'"),
    ", and sign a new run. Otherwise ask your bank to recall the transfer, or reject the new claim.",
)
_HELD_SHOWN_MAX: Final = 50


def totals_lines(amounts: Iterable[tuple[PayoutMethod, int]], currency: Currency) -> list[str]:
    """Return a table of the number and sum of payments by method."""
    counts, sums = Counter[PayoutMethod](), Counter[PayoutMethod]()
    for method, amount_minor in amounts:
        counts[method] += 1
        sums[method] += amount_minor
    rows = [(label, counts[method], sums[method]) for method, label in METHOD_LABELS.items() if counts[method]]
    rows.append(("Total", counts.total(), sums.total()))
    return format_table([(label, f"{count:,}", currency.format(total)) for label, count, total in rows], "<>")


def describe_hold(reason: Reason, *, may_be_paid_out: bool = False) -> str:
    return advise(capitalise(REASON_TEXTS[reason]), ". ", remedy_for(reason, may_be_paid_out=may_be_paid_out))


def remedy_for(reason: Reason, *, may_be_paid_out: bool = False) -> str:
    """Tell the organiser how to lift a hold."""
    if reason is Hold.RESERVED and may_be_paid_out:
        return _CHOOSE_IF_PAID
    return _REMEDIES.get(reason, _SETTLE)


def held_lines(title: str, held: Sequence[HeldBack], currency: Currency) -> list[str]:
    """List wristbands under each reason, with its remedy."""
    lines = []
    for reason in REASON_TEXTS:
        by_advice = defaultdict[str, list[HeldBack]](list)
        for hold in held:
            if reason in hold.reasons:
                by_advice[describe_hold(reason, may_be_paid_out=hold.may_be_paid_out)].append(hold)
        for advice, group in by_advice.items():
            rows = [(wristband_number(one.wristband), currency.format(one.amount_minor)) for one in group]
            lines.append(advise("  ", advice))
            lines += (f"    {row}" for row in format_table(rows[:_HELD_SHOWN_MAX], "<>"))
            if (more := len(rows) - _HELD_SHOWN_MAX) > 0:
                lines.append(advise(f"    and {more:,} more", option("; --json lists all")))
    total = currency.format(sum(one.amount_minor for one in held))
    return [f"{title}: {format_count(len(held), 'wristband')}, {total}", *lines] if lines else []


def late_lines(late: Iterable[LateClaim]) -> Iterator[str]:
    """Warn of each run that has payouts with outdated bank details."""
    numbers = defaultdict[tuple[str, bool], set[str]](set)
    for _, payout in late:
        numbers[short_id(payout.body.run), payout.was_released].add(wristband_number(payout.body.card))
    for (run, was_released), of_run in numbers.items():
        listed = format_list(sorted(of_run), _HELD_SHOWN_MAX)
        remedy = _LATE_FOR_FILE if was_released else "Its export leaves those payouts out, for the next run."
        yield advise(Caution(f"WARNING: after run {run} was signed, other bank details arrived for {listed}. "), remedy)


def held_fields(held: HeldBack) -> Document:
    return {
        **wristband_fields(held.wristband),
        "amount_minor": held.amount_minor,
        "reasons": list(held.reasons),
        "may_be_paid_out": held.may_be_paid_out,
    }


def plan_lines(plan: Plan) -> Iterator[str]:
    amounts = [(payment.method, payment.payable.amount_minor) for payment in plan.payments]
    empty = f"Nothing is due for {format_count(plan.nothing_due, 'claimed wristband')}: empty, or already in a run."
    return join_sections(
        format_section("To pay", totals_lines(amounts, plan.currency)) if amounts else [f"{no_payments_text(plan)}."],
        limit_lines(plan),
        check_lines(plan.checks, plan.currency),
        *(held_lines(title, held, plan.currency) for title, held in held_groups(plan).items()),
        [empty] if plan.nothing_due else [],
    )


def held_groups(plan: Plan) -> dict[str, list[HeldBack]]:
    """Group by heading. What is in no balance is not owed in the books, so it is not held back either."""
    groups = defaultdict[str, list[HeldBack]](list)
    for held in plan.held:
        is_beyond = BEYOND_BALANCE.issuperset(held.reasons)
        groups["In no balance, but may be owed" if is_beyond else "Held back"].append(held)
    return dict(sorted(groups.items()))


def no_payments_text(plan: Plan) -> str:
    return "Nothing can be paid yet" if plan.obstacles or plan.held else "There is nothing to pay"


def limit_lines(plan: Plan) -> list[str]:
    lines = [f"The limits split this into {len(plan.runs):,} runs."] if len(plan.runs) > 1 else []
    if plan.deferred:
        total = plan.currency.format(sum(payment.payable.amount_minor for payment in plan.deferred))
        lines.append(f"Left for the next run: {format_count(len(plan.deferred), 'transfer')}, {total}.")
    return lines


def signed_text(run_ids: Sequence[bytes]) -> str:
    subject, it = (f"{len(run_ids):,} runs", "them") if run_ids[1:] else (f"run {short_id(run_ids[0])}", "it")
    return f"Signed {subject}. No money moves until you export {it} and submit the files."


def plan_document(plan: Plan, run_ids: Sequence[bytes] = ()) -> Document:
    payments = [
        {
            "claim": payment.claim.id.hex(),
            **wristband_fields(payment.claim.wristband),
            "amount_minor": payment.payable.amount_minor,
            "method": payment.method.name.lower(),
        }
        for payment in plan.payments
    ]
    return {
        "run": run_ids[0].hex() if run_ids else None,
        "runs": [run_id.hex() for run_id in run_ids],
        "currency": plan.currency.code,
        "total_minor": sum(payment.payable.amount_minor for payment in plan.payments),
        "payments": payments,
        "deferred": {"count": len(plan.deferred), "amount_minor": sum(x.payable.amount_minor for x in plan.deferred)},
        "held_back": list(map(held_fields, plan.held)),
        "nothing_due": plan.nothing_due,
        "obstacles": list(plan.obstacles),
        **check_fields(plan.checks),
    }


def export_lines(exported: Exported) -> Iterator[str]:
    lines = []
    if any(result.run.is_sample for result, _ in exported.runs):
        lines.append("This is a sample. It has no account numbers, so no bank can pay it.")
    elif any(paths and not result.is_repeat for result, paths in exported.runs):
        lines.append("Submit each file to your bank once, and keep it as an accounting record.")
    if entries := exported.entries:
        lines.append(f"Copy {entries} to another disk. It is not for the bank: it tells a restored office of this run.")
        lines.append(advise("Then ", BackUp("FILE"), "."))
    return join_sections(*(list(_run_export_lines(*one)) for one in exported.runs), lines)


def export_document(exported: Exported, *, as_list: bool) -> Document:
    runs = [
        run_fields(result.run)
        | {"files": list(map(str, paths)), "is_repeat": result.is_repeat}
        | {"left_out": list(map(held_fields, result.left_out))}
        for result, paths in exported.runs
    ]
    entries = None if exported.entries is None else str(exported.entries)
    return ({"runs": runs} if as_list else runs[0]) | {"entries_file": entries}


def _run_export_lines(result: Export, paths: list[Path]) -> Iterator[str]:
    run, files, totals = result.run, result.files, list[str]()
    if files is not None:
        amounts = [(payout.body.method, payout.body.amount_minor) for payout in files.payouts]
        title = f"Run {run.name}, for execution on {files.execution_date}"
        totals = format_section(title, totals_lines(amounts, result.currency))
    lines = [f"Wrote {path}" for path in paths] or ["There are no transfers, so there is no file for the bank."]
    if paths and result.is_repeat:
        lines.append(
            Caution("WARNING: this run was exported before. Submit these files only if your bank does not have them.")
        )
    lines += late_lines(result.late)
    if pending := run.in_state(PayoutState.PENDING):
        lines.append(f"Not in the files: {len(pending):,}. To pay them in a new run, first cancel run {run.name}.")
    return join_sections(totals, held_lines("Left out and cancelled", result.left_out, result.currency), lines)


def payer_lines(payer: Payer) -> list[str]:
    values = payer_values(payer) | {"iban": format_iban(payer.iban)}
    return format_table([(field.label, values[key]) for key, field in PAYER_FIELDS.items() if values[key]])


def run_fields(run: Run) -> Document:
    states = {state.value: run.in_state(state) for state in PayoutState}
    totals = {state: {"count": len(group), "amount_minor": total_minor(group)} for state, group in states.items()}
    return {"run": run.id.hex(), "signed_ms": run.signed_ms, "states": totals}


def runs_lines(runs: Sequence[Run], currency: Currency) -> list[str]:
    rows = [
        (run.name, local_time(run.signed_ms), label, f"{len(group):,}", currency.format(total_minor(group)))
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
        **wristband_fields(body.card),
        "amount_minor": body.amount_minor,
        "method": body.method.name.lower(),
        "state": payout.state.value,
    }


def payouts_table(payouts: Sequence[SignedPayout], currency: Currency) -> list[Sequence[str]]:
    rows = [
        (
            payout.id.hex(),
            wristband_number(payout.body.card),
            _METHOD_NAMES[payout.body.method],
            STATE_LABELS[payout.state],
            currency.format(payout.body.amount_minor),
        )
        for payout in payouts
    ]
    return [("Payment id", "Wristband", "Method", "State", "Amount"), *rows]


def payouts_lines(payouts: Sequence[SignedPayout], currency: Currency) -> list[str]:
    return format_table(payouts_table(payouts, currency), "<<<<>")


def wristband_fields(wristband: bytes) -> Document:
    return {"wristband": wristband_number(wristband), "wristband_id": wristband.hex()}


def local_time(time_ms: int) -> str:
    try:
        return datetime.fromtimestamp(time_ms / 1000).astimezone().strftime("%Y-%m-%d %H:%M")
    except ValueError, OverflowError, OSError:
        return "unknown"
