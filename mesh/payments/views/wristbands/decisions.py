"""The effect of managers' decisions on blocked wristbands (spec/money.md, "Decisions").

* Each double spend has at most one *effective* decision: the highest number wins, then the largest amount, then the
  smallest entry id.
* A decision *covers* a double spend if it lists every tap of its branches, except those of the branch that it keeps.
  That includes a double spend within a rejected branch. A tap that the manager had not seen reopens the case,
  except for a void or refund from rules version 4.
* A double spend blocks its wristband unless an effective UNBLOCK decision covers it.
* An effective decision *rejects* the records of the taps that it disputes, so that the other copies cannot pay.

:mod:`mesh.payments.views.wristbands.reimbursements` computes the credit.
"""

from collections.abc import Iterable
from typing import Final

from mesh.core.kinds import Operation
from mesh.payments.entries.case_decision import CaseAction, CaseDecision
from mesh.payments.entries.transaction import Transaction
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.wristbands.account import (
    Basis,
    ConflictBranches,
    SignedDecision,
    WristbandAccount,
    index_by_record_read,
    walk_branch,
)

_REFUNDS: Final = frozenset({int(Operation.VOID), int(Operation.REFUND), int(Operation.DEPOSIT_RETURN)})


def effective_decisions(decisions: Iterable[SignedDecision]) -> tuple[SignedDecision, ...]:
    """Return the winner for each double spend of one wristband."""
    effective: dict[bytes, SignedDecision] = {}
    for signed in sorted(decisions, key=_precedence):
        effective.setdefault(signed.body.consumed, signed)
    return tuple(effective.values())


def _precedence(signed: SignedDecision) -> tuple[int, int, bytes]:
    return -signed.body.number, -signed.body.amount_minor, signed.entry_id


def other_branches(account: WristbandAccount, conflict: ConflictBranches, kept: bytes) -> list[Transaction]:
    """Return the taps on all branches of a double spend, except the branch whose first tap wrote `kept`."""
    children = index_by_record_read(account.history)
    return [tap for first in conflict.facts if first.written != kept for tap in walk_branch(first, children)]


def covering_decisions(account: WristbandAccount, conflict: ConflictBranches) -> list[SignedDecision]:
    """Return the effective decisions that cover a double spend."""
    return [
        signed
        for signed in account.decisions
        if all(
            tap.written in signed.body.seen
            or (rules_of(account.rules).keeps_refunded_cases_closed and tap.operation in _REFUNDS)
            for tap in other_branches(account, conflict, signed.body.kept)
        )
    ]


def unblocking_decisions(account: WristbandAccount, conflict: ConflictBranches) -> list[CaseDecision]:
    """Return the decisions that lift the block of a double spend."""
    return [signed.body for signed in covering_decisions(account, conflict) if signed.body.action is CaseAction.UNBLOCK]


def blocking_conflicts(account: WristbandAccount) -> tuple[ConflictBranches, ...]:
    """Return the double spends that block the wristband."""
    if not account.decisions:
        return account.conflicts
    standing = (conflict for conflict in account.conflicts if conflict.basis is not Basis.VOIDED)
    return tuple(conflict for conflict in standing if not unblocking_decisions(account, conflict))


def is_decided(account: WristbandAccount) -> bool:
    """Return True if decisions cover all of the wristband's double spends, or if it has none."""
    return all(covering_decisions(account, conflict) for conflict in account.conflicts)


def rejected_records(account: WristbandAccount) -> set[bytes]:
    """Return the hash prefixes of the records that a manager has attributed to a copy or a finder."""
    return {record for signed in account.decisions for record in signed.body.disputed}
