"""A cancelled sale beside a lost device's taps charges no guest, and costs no trader (spec/adjustments.md)."""

import pytest

from gateway.settlement.journal.reading import read_journal
from mesh.payments.entries.manager_adjustment import Reason
from tests.simulators.people.money import search
from tests.simulators.people.money.scenes import after

pytestmark = pytest.mark.full

ON_CHIP, NOT_ON_CHIP = "top_up=50 buy=5!ac partition@C", "top_up=50 buy=5!dcx partition@C"
STORIES = {
    # The story, what the closing charges the guest for missing taps, and what it pays for them, in euros.
    "one_lost_sale": (f"{ON_CHIP} buy@C=7 lose@C buy", 7, 7),
    "two_lost_sales": (f"{ON_CHIP} buy@C=7 buy@C=2 lose@C buy", 9, 9),
    "two_cancelled_sales": ("top_up=50 buy=5!ac buy=4!ac partition@C buy@C=7 lose@C buy", 7, 7),
    "cancelled_sale_never_reached_the_chip": (f"{NOT_ON_CHIP} buy@C=7 buy@C=2 buy@C=3 lose@C buy", 12, 12),
    "lost_device_went_on_selling": ("top_up=50 Bob.top_up buy@C=2!ac buy Bob.buy@C lose@C", 0, 0),
    # Each of these pairs leaves the same evidence, so the venue bears the cancelled sale in both.
    "three_lost_sales_follow_the_cancelled_one": (f"{ON_CHIP} buy@C=7 buy@C=2 buy@C=3 lose@C buy", 12, 17),
    "four_lost_sales_take_its_place": (f"{NOT_ON_CHIP} buy@C=5 buy@C=7 buy@C=2 buy@C=3 lose@C buy", 12, 17),
    "lost_device_repeats_the_cancelled_sale": ("top_up buy@C=2!dcx partition@C buy@C=2 lose@C buy", 0, 2),
    "cancelled_sale_is_the_lost_devices_last": ("top_up buy@C=2!acx partition@C lose@C buy", 0, 2),
    # A repeat of any but the last would be in the log, before the next abort.
    "four_cancelled_sales_at_the_lost_device": (f"top_up=50 {'buy@C=5!ac ' * 4}lose@C buy", 0, 5),
    "lost_device_repeats_its_last_cancelled_sale": (
        "top_up=50 buy@C=5!ac buy@C=2!dcx partition@C buy@C=2 lose@C buy",
        0,
        2,
    ),
    "lost_device_repeats_before_another_cancels": (
        "top_up=50 buy@C=2!dcx partition@C buy@C=2 lose@C buy=5!ac buy",
        0,
        2,
    ),
}


def close(story):
    """Return what is charged and what is paid for missing taps, in euros. No risk may remain."""
    with after("") as festival:
        outcome = search.play(festival, search.parse_history(story))
        assert not outcome.violations, f"\n{outcome}"
        assert not any(read_journal(festival.office, festival.claims).risks.values())
        posted = [signed.body for signed in festival.venue.office.cards.adjustments(Reason.MISSING_TAPS)]
    return -sum(body.wristband_minor for body in posted) / 100, sum(body.sales_minor for body in posted) / 100


@pytest.mark.parametrize("manager", [" hurried", ""], ids=["hurried", "informed"])
@pytest.mark.parametrize("name", STORIES)
def test_story(name, manager):
    story, charged, paid = STORIES[name]
    assert close(story + manager) == (charged, paid)


@pytest.mark.parametrize("name", ["two_lost_sales", "lost_device_repeats_the_cancelled_sale"])
def test_records_without_a_signature(name):
    story, charged, paid = STORIES[name]
    assert close(" ".join(f"Bob.{word}" for word in story.split()) + " hurried") == (charged, paid)


def test_repeated_sale_is_paid_once_if_its_device_is_found():
    story, _, _ = STORIES["lost_device_repeats_the_cancelled_sale"]
    assert close(f"{story} write_off@C post_missing_taps find@C hurried") == (0, 0)
