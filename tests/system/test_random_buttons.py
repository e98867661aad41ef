"""A register is never stuck, never hides or invents a result, and carries nothing over to the next guest.

Staff touch the real page at random, guests tap, and the register restarts. A failure prints its steps, and
`-rP` also those of a seed that passes, with the situations that it reached.
"""

import random
from contextlib import ExitStack

import pytest

from tests.support.browser.chromium import Chromium
from tests.support.browser.monkey.errands import ERRANDS, LAST_GUEST, OPEN_DRAWER, PAUSE, RELOAD, RESTART, Tap
from tests.support.browser.monkey.rig import SOUND_ALLOWED, Post, Rig
from tests.support.browser.monkey.staff import Staff
from tests.support.processes.panel_clock import hold_panels
from tests.support.tiers import seed_sweep

__all__ = ["hold_panels"]

pytestmark = pytest.mark.full

STEPS = 100
DISTRACTION = 0.15
"""The chance of a random action before each step of an errand."""


@pytest.fixture
def start_shift(tmp_path, require_program):
    def start(post):
        staff = Staff(Rig(post, tmp_path, stack, browser))
        stack.callback(lambda: print(*staff.history, dict(+staff.checks.reached), sep="\n"))  # noqa: T201
        return staff

    with ExitStack() as stack, Chromium(require_program("chromium"), tmp_path / "profile", SOUND_ALLOWED) as browser:
        yield start


def complete(staff, errand):
    for instruction in errand:
        assert staff.follow(instruction), f"the screen does not offer {instruction!r}"


@pytest.mark.parametrize("seed", seed_sweep(range(90), quick=0))
def test_random_buttons(start_shift, seed):
    rng, post = random.Random(seed), [*Post][seed % len(Post)]
    staff, errands = start_shift(post), []
    if rng.random() < 0.5:
        complete(staff, OPEN_DRAWER)
    while len(staff.history) < STEPS:
        errands = errands or rng.sample(ERRANDS[post], len(ERRANDS[post]))
        for instruction in errands.pop():
            while rng.random() < DISTRACTION:
                staff.act_at_random(rng)
            if not staff.follow(instruction):
                break
        for _ in range(rng.randrange(8)):
            staff.act_at_random(rng)
        staff.return_to_selling()
    if staff.view.draft and staff.follow("Pay|Refund"):  # The last guest's order must start empty.
        staff.return_to_selling()
    complete(staff, (PAUSE, *LAST_GUEST[post]))
    assert staff.view.light == "green"


SELLING = {"split sale", "split refund", "refund to account", "void tap", "discount", "decline"}
TOPPING_UP = {"top_up tap", "refund tap", "payout tap"}


@pytest.mark.parametrize(("post", "situations"), [(Post.BAR, SELLING), (Post.TILL, TOPPING_UP)], ids=["bar", "till"])
def test_errands_reach_the_hard_cases(start_shift, post, situations):
    staff = start_shift(post)
    complete(staff, OPEN_DRAWER)
    for errand in ERRANDS[post]:
        complete(staff, errand)
        staff.return_to_selling()
    assert {*+staff.checks.reached} >= situations | {"restart", "interrupted tap"}


def test_till_insists_on_the_answer_and_then_completes_the_top_up(start_shift):
    staff = start_shift(Post.TILL)
    complete(staff, (*OPEN_DRAWER, "More", "Top up", "20", Tap("poor", 20), "Cancel", RESTART, "Cancel", RELOAD, PAUSE))
    assert staff.view.word == "MONEY KEPT?"
    assert not staff.view.takes_orders
    complete(staff, ("Yes", PAUSE, "More", "Top up", "20", Tap("poor")))
    assert staff.view.light == "amber" and "interrupted payment was added instead" in staff.view.text
