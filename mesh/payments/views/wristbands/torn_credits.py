"""Tell a case's chips from its torn credits (spec/cases.md, "Torn credits").

Suppose that a void is torn before its write, and that the guest takes 16.00 in cash at another till and then has the
wristband replaced. The first register now commits the void, which forks the history. If that counted as a chip, it
would be the one that spent least, and the guest's own payout would be reimbursed.

But a till that tears a top-up logs the record that it read. If a purchase had overwritten that record by then, it was
made with another chip, and the top-up shows the guest's.
"""

from typing import NamedTuple

from mesh.payments.views.wristbands.cases import Branch, CaseSource, DoubleSpendCase, read_tap
from mesh.payments.views.wristbands.reissues import outgoing_reissues


class Chips(NamedTuple):
    """A case's branches other than reissues."""

    shown: list[Branch]
    """Those that each show a chip of their own."""
    torn: list[Branch]
    """Those that a register may have committed only because the wristband was replaced."""

    @property
    def is_single(self) -> bool:
        """True if only torn credits make this a case."""
        return bool(self.torn) and len(self.shown) < 2


def find_chips(source: CaseSource, case: DoubleSpendCase) -> Chips:
    branches = [branch for branch in case.branches if not branch.is_reissue]
    reissues = outgoing_reissues(case.account)
    if not case.conflict.late_credits or not reissues:
        return Chips(branches, [])
    replaced_ms = min(read_tap(source, reissue).time_ms or 0 for reissue in reissues)
    on_chip = source.sighted(case.card).union(reissue.consumed for reissue in reissues)
    firsts = (branch.taps[0].transaction for branch in branches)
    rivals = [tap for tap in firsts if tap.is_posted and tap not in case.conflict.late_credits]

    def is_torn(branch: Branch) -> bool:
        credit = branch.taps[0]
        # An earlier credit, or one that a register has seen, was on a chip. The other branch may then be a clone's.
        is_unread = (credit.time_ms or 0) >= replaced_ms and branch.first_record not in on_chip
        if credit.transaction not in case.conflict.late_credits or not is_unread:
            return False
        return not any(source.may_precede_tear(case.card, tap, credit.transaction) for tap in rivals)

    torn = list(filter(is_torn, branches))
    return Chips([branch for branch in branches if branch not in torn], torn)
