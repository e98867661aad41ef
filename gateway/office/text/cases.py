"""The text output of `tapmesh cases`, rendered from its JSON documents."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import batched, zip_longest
from typing import Final

from gateway.office.text.cases_json import Fields, tap_fields
from gateway.office.text.charges import charge_lines, replacement_lines
from gateway.office.text.guest_statement import statement_lines, term_notes
from mesh.core.kinds import Operation
from mesh.messages import _
from mesh.office.cases import RecordedAnswer, RecordedDecision, RecordedTopUpCredit
from mesh.payments.entries.case_decision import CaseAction
from mesh.payments.entries.transaction import MOVED_AWAY
from mesh.payments.formats.currency import Currency
from mesh.payments.formatting.labels import format_time, money_format, operation_label
from mesh.payments.formatting.table import format_table
from mesh.payments.remedies import ChangeLimits, ShowCase, advise, replace_at_till
from mesh.payments.views.wristbands.cases import DoubleSpendCase, branch_name
from mesh.payments.views.wristbands.charges import ChargeDraft
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.payouts import paid_out_minor
from mesh.payments.views.wristbands.risk import Risk

type _Money = Callable[[int], str]
_BRANCHES_PER_ROW: Final = 3
_LATER_TAPS_SHOWN_MAX: Final = 10
_ID_DIGITS: Final = 16
_NOT_INFORMED: Final = "No device was reached, so this is based on data that may be out of date."
_PAST_TENSE: Final = {"unblock": "Unblocked", "credit": "Credited", "write_off": "Written off"}
_ACTION_EFFECTS: Final = {
    "unblock --keep BRANCH": "reimburse and unblock",
    "credit --keep BRANCH": "or reimburse, keep blocked",
    "write-off": "or close, reimburse nothing",
}


def list_lines(document: Fields, *, only_open: bool) -> Iterator[str]:
    cases, money = document["cases"], _money_format(document)
    if not cases:
        yield "No open cases found." if only_open else "No double spends found."
        return
    rows = [
        (case["id"], _status(case), *map(money, _risk(case)), "; ".join(map(_first_tap, case["branches"])))
        for case in cases
    ]
    yield from format_table([("Case", "Status", "At risk", "Lost", "Used at"), *rows], "<<>><")
    total = Risk(*map(sum, zip(*map(_risk, cases), strict=True)))
    open_count = sum(case["resolution"] is None for case in cases)
    yield f"{open_count} open. Total: {total.describe(money)}. For details: tapmesh cases show CASE"


def show_lines(document: Fields) -> Iterator[str]:
    money = _money_format(document)
    for index, case in enumerate(document["cases"]):
        if index:
            yield ""
        yield f"Case {case['id']}: {_status(case)}, {_risk(case).describe(money)}"
        state = "was replaced" if case["is_replaced"] else "is blocked" if case["is_blocked"] else "can pay again"
        credited = f", after a credit of {money(case['credited_minor'])}" if case["credited_minor"] else ""
        yield f"Wristband {case['wristband']} {state}. Balance: {money(case['balance_minor'])}{credited}."
        yield from case_notes(case, money)
        for branches in batched(case["branches"], _BRANCHES_PER_ROW):
            yield ""
            yield from _branch_table(branches, money)
        yield ""
        yield from _status_lines(case, is_netted=bool(document.get("replacement", {}).get("netted_minor")))
    if replacement := document.get("replacement"):
        yield from [""] if document["cases"] else []
        yield from replacement_lines(replacement, money)


def search_lines(document: Fields) -> Iterator[str]:
    top_ups, history, money = document["top_ups"], document["history"], _money_format(document)
    if top_ups:
        rows = [
            (
                *(top_up["wristband"], _time(top_up["time_ms"], "%Y-%m-%d %H:%M:%S"), top_up["till"]),
                *(money(top_up["amount_minor"]), money(top_up["balance_minor"])),
                top_up_note(top_up, money),
            )
            for top_up in top_ups
        ]
        yield from format_table([("Wristband", "Time", "Till", "Top-up", "Balance now"), *rows], "<<<>><")
        yield ""
    if history is not None:
        yield from history_lines(history)
    elif not top_ups:
        yield "No matching top-up found. Widen the search, or wait until the till has synced."
    else:
        if document["has_more"]:
            yield "More top-ups match. Narrow the search with --till, --amount or --at, or raise --limit."
        yield "Ask the guest what they bought, and compare: tapmesh cases find WRISTBAND"


def top_up_note(top_up: Fields, money: _Money) -> str:
    if not top_up["is_valid"]:
        return _("not valid")
    if top_up["is_allowance"]:
        return _("crew allowance")
    if (corrected_minor := top_up["corrected_minor"]) is None:
        return ""
    return _("corrected to {amount}").format(amount=money(corrected_minor)) if corrected_minor else _("voided")


def history_lines(history: Fields) -> Iterator[str]:
    money, number = _money_format(history), history["wristband"]
    yield f"Wristband {number}. Balance: {money(history['balance_minor'])}."
    yield from balance_notes(history, money)
    if allowance_minor := history["crew_allowance_minor"]:  # Scripts may read this released sentence.
        yield f"{money(allowance_minor)} of the balance is a crew allowance, which is never paid out."
    yield from statement_lines(history, money)
    rows = [_history_row(tap, money) for tap in history["taps"]]
    yield ""
    yield from format_table([("Tap", "Time", "Device", "Type", "Amount", "Chip balance"), *rows], "<<<<>><")
    yield ""
    if adjustments := [_adjustment_row(one, money) for one in history["adjustments"]]:
        yield from format_table([("Time", "Device", "Adjustment", "Amount", "Note"), *adjustments], "<<<><")
        yield ""
    if payouts := [_payout_row(payout, money) for payout in history["payouts"]]:
        yield from format_table([("Payout", "Time", "Manager", "Type", "Amount", "State"), *payouts], "<<<<><")
        yield ""
    if history["cases"]:
        yield f"Cases: {', '.join(history['cases'])}. For details: tapmesh cases show {number}"
    yield "To credit purchases that were not the guest's, or a missing top-up, run at the office:"
    yield f"  tapmesh cases resolve {number} credit --from TAP"
    yield f"  tapmesh cases credit-top-up {number} AMOUNT --till NAME"


def balance_notes(account: Fields, money: _Money) -> Iterator[str]:
    if account["unconfirmed_minor"]:
        yield _("The wristband shows a further credit of {amount}, which is not confirmed.").format(
            amount=money(account["unconfirmed_minor"])
        )


def case_notes(case: Fields, money: _Money) -> Iterator[str]:
    """Explain the balance in a case, which has no room for the whole statement."""
    if case["has_missing_taps"]:
        yield _("Some taps are missing, so the balance may change. Without them it is {amount}.").format(
            amount=money(case["posted_minor"])
        )
    yield from balance_notes(case, money)
    yield from term_notes(case["terms"], money)
    for branch in case["branches"]:
        if new := branch["replacement"]:
            used, left = money(new["used_minor"]), money(new["balance_minor"])
            yield _("Replacement {number} has spent or paid out {used}, and has {left} left.").format(
                number=branch["taps"][0]["moved_to"], used=used, left=left
            )


def _adjustment_row(one: Fields, money: _Money) -> tuple[str, ...]:
    time = _time(one["time_ms"], "%Y-%m-%d %H:%M:%S")
    return time, one["device"], one["description"], money(one["amount_minor"]), one["note"]


def _payout_row(payout: Fields, money: _Money) -> tuple[str, ...]:
    return (
        *(payout["id"], _time(payout["time_ms"], "%Y-%m-%d %H:%M:%S"), payout["manager"]),
        "donation" if payout["method"] == "donation" else "bank payout",
        money(payout["amount_minor"]),
        payout["state"].replace("_", " "),
    )


def _history_row(tap: Fields, money: _Money) -> tuple[str, ...]:
    disputed = "disputed" if tap["is_disputed"] else ""
    if tap["operation"] == "none":
        return tap["name"], "", "", "missing tap", "", "", disputed
    notes = (tap["moved_to"] and f"to {tap['moved_to']}", "" if tap["is_valid"] else _invalid_note(tap), disputed)
    return (
        *(tap["name"], _time(tap["time_ms"], "%Y-%m-%d %H:%M:%S"), tap["device"], describe_operation(tap)),
        money(tap["amount_minor"]),
        "" if tap["balance_minor"] is None else money(tap["balance_minor"]),
        ", ".join(filter(None, (tap["products"], *notes))),
    )


def _branch_table(branches: Sequence[Fields], money: _Money) -> Iterator[str]:
    firsts = [branch["taps"][0] for branch in branches]
    later = [_later_taps(branch["taps"][1:], money) for branch in branches]
    yield from format_table(
        [
            ("Branch", *(branch["name"] for branch in branches)),
            *_tap_rows(firsts, money),
            *(("" if row else "Later taps", *taps) for row, taps in enumerate(zip_longest(*later, fillvalue=""))),
            ("Net spent", *(money(branch["spent_minor"]) for branch in branches)),
            ("Chip balance", *(_last_balance(branch, money) for branch in branches)),
        ]
    )


def _tap_rows(taps: Sequence[Fields], money: _Money) -> list[tuple[str, ...]]:
    return [
        ("Device", *(tap["device"] for tap in taps)),
        ("Time", *(_time(tap["time_ms"], "%Y-%m-%d %H:%M:%S") for tap in taps)),
        ("First tap", *(_amount(tap, money) for tap in taps)),
        ("Log entry", *((tap["entry"] or "not available")[:_ID_DIGITS] for tap in taps)),
    ]


def _later_taps(taps: Sequence[Fields], money: _Money) -> list[str]:
    shown = [f"{_time(tap['time_ms'], '%H:%M')} {tap['device']}, {_amount(tap, money)}" for tap in taps]
    hidden = len(shown) - _LATER_TAPS_SHOWN_MAX
    return [*shown[:_LATER_TAPS_SHOWN_MAX], f"and {hidden} more"] if hidden > 0 else shown


def _last_balance(branch: Fields, money: _Money) -> str:
    balance_minor = branch["taps"][-1]["balance_minor"]
    return "unknown" if balance_minor is None else money(balance_minor)


def _status_lines(case: Fields, *, is_netted: bool) -> Iterator[str]:
    if (decision := case["decision"]) is not None:
        kept = f", keeping branch {decision['kept']}" if decision["kept"] else ""
        within = f" with case {decision['case']}" if decision["case"] != case["id"] else ""
        when = _time(decision["time_ms"], "%Y-%m-%d %H:%M")
        result = "Reimbursement deferred" if case["is_deferred"] else _PAST_TENSE[decision["action"]]
        yield f"{result}{within} by {decision['manager']} at {when}{kept}."
    if case["is_voided"]:
        yield "The disputed taps are not valid and were not charged, so no credit is needed."
    if case["resolution"] == "reimbursed":
        yield "A till has reimbursed the guest."
    elif case["resolution"] is None:
        if decision is not None:
            yield "That decision does not cover all of these taps, so the case is open again."
        is_replaced = case["is_use_after_reissue"]
        yield from _after_reissue_lines(case, is_netted=is_netted) if is_replaced else _clone_lines(case)


def _clone_lines(case: Fields) -> Iterator[str]:
    copies = "Each branch lists the taps of one copy. " if case["is_clone"] else ""
    yield f"{copies}Ask the guest which branch is theirs, then run at the office:"
    yield from format_table(
        (f"  tapmesh cases resolve {case['id']} {action}", f"# {effect}") for action, effect in _ACTION_EFFECTS.items()
    )
    yield f"If only part of a branch is the guest's, see: tapmesh cases history {case['wristband']}"


def _after_reissue_lines(case: Fields, *, is_netted: bool) -> Iterator[str]:
    yield "The old wristband was used at a device that had not synced the reissue yet. The replacement still works."
    if case["at_risk_minor"]:
        yield f"To credit purchases that were not the guest's, see: tapmesh cases history {case['wristband']}"
    kept = next((branch["name"] for branch in case["branches"] if branch["taps"][0]["moved_to"]), None)
    if is_netted and kept:
        yield f"To credit all purchases, run at the office: tapmesh cases resolve {case['id']} credit --keep {kept}"
    else:
        yield f"To close the case without a credit, run at the office: tapmesh cases resolve {case['id']} write-off"


def proof_lines(proof: Fields) -> Iterator[str]:
    taps = proof["taps"]
    yield f"Valid: the same balance of wristband {proof['wristband']} was spent {len(taps)} times (case {proof['id']})."
    for row in batched(taps, _BRANCHES_PER_ROW):
        yield ""
        yield from format_table([("Branch", *(tap["branch"] for tap in row)), *_tap_rows(row, str)])
    yield ""
    yield "Amounts are in the currency's minor unit, such as cents. Times are by each reader's own clock."
    yield "A proof shows what was signed. It does not show later aborts, revocations or decisions."


def describe_guests_share(recorded: RecordedAnswer) -> str:
    money = recorded.currency.format
    share = _describe_share(recorded.card, recorded.decision, recorded.draft.charge, recorded.draft.balances, money)
    held = f", less up to {money(recorded.held_back_minor)} for a previous one" if recorded.held_back_minor else ""
    return f"{share}{held}."


def summarise_decision(recorded: RecordedDecision) -> str:
    money = recorded.currency.format
    return _describe_share(recorded.before.card, recorded, recorded.charge, recorded.guest_balances, money) + "."


def summarise_charge(charge: ChargeDraft) -> str:
    return _describe_share(charge.replaced.card, None, charge, charge.balances, charge.currency.format) + "."


def _describe_share(
    card: bytes,
    decision: RecordedDecision | None,
    charge: ChargeDraft | None,
    balances: Mapping[bytes, tuple[int, int]],
    money: _Money,
) -> str:
    effects = [] if decision is None else list(_describe_reimbursement(decision))
    if charge is not None and charge.amount_minor:
        effects.append(f"is charged {money(charge.amount_minor)}")
    left = [
        f"{money(after)} on wristband {wristband_number(owned)}" for owned, (_, after) in balances.items() if after > 0
    ]
    effects.append(f"ends up with {' and '.join(left) or 'no balance'}")
    return f"The guest of wristband {wristband_number(card)} {', and '.join(effects)}"


def _describe_reimbursement(recorded: RecordedDecision) -> Iterator[str]:
    """Say what this decision changes. An earlier one may have reimbursed the guest already."""
    money = recorded.currency.format
    earlier_minor, total_minor = recorded.before.credited_minor, recorded.after.credited_minor
    added_minor = total_minor - earlier_minor
    gains = any(after > max(0, before) for before, after in recorded.guest_balances.values())
    if added_minor > 0 and not gains and recorded.balances[0] < 0:
        yield f"gets nothing back, because the venue's {money(added_minor)} cancels a debt"
    elif added_minor > 0:
        yield f"gets {'a further ' if earlier_minor else ''}{money(added_minor)} back from the venue"
    elif added_minor < 0:
        yield f"loses {money(-added_minor)} that the venue had reimbursed"
    elif total_minor:
        is_refusal = recorded.draft.decision.action is CaseAction.WRITE_OFF and not recorded.draft.decision.is_deferred
        paid = "was paid out and " if paid_out_minor(recorded.before.account.payouts) else ""
        reason = f", which {paid}cannot be taken back" if is_refusal else ""
        yield f"keeps the {money(total_minor)} that the venue has already reimbursed{reason}"


def answer_lines(recorded: RecordedAnswer) -> Iterator[str]:
    yield describe_guests_share(recorded)
    if recorded.decision is not None:
        yield from decision_advice(recorded.decision)
    elif recorded.draft.charge is not None:
        yield from charge_lines(recorded.draft.charge)


def decision_lines(recorded: RecordedDecision, *, is_informed: bool) -> Iterator[str]:
    """Describe a decision and its effect. `is_informed` is True if the office synced before deciding."""
    before, case, draft, money = recorded.before, recorded.after, recorded.draft, recorded.currency.format
    if not is_informed:
        yield _NOT_INFORMED
    action, kept = draft.decision.action, branch_name(draft.decision.kept)
    if not draft.is_new:
        yield "This decision was already in effect, so nothing changed."
    keeping = "" if action is CaseAction.WRITE_OFF else f", keeping branch {kept}"
    result = "reimbursement deferred" if draft.decision.is_deferred else _PAST_TENSE[action.name.lower()].lower()
    yield f"Case {case.id}: {result}{keeping}."
    taps = (tap for branch in case.branches for tap in branch.taps if tap.transaction.is_posted)
    disputed = [tap for tap in taps if tap.transaction.written in draft.decision.disputed]
    if disputed and action is not CaseAction.WRITE_OFF:
        yield "Taps that were not the guest's:"
        yield from (f"  {line}" for line in _later_taps([tap_fields(tap, case.account) for tap in disputed], money))
    change = (
        f" (before: {money(before.credited_minor)})" if before.credited_minor not in {0, case.credited_minor} else ""
    )
    yield f"Reimbursed by the venue: {money(case.credited_minor)} in total{change}."
    yield from decision_advice(recorded)


def decision_advice(recorded: RecordedDecision) -> Iterator[str]:
    draft = recorded.draft
    money = recorded.currency.format
    if draft.above_cap_minor:
        yield advise(
            f"A further {money(draft.above_cap_minor)} is above the reimbursement cap. To credit it, raise ",
            ChangeLimits().phrase("'{} --copy-cap' and repeat this command.", "the cap and decide again."),
        )
    if recorded.charge is not None:
        yield from charge_lines(recorded.charge)
    yield _next_step(recorded.after, draft.decision.action, recorded.balances[1], money)


def top_up_credit_lines(recorded: RecordedTopUpCredit, *, is_informed: bool) -> Iterator[str]:
    money, number, account = recorded.currency.format, wristband_number(recorded.card), recorded.account
    if not is_informed:
        yield _NOT_INFORMED
    if not recorded.is_new:
        yield "This credit was already in effect, so nothing changed. For several top-ups of one amount, use --count."
    credited_minor = sum(credit.amount_minor for credit in account.borne if credit.is_top_up)
    yield f"Credited to wristband {number} for missing top-ups: {money(credited_minor)} in total."
    yield (
        f"Balance: {money(recorded.balance_minor)}. If the top-up from {recorded.till} syncs later, it replaces the "
        "credit."
    )
    for one in (one for one in account.carried if one.amount_minor < 0 and one.reissue.operation == MOVED_AWAY):
        yield f"{money(-one.amount_minor)} has moved to its replacement, {wristband_number(one.other)}."
    if recorded.posted and credited_minor:
        yield (
            f"WARNING: the balance already includes {recorded.posted} of these top-ups. Unless the guest made another "
            "one, repeat this command with --count 0."
        )
    if recorded.balance_minor > 0:
        yield (
            f"If the wristband is lost, replaced or declined, 'reissue {number}' at a till moves that balance to a new "
            "one."
        )


def _next_step(case: DoubleSpendCase, action: CaseAction, balance_minor: int, money: _Money) -> str:
    number = wristband_number(case.card)
    if action is CaseAction.UNBLOCK and case.is_replaced:
        return "The chosen replacement wristband can pay again. The others stay blocked."
    if action is CaseAction.UNBLOCK and case.is_blocked:
        return advise("Another case still blocks the wristband", ShowCase(number).phrase(": see '{}'.", "."))
    if action is CaseAction.UNBLOCK:
        return f"The guest's wristband can pay again once the readers have synced. Balance: {money(balance_minor)}."
    if balance_minor > 0:
        control = replace_at_till(number)
        return advise(
            "The wristband is now blocked. At a till, ", control, f" moves its {money(balance_minor)} to a new one."
        )
    overdraft = f" It is overdrawn by {money(-balance_minor)}, which is the venue's loss." if balance_minor else ""
    if case.is_replaced:
        return f"The old wristband stays blocked.{overdraft}"
    return f"The wristband is now blocked, and has no money left.{overdraft}"


def _money_format(document: Fields) -> _Money:
    return money_format(document["currency"] and Currency(document["currency"], document["exponent"]))


def _risk(case: Fields) -> Risk:
    return Risk(case["at_risk_minor"], case["lost_minor"])


def _status(case: Fields) -> str:
    if case["is_deferred"]:
        return "deferred"
    return str(case["resolution"] or "open").replace("_", " ")


def _first_tap(branch: Fields) -> str:
    tap = branch["taps"][0]
    return f"{tap['device']}, {_time(tap['time_ms'], '%a %H:%M')}"


def _amount(tap: Fields, money: _Money) -> str:
    if tap["operation"] == "none":
        return "no further signed tap"
    amount = f"{describe_operation(tap)} {money(tap['amount_minor'])}"
    if tap.get("moved_to"):
        return f"{amount} to {tap['moved_to']}"
    return amount if tap.get("is_valid", True) else f"{amount} ({_invalid_note(tap)})"


def _invalid_note(tap: Fields) -> str:
    return "accepted by a manager" if tap.get("is_accepted") else "not valid"


def _time(time_ms: int | None, pattern: str) -> str:
    return "unknown time" if time_ms is None else format_time(time_ms, pattern, zone=None)


def describe_operation(tap: Fields) -> str:
    if tap.get("is_top_up_correction") and not tap["is_top_up_void"]:
        return _("top-up correction")
    if tap.get("is_allowance"):
        return _("crew allowance")
    if tap.get("is_credit"):
        return _("credit without receipt")
    return operation_label(Operation[tap["operation"].upper()], is_void=tap.get("is_top_up_void", False))
