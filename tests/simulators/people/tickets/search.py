"""Draw the history of an event with ticket credit from a seed, run it, and shrink it if it violates an assertion."""

from __future__ import annotations

import random
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final

from tests.simulators.people import search
from tests.simulators.people.evening import Step
from tests.simulators.people.runner import Outcome, noting_story, open_devices
from tests.simulators.people.search import AMOUNTS, History, draw_steps
from tests.simulators.people.tickets.closing import TicketClosing
from tests.simulators.people.tickets.festival import TicketFestival
from tests.simulators.people.venue import TILL_CAP, Layout, Venue

EPISODES: Final = (
    "load buy load",
    "load pay_out",
    "top_up load buy",
    "load order_credit import_list load",
    "cancel import_list refund load",
    "load@A void_top_up@A load",
    "load@A! load@B load@A",
    "load@A! replace_wristband@B load",
    "partition@A load@A load@B buy reconnect",
    "partition@A load@A load@B buy@A buy@B reconnect buy pay_out pay_out",
    "partition@A load@A load@B pay_out@A pay_out@B reconnect pay_out",
    "partition@A load@A load@B partition@B connect@A pay_out@A pay_out@B",
    "partition@A load@A load@B replace_wristband reconnect charge buy",
    "partition@A cancel import_list refund load@A courier@A refund courier@A refund",
    "partition@A load@A cancel import_list reconnect refund",
    "load order_credit import_list partition@A replace_wristband@B load_replaced@A",
    "partition",
    "reconnect",
)
"""Actions of `TicketFestival`, in the notation of :data:`tests.simulators.people.search.THEMES`."""


def draw_history(seed: int) -> History:
    """In half of the episodes, each step is taken by either the guest or the friend."""
    rng = random.Random(f"tickets {seed}")
    tills, mishaps = rng.choice((1, 2, 2, 2, 3)), rng.choice((0.0, 0.1, 0.3))
    steps = [Step("order_credit", guest, choice=1, amount=rng.choice(AMOUNTS[2:])) for guest in range(2)]
    steps.append(Step("import_list"))
    for episode in rng.choices(EPISODES, k=rng.randint(1, 4)):
        is_shared = rng.random() < 0.5
        drawn = draw_steps(rng, episode, rng.randrange(2), mishaps, readers=max(2, tills))
        steps += (replace(step, guest=step.guest + 2 * is_shared * rng.randrange(2)) for step in drawn)
    return History(seed, Layout(tills, 1, TILL_CAP, 0, mac_key=bytes(range(16))), tuple(steps), None)


def play(festival: TicketFestival, history: History, directory: Path) -> Outcome:
    """Play a history. An exception carries the story so far as a note."""
    with noting_story(festival.story):
        for step in history.steps:
            festival.run(step)
        violations = [*festival.violations, *TicketClosing(festival, history.seed, directory).run()]
    counts = {
        "loads": sum(len(order.knew) for order in festival.orders),
        "duplicates": len(festival.shop.books().double_loads),
        "refunded orders": sum(order.refunded > 0 for order in festival.orders),
    }
    return Outcome(festival.story, violations, counts)


def run_history(history: History) -> Outcome:
    with open_devices(Venue, history.layout, history.seed) as (venue, directory):
        return play(TicketFestival(venue, history.seed), history, directory)


shrink = partial(search.shrink, run=run_history)
