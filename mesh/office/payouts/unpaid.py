"""The claims that guests are still waiting on."""

from collections import Counter
from collections.abc import Sequence

from mesh.office.payouts.holds import ClaimHold
from mesh.office.payouts.planning import plan_run
from mesh.office.payouts.selection import StoredClaim, current_claims
from mesh.office.traders.lost_tills import LOST_PAYOUT_NOTE
from mesh.payments.entries.manager_adjustment import Reason
from mesh.payments.views.night.cases import HeldCases
from mesh.payments.views.night.holdings import Holdings, entry_reader
from mesh.payments.views.payable import assess_payable
from mesh.payments.views.tickets.duplicates import holders_of
from mesh.payments.views.unfinished_top_ups import unfinished_top_ups
from mesh.payments.views.wristbands.answers import unreimbursed_clones
from mesh.payments.views.wristbands.replacements import with_predecessors


def find_unpaid(holdings: Holdings, claims: Sequence[StoredClaim]) -> dict[bytes, int]:
    """Return what each claimed wristband may be due, also if its balance has expired. An unknown one counts with 0."""
    if not claims:  # Even an empty run may search every wristband for obstacles.
        return {}
    plan = plan_run(holdings, claims)
    due_minor = Counter({payment.claim.wristband: payment.payable.amount_minor for payment in plan.payments})
    for held in plan.held:
        if held.amount_minor or ClaimHold.UNKNOWN_WRISTBAND in held.reasons:
            due_minor[held.wristband] += held.amount_minor
    return dict(due_minor)


def find_undecided(holdings: Holdings, claims: Sequence[StoredClaim]) -> dict[bytes, int]:
    """Return the claimed wristbands that a decision may still credit, with the amounts that `find_unpaid` lacks.

    A clone may have spent the whole balance, so that nothing is due until a manager reimburses the guest. A doubt about
    any of the guest's wristbands counts, because a credit passes on to the replacement.
    """
    views, read_entry = holdings.views, entry_reader(holdings)
    claimed = current_claims(claims, views.cards)
    awaited_minor = Counter(unreimbursed_clones(HeldCases(holdings)))
    for top_up in unfinished_top_ups(views):
        # A run lists those of a claimed wristband.
        awaited_minor[top_up.tap.card] += 0 if top_up.tap.card in claimed else top_up.tap.amount_minor
    for body, *_position in views.cards.adjustments(Reason.CORRECTION):
        if body.note == LOST_PAYOUT_NOTE and body.wristband_minor:  # No entry proves that the guest got that cash.
            awaited_minor[body.card] -= body.wristband_minor

    undecided_minor = {}
    for wristband in claimed:
        related = {*with_predecessors(views.cards, wristband), *holders_of(views.cards, wristband)}
        if any(card in awaited_minor or assess_payable(views, card, read_entry).holds for card in related):
            undecided_minor[wristband] = sum(awaited_minor[card] for card in related)
    return undecided_minor
