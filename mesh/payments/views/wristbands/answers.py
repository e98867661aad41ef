"""Turn the answer to a :class:`Question` into a decision and a charge (spec/cases.md, "Standard outcomes")."""

from collections import Counter
from collections.abc import Container, Iterable
from contextlib import suppress
from dataclasses import dataclass

from mesh.core.kinds import Operation
from mesh.limits import AMOUNT_MINOR_MAX
from mesh.payments.entries.case_decision import CaseAction
from mesh.payments.entries.transaction import MOVED_AWAY, Transaction
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.wristbands.above_cap import above_cap_minor, unseen_minor
from mesh.payments.views.wristbands.account import Basis, WristbandAccount, index_by_record_read, walk_branch
from mesh.payments.views.wristbands.cases import Branch, CaseSource, DoubleSpendCase, build_case, select_branch
from mesh.payments.views.wristbands.charges import ChargeDraft, draft_transfers
from mesh.payments.views.wristbands.late_purchases import ancestry
from mesh.payments.views.wristbands.other_hands import choose_guest_branch, untapped_branch
from mesh.payments.views.wristbands.preview import preview_balance
from mesh.payments.views.wristbands.questions import Choice, Question, Topic, questions_of
from mesh.payments.views.wristbands.reimbursements import reimbursable_minor, reimbursed_minor
from mesh.payments.views.wristbands.reissues import latest_review
from mesh.payments.views.wristbands.replaced_account import ReplacedAccount
from mesh.payments.views.wristbands.replacements import assess_replaced, guests_cap_minor
from mesh.payments.views.wristbands.resolution import (
    CannotResolve,
    DecisionDraft,
    draft_closure,
    draft_decision,
    find_unattributed_taps,
)
from mesh.payments.views.wristbands.use_after_block import UseAfterBlock
from mesh.values import replace


@dataclass(frozen=True, slots=True)
class AnswerDraft:
    decision: DecisionDraft | None
    charge: ChargeDraft | None
    balances: dict[bytes, tuple[int, int]]
    """The balances of the wristband and its replacements, before and after."""

    @property
    def guest_minor(self) -> int:
        """What the guest gains; negative for a charge."""
        return sum(max(0, after) - max(0, before) for before, after in self.balances.values())


def draft_answer(source: CaseSource, question: Question, choice: str, config: VenueConfig) -> AnswerDraft:
    """Return what to sign for one of the question's options, or raise `CannotResolve`."""
    if choice not in question.options:
        raise CannotResolve(f"choose one of the answers for {question.id}: {', '.join(question.options)}")
    config = _with_cap_for(source, question, choice, config)
    if question.case is None:
        decision = None
    elif question.use is not None:
        decision = _decide_block(source, question.case, question.use, choice, config)
    elif question.topic is Topic.CLONE:
        decision = _decide_clone(source, question.case, choice, config)
    else:
        decision = _decide_replacement(source, question.case, choice, config)
    return _add_charge(source, question, choice, decision, config)


def _with_cap_for(source: CaseSource, question: Question, choice: str, config: VenueConfig) -> VenueConfig:
    """An answer that is only a presumption shares one cap with the guest's other wristbands."""
    cap_minor = config.caps.copy_minor
    if choice == Choice.ABOVE_CAP:
        cap_minor = AMOUNT_MINOR_MAX
    elif choice in {Choice.BY_TIME, Choice.REIMBURSE, Choice.DEFER} or question.topic is Topic.DOUBLE_REISSUE:
        cap_minor = guests_cap_minor(source.wristband_source().cards, question.card, cap_minor)
    return replace(config, stated=replace(config.stated, copy_cap_minor=cap_minor))


def unreimbursed_clones(source: CaseSource, only: Iterable[bytes] | None = None) -> dict[bytes, int]:
    """Return what each cloned wristband's guest would gain by a reimbursement that nobody has decided about."""
    return _reimbursable_clones(source, only, with_refused=False)


def refused_clones(source: CaseSource) -> dict[bytes, int]:
    """Return what each cloned wristband's guest would gain besides, had no manager refused a reimbursement."""
    gains_minor = Counter(_reimbursable_clones(source, None, with_refused=True))
    # A wristband's cases share one cap, so the refused ones cannot be assessed alone.
    return gains_minor - Counter(unreimbursed_clones(source, gains_minor))


def _reimbursable_clones(source: CaseSource, only: Iterable[bytes] | None, *, with_refused: bool) -> dict[bytes, int]:
    config = source.document()
    if config is None:
        return {}
    candidates = source.disputed_wristbands() if only is None else only
    cloned = (card for card in candidates if _has_copies(source.account(card)))
    gains_minor = {card: _reimbursable_minor(source, card, config, with_refused=with_refused) for card in cloned}
    return {card: minor for card, minor in gains_minor.items() if minor > 0}


def _has_copies(account: WristbandAccount) -> bool:
    return any(len(conflict.facts) - len(conflict.reissues) > 1 for conflict in account.conflicts)


def _reimbursable_minor(source: CaseSource, card: bytes, config: VenueConfig, *, with_refused: bool) -> int:
    standards = {Choice.REIMBURSE, Choice.GUEST} if with_refused else {Choice.REIMBURSE}
    clones = [question for question in questions_of(source, card) if question.standard in standards]
    if not clones:
        return 0
    config = _with_cap_for(source, clones[0], Choice.REIMBURSE, config)
    credit: DecisionDraft | None = None
    for listed in (question.case for question in clones if question.case is not None):
        # A credit may cover the cases within its branches, and uses up the cap.
        case = listed if credit is None else build_case(source, card, credit.account, listed.conflict)
        if case.resolution is None or case.is_deferred or (with_refused and case.is_refused):
            with suppress(CannotResolve):
                credit = _decide_clone(source, case, Choice.REIMBURSE, config)
    if credit is None:
        return 0
    return gain_minor(source, clones[0], _add_charge(source, clones[0], Choice.REIMBURSE, credit, config), config)


def gain_minor(source: CaseSource, question: Question, reimbursement: AnswerDraft, config: VenueConfig) -> int:
    """Return what a reimbursement gives the guest, apart from the charge that is due either way."""
    config = _with_cap_for(source, question, Choice.DEFER, config)
    return reimbursement.guest_minor - _add_charge(source, question, Choice.DEFER, None, config).guest_minor


def _decide_block(
    source: CaseSource, case: DoubleSpendCase, use: UseAfterBlock, choice: str, config: VenueConfig
) -> DecisionDraft:
    """Credit the finder's taps, and list the rest as the guest's. Earlier decisions about single taps stay."""
    named = case.account.disputed.intersection(tap.written for tap in use.taps)
    if choice != Choice.GUEST:
        named |= {tap.written for tap in use.taps} - use.decided - source.doubts(case.card).owners
    selection = choose_guest_branch(source, case, use.taps[0], named)
    return draft_decision(source, case, CaseAction.CREDIT, selection.kept, config, selection.disputed)


def _decide_clone(source: CaseSource, case: DoubleSpendCase, choice: str, config: VenueConfig) -> DecisionDraft:
    if choice == Choice.GUEST and case.resolution is not None and not case.is_deferred:
        return draft_decision(source, case, CaseAction.WRITE_OFF, None, config)  # Withdraws the earlier credit.
    if choice in {Choice.DEFER, Choice.GUEST}:
        return draft_closure(case, config, is_deferred=choice == Choice.DEFER)
    if choice == Choice.REIMBURSE:
        return _reimburse_purchases(source, case, config)
    kept = select_branch(choice, case)
    with suppress(CannotResolve):  # If the guest's copy cannot pay again, a till moves the credit to a new one.
        return draft_decision(source, case, CaseAction.UNBLOCK, kept, config)
    return draft_decision(source, case, CaseAction.CREDIT, kept, config)


def _reimburse_purchases(source: CaseSource, case: DoubleSpendCase, config: VenueConfig) -> DecisionDraft:
    """Unless the guest's branch is known, take it to be the one with the history that spent least."""
    if case.guest_branch is None and case.conflict.basis is not Basis.TAPS:
        return draft_closure(case, config, is_deferred=False)  # The double spend has dissolved.
    left_out = _known_own_taps(case.account)
    replaced = assess_replaced(source.wristband_source().cards, case.card, case.account)
    late = () if replaced is None else replaced.purchases
    finders = case.account.disputed.union(purchase.record for purchase in late if not purchase.is_own)

    def bought_minor(branch: Branch) -> int:
        taps = [tap.transaction for tap in branch.taps if tap.transaction.written not in left_out]
        histories = _possible_histories(case.account, branch, finders)
        return min(
            reimbursable_minor(case.account, [tap for tap in taps if tap.written in own])
            + _gap_debits_minor(case.account, own.intersection(branch.records))
            for own in histories
        )

    records = frozenset(record for branch in case.branches for record in branch.records)
    strays = find_unattributed_taps(source, case) if case.guest_branch is None else []
    records |= _debits_from(case.account, strays)  # They may continue any branch, so the cheapest history lacks them.
    # A torn credit is committed after the replacement, but is no finder's. Even if nobody has read it, it may have been
    # on the guest's chip while a clone made the other taps, so it is a history like any other.
    left_out |= {credit.written for credit in case.conflict.late_credits} - case.account.disputed
    copies = [branch for branch in case.branches if not branch.is_reissue]
    kept = case.guest_branch or min(copies, key=lambda branch: (_may_be_torn(branch), bought_minor(branch)))
    if case.guest_branch is None and (found := _finders_taps_on(source, case, kept, replaced) - left_out):
        # A decision credits nothing on the kept branch, so the finder's taps would use up the clone's reimbursement.
        left_out |= set(kept.records) - found
        kept = untapped_branch(source, case.account, case.conflict.facts[0])
    with suppress(CannotResolve):
        credit = draft_decision(source, case, CaseAction.CREDIT, kept, config, records - left_out)
        # No cap applies to a disputed gap, so these are disputed only if it has room for them.
        gaps = {tap.consumed for tap in strays} - left_out
        if 0 < _gap_debits_minor(case.account, gaps) <= config.caps.copy_minor - reimbursed_minor(credit.account):
            credit = draft_decision(source, case, CaseAction.CREDIT, kept, config, (records | gaps) - left_out)
        if credit.account.balance_minor >= case.account.balance_minor:
            return credit
    return draft_closure(case, config, is_deferred=False)  # An earlier credit is larger.


def _debits_from(account: WristbandAccount, firsts: Iterable[Transaction]) -> set[bytes]:
    """Return the records of the spending among these taps and their descendants."""
    children = index_by_record_read(account.history)
    taps = (tap for first in firsts for tap in walk_branch(first, children))
    return {tap.written for tap in taps if tap.delta_minor < 0 and tap.operation != MOVED_AWAY}


def _gap_debits_minor(account: WristbandAccount, records: Container[bytes]) -> int:
    """Sum what the gaps that end at these records were posted as having spent."""
    bodies = (signed.body for signed in account.adjustments if signed.body.gap is not None)
    return sum(max(0, -body.wristband_minor) for body in bodies if body.subject in records)


def _finders_taps_on(
    source: CaseSource, case: DoubleSpendCase, branch: Branch, replaced: ReplacedAccount | None
) -> frozenset[bytes]:
    """Return those that have no case of their own, because the replacement continued another copy's history."""
    if any(tap.transaction.operation == MOVED_AWAY for tap in branch.taps):
        return frozenset()
    return _finders_taps(source, case, replaced).intersection(branch.records) - case.account.disputed


def _may_be_torn(branch: Branch) -> bool:
    """A till commits an interrupted replacement. If no tap follows it, it may never have been on a chip."""
    return [tap.transaction.operation for tap in branch.taps] == [Operation.REISSUE]


def _possible_histories(account: WristbandAccount, branch: Branch, finders: frozenset[bytes]) -> list[set[bytes]]:
    """Return the records that the guest may have written. A branch can fork again, or continue in a finder's hands."""
    writers = {tap.written: tap for tap in account.history}
    continued = index_by_record_read(tap for tap in account.history if tap.written not in finders)
    ends = set(branch.records) - finders - continued.keys()
    return [ancestry(end, writers) for end in ends] or [set(branch.records)]


def _decide_replacement(
    source: CaseSource, case: DoubleSpendCase, choice: str, config: VenueConfig
) -> DecisionDraft | None:
    """Return None if a charge alone resolves the case."""
    cards = source.wristband_source().cards
    replaced = assess_replaced(cards, case.card)
    if case.is_double_reissue:
        disputed = _finders_taps(source, case, replaced) | {reissue.written for reissue in case.conflict.reissues}
        return draft_decision(source, case, CaseAction.UNBLOCK, select_branch(choice, case), config, disputed)
    reissue = next(branch for branch in case.branches if branch.is_reissue)
    if choice == Choice.FINDER and (replaced is None or replaced.netted_minor or _known_own_taps(case.account)):
        return draft_decision(source, case, CaseAction.CREDIT, reissue, config)
    if replaced is None or (choice == Choice.GUEST and case.credited_minor):
        return draft_decision(source, case, CaseAction.WRITE_OFF, None, config)
    # Without a credit, a finder's purchases come out of a late top-up, or out of another case's reimbursement.
    may_cost_guest = replaced.undecided_netted_minor > 0 or len(case.account.conflicts) > 1
    if choice == Choice.BY_TIME and may_cost_guest and (disputed := _finders_taps(source, case, replaced)):
        return draft_decision(source, case, CaseAction.CREDIT, reissue, config, disputed)
    if replaced.rejected and case.resolution is None:
        return draft_closure(case, config, is_deferred=False)
    return None


def _finders_taps(source: CaseSource, case: DoubleSpendCase, replaced: ReplacedAccount | None) -> frozenset[bytes]:
    """Return the taps after the replacement, with top-ups: what those paid for has cost the guest nothing."""
    if replaced is None:
        return case.account.disputed
    taps = (tap for branch in case.branches if not branch.is_reissue for tap in branch.taps)
    later = (tap.transaction for tap in taps if (tap.time_ms or 0) >= replaced.replaced_ms)
    records = {tap.written for tap in later if not tap.voided} - replaced.deducted  # A void follows its sale.
    doubts = source.doubts(case.card)
    records = (records - doubts.owners_top_ups) | {tap.written for tap in doubts.misdated}
    return case.account.disputed | (records - _known_own_taps(case.account) - replaced.accepted_purchases)


def _known_own_taps(account: WristbandAccount) -> set[bytes]:
    return {record for signed in account.decisions for record in signed.body.own}


def _add_charge(
    source: CaseSource, question: Question, choice: str, decision: DecisionDraft | None, config: VenueConfig
) -> AnswerDraft:
    card = question.card
    wristbands = source.wristband_source()
    account = source.account(card) if decision is None else decision.account
    replaced = assess_replaced(wristbands.cards, card, account)
    if replaced is None:
        return AnswerDraft(decision, None, {card: preview_balance(wristbands, card, {card: account})})
    excess_minor = above_cap_minor(replaced, config.caps.copy_minor, is_overridden=source.is_replaced_by_override(card))
    if choice == Choice.FINDER:
        if decision is None and replaced.netted_minor:
            raise CannotResolve("a late credit pays for these purchases. Reimburse them in the old wristband's history")
        charge_minor = min(replaced.maximum_minor, replaced.due_minor(with_purchases=False))
    elif choice == Choice.GUEST and question.topic is Topic.REPLACEMENT:
        charge_minor = replaced.maximum_minor
    elif question.is_open or question.is_deferred:
        # Only an earlier decision can have waived purchases. This one must not.
        as_decided_before = replace(account, decisions=source.account(card).decisions)
        standard_minor = replace(replaced, account=as_decided_before).standard_minor
        within_cap_minor = min(standard_minor, replaced.suggested_minor)
        excess_minor = min(excess_minor, _unwaived_minor(source, card))
        charge_minor = max(standard_minor, min(replaced.maximum_minor, within_cap_minor + excess_minor))
    else:
        if choice != Choice.BY_TIME:  # That answer replaces any waiver.
            excess_minor = min(excess_minor, _unwaived_minor(source, card))
        charge_minor = min(replaced.maximum_minor, replaced.suggested_minor + excess_minor)
    accepted_minor = replaced.netted_minor
    if question.topic is not Topic.REPLACEMENT:
        accepted_minor -= replaced.undecided_netted_minor
    charge = draft_transfers(source, replaced, config.currency, charge_minor=charge_minor, netted_minor=accepted_minor)
    return AnswerDraft(decision, charge, charge.balances)


def _unwaived_minor(source: CaseSource, card: bytes) -> int:
    """Return the capped spending that no manager has seen, and what an earlier charge took for the guest's."""
    replaced = assess_replaced(source.wristband_source().cards, card)
    assert replaced is not None
    review = latest_review(replaced.account)
    accepted_minor = 0 if review is None else review.accepted_minor
    return unseen_minor(replaced, is_overridden=source.is_replaced_by_override(card)) + accepted_minor
