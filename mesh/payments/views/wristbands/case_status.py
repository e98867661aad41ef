"""Whether a case is open, and otherwise how it was resolved."""

from enum import StrEnum
from typing import Final, NamedTuple

from mesh.payments.entries.case_decision import CaseAction
from mesh.payments.views.wristbands.account import (
    ConflictBranches,
    SignedDecision,
    WristbandAccount,
    index_by_record_read,
    walk_branch,
)
from mesh.payments.views.wristbands.decisions import covering_decisions
from mesh.payments.views.wristbands.disputes import disputable_taps
from mesh.payments.views.wristbands.reimbursements import credits_for, reimbursable_minor
from mesh.payments.views.wristbands.reissues import reviewed_minor, transferred_minor


class Resolution(StrEnum):
    UNBLOCKED = "unblocked"
    CREDITED = "credited"
    WRITTEN_OFF = "written_off"
    CHARGED = "charged"
    REIMBURSED = "reimbursed"
    """A till has repaid all spending of the other branches, so no decision is needed."""


class CaseStatus(NamedTuple):
    resolution: Resolution | None
    """None while the case is open."""
    decision: SignedDecision | None


_RESOLUTIONS: Final = {
    CaseAction.UNBLOCK: Resolution.UNBLOCKED,
    CaseAction.CREDIT: Resolution.CREDITED,
    CaseAction.WRITE_OFF: Resolution.WRITTEN_OFF,
}


def find_resolution(account: WristbandAccount, conflict: ConflictBranches) -> CaseStatus:
    """Return whether a charge, a decision or a till has resolved the case, in that order of precedence."""
    own = next((signed for signed in account.decisions if signed.body.consumed == conflict.consumed), None)
    covering = covering_decisions(account, conflict)
    is_use_after_reissue = len(conflict.facts) == 2 and len(conflict.reissues) == 1
    if is_use_after_reissue and _is_review_current(account):
        if transferred_minor(account):
            return CaseStatus(Resolution.CHARGED, None)
        if not covering:
            return CaseStatus(Resolution.WRITTEN_OFF, None)  # The charge was zero, or has been refunded.
    if own is not None and own in covering:
        return CaseStatus(_RESOLUTIONS[own.body.action], own)
    if covering:
        enclosing = covering[0]
        return CaseStatus(_RESOLUTIONS[enclosing.body.action], enclosing)
    if _is_reimbursed(account, conflict):
        return CaseStatus(Resolution.REIMBURSED, own)
    return CaseStatus(None, own)


def _is_review_current(account: WristbandAccount) -> bool:
    """Return True if a charge's manager saw the present overdraft, or carry-over has settled the difference."""
    seen_minor = reviewed_minor(account)
    if seen_minor is None:
        return False
    shortfall_minor = max(0, transferred_minor(account) - account.balance_minor)
    is_settled_by_carry_over = bool(account.carried) and account.balance_minor >= 0
    return seen_minor == shortfall_minor or is_settled_by_carry_over


def _is_reimbursed(account: WristbandAccount, conflict: ConflictBranches) -> bool:
    """Return True if a till has repaid one of two branches in full."""
    if len(conflict.facts) != 2:
        return False
    decision_ids = {signed.entry_id for signed in account.decisions}
    till_credits = [credit for credit in credits_for(account, conflict.consumed) if credit.entry_id not in decision_ids]
    children = index_by_record_read(account.history)
    for first in conflict.facts:
        if first.written == conflict.consumed:
            continue  # The placeholder for a guest who made no tap.
        branch = list(walk_branch(first, children))
        due_minor = reimbursable_minor(account, disputable_taps(account, conflict.consumed, branch))
        for credit in till_credits:
            names_branch = any(tap.tap_id == credit.tap_id for tap in branch)
            if names_branch and credit.amount_minor >= due_minor:
                return True
    return False
