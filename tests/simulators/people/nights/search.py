"""Draw an event of several evenings from a seed, run it, and shrink it if it violates an assertion."""

import random
from collections.abc import Iterator
from copy import replace
from dataclasses import dataclass
from functools import partial
from typing import Final

from tests.simulators.people import runner
from tests.simulators.people.nights.event import Event, Step
from tests.simulators.people.nights.site import Site
from tests.simulators.people.runner import Outcome, noting_story, open_devices

_Themes = dict[str, tuple[str, ...]]

AFTERNOON: Final[_Themes] = {
    "routine": ("ask", "connect", "move"),
    "stops": ("start stop move", "start", "stop"),
    "mistakes": ("forget_to_open", "move forget_to_open", "close", "start close move"),
    "restores": ("back_up", "back_up", "restore"),
    "losses": ("find", "find close", "replace"),
    "clocks": ("set_clock",),
    "office": ("follow_remedies", "archive", "archive_incomplete"),
}
EVENING: Final[_Themes] = {
    "routine": ("sell", "sell", "sell", "move sell", "connect", "ask"),
    "stops": ("stop start", "stop move sell", "stop_all ask open_bars", "sell stop sell"),
    "network": ("toggle_uplink", "move sell courier", "move sell sell@B"),
    "mistakes": ("close sell", "open", "close open", "forget_to_close"),
    "restores": ("back_up sell restore", "back_up move sell restore sell", "sell restore", "back_up"),
    "losses": (
        "move sell lose",
        "move sell sell@B lose",
        "lose write_off_for_good",
        "toggle_uplink sell lose revoke",
        "sell replace sell",
        "find",
    ),
    "clocks": ("set_clock",),
    "office": ("follow_remedies", "write_off", "write_off_for_good", "revoke", "close_for", "archive_incomplete"),
}
AFTER_CLOSING: Final[_Themes] = {
    "routine": ("ask", "connect", "follow_remedies", "follow_remedies archive", "archive"),
    "stops": ("stop_all", "stop start", "stop"),
    "network": ("toggle_uplink", "courier ask", "courier courier"),
    "mistakes": ("close", "close", "sell", "sell close", "move sell close courier", "open", "archive close"),
    "restores": ("restore", "restore close", "back_up"),
    "losses": ("lose", "find", "find close", "write_off_for_good", "revoke"),
    "office": ("write_off", "write_off connect", "close_for", "archive_incomplete", "end_event", "end_event sell"),
}
"""Episodes of `Event` actions, at one bar unless `@B` names another. Each seed leaves out some themes."""
UNOPENED: Final = ("move sell sell@B", "sell move@B sell@B", "sell close move@B sell@B", "sell open@B sell", "sell")
"""How an evening begins on which nobody opens the night."""
EPISODES: Final = ((AFTERNOON, 0, 2, "open_bars"), (EVENING, 1, 4, "close_bars"), (AFTER_CLOSING, 0, 3, "ask"))
"""The parts of a day: their themes, the least and most episodes, and the step that ends them."""


@dataclass(frozen=True, slots=True)
class History:
    seed: int
    releases: tuple[str, ...]
    """The release that each bar runs."""
    has_spare: bool
    steps: tuple[Step, ...]


def draw_history(seed: int) -> History:
    rng = random.Random(f"nights {seed}")
    releases = ("current", rng.choice(("current",) * 4 + ("0.2a", "0.1b")), "current")[: rng.choice((1, 2, 2, 2, 3))]
    has_spare = len(releases) < 3 and rng.random() < 0.3
    themes = {"routine", *(name for name in EVENING if rng.random() < 0.45)}
    steps: list[Step] = []
    habits = random.Random(f"habits {seed}")
    for _ in range(rng.choice((1, 2, 2, 2, 3))):
        steps += _draw_steps(habits, _draw_morning(habits) if steps else "")
        for part, least, most, last in EPISODES:
            episodes = [one for name, theme in part.items() if name in themes for one in theme]
            for episode in (*rng.choices(episodes, k=rng.randint(least, most)), last):
                steps += _draw_steps(rng, episode)
        steps += _draw_steps(rng, "follow_remedies" * (rng.random() < 0.3))
    return History(seed, releases, has_spare, (*steps, Step("finish", choice=rng.randrange(2))))


def _draw_morning(rng: random.Random) -> str:
    """Before one evening in three, all staff forget to open the night. Most such nights are archived."""
    if rng.random() < 2 / 3:
        return "next_evening"
    return f"{'follow_remedies archive' * (rng.random() < 0.8)} next_evening nobody_opens {rng.choice(UNOPENED)} ask"


def _draw_steps(rng: random.Random, episode: str) -> Iterator[Step]:
    device = rng.randrange(60)
    for word in episode.split():
        action, _, other = word.partition("@")
        yield Step(action, device + bool(other), rng.randrange(12))


def run_history(history: History) -> Outcome:
    """Play a history up to its first violation. An exception carries the story so far as a note."""
    with open_devices(Site, history.releases, history.has_spare, history.seed) as (site, _):
        event = Event(site)
        site.story.append(
            f"Seed {history.seed}; releases: {', '.join(history.releases)}" + "; a spare" * history.has_spare
        )
        with noting_story(site.story):
            for step in history.steps:
                event.run(step)
                if site.violations:
                    break
        return Outcome(site.story, site.violations)


def _without_spare(history: History) -> list[History]:
    return [replace(history, has_spare=False)] if history.has_spare else []


shrink = partial(runner.shrink, run=run_history, simplify_history=_without_spare)
