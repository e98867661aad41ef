"""An erasure keeps the claim of a guest who has nothing to be paid now, but may get something later."""

import pytest

from mesh.office.closing.outcome import Answers
from mesh.office.closing.plan import plan_closing
from mesh.office.erasure import ErasureRequest, _plan_erasure
from mesh.office.payouts.claim import Claim
from mesh.office.payouts.selection import Decision, StoredClaim
from mesh.payments.views.wristbands.questions import Choice
from tests.simulators.people.money import closing
from tests.simulators.people.money.scenes import after, play
from tests.simulators.people.money.steps import Step

CLONE = "top_up=50 copy partition@C thief.buy@C=40 buy=10"
REPLACED = "lose_wristband ask_at_till@B"
STORIES = {
    # The story, what happens once the office has all entries, and the euros that may be owed.
    "open case": (CLONE, "", 30),
    "deferred": (CLONE, "confirm_outcomes", 30),
    "clone that was replaced": (f"{CLONE} {REPLACED}", "confirm_outcomes", 40),
    "top-up of the previous wristband": (f"top_up=10 top_up=50#4!bc lose@A {REPLACED} buy@B=10", "", 50),
    "missing tap": ("top_up=50 partition@C buy@C=20 lose@C buy=30 revoke", "", 0),
}


def plan(event, *, keep_unpaid, decision=None):
    card = event.counters.cards[event.person(Step("")).chips[-1].wristband]
    stored = StoredClaim(Claim(b"x" * 16, card, 1, None), decision=decision)
    return _plan_erasure(event.office, [stored], (), ErasureRequest(keep_unpaid=keep_unpaid), has_page=False)


@pytest.mark.parametrize(("story", "later", "owed"), STORIES.values(), ids=STORIES)
def test_claim_is_kept_or_named_until_it_is_rejected(story, later, owed):
    with after(story) as event:
        closing.gather(event)
        play(event, later)
        kept, erased = plan(event, keep_unpaid=True), plan(event, keep_unpaid=False)
        rejected = plan(event, keep_unpaid=True, decision=Decision.REJECTED)
    assert (kept.claims, list(kept.kept.values())) == ([], [100 * owed])
    assert erased.claims and erased.unpaid == kept.kept
    assert rejected.claims and not rejected.kept


def test_claim_of_a_spent_wristband_is_erased():
    with after("top_up=10 buy=10 Bob.top_up Bob.top_up=50#4!bc") as event:
        closing.gather(event)
        erasure = plan(event, keep_unpaid=True)
    assert erasure.claims and not erasure.kept


def test_claim_is_kept_after_a_refused_reimbursement():
    with after(CLONE) as event:
        closing.gather(event)
        plan_closing(event.office, Answers(clones=Choice.GUEST))
        erasure = plan(event, keep_unpaid=True)
    assert erasure.kept and not erasure.claims
