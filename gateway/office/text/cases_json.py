"""The JSON documents of `tapmesh cases` (docs/spec/cases.md). The text output is rendered from them too."""

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Any, Final

from gateway.office.text.charges import charge_fields, replacement_fields
from mesh.core.certificate import DeviceCertificate
from mesh.core.entry import Entry
from mesh.messages import _
from mesh.office.cases import RecordedDecision, RecordedTopUpCredit
from mesh.payments.entries.manager_adjustment import Reason
from mesh.payments.entries.transaction import Transaction
from mesh.payments.views.reports.top_up_search import TopUpMatches
from mesh.payments.views.wristbands.account import Basis, WristbandAccount
from mesh.payments.views.wristbands.allowance import is_allowance
from mesh.payments.views.wristbands.cases import (
    Branch,
    BranchTap,
    CaseSource,
    DoubleSpendCase,
    NoSuchCase,
    branch_name,
    case_id,
    cases_of,
    find_cases,
    match_cases,
    read_entry,
    select_wristband,
)
from mesh.payments.views.wristbands.evidence import DoubleSpendProof
from mesh.payments.views.wristbands.losses import settled_taps
from mesh.payments.views.wristbands.movement_text import describe_items, describe_movement
from mesh.payments.views.wristbands.movements import Activity, Movement, account_history
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.other_hands import list_taps
from mesh.payments.views.wristbands.payouts import SignedPayout, paid_out_minor
from mesh.payments.views.wristbands.questions import ask_about_block
from mesh.payments.views.wristbands.reimbursements import net_debit
from mesh.payments.views.wristbands.replacements import previous_wristbands, with_successors
from mesh.payments.views.wristbands.risk import SPENDING
from mesh.payments.views.wristbands.statement import AccountStatement, wristband_statement
from mesh.payments.views.wristbands.terms import balance_terms

type Fields = dict[str, Any]
_NO_ORDER: Final[Fields] = {"products": "", "is_top_up_correction": False}


def cases_document(source: CaseSource, cases: Iterable[DoubleSpendCase]) -> Fields:
    return {**_currency_fields(source), "cases": [_case_fields(source, case) for case in cases]}


def show_document(source: CaseSource, name: str) -> Fields:
    """Describe the cases that `name` selects. A replaced wristband may need a decision without a double spend."""
    try:
        card = select_wristband(source, name)
    except NoSuchCase:
        card = match_cases(name, find_cases(source))[0].card  # Its error says where to look for cases.
    cases, replacement = find_cases(source, [card]), replacement_fields(source, card)
    if not cases and replacement is None:  # Payout runs name the new wristband.
        previous = previous_wristbands(source.wristband_source().cards, card).values()
        replacement = next((replacement_fields(source, one.card) for _, one in previous if one.needs_decision), None)
    named = match_cases(name, cases) if cases or replacement is None else []
    if replacement:
        replacement["is_used_after_block"] = ask_about_block(source, bytes.fromhex(replacement["card"])) is not None
    return cases_document(source, named) | ({"replacement": replacement} if replacement else {})


def history_document(source: CaseSource, card: bytes) -> Fields:
    account, statement, movements = account_history(source, card)
    orders = {tap: _order_fields(movement, tap) for movement in movements for tap in movement.taps}
    return {
        **_currency_fields(source),
        **_account_fields(card, account),
        **_balance_fields(account, statement),
        "posted_terms": _posted_terms(account, movements),
        "reimbursed_minor": sum(credit.amount_minor for credit in account.borne if not credit.is_top_up),
        "cases": [case.id for case in cases_of(source, card)],
        "taps": [tap_fields(tap, account) | orders.get(tap.transaction, _NO_ORDER) for tap in list_taps(source, card)],
        "adjustments": [_adjustment_fields(one) for one in movements if isinstance(one.activity, Reason)],
        "payouts": [_payout_fields(source, payout) for payout in account.payouts],
    }


def _balance_fields(account: WristbandAccount, statement: AccountStatement) -> Fields:
    return {
        "balance_minor": statement.signed_minor,
        "posted_minor": account.balance_minor,
        "has_missing_taps": statement.has_gaps,
        "unconfirmed_minor": statement.unconfirmed_minor,
        "held_back_minor": statement.held_back_minor,
        "crew_allowance_minor": statement.crew_allowance_minor,
        "terms": {term.value: amount_minor for term, amount_minor in balance_terms(statement).items()},
    }


def _posted_terms(account: WristbandAccount, movements: Iterable[Movement]) -> dict[str, int]:
    """Split the posted balance by the type of movement, in the order in which each type first occurs."""
    sums = Counter[str]()
    for movement in movements:
        sums[movement.activity.name.lower()] += movement.delta_minor
    sums["bank_payout"] = -paid_out_minor(account.payouts)
    return {name: amount_minor for name, amount_minor in sums.items() if amount_minor}


def _read_balance(source: CaseSource, card: bytes) -> Fields:
    wristbands = source.wristband_source()
    return _balance_fields(wristbands.cards.account(card), wristband_statement(wristbands, card))


def _order_fields(movement: Movement, tap: Transaction) -> Fields:
    first = movement.taps[0]
    return {
        "products": describe_items(movement) if tap == first else _("Further payment for the same order"),
        "is_top_up_correction": movement.activity is Activity.TOP_UP_CORRECTION,
    }


def _adjustment_fields(movement: Movement) -> Fields:
    return {
        "reason": movement.activity.name.lower(),
        "description": describe_movement(movement),
        "time_ms": movement.time_ms,
        "device": movement.place,
        "amount_minor": movement.delta_minor,
        "note": movement.note,
    }


def _payout_fields(source: CaseSource, payout: SignedPayout) -> Fields:
    return {
        "id": payout.id.hex(),
        "run": payout.body.run.hex(),
        "claim": payout.body.claim.hex(),
        "method": payout.body.method.name.lower(),
        "amount_minor": payout.body.amount_minor,
        "state": payout.state.value,
        "manager": source.genesis(payout.log).certificate.name,
        "time_ms": payout.time_ms,
    }


def search_document(source: CaseSource, matches: TopUpMatches, history: Fields | None) -> Fields:
    top_ups = [
        {
            **_account_fields(match.card, source.account(match.card)),
            **_read_balance(source, match.card),
            "till": match.till,
            "time_ms": match.time_ms,
            "amount_minor": match.amount_minor,
            "corrected_minor": match.corrected_minor,
            "is_valid": match.is_valid,
            "is_allowance": match.is_allowance,
        }
        for match in matches.best
    ]
    return {**_currency_fields(source), "top_ups": top_ups, "has_more": matches.has_more, "history": history}


def top_up_credit_fields(recorded: RecordedTopUpCredit, reached: Sequence[str]) -> Fields:
    return {
        **_account_fields(recorded.card, recorded.account),
        "balance_minor": recorded.balance_minor,
        "till": recorded.till,
        "is_new": recorded.is_new,
        "reached": list(reached),
        "outdated_devices": list(recorded.outdated_devices),
    }


def _currency_fields(source: CaseSource) -> Fields:
    config = source.document()
    return {
        "currency": None if config is None else config.currency.code,
        "exponent": None if config is None else config.currency.exponent,
    }


def _account_fields(card: bytes, account: WristbandAccount) -> Fields:
    return {
        "wristband": wristband_number(card),
        "card": card.hex(),
        "credited_top_ups_minor": sum(credit.amount_minor for credit in account.borne if credit.is_top_up),
    }


def _case_fields(source: CaseSource, case: DoubleSpendCase) -> Fields:
    return {
        **_identity_fields(case.card, case.conflict.consumed),
        "at_risk_minor": case.risk.at_risk_minor,
        "lost_minor": case.risk.lost_minor,
        **_read_balance(source, case.card),
        "credited_minor": case.credited_minor,
        "is_blocked": case.is_blocked,
        "is_replaced": case.is_replaced,
        "is_clone": case.conflict.is_clone,
        "is_use_after_reissue": case.is_use_after_reissue,
        "resolution": None if case.resolution is None else case.resolution.value,
        "is_deferred": case.resolution is not None and case.is_deferred,
        "is_voided": case.conflict.basis is Basis.VOIDED,
        "decision": _decision_fields(source, case),
        "branches": [_branch_fields(source, case, branch) for branch in case.branches],
    }


def _identity_fields(card: bytes, consumed: bytes) -> Fields:
    return {
        "id": case_id(card, consumed),
        "wristband": wristband_number(card),
        "card": card.hex(),
        "consumed": consumed.hex(),
    }


def _decision_fields(source: CaseSource, case: DoubleSpendCase) -> Fields | None:
    if (signed := case.decision) is None:
        return None
    entry = read_entry(source, signed)
    return {
        "case": case_id(case.card, signed.body.consumed),
        "action": signed.body.action.name.lower(),
        "kept": branch_name(signed.body.kept) or None,
        "manager": source.genesis(signed.log).certificate.name,
        "time_ms": None if entry is None else entry.time_ms,
    }


def _branch_fields(source: CaseSource, case: DoubleSpendCase, branch: Branch) -> Fields:
    taps, replacement = [tap_fields(tap, case.account) for tap in branch.taps], None
    if (new := branch.taps[0].moved_to) is not None:
        accounts = [*map(source.account, with_successors(source.wristband_source().cards, [new], case.card))]
        spent_minor = net_debit(tap for one in accounts for tap in one.counted if tap.operation in SPENDING)
        replacement = {
            "used_minor": spent_minor + sum(paid_out_minor(one.payouts) for one in accounts),
            "balance_minor": sum(one.balance_minor for one in accounts),
        }
    return {"name": branch.name, "spent_minor": branch.spent_minor, "taps": taps, "replacement": replacement}


def tap_fields(tap: BranchTap, account: WristbandAccount) -> Fields:
    transaction = tap.transaction
    fields = _entry_fields(transaction, tap.genesis.certificate, tap.entry)
    is_accepted = any(
        signed.body.wristband_minor and settled_taps(signed.body, [transaction]) for signed in account.adjustments
    )
    return {
        "name": branch_name(transaction.written),
        **fields,
        **({"operation": "none", "amount_minor": 0} if transaction.is_stand_in else {}),
        "balance_minor": None if (record := tap.record) is None else record.balance,
        "moved_to": None if tap.moved_to is None else wristband_number(tap.moved_to),
        "is_valid": transaction.is_posted,
        **({"is_accepted": True} if is_accepted else {}),
        "is_top_up_void": tap.is_top_up_void,
        "is_credit": tap.is_credit,
        **({"is_allowance": True} if is_allowance(transaction) else {}),
        "is_disputed": transaction.written in account.disputed,
    }


def _entry_fields(transaction: Transaction, device: DeviceCertificate, entry: Entry | None) -> Fields:
    return {
        "device": device.name,
        "serial": str(device.serial),
        "time_ms": None if entry is None else entry.time_ms,
        "operation": transaction.named_operation.name.lower(),
        "amount_minor": transaction.amount_minor,
        "log": None if entry is None else entry.log_id.hex(),
        "seq": transaction.seq,
        "entry": None if entry is None else entry.id.hex(),
    }


def recorded_fields(recorded: RecordedDecision, reached: Sequence[str]) -> Fields:
    case, draft = recorded.after, recorded.draft
    return {
        **_identity_fields(case.card, case.conflict.consumed),
        "action": draft.decision.action.name.lower(),
        "kept": branch_name(draft.decision.kept) or None,
        "is_new": draft.is_new,
        "balance_minor": recorded.balances[1],
        "credited_minor": case.credited_minor,
        "above_cap_minor": draft.above_cap_minor,
        "charge": recorded.charge and charge_fields(recorded.charge),
        "is_blocked": case.is_blocked,
        "reached": list(reached),
        "outdated_devices": list(recorded.outdated_devices),
    }


def proof_fields(proof: DoubleSpendProof) -> Fields:
    taps = [
        {"branch": branch_name(signed.tap.fact.written), **_entry_fields(signed.tap.fact, signed.device, signed.entry)}
        for signed in sorted(proof.taps, key=lambda signed: signed.entry.time_ms)
    ]
    return {**_identity_fields(proof.card, proof.consumed), "taps": taps}
