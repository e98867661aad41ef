"""The claims that guests are still waiting on."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from mesh.office.payouts.holds import ClaimHold
from mesh.office.payouts.planning import plan_run
from mesh.office.payouts.selection import StoredClaim
from mesh.payments.views.night.holdings import Holdings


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
