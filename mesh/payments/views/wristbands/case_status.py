"""Whether a case is open, and otherwise how it was resolved."""

from __future__ import annotations

from enum import StrEnum
from typing import Final

from mesh.payments.entries.case_decision import CaseAction
from mesh.payments.entries.transaction import MOVED_AWAY
from mesh.payments.views.wristbands.account import (
    ConflictBranches,
    SignedDecision,
    WristbandAccount,
    index_by_record_read,
    walk_branch,
)
from mesh.payments.views.wristbands.decisions import covering_decisions
from mesh.payments.views.wristbands.disputes import disputable_taps
from mesh.payments.views.wristbands.reimbursements import credits_for, net_debit
from mesh.payments.views.wristbands.reissues import reviewed_minor, transferred_minor


class Resolution(StrEnum):
    UNBLOCKED = "unblocked"
    CREDITED = "credited"
    WRITTEN_OFF = "written_off"
    CHARGED = "charged"
    REIMBURSED = "reimbursed"
    """A till has repaid all spending of the other branches, so no decision is needed."""


_RESOLUTIONS: Final = {
    CaseAction.UNBLOCK: Resolution.UNBLOCKED,
    CaseAction.CREDIT: Resolution.CREDITED,
    CaseAction.WRITE_OFF: Resolution.WRITTEN_OFF,
}


def find_resolution(
    account: WristbandAccount, conflict: ConflictBranches
) -> tuple[Resolution | None, SignedDecision | None]:
    """Return the resolution, or None while the case is open, and the decision about it."""
    own = next((signed for signed in account.decisions if signed.body.consumed == conflict.consumed), None)
    covering, charged_minor = covering_decisions(account, conflict), transferred_minor(account)
    seen_minor, shortfall_minor = reviewed_minor(account), max(0, charged_minor - account.balance_minor)
    is_refunded = seen_minor is not None and bool(account.carried) and account.balance_minor >= 0
    is_reviewed = seen_minor == shortfall_minor or is_refunded
    is_use_after_reissue = sorted(tap.operation == MOVED_AWAY for tap in conflict.facts) == [False, True]
    if is_reviewed and is_use_after_reissue and (charged_minor or not covering):
        return Resolution.CHARGED if charged_minor else Resolution.WRITTEN_OFF, None
    if covering:
        decision = own if own is not None and own in covering else covering[0]
        return _RESOLUTIONS[decision.body.action], decision
    return (Resolution.REIMBURSED if _is_reimbursed(account, conflict) else None), own


def _is_reimbursed(account: WristbandAccount, conflict: ConflictBranches) -> bool:
    """Return True if a till has repaid one of two branches in full."""
    decided = {signed.entry_id for signed in account.decisions}
    children = index_by_record_read(account.history)
    branches = (list(walk_branch(first, children)) for first in conflict.facts)
    return len(conflict.facts) == 2 and any(
        credit.amount_minor >= net_debit(disputable_taps(account, conflict.consumed, branch))
        for branch in branches
        for credit in credits_for(account, conflict.consumed)
        if credit.entry_id not in decided and branch[0].written != conflict.consumed
        if any(tap.tap_id == credit.tap_id for tap in branch)
    )
