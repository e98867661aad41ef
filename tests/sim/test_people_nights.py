"""The check of nights. `python -m tests.simulators.people SEED --nights --shrink` explains a failure."""

from copy import replace

import pytest

from mesh.payments.views.night.remedies import Remedies
from tests.simulators.people.money.steps import parse_step
from tests.simulators.people.nights import bars
from tests.simulators.people.nights.event import Step
from tests.simulators.people.nights.search import History, draw_history, run_history, shrink
from tests.simulators.people.nights.truth import NightAssertion
from tests.support.tiers import first_is_quick, seed_sweep
from tests.support.wording import NightVerdict

EPISODES = {
    "sale_after_the_close_reopens_the_bar": "open_bars sell close_bars sell ask finish",
    "bar_that_turns_up_must_close_again": (
        "open_bars write_off_for_good@B close_bars next_evening open_bars move@B sell@B "
        "forget_to_close@B close_bars ask finish"
    ),
    "write_off_covers_only_its_night": (
        "open_bars sell@B lose@B close_bars write_off@B next_evening open_bars close_bars ask finish"
    ),
    "restored_bar_closes_the_logs_that_came_back": "open_bars back_up sell restore sell#1 close_bars finish",
    "night_waits_for_the_ledger": "open_bars toggle_uplink sell#1 close_bars ask@B finish",
    "sale_after_the_event_is_in_no_earlier_night": "open_bars close_bars end_event sell@B write_off@B finish",
    "sale_after_the_archive_needs_every_bar_again": (
        "open_bars sell close_bars archive next_evening nobody_opens move sell@B sell#1 close_bars ask@B finish"
    ),
    "bar_follows_the_others_after_an_early_sale": (
        "open_bars close_bars sell@B next_evening open sell close ask finish"
    ),
}
TWO_NIGHTS = "open_bars sell sell@B close_bars follow_remedies next_evening open_bars move@B sell@B#1 close_bars finish"


def assert_no_violation(history):
    outcome = run_history(history)
    assert not outcome.violations, f"\n{outcome}"


def two_bars(episode):
    """Parse steps of the form `ACTION[@DEVICE][#CHOICE]`."""
    steps = tuple(Step(step.action, step.device, step.choice) for step in map(parse_step, episode.split()))
    return History(1, ("current", "current"), has_spare=False, steps=steps)


@pytest.mark.parametrize("name", first_is_quick(EPISODES))
def test_episode(name):
    assert_no_violation(two_bars(EPISODES[name]))


@pytest.mark.parametrize("release", ["0.2a", "0.1b"])
def test_two_nights_with_an_earlier_release_and_a_spare(release):
    assert_no_violation(replace(two_bars(TWO_NIGHTS), releases=("current", release), has_spare=True))


@pytest.mark.parametrize("seed", seed_sweep(range(1, 201), quick=0))
def test_many_seeds(seed):
    assert_no_violation(draw_history(seed))


def test_a_seed_tells_the_same_story_every_time():
    assert run_history(draw_history(4)) == run_history(draw_history(4))


def test_a_stop_that_closes_is_reported_and_shrunk(monkeypatch):
    essential = "close start@B stop@B"
    history = two_bars(f"set_clock {essential}")
    assert not run_history(history).violations
    monkeypatch.setattr(bars.Bar, "stop", bars.Bar.close_night)
    shrunk = shrink(history, NightAssertion.COMPLETE_IS_TRUE)
    assert shrunk == two_bars(essential)
    assert "nobody has closed Bar B for evening 1" in str(run_history(shrunk))


def test_a_remedy_that_does_not_help_is_reported(monkeypatch):
    history = two_bars("open_bars lose@B close_bars finish")
    assert f"The operator reads '{NightVerdict.COMPLETE.format(night=1)}'" in run_history(history).story
    monkeypatch.setattr(Remedies, "write_off", lambda *arguments: "wait")
    assert run_history(history).broken == {NightAssertion.REMEDIES_WORK}
