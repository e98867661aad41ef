"""The amounts *at risk* and *lost*, which every report takes from here (spec/money.md, "At risk and lost").

* *Lost* is what the venue has paid for and no guest has: reimbursements and overdrafts.
* *At risk* is the most that deciding the open cases can add to that.

Both follow from the *disputed spending*: what was bought or paid out on the branches that are not the guest's. Until a
till or a manager names the guest's branch, it is taken to be the one that spent least.
"""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from mesh.core.kinds import Operation
from mesh.payments.entries.transaction import MOVED_AWAY, Transaction
from mesh.payments.views.wristbands.account import ConflictBranches, WristbandAccount, index_by_record_read, walk_branch
from mesh.payments.views.wristbands.case_status import find_resolution
from mesh.payments.views.wristbands.losses import LossAccount
from mesh.payments.views.wristbands.missing_writes import unexplained_reads
from mesh.payments.views.wristbands.refunds import refunded_minor
from mesh.payments.views.wristbands.reimbursements import credits_for

SPENDING: Final = frozenset(
    {Operation.SALE, Operation.PAYOUT, Operation.VOID, Operation.REFUND, Operation.DEPOSIT_RETURN}
)


class Risk(NamedTuple):
    """The amounts of a case or of an event. No money is in both."""

    at_risk_minor: int = 0
    lost_minor: int = 0

    def describe(self, money: Callable[[int], str]) -> str:
        """Return the amounts as in ``EUR 5.00 at risk, EUR 13.00 lost``."""
        amounts = ((self.at_risk_minor, "at risk"), (self.lost_minor, "lost"))
        return ", ".join(f"{money(minor)} {label}" for minor, label in amounts if minor) or "nothing at risk or lost"


def assess_event(at_risk_minor: Iterable[int], balances_minor: Mapping[str, int], credited_top_ups_minor: int) -> Risk:
    """Return an event's totals.

    Args:
        at_risk_minor: The amount of each case.
        balances_minor: The balances of the loss accounts, by name.
        credited_top_ups_minor: The credits for missing top-ups. They are not lost, because the guests paid them in.
    """
    lost_minor = sum(balances_minor.get(account, 0) for account in (LossAccount.LOSS, LossAccount.BORNE_BY_VENUE))
    return Risk(sum(at_risk_minor), lost_minor - credited_top_ups_minor)


def assess_wristband(
    account: WristbandAccount, conflicts: Sequence[ConflictBranches], *, has_gaps: bool
) -> dict[bytes, Risk]:
    """Divide a wristband's amounts among its cases, which are keyed by the record that they consumed.

    Args:
        conflicts: All cases of the wristband.
        has_gaps: True if entries of the wristband are missing. Its overdraft is then in suspense, and not lost.
    """
    resolved = {conflict.consumed for conflict in conflicts if find_resolution(account, conflict)[0] is not None}
    credited = {
        conflict.consumed: sum(credit.amount_minor for credit in credits_for(account, conflict.consumed))
        for conflict in conflicts
    }
    uncredited = _uncredited_spending(account, conflicts, credited)

    # A credit pays off the overdraft before the guest receives anything, so that part of it is lost already.
    overdraft_minor = 0 if has_gaps else max(0, -account.balance_minor)
    risks = {}
    open_cases_first = sorted(credited, key=lambda key: (key in resolved, key))
    for key in open_cases_first:
        share_minor = min(overdraft_minor, uncredited[key])
        overdraft_minor -= share_minor
        at_risk_minor = 0 if key in resolved else uncredited[key] - share_minor
        risks[key] = Risk(at_risk_minor, lost_minor=credited[key] + share_minor)
    if overdraft_minor and conflicts:  # Money that was duplicated rather than spent, as by a second reissue.
        key = max(conflicts, key=_count_reissues).consumed
        risks[key] = Risk(risks[key].at_risk_minor, lost_minor=risks[key].lost_minor + overdraft_minor)
    return risks


def _count_reissues(conflict: ConflictBranches) -> int:
    return sum(1 for tap in conflict.facts if tap.operation == MOVED_AWAY)


def assess_at_reader(account: WristbandAccount) -> dict[bytes, Risk]:
    """Like :func:`assess_wristband`, but without reading entries: every record without a writer counts as a gap."""
    has_gaps = any(unexplained_reads((*account.counted, *account.uncounted)))
    return assess_wristband(account, account.conflicts, has_gaps=has_gaps)


def _uncredited_spending(
    account: WristbandAccount, conflicts: Sequence[ConflictBranches], credited: Mapping[bytes, int]
) -> dict[bytes, int]:
    """Return each case's disputed spending less its credits. A case within a disputed branch counts with that one."""
    children = index_by_record_read(account.history)
    branches = {
        conflict.consumed: {first: list(walk_branch(first, children)) for first in conflict.facts}
        for conflict in conflicts
    }

    def count_taps(key: bytes) -> int:
        return sum(1 for taps in branches[key].values() for tap in taps if tap.operation != MOVED_AWAY)

    innermost_first = sorted(branches, key=count_taps)  # A case has more taps than any case within its branches.
    guests_own = {record for signed in account.decisions for record in signed.body.own}
    disputed: dict[bytes, list[Transaction]] = {}
    all_disputed: set[Transaction] = set()
    for key in innermost_first:
        kept = min(
            _candidates_for_guest(account, key, branches[key]),
            key=lambda first: _spent(tap for tap in branches[key][first] if tap not in all_disputed),
        )
        others = (tap for first, taps in branches[key].items() if first != kept for tap in taps)
        disputed[key] = [tap for tap in others if tap.written not in guests_own]
        all_disputed.update(disputed[key])

    uncredited = dict.fromkeys(branches, 0)
    enclosed = set[bytes]()
    for key in reversed(innermost_first):
        if key not in enclosed:
            inner = {tap.written for tap in disputed[key]} & branches.keys()
            enclosed |= inner
            credited_minor = sum(credited[case] for case in {key, *inner})
            credited_minor += refunded_minor(account, disputed[key])
            uncredited[key] = max(0, _spent(disputed[key]) - credited_minor)
    return uncredited


def _candidates_for_guest(
    account: WristbandAccount, consumed: bytes, branches: Mapping[Transaction, Sequence[Transaction]]
) -> Collection[Transaction]:
    """Return the first tap of the branch that a manager kept, or else of those that the guest has not disputed."""
    kept = {signed.body.kept for signed in account.decisions if signed.body.consumed == consumed}
    kept_branches = [first for first in branches if first.written in kept]
    if kept_branches:
        return kept_branches
    reimbursed = {credit.tap_id for credit in credits_for(account, consumed)}
    undisputed = [
        first for first, taps in branches.items() if not any(tap.is_posted and tap.tap_id in reimbursed for tap in taps)
    ]
    return undisputed or branches.keys()


def _spent(taps: Iterable[Transaction]) -> int:
    """Return purchases and payouts, less voids and refunds. Top-ups and reissues are not set off against them."""
    return -sum(tap.delta_minor for tap in taps if tap.operation in SPENDING)
