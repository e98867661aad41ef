"""The text output of `tapmesh cases`, rendered from its JSON documents."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from itertools import zip_longest
from typing import Final, TypeAlias

from mesh.commands.cases_json import Fields, tap_fields
from mesh.commands.inspection import format_time
from mesh.core.currency import Currency
from mesh.entries.case_decision import CaseAction
from mesh.shell.office.cases import RecordedDecision, RecordedTopUpCredit
from mesh.views.wristbands.cases import DoubleSpendCase, branch_name
from mesh.views.wristbands.number import wristband_number
from mesh.views.wristbands.risk import Risk

_Money: TypeAlias = Callable[[int], str]
_BRANCHES_PER_ROW: Final = 3
_LATER_TAPS_SHOWN_MAX: Final = 10
_ID_DIGITS: Final = 16
_NOT_INFORMED: Final = "No device was reached, so this is based on the entries that the office already held."
_PAST_TENSE: Final = {"unblock": "Unblocked", "credit": "Credited", "write_off": "Written off"}


def list_lines(document: Fields, *, only_open: bool) -> Iterator[str]:
    cases, money = document["cases"], _money_format(document)
    if not cases:
        yield "No open case is known here." if only_open else "No double spend is known here."
        return
    rows = [
        (case["id"], _status(case), *map(money, _risk(case)), "; ".join(map(_first_tap, case["branches"])))
        for case in cases
    ]
    yield from _table([("CASE", "STATUS", "AT RISK", "LOST", "SPENT AT"), *rows])
    total = Risk(*map(sum, zip(*map(_risk, cases), strict=True)))
    open_count = sum(case["resolution"] is None for case in cases)
    yield f"{open_count} open. In total: {total.describe(money)}. For details: tapmesh cases show CASE"


def show_lines(document: Fields) -> Iterator[str]:
    money = _money_format(document)
    for index, case in enumerate(document["cases"]):
        if index:
            yield ""
        yield f"Case {case['id']}: {_status(case)}, {_risk(case).describe(money)}"
        state = "was replaced" if case["is_replaced"] else "is blocked" if case["is_blocked"] else "can pay again"
        credited = f", after a credit of {money(case['credited_minor'])}" if case["credited_minor"] else ""
        yield f"Wristband {case['wristband']} {state}. Its account has {money(case['balance_minor'])}{credited}."
        for start in range(0, len(case["branches"]), _BRANCHES_PER_ROW):
            yield ""
            yield from _branch_table(case["branches"][start : start + _BRANCHES_PER_ROW], money)
        yield ""
        yield from _status_lines(case)


def search_lines(document: Fields) -> Iterator[str]:
    top_ups, history, money = document["top_ups"], document["history"], _money_format(document)
    if top_ups:
        rows = [
            (
                *(top_up["wristband"], _time(top_up["time_ms"], "%Y-%m-%d %H:%M:%S"), top_up["till"]),
                money(top_up["amount_minor"]) + ("" if top_up["is_valid"] else " (not valid)"),
                money(top_up["balance_minor"]),
            )
            for top_up in top_ups
        ]
        yield from _table([("WRISTBAND", "TIME", "TILL", "TOP-UP", "BALANCE NOW"), *rows])
        yield ""
    if history is not None:
        yield from history_lines(history)
    elif not top_ups:
        yield "No matching top-up is known here. Widen the search, or wait until the till has synced."
    else:
        if document["has_more"]:
            yield "More top-ups match. Narrow the search with --till, --amount or --at, or raise --limit."
        yield "Ask the guest what they bought, and compare: tapmesh cases find WRISTBAND"


def history_lines(history: Fields) -> Iterator[str]:
    money, number = _money_format(history), history["wristband"]
    yield f"Wristband {number} has {money(history['balance_minor'])} in its account."
    for key, credit in (("reimbursed_minor", "reimbursements"), ("credited_top_ups_minor", "missing top-ups")):
        if history[key]:
            yield f"That includes {money(history[key])} credited for {credit}."
    rows = [(tap["name"], *_describe(tap, money), "disputed" if tap["is_disputed"] else "") for tap in history["taps"]]
    yield ""
    yield from _table([("TAP", "TIME", "BAR", "AMOUNT", "BALANCE WRITTEN", ""), *rows])
    yield ""
    if history["cases"]:
        yield f"Cases: {', '.join(history['cases'])}. For details: tapmesh cases show {number}"
    yield "To credit purchases that were not the guest's, or a missing top-up, run at the office:"
    yield f"  tapmesh cases resolve {number} credit --from TAP"
    yield f"  tapmesh cases credit-top-up {number} AMOUNT --till NAME"


def _describe(tap: Fields, money: _Money) -> tuple[str, str, str, str]:
    if tap["operation"] == "none":
        return "", "", "entry missing", ""
    balance = "" if tap["balance_minor"] is None else money(tap["balance_minor"])
    return _time(tap["time_ms"], "%Y-%m-%d %H:%M:%S"), tap["device"], _amount(tap, money), balance


def _branch_table(branches: Sequence[Fields], money: _Money) -> Iterator[str]:
    firsts = [branch["taps"][0] for branch in branches]
    later = [_later_taps(branch["taps"][1:], money) for branch in branches]
    yield from _table(
        [
            ("branch", *(branch["name"] for branch in branches)),
            *_tap_rows(firsts, money),
            *(("" if row else "then", *taps) for row, taps in enumerate(zip_longest(*later, fillvalue=""))),
            ("net spent", *(money(branch["spent_minor"]) for branch in branches)),
            ("last balance", *(_last_balance(branch, money) for branch in branches)),
        ]
    )


def _tap_rows(taps: Sequence[Fields], money: _Money) -> list[tuple[str, ...]]:
    return [
        ("bar", *(tap["device"] for tap in taps)),
        ("time", *(_time(tap["time_ms"], "%Y-%m-%d %H:%M:%S") for tap in taps)),
        ("tap", *(_amount(tap, money) for tap in taps)),
        ("signed entry", *((tap["entry"] or "not stored here")[:_ID_DIGITS] for tap in taps)),
    ]


def _later_taps(taps: Sequence[Fields], money: _Money) -> list[str]:
    shown = [f"{_time(tap['time_ms'], '%H:%M')} {tap['device']}, {_amount(tap, money)}" for tap in taps]
    hidden = len(shown) - _LATER_TAPS_SHOWN_MAX
    return [*shown[:_LATER_TAPS_SHOWN_MAX], f"and {hidden} more"] if hidden > 0 else shown


def _last_balance(branch: Fields, money: _Money) -> str:
    balance_minor = branch["taps"][-1]["balance_minor"]
    return "unknown" if balance_minor is None else money(balance_minor)


def _status_lines(case: Fields) -> Iterator[str]:
    if (decision := case["decision"]) is not None:
        kept = f", keeping branch {decision['kept']}" if decision["kept"] else ""
        within = f" with case {decision['case']}" if decision["case"] != case["id"] else ""
        when = _time(decision["time_ms"], "%Y-%m-%d %H:%M")
        yield f"{_PAST_TENSE[decision['action']]}{within} by {decision['manager']} at {when}{kept}."
    if case["is_voided"]:
        yield "No disputed tap is valid, so the account does not pay for any and needs no credit."
    if case["resolution"] == "reimbursed":
        yield "A till has reimbursed the guest."
    elif case["resolution"] is None:
        if decision is not None:
            yield "That decision does not cover all of these taps, so the case is open again."
        yield from _after_reissue_lines(case) if case["is_use_after_reissue"] else _clone_lines(case)


def _clone_lines(case: Fields) -> Iterator[str]:
    yield "Ask the guest which branch is theirs. Then, at the office, run one of:"
    for action in ("unblock --keep BRANCH", "credit --keep BRANCH", "write-off"):
        yield f"  tapmesh cases resolve {case['id']} {action}"
    yield f"If only part of a branch is the guest's, see: tapmesh cases history {case['wristband']}"


def _after_reissue_lines(case: Fields) -> Iterator[str]:
    yield "The old wristband was also used at a device that did not know of the reissue. The replacement still works."
    if case["at_risk_minor"]:
        yield f"To credit purchases that were not the guest's, see: tapmesh cases history {case['wristband']}"
    yield f"To close the case without a credit, run at the office: tapmesh cases resolve {case['id']} write-off"


def proof_lines(proof: Fields) -> Iterator[str]:
    taps = proof["taps"]
    yield f"Valid: one record of wristband {proof['wristband']} was spent {len(taps)} times (case {proof['id']})."
    for start in range(0, len(taps), _BRANCHES_PER_ROW):
        row = taps[start : start + _BRANCHES_PER_ROW]
        yield ""
        yield from _table([("branch", *(tap["branch"] for tap in row)), *_tap_rows(row, str)])
    yield ""
    yield "Amounts are in the currency's minor unit, such as cents. Times are by each reader's own clock."
    yield "A proof shows what was signed. It does not show later aborts, revocations or decisions."


def decision_lines(recorded: RecordedDecision, *, is_informed: bool) -> Iterator[str]:
    """Describe a decision and its effect. `is_informed` is True if the office synced before deciding."""
    before, case, draft, money = recorded.before, recorded.after, recorded.draft, recorded.currency.format
    if not is_informed:
        yield _NOT_INFORMED
    action, kept = draft.decision.action, branch_name(draft.decision.kept)
    if not draft.is_new:
        yield "This decision was already in effect, so nothing changed."
    keeping = "" if action is CaseAction.WRITE_OFF else f", keeping branch {kept}"
    yield f"{_PAST_TENSE[action.name.lower()]} case {case.id}{keeping}."
    taps = (tap for branch in case.branches for tap in branch.taps if tap.transaction.is_posted)
    disputed = [tap for tap in taps if tap.transaction.written in draft.decision.disputed]
    if disputed and action is not CaseAction.WRITE_OFF:
        yield "Not the guest's:"
        yield from (f"  {line}" for line in _later_taps([tap_fields(tap, case.account) for tap in disputed], money))
    change = (
        f" (before: {money(before.credited_minor)})" if before.credited_minor not in {0, case.credited_minor} else ""
    )
    yield f"The venue's credit for it is {money(case.credited_minor)} in all{change}."
    if draft.above_cap_minor:
        yield (
            f"A further {money(draft.above_cap_minor)} is above the cap. To credit it, raise 'tapmesh venue limits "
            "--copy-cap' and repeat this command."
        )
    yield _next_step(case, action, money)
    yield from _outdated_lines(recorded.outdated_devices)


def top_up_credit_lines(recorded: RecordedTopUpCredit, *, is_informed: bool) -> Iterator[str]:
    money, number, account = recorded.currency.format, wristband_number(recorded.card), recorded.account
    if not is_informed:
        yield _NOT_INFORMED
    if not recorded.is_new:
        yield "This credit was already in effect, so nothing changed. For several top-ups of one amount, use --count."
    credited_minor = sum(credit.amount_minor for credit in account.borne if credit.is_top_up)
    yield f"Wristband {number} is credited {money(credited_minor)} in all for missing top-ups."
    yield f"Its account has {money(account.balance_minor)}. If {recorded.till}'s entry arrives, it replaces the credit."
    if recorded.posted and credited_minor:
        yield (
            f"WARNING: the account already has {recorded.posted} of these top-ups. If the guest made no further one, "
            "repeat this command with --count 0."
        )
    if account.balance_minor > 0:
        yield f"If the wristband is lost, replaced or declined, 'reissue {number}' at a till moves that balance."
    yield from _outdated_lines(recorded.outdated_devices)


def _outdated_lines(devices: Sequence[str]) -> Iterator[str]:
    if devices:
        yield f"WARNING: these devices may ignore decisions until they are updated: {', '.join(devices)}"


def _next_step(case: DoubleSpendCase, action: CaseAction, money: _Money) -> str:
    number, balance_minor = wristband_number(case.card), case.account.balance_minor
    if action is CaseAction.UNBLOCK and case.is_replaced:
        return "The new wristband of that reissue can pay again. The others stay blocked."
    if action is CaseAction.UNBLOCK and case.is_blocked:
        return f"Another case still blocks the wristband: see 'tapmesh cases show {number}'."
    if action is CaseAction.UNBLOCK:
        return f"That copy can pay again at each reader that has the decision. Its account has {money(balance_minor)}."
    if balance_minor > 0:
        return f"The wristband stays blocked. At a till, 'reissue {number}' moves its {money(balance_minor)}."
    overdraft = f" The venue bears its overdraft of {money(-balance_minor)}." if balance_minor else ""
    return f"The wristband stays blocked, and has no money left.{overdraft}"


def _money_format(document: Fields) -> _Money:
    """Format amounts in the venue's currency, or in minor units while that is unknown."""
    return str if document["currency"] is None else Currency(document["currency"], document["exponent"]).format


def _risk(case: Fields) -> Risk:
    return Risk(case["at_risk_minor"], case["lost_minor"])


def _status(case: Fields) -> str:
    return str(case["resolution"] or "open").replace("_", " ")


def _first_tap(branch: Fields) -> str:
    tap = branch["taps"][0]
    return f"{tap['device']}, {_time(tap['time_ms'], '%a %H:%M')}"


def _amount(tap: Fields, money: _Money) -> str:
    if tap["operation"] == "none":
        return "none after this entry"
    amount = f"{tap['operation'].replace('_', '-')} {money(tap['amount_minor'])}"
    if tap.get("moved_to"):
        return f"{amount} to {tap['moved_to']}"
    return amount if tap.get("is_valid", True) else f"{amount} (not valid)"


def _time(time_ms: int | None, pattern: str) -> str:
    return "unknown time" if time_ms is None else format_time(time_ms, pattern, zone=None)


def _table(rows: Sequence[Sequence[str]]) -> Iterator[str]:
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    for row in rows:
        yield "   ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)).rstrip()
