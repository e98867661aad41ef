"""Tell a case's chips from its torn credits (spec/cases.md, "Torn credits").

Suppose that a void is torn before its write, and that the guest takes 16.00 in cash at another till and then has the
wristband replaced. The first register now commits the void, which forks the history. If that counted as a chip, it
would be the one that spent least, and the guest's own payout would be reimbursed.
"""

from mesh.payments.views.wristbands.cases import Branch, CaseSource, DoubleSpendCase, read_tap
from mesh.payments.views.wristbands.reissues import outgoing_reissues


def find_torn_credits(source: CaseSource, case: DoubleSpendCase) -> list[Branch]:
    """Return the branches that a register may have committed only because the wristband was replaced."""
    reissues = outgoing_reissues(case.account)
    if not case.conflict.late_credits or not reissues:
        return []
    # An earlier credit, or one that a register has seen, was on a chip. The other branch may then be a clone's.
    replaced_ms = min(read_tap(source, reissue).time_ms or 0 for reissue in reissues)
    on_chip = source.doubts(case.card).sighted.union(reissue.consumed for reissue in reissues)
    unread = (branch for branch in case.branches if branch.taps[0].transaction in case.conflict.late_credits)
    return [one for one in unread if (one.taps[0].time_ms or 0) >= replaced_ms and one.first_record not in on_chip]


def find_chips(case: DoubleSpendCase, torn: list[Branch]) -> list[Branch]:
    """Return the branches that each show a chip of their own."""
    return [branch for branch in case.branches if not branch.is_reissue and branch not in torn]
