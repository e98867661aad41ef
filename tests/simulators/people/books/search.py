"""Draw the history of a whole event from a seed, run it, and shrink it if it violates an assertion."""

from __future__ import annotations

import random
from functools import partial
from typing import Final

from tests.simulators.people import search
from tests.simulators.people.books.closing import Closing
from tests.simulators.people.books.festival import Festival
from tests.simulators.people.evening import Step
from tests.simulators.people.runner import Outcome, noting_story, open_devices
from tests.simulators.people.search import History, draw_steps
from tests.simulators.people.venue import TILL_CAP, Layout, Venue

EPISODES: Final = (
    "buy buy",
    "buy! buy pay_out",
    "buy! buy! buy",
    "top_up! buy",
    "top_up@A void_top_up@A",
    "top_up@A void_top_up@A! buy",
    "partition@A buy@A lose@A buy",
    "partition@A buy@A buy@A lose@A buy write_off find",
    "partition@A top_up@A buy@A lose@A check_balance write_off buy",
    "partition@A top_up@A! lose@A buy",
    "partition@A pay_out@A lose@A check_balance",
    "partition@A buy@A lose@A revoke buy find",
    "lose revoke partition@A buy@B buy@A",
    "partition@A top_up@A lose@A revoke partition@B buy@B",
    "partition",
    "reconnect",
    "find",
)
"""Actions of `Festival`, in the notation of :data:`tests.simulators.people.search.THEMES`."""


def draw_history(seed: int) -> History:
    """The offline ceiling is out of reach, so that it declines nobody."""
    rng = random.Random(f"books {seed}")
    tills, mishaps = rng.choice((1, 2, 2)), rng.choice((0.0, 0.1, 0.3))
    funded = [guest for guest in range(2) if rng.random() < 0.9]
    steps = [Step("top_up", guest, choice=rng.randrange(2), amount=rng.choice((10_00, 50_00))) for guest in funded]
    for episode in rng.choices(EPISODES, k=rng.randint(1, 4)):
        steps += draw_steps(rng, episode, rng.randrange(2), mishaps, readers=3)
    steps += [Step("check_balance", guest, rng.randrange(2)) for guest in range(2) if rng.random() < 0.5]
    return History(seed, Layout(tills, 3 - tills, TILL_CAP, 0, mac_key=bytes(range(16))), tuple(steps), None)


def run_history(history: History) -> Outcome:
    """Play a history. An exception carries the story so far as a note."""
    with open_devices(Venue, history.layout, history.seed) as (venue, directory):
        festival = Festival(venue, history.seed)
        with noting_story(festival.story):
            for step in history.steps:
                festival.run(step)
            violations = [*festival.violations, *Closing(festival, history.seed, directory).run()]
        counts = {"affordable purchases": festival.purchases, "of those, declined": festival.declined}
        return Outcome(festival.story, violations, counts)


shrink = partial(search.shrink, run=run_history)
