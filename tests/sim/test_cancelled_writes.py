"""Cancelled writes that stay on a wristband leave no gap, however many follow one another (spec/money.md)."""

import pytest

from gateway.settlement.reports.summary import closing_summary
from mesh.payments.views.night.cases import HeldCases
from tests.simulators.people.money import closing
from tests.simulators.people.money.scenes import after
from tests.simulators.people.money.search import parse_history, run_history
from tests.support.settlement.auditor import audit_holdings

pytestmark = pytest.mark.full

CANCELLED_CREDITS = "top_up pay_out copy top_up=30!ac thief.buy top_up=50#2!ac"
PAID_TWICE = "partition pay_out Bob.end_event claim Bob.sign Bob.export"


@pytest.mark.parametrize("more", ["", "top_up=20#2!ac"], ids=["two", "three"])
def test_overdraft_after_cancelled_credits_is_a_loss_and_not_in_suspense(more):
    story = f"{CANCELLED_CREDITS} {more} top_up {PAID_TWICE}"
    with after(story) as festival:
        closing.gather(festival)
        (card,) = festival.office.views.cards.cards()
        assert not HeldCases(festival.office).has_gaps(card)
        summary, audited = closing_summary(festival.venue.ledger), audit_holdings(festival.office).accounts
        assert (summary.lost_minor, summary.suspense_minor) == (audited["loss"], audited["suspense"]) == (10_00, 0)
    outcome = run_history(parse_history(f"{story} hurried"))
    assert not outcome.violations, outcome


def test_lost_write_before_cancelled_ones_is_still_a_gap():
    with after("top_up=50 partition@B top_up@B lose@B buy@C!ac buy@C!ac buy@C") as festival:
        (card,) = festival.office.views.cards.cards()
        assert HeldCases(festival.office).has_gaps(card)
