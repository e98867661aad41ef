"""Draw a history of bank payouts from a seed, run it, and shrink it if it violates an assertion."""

from __future__ import annotations

import random
from dataclasses import dataclass
from functools import partial
from typing import Final

from tests.simulators.people import runner
from tests.simulators.people.payouts.aftermath import Aftermath, PayoutStep
from tests.simulators.people.runner import Outcome, noting_story, open_devices
from tests.simulators.people.venue import Layout, Venue

LAYOUT: Final = Layout(tills=2, bars=0, ceiling=150_00, copy_cap=150_00)
FIRST_CLAIMS: Final = ("claim", "claim", "claim_with_closed_account", "thief_claims")
EPISODES: Final = (
    "sign export export@B",
    "sign!crash export!crash restore sign export",
    "sign restore export",
    "sign export!crash restore@B export@B export",
    "sign!sign export!export export@B",
    "sign!sign+export export",
    "sign copy export!export",
    "sign export!cancel+sign+export",
    "sign disconnect@B export cancel@B sign@B export@B connect@B export@B",
    "disconnect sign export sign@B export@B connect export",
    "disconnect@B sign export sign@B export@B connect@B export@B",
    "sign export returned returned@B claim sign!sign export export@B",
    "sign export revoke sign@B export@B",
    "sign export!revoke+cancel+sign+export",
    "sign_one export sign_one export",
    "sign_one!sign_one export export@B sign_one@B export@B",
    "sign_split export_all",
    "sign_split!crash export_all!crash restore sign_split export_all",
    "sign_split!sign_split export_all!export_all export_all@B",
    "sign_split cancel export_all sign export",
    "bank_rejects sign export cancel_rejected export sign export",
    "bank_rejects sign_split export_all cancel_rejected!crash sign@B export@B",
    "bank_rejects sign export disconnect cancel_rejected sign export@B connect export",
    "bank_rejects sign export cancel_rejected restore export sign export",
    "late_top_up sign export till_syncs sign export",
    "late_purchase sign till_syncs export",
    "sign export late_cash_payout till_syncs",
    "sign export late_reissue till_syncs sign export",
    "sign late_reissue till_syncs sign@B export@B export",
    "late_top_up late_purchase",
    "till_syncs",
    "disconnect",
    "connect",
)
"""Actions of `Aftermath`. `@B` is the other desk, and `!` names what happens at a random point during the action."""


@dataclass(frozen=True, slots=True)
class History:
    seed: int
    steps: tuple[PayoutStep, ...]


def draw_history(seed: int) -> History:
    rng = random.Random(f"payouts {seed}")
    steps = [PayoutStep(rng.choice(FIRST_CLAIMS), guest, rng.randrange(12)) for guest in range(2)]
    for episode in rng.choices(EPISODES, k=rng.randint(1, 3)):
        who = rng.randrange(2)
        for word in episode.split():
            action, _, interruption = word.removesuffix("@B").partition("!")
            actor = 1 - who if word.endswith("@B") else who
            after_calls = rng.randrange(3 if action == "sign" else 7)
            if rng.random() < 0.95:
                steps.append(PayoutStep(action, actor, rng.randrange(12), interruption, after_calls))
    return History(seed, tuple(steps))


def run_history(history: History) -> Outcome:
    """Play a history. An exception carries the story so far as a note."""
    with open_devices(Venue, LAYOUT, history.seed) as (venue, directory):
        aftermath = Aftermath(venue, history.seed, directory)
        with noting_story(aftermath.story):
            for step in history.steps:
                aftermath.run(step)
            return Outcome(aftermath.story, list(aftermath.finish()))


shrink = partial(runner.shrink, run=run_history)
