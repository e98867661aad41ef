"""Draft a manager's decision about a case, and refuse one that would be useless or could pay twice.

These checks run only at the office, on what it knows. Convergence does not depend on them
(spec/cases.md, "Checks at the office").
"""

from collections.abc import Sequence
from dataclasses import dataclass

from mesh.limits import AMOUNT_MINOR_MAX, DECISION_TAPS_MAX, ENTRY_SEQ_MAX
from mesh.payments.entries.case_decision import DEFERRED, CaseAction, CaseDecision
from mesh.payments.entries.rules import RULES_ACCOUNTS, RULES_DECISIONS
from mesh.payments.entries.transaction import BLANK, MOVED_AWAY, Transaction
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.remedies import ChangeLimits, Refusal, Remedy, UseNewestRules, option
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.wristbands.account import WristbandAccount
from mesh.payments.views.wristbands.adjustments import forgive_disputed
from mesh.payments.views.wristbands.cases import (
    Branch,
    CaseSource,
    DoubleSpendCase,
    branch_choices,
    read_tap,
)
from mesh.payments.views.wristbands.decisions import other_branches, rejected_records
from mesh.payments.views.wristbands.disputes import disputable_taps
from mesh.payments.views.wristbands.payouts import paid_out_minor
from mesh.payments.views.wristbands.reimbursements import cap_left_minor, gross_debit, net_debit, preview_decision
from mesh.payments.views.wristbands.replacements import assess_replaced
from mesh.values import replace


class CannotResolve(Refusal):
    """The decision was refused, and nothing was signed."""

    def __init__(self, *reason: str | Remedy) -> None:
        super().__init__(*reason, ". Nothing was changed")


@dataclass(frozen=True, slots=True)
class DecisionDraft:
    decision: CaseDecision
    is_new: bool
    """False if the same decision is already in effect."""
    above_cap_minor: int
    """The spending of the other branches that the cap leaves uncredited."""
    account: WristbandAccount
    """The wristband's account once the decision is in effect."""


def require_decision_rules(config: VenueConfig, needed: int = RULES_DECISIONS) -> None:
    if not rules_of(config.rules).includes(needed):
        raise CannotResolve(
            f"this event uses version {config.rules} of the accounting rules, and such decisions need version "
            f"{needed}. Update every reader, gateway and settlement service, then ",
            UseNewestRules(),
        )


def draft_decision(
    source: CaseSource,
    case: DoubleSpendCase,
    action: CaseAction,
    kept: Branch | None,
    config: VenueConfig,
    disputed: frozenset[bytes] | None = None,
) -> DecisionDraft:
    """Return the decision to sign, or raise :class:`CannotResolve`.

    `kept` is the guest's branch. `disputed` names the taps that were someone else's, if a branch has the guest's too.
    """
    require_decision_rules(config, RULES_DECISIONS if disputed is None else RULES_ACCOUNTS)
    case = replace(case, account=replace(case.account, rules=config.rules))
    previous = _previous_decision(case)
    has_paid = previous is not None and _has_paid_since(source, case, previous)
    if action is CaseAction.WRITE_OFF:
        decision = _write_off(case, previous, config, has_paid=has_paid)
    elif kept is None:
        raise CannotResolve("choose the guest's own branch", option(" with --keep"), ": ", branch_choices(case))
    elif action is CaseAction.CREDIT and kept.is_reissue and case.is_double_reissue:
        raise CannotResolve(
            "this wristband was replaced twice, and a credit would leave the replacements blocked. Unblock one"
        )
    else:
        decision = _credit(case, action, kept, previous, config, disputed)
        disputes_all_late_use = action is CaseAction.CREDIT and kept.is_reissue and disputed is None
        if disputes_all_late_use:
            decision = _dispute_late_gaps(source, case, decision)
    above_cap_minor = _above_cap_minor(case, decision)
    if action is CaseAction.UNBLOCK and kept is not None:
        _check_unblock(source, case, kept, decision, above_cap_minor, config)
    if previous is not None and action is not CaseAction.WRITE_OFF:
        _check_superseding(case, previous, decision, has_paid=has_paid)
    return _make_draft(case, decision, above_cap_minor)


def draft_closure(case: DoubleSpendCase, config: VenueConfig, *, is_deferred: bool) -> DecisionDraft:
    """Return a write-off that credits nothing further, and keeps what a manager or a till has credited."""
    require_decision_rules(config)
    decision = _write_off(case, _previous_decision(case), config, has_paid=True)
    if not decision.kept and (kept := case.guest_branch) is not None:
        decision = replace(decision, kept=kept.first_record, seen=decision.seen.difference(kept.records))
    copies = [branch for branch in case.branches if not branch.is_reissue]
    if decision.kept and all(branch.first_record != decision.kept for branch in copies):
        # The manager knew no tap of the guest's copy, so a branch that has arrived since is taken for that one.
        arrived = (branch.records for branch in copies if case.account.disputed.isdisjoint(branch.records))
        decision = replace(decision, own=decision.own.union(*arrived))
    seen = decision.seen | {DEFERRED} if is_deferred else decision.seen - {DEFERRED}
    amount_minor = min(decision.amount_minor, case.credited_minor)
    return _make_draft(case, replace(decision, seen=seen, amount_minor=amount_minor), above_cap_minor=0)


def _make_draft(case: DoubleSpendCase, decision: CaseDecision, above_cap_minor: int) -> DecisionDraft:
    if len(decision.seen) > DECISION_TAPS_MAX or decision.number > ENTRY_SEQ_MAX:
        raise CannotResolve(f"case {case.id} has too many taps or decisions for a further decision")
    previous = _previous_decision(case)
    is_new = previous is None or replace(previous, number=decision.number) != decision
    return DecisionDraft(decision, is_new, above_cap_minor, preview_decision(case.account, decision))


def _dispute_late_gaps(source: CaseSource, case: DoubleSpendCase, decision: CaseDecision) -> CaseDecision:
    """Add the posted gaps that may be a finder's. One that no tap has read is on no branch."""
    undecided = forgive_disputed(replace(case.account, disputed=frozenset()), disputes_all_gaps=False)
    replaced = assess_replaced(source.wristband_source().cards, case.card, undecided)
    if replaced is None:
        return decision
    gaps = {purchase.record for purchase in replaced.purchases if purchase.tap is None and purchase.is_in_doubt}
    if not gaps:
        return decision
    # The amount is an upper bound, which must hold if the gaps' entries arrive.
    bound_minor = max(0, cap_left_minor(case.account, decision.consumed, decision.cap_minor))
    return replace(decision, seen=decision.seen | gaps, amount_minor=bound_minor)


def _previous_decision(case: DoubleSpendCase) -> CaseDecision | None:
    decisions = (signed.body for signed in case.account.decisions)
    return next((decision for decision in decisions if decision.consumed == case.conflict.consumed), None)


def _write_off(
    case: DoubleSpendCase, previous: CaseDecision | None, config: VenueConfig, *, has_paid: bool
) -> CaseDecision:
    """Close the case without a credit. An earlier credit stays if the guest has used it."""
    write_off = CaseDecision(
        card=case.card,
        consumed=case.conflict.consumed,
        number=1 if previous is None else previous.number + 1,
        action=CaseAction.WRITE_OFF,
        kept=b"",
        revived_taps=0,
        amount_minor=0,
        cap_minor=_cap_minor(config),
        seen=frozenset(tap.written for tap in other_branches(case.account, case.conflict, kept=b"")),
    )
    if previous is None:
        return write_off
    is_credit_used = has_paid or (_has_left_account(case) and _overdraws(case, write_off))
    if not is_credit_used:
        return write_off
    # Repeating the earlier decision's branch and amount keeps its credit. Late taps may now start that branch.
    kept = next((branch.first_record for branch in case.branches if previous.kept in branch.records), previous.kept)
    seen = frozenset(tap.written for tap in other_branches(case.account, case.conflict, kept))
    return replace(
        previous, number=write_off.number, action=CaseAction.WRITE_OFF, kept=kept, seen=seen, own=previous.own & seen
    )


def _credit(
    case: DoubleSpendCase,
    action: CaseAction,
    kept: Branch,
    previous: CaseDecision | None,
    config: VenueConfig,
    named: frozenset[bytes] | None,
) -> CaseDecision:
    """Credit the other branches' spending. Unblocking does so too, because the kept copy still shows that money."""
    others = other_branches(case.account, case.conflict, kept.first_record)
    beyond = _named_beyond_branches(case, previous, named or frozenset())
    others += [tap for tap in case.account.counted if tap.written in beyond]
    own = _own_taps(case, kept, others, named) if rules_of(config.rules).disputes_single_taps else frozenset()
    disputed = [tap for tap in others if tap.operation != MOVED_AWAY and tap.written not in own]
    left_of_cap_minor = cap_left_minor(case.account, case.conflict.consumed, _cap_minor(config))
    return CaseDecision(
        card=case.card,
        consumed=case.conflict.consumed,
        number=1 if previous is None else previous.number + 1,
        action=action,
        kept=kept.first_record,
        revived_taps=_length_when_unblocked(action, kept, previous),
        amount_minor=max(0, min(_credit_bound_minor(disputed, config), left_of_cap_minor)),
        cap_minor=_cap_minor(config),
        seen=beyond.union(tap.written for tap in others),
        own=own,
    )


def _named_beyond_branches(
    case: DoubleSpendCase, previous: CaseDecision | None, named: frozenset[bytes]
) -> frozenset[bytes]:
    """Return the disputed taps and gaps that are on no branch, unless they belong to another case."""
    in_other_cases = case.account.disputed.difference(previous.seen if previous else ())
    return named.difference(in_other_cases, *(branch.records for branch in case.branches))


def _credit_bound_minor(disputed: Sequence[Transaction], config: VenueConfig) -> int:
    """Return the most that the disputed taps can come to. The credit itself is never more than their net debit."""
    if not rules_of(config.rules).disputes_single_taps:
        return net_debit(disputed)
    if all(tap.is_posted for tap in disputed):
        return gross_debit(disputed)  # A top-up among them may become invalid.
    return AMOUNT_MINOR_MAX  # A missing debit may arrive.


def _length_when_unblocked(action: CaseAction, kept: Branch, previous: CaseDecision | None) -> int:
    """Return the number of taps that the kept branch had at its first unblock, or 0 if there is none."""
    if previous is not None and previous.kept == kept.first_record and previous.revived_taps:
        return previous.revived_taps
    return len(kept.taps) if action is CaseAction.UNBLOCK else 0


def _own_taps(
    case: DoubleSpendCase, kept: Branch, others: Sequence[Transaction], named: frozenset[bytes] | None
) -> frozenset[bytes]:
    """Return the guest's taps on the other branches. By default, these are a lost wristband's top-ups."""
    if named is not None:
        return frozenset(tap.written for tap in others) - named
    if not kept.is_reissue:
        return frozenset()
    disputable = disputable_taps(case.account, case.conflict.consumed, others)
    return frozenset(tap.written for tap in set(others) - set(disputable))


def _cap_minor(config: VenueConfig) -> int:
    return min(config.caps.copy_minor, AMOUNT_MINOR_MAX)


def _above_cap_minor(case: DoubleSpendCase, decision: CaseDecision) -> int:
    if decision.action is CaseAction.WRITE_OFF:
        return 0
    uncapped = replace(decision, amount_minor=AMOUNT_MINOR_MAX, cap_minor=AMOUNT_MINOR_MAX)
    return max(0, _credit_with(case, uncapped) - _credit_with(case, decision))


def _credit_with(case: DoubleSpendCase, decision: CaseDecision) -> int:
    """Return the sum of the wristband's credits if the decision were in effect."""
    return sum(credit.amount_minor for credit in preview_decision(case.account, decision).borne)


def _check_unblock(
    source: CaseSource,
    case: DoubleSpendCase,
    kept: Branch,
    decision: CaseDecision,
    above_cap_minor: int,
    config: VenueConfig,
) -> None:
    if kept.is_reissue and case.is_double_reissue:
        return  # This unblocks the new wristband that the kept reissue wrote.
    if case.is_replaced:
        raise CannotResolve(
            "this wristband was replaced by a new one, so it cannot be unblocked. Credit it or write it off"
        )
    shows_spent_record = kept.first_record == case.conflict.consumed
    if shows_spent_record or decision.own:
        raise CannotResolve(
            "the balance on the guest's wristband has since been spent elsewhere, so it cannot be unblocked. Credit "
            "it, and replace it at a till"
        )
    others = [signed for signed in case.account.decisions if signed.body.consumed != case.conflict.consumed]
    if kept.first_record in rejected_records(replace(case.account, decisions=tuple(others))):
        raise CannotResolve("these taps belong to a copy that the decision on another case has rejected")
    if above_cap_minor:
        money = config.currency.format
        raise CannotResolve(
            f"the other copies spent {money(above_cap_minor)} more than the reimbursement cap of "
            f"{money(config.caps.copy_minor)}, so the wristband would show more than its real balance. ",
            ChangeLimits().phrase("Raise the cap with '{} --copy-cap'", "Raise the cap"),
            ", or credit the case and replace the wristband at a till",
        )
    if strays := find_unattributed_taps(source, case):
        place = source.genesis(strays[0].log).certificate.name
        raise CannotResolve(
            f"some taps of this wristband are missing, so a later tap at {place} could belong to any copy. Wait until "
            "they have synced, or credit the case and replace the wristband at a till"
        )


def find_unattributed_taps(source: CaseSource, case: DoubleSpendCase) -> list[Transaction]:
    """Find the taps after the double spend that directly follow a gap, which separates them from every branch."""

    def record_seq(tap: Transaction) -> int:
        record = read_tap(source, tap).record
        return 0 if record is None else record.seq

    written = {BLANK, case.conflict.consumed, *(tap.written for tap in case.account.history)}
    fork_seq = max(map(record_seq, case.conflict.facts))
    return [tap for tap in case.account.counted if tap.consumed not in written and record_seq(tap) > fork_seq]


def _check_superseding(
    case: DoubleSpendCase, previous: CaseDecision, decision: CaseDecision, *, has_paid: bool
) -> None:
    if decision.kept != previous.kept and has_paid:
        raise CannotResolve(
            "another copy was unblocked and has been used since. Keeping this one would pay the same money twice"
        )
    if (has_paid or _has_left_account(case)) and _overdraws(case, decision):
        raise CannotResolve("the earlier credit was larger, and the guest has already moved or spent it")


def _has_paid_since(source: CaseSource, case: DoubleSpendCase, previous: CaseDecision) -> bool:
    """Return True if `previous` unblocked a branch that has been used since. A reissue is used on its new wristband."""
    branch = next((branch for branch in case.branches if branch.first_record == previous.kept), None)
    if branch is None or not previous.revived_taps:
        return False
    if branch.is_reissue:
        record = branch.taps[0].record
        return record is None or any(tap.consumed == previous.kept for tap in source.account(record.card).counted)
    return len(branch.taps) > previous.revived_taps


def _has_left_account(case: DoubleSpendCase) -> bool:
    """Return True if the balance, with any credit, was reissued or paid out."""
    return case.is_replaced or paid_out_minor(case.account.payouts) > 0


def _overdraws(case: DoubleSpendCase, decision: CaseDecision) -> bool:
    """Return True if the decision would take more from the account than it has."""
    return preview_decision(case.account, decision).balance_minor < min(0, case.account.balance_minor)
