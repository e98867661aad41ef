"""Draw a history from a seed, run it, and shrink it if it violates an assertion."""

from __future__ import annotations

import random
from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

from tests.simulators.people import runner
from tests.simulators.people.closing import close_evening
from tests.simulators.people.counter import NO_MISHAP, Mishap
from tests.simulators.people.evening import Evening, Step
from tests.simulators.people.manager import Remedy
from tests.simulators.people.runner import Outcome, noting_story, open_devices
from tests.simulators.people.station import Tear
from tests.simulators.people.venue import Layout, Venue

EPISODES: Final = (2, 8)
AMOUNTS: Final = (2_00, 5_00, 10_00, 30_00, 50_00, 50_00)
THEMES: Final = {
    "guests": ("top_up", "buy", "buy buy", "pay_out", "ask_for_help", "buy_and_return", "restart", "restart top_up"),
    "copies": (
        "copy",
        "thief_buys",
        "spree",
        "copy thief_buys buy ask_for_help",
        "copy partition@A buy@A thief_buys@B reconnect ask_for_help",
        "copy buy! buy thief_buys",
        "copy thief_buys! thief_buys buy",
        "copy pay_out! pay_out_everywhere",
        "pay_out copy top_up@A! thief_buys@A buy",
    ),
    "cheats": (
        "partition@A copy_between_purchases@B spree@A pay_out@B",
        "pay_out@B? partition@A pay_out_everywhere",
        "copy partition@A spree@A pay_out@B",
        "copy pay_out@A/ thief_pays_out@B",
        "pay_out@A/ lose_wristband ask_for_help@B pay_out@B",
        "copy partition@A pay_out@B lose_wristband ask_for_help@A spree@A",
    ),
    "finders": (
        "lose_wristband ask_for_help",
        "lose_wristband thief_buys ask_for_help",
        "lose_wristband ask_for_help! ask_for_help buy",
        "lose_wristband ask_for_help! lose_wristband ask_for_help spree",
        "partition@A top_up@A lose_wristband ask_for_help@B thief_buys@A",
        "partition@A lose_wristband ask_for_help@A buy@A ask_for_help@B",
        "thief_pays_out",
    ),
    "partitions": ("partition", "partition", "reconnect", "reconnect", "courier", "toggle_uplink"),
    "devices": (
        "lose_device revoke",
        "partition@A top_up@A lose_device@A",
        "top_up@A restart@A top_up@A steal_device@A",
        "steal_device forge buy revoke",
        "copy partition@A buy@A thief_buys@B reconnect ask_for_help@B lose_device@A revoke spree",
        "forge",
        "revoke",
    ),
}
"""Episodes of `Evening` actions. Each seed leaves out some themes, and draws every step's amount and mishap.

Within an episode, `@A` and `@B` are two different devices. Other steps draw their device.
"""
MARKS: Final = {"!": Mishap(Tear.AFTER, cancels=True), "?": Mishap(cancels=True), "/": Mishap(disconnects=True)}
"""Suffixes that fix a step's mishap."""


@dataclass(frozen=True, slots=True)
class History:
    seed: int
    layout: Layout
    steps: tuple[Step, ...]
    remedy: Remedy | None
    """What staff try first at the end of the evening. None if the guests claim nothing."""


def draw_history(seed: int) -> History:
    rng = random.Random(f"people {seed}")
    tills, bars = rng.choice(((1, 1), (2, 0), (2, 0), (2, 1)))
    layout = Layout(tills, bars, rng.choice((50_00, 100_00, 150_00)), rng.choice((30_00, 150_00, 1000_00)))
    episodes = [one for name, theme in THEMES.items() if name == "guests" or rng.random() < 0.5 for one in theme]
    mishaps, guests = rng.choice((0.0, 0.1, 0.4)), rng.choice((1, 1, 2))
    steps = [Step("top_up", guest, rng.randrange(tills), amount=rng.choice(AMOUNTS[2:])) for guest in range(guests)]
    for episode in rng.choices(episodes, k=rng.randint(*EPISODES)):
        steps += draw_steps(rng, episode, rng.randrange(guests), mishaps)
    if rng.random() < 0.4:  # The thief's last chance, before the partitions heal.
        steps += [*(Step("spree", device=device) for device in range(tills + bars)), Step("pay_out_everywhere")]
    return History(seed, layout, tuple(steps), rng.choice((Remedy.TILL, Remedy.CREDIT, Remedy.UNBLOCK, None)))


def draw_steps(rng: random.Random, episode: str, guest: int, mishaps: float, readers: int = 2) -> Iterator[Step]:
    devices = dict(zip("AB", rng.sample(range(readers), 2), strict=True))
    for word in episode.split():
        mishap = NO_MISHAP
        if rng.random() < mishaps:
            mishap = Mishap(rng.choice((*Tear, None)), rng.random() < 0.6, rng.random() < 0.3, rng.random() < 0.3)
        action, _, place = word.rstrip("".join(MARKS)).partition("@")
        device, choice, amount = devices.get(place, rng.randrange(12)), rng.randrange(12), rng.choice(AMOUNTS)
        if rng.random() < 0.9:
            yield Step(action, guest, device, choice, amount, MARKS.get(word[-1], mishap))


def run_history(history: History) -> Outcome:
    """Play a history. An exception carries the story so far as a note."""
    with open_devices(Venue, history.layout, history.seed) as (venue, _):
        evening = Evening(venue, history.seed)
        evening.story.append(f"Seed {history.seed}; {history.layout}")
        with noting_story(evening.story):
            for step in history.steps:
                evening.run(step)
            return Outcome(evening.story, list(close_evening(evening, history.remedy)))


def _without_mishap(step: Step) -> list[Step]:
    return [] if step.mishap == NO_MISHAP else [replace(step, mishap=NO_MISHAP)]


shrink = partial(runner.shrink, run=run_history, simplify_step=_without_mishap)
