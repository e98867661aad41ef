"""What a replacement at a till with a slow clock costs, if that till lacks one of the owner's purchases.

Ann has topped up 60.00 at till A. The cap on reimbursements is 30.00 here, and the offline ceiling 100.00.
"""

from contextlib import contextmanager
from functools import partial
from unittest.mock import patch

import pytest

from mesh.payments.entries.transaction import MOVED_AWAY
from reader.tap.venue_views import VenueViews
from tests.simulators.people.money import closing
from tests.simulators.people.money.clocks import set_clock
from tests.simulators.people.money.festival import STEP_S
from tests.simulators.people.money.scenes import after, play
from tests.simulators.people.money.standard_outcomes import close, outcome, sign

pytestmark = pytest.mark.full

HOUR_MS = 3_600_000
REPLACED = "lose_wristband ask_at_till"


@contextmanager
def metered(event):
    """Put till A behind a metered uplink, over which it gets no other register's logs."""
    (till, *others), load = event.devices, event.venue.load
    with patch("tests.simulators.people.station.VenueViews", partial(VenueViews, is_metered=True)):
        till.restart()

    def load_essential(sender, receiver, only=None):
        if receiver is till:
            only = set(sender.node.frontier.logs).difference(*(other.own_logs for other in others))
        return load(sender, receiver, only)

    with patch.object(event.venue, "load", load_essential):
        yield till


METERED = {
    # The story, and in euros: what Ann is paid, and what the venue bears.
    "one purchase": (f"buy@B=20 {REPLACED}", 40, 0),
    "above the cap": (f"buy@B=30 buy@C=20 {REPLACED}", 10, 0),
    "voided in part": (f"buy@B=30 void_sale@B buy@C=20 {REPLACED}", 40, 0),
    "top-up elsewhere": (f"top_up@B=10 buy@C=30 {REPLACED}", 40, 0),
    "blocked": (f"buy@B=20 report_loss {REPLACED}", 40, 0),
    "bar's clock is doubted": (f"stop_clock@C buy@C=20 connect@C {REPLACED}", 40, 0),
    "finder": (f"buy@B=20 partition@C {REPLACED} thief.buy@C=15", 40, 15),
    "finder after a top-up elsewhere": (f"top_up@B=10 buy@C=30 partition@C {REPLACED} thief.buy@C=15", 40, 15),
    "finder spends as much": (f"buy@B=20 partition@C {REPLACED} thief.buy@C=20", 40, 20),
}


@pytest.mark.parametrize("offset_ms", [0, -HOUR_MS], ids=["right", "slow"])
@pytest.mark.parametrize(("story", "paid", "cost"), METERED.values(), ids=METERED)
def test_purchase_that_the_ledger_deducted_is_not_reimbursed(story, paid, cost, offset_ms):
    with after("top_up=60") as event:
        with metered(event) as till:
            set_clock(till, offset_ms)
            play(event, story)
        closing.gather(event)
        assert sum(row.cost_minor for row in sign(event).outcomes) == 100 * cost
        assert outcome(event) == (paid, {})


def history_and_outcome(story, till_offset_s, bar_offset_s):
    """Return the old wristband's taps, with their devices and times, and the standard outcome."""
    with after("top_up=60") as event:
        set_clock(event.devices[0], 1000 * till_offset_s)
        set_clock(event.devices[1], 1000 * bar_offset_s)
        play(event, story)
        result = close(event)
        cards, old = event.office.views.cards, next(iter(event.counters.cards.values()))
        counted = cards.account(old).counted
        taps = sorted((cards.time_ms(old, tap), tap.author, tap.operation, tap.amount_minor) for tap in counted)
        assert taps[1][2] == MOVED_AWAY, "the purchase is dated after the replacement"
        return taps, result


@pytest.mark.parametrize(
    ("cut_off", "spent", "paid"),
    [("B", 20, 60), ("B", 50, 60), ("A", 20, 60), ("A", 50, 40)],
    ids=["ledger lacks it", "ledger lacks more than the cap", "override", "override above the cap"],
)
def test_owners_purchase_that_nobody_deducted_looks_like_a_finders(cut_off, spent, paid):
    """The venue bears it: within the offline limits if the ledger approved, and up to the cap after an override."""
    # Each step takes a minute, so the clocks of the second history give its taps the times of the first.
    finder = history_and_outcome(f"partition@{cut_off} {REPLACED} thief.buy@B={spent}", 0, 0)
    owner = history_and_outcome(f"partition@{cut_off} buy@B={spent} {REPLACED}", -STEP_S, 2 * STEP_S)
    assert owner == finder and finder[1][0] == paid
