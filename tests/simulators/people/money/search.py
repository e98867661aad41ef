"""Draw a history from a seed, run it, and shrink it if it violates an assertion."""

import random
from collections.abc import Iterable, Iterator, Sequence
from copy import replace
from dataclasses import asdict, dataclass
from functools import partial
from typing import Final

from gateway.settlement.journal.reading import read_journal
from tests.simulators.people import runner
from tests.simulators.people.money import (  # noqa: F401  # Some only register actions.
    bars,
    blocks,
    checks,
    clocks,
    closing,
    completions,
    coverage,
    crew,
    cups,
    drawers,
    frauds,
    journal,
    sales,
    terminals,
    verdict,
)
from tests.simulators.people.money.festival import Festival
from tests.simulators.people.money.refunds import settle_refunds
from tests.simulators.people.money.steps import NO_MISHAP, Mishap, Step, parse_step
from tests.simulators.people.money.table import (
    AFTER,
    COLLUSION,
    COLLUSION_REMAINDERS,
    CREW,
    CREW_LOSS_REMAINDERS,
    CREW_LOSSES,
    CREW_REMAINDERS,
    CREW_VOIDS,
    CREW_WORDS,
    DECLINED,
    DECLINED_REMAINDERS,
    DURING,
    HURRIED,
    HURRIED_AFTER,
    HURRIED_WORDS,
    MIXED,
    MIXED_REMAINDERS,
    RARE,
    RARE_PERIOD,
    WORDS,
)
from tests.simulators.people.money.tolerance import HurriedTolerance, Tolerance
from tests.simulators.people.runner import Outcome, noting_story, open_devices
from tests.simulators.people.venue import TILL_CAP, Layout, Venue

_AMOUNTS: Final = (2_00, 5_00, 10_00, 30_00, 50_00, 50_00)
_HURRIED_WORD: Final = "hurried"
_LAYOUT: Final = Layout(tills=2, bars=1, ceiling=100_00, copy_cap=30_00)


@dataclass(frozen=True, slots=True)
class History:
    steps: tuple[Step, ...]
    layout: Layout = _LAYOUT
    is_hurried: bool = False
    """True if the hurried manager closes the event, instead of the informed one."""

    def __str__(self) -> str:
        layout = (f" {name}:{value}" for name, value in asdict(self.layout).items() if value != getattr(_LAYOUT, name))
        return " ".join(map(str, self.steps)) + "".join(layout) + f" {_HURRIED_WORD}" * self.is_hurried


def parse_history(text: str) -> History:
    """Parse steps, words like `tills:1` that change the layout, and `hurried`."""
    layout = {name: int(value) for name, _, value in (word.partition(":") for word in text.split()) if value}
    steps = tuple(parse_step(word) for word in text.split() if ":" not in word and word != _HURRIED_WORD)
    return History(steps, replace(_LAYOUT, **layout), _HURRIED_WORD in text.split())


def draw_history(seed: int, themes: Sequence[str] = (), *, is_hurried: bool = False) -> History:
    """Draw up to three nights, and perhaps what follows the end. By default, the themes are drawn too."""
    rng = random.Random(f"money {seed}")
    tills, readers = rng.choice(((1, 1), (2, 0), (2, 1), (2, 1), (1, 2), (3, 0)))
    layout = Layout(tills, readers, rng.choice((50_00, 150_00, TILL_CAP)), rng.choice((30_00, 150_00)))
    during = DURING | HURRIED if is_hurried else DURING
    endings = AFTER + HURRIED_AFTER if is_hurried else AFTER
    words = HURRIED_WORDS if is_hurried else WORDS
    if is_hurried:
        layout = replace(layout, commission=rng.choice((0, 10)))
    if not themes and seed % RARE_PERIOD in CREW_REMAINDERS:
        return History(tuple(_draw_crew_steps(rng, layout, _crew_episodes(rng))), layout, is_hurried)
    if not themes and seed % RARE_PERIOD in CREW_LOSS_REMAINDERS:
        episodes = [rng.choice(CREW_VOIDS), rng.choice(CREW_LOSSES), *rng.sample(CREW + CREW_WORDS, 2)]
        rng.shuffle(episodes)
        return History(tuple(_draw_crew_steps(rng, layout, episodes)), layout, is_hurried)
    if not themes and seed % RARE_PERIOD in MIXED_REMAINDERS:
        mixed = map(rng.choice, rng.sample(MIXED, len(MIXED)))
        return History(tuple(_draw_crew_steps(rng, layout, mixed)), layout, is_hurried)
    rare = "" if themes else RARE.get(seed % RARE_PERIOD, "")
    themes = themes or [name for name in during if rng.random() < 0.5] or ["guests"]
    draw = partial(_draw_steps, rng, layout, rng.choice((0.0, 0.1, 0.3)))

    def episode() -> str:
        return rng.choice(words) if rng.random() < 0.25 else rng.choice(during[rng.choice(themes)])

    episodes = [f"{who}top_up={rng.choice((30, 100, 300))}" for who in ("", "Bob.") if rng.random() < 0.9]
    steps = [parse_step(word, Step("", device=rng.randrange(tills))) for word in episodes]
    if "bars" in themes:
        steps[:0] = (
            Step("place_register", device=one, choice=rng.choice((0, 0, 2, 3))) for one in range(tills + readers)
        )
    if is_hurried:  # The organiser runs about half of the tills.
        steps[:0] = (Step("place_register", device=till, choice=3) for till in range(tills) if rng.random() < 0.5)
    if "tickets" in themes:
        steps += map(parse_step, ("order_credit=50", "Bob.order_credit=30", "import_list"))
    for night in range(rng.choice((1, 2, 2, 3))):
        for one in ["next_night"] * bool(night) + [episode() for _ in range(rng.randint(1, 4))]:
            steps += draw(one)
    if rng.random() < 0.4:
        after = (rng.choice(endings) if rng.random() < 0.75 else episode() for _ in range(rng.randint(1, 2)))
        steps += (step for one in ("end_event claim Bob.claim", *after) for step in draw(one))
    for added in _added_episodes(rng, seed):
        position = rng.randint(0, len(steps))
        steps[position:position] = draw(added)
    if "end_event" in rare:
        steps += draw(rare)
    elif opening := list(draw(rare)):
        # The other guest takes over, because further top-ups and losses would hide the episode's effect.
        steps = [*opening, *(replace(step, guest=1 - opening[0].guest) for step in steps)]
    return History(tuple(steps), layout, is_hurried)


def _added_episodes(rng: random.Random, seed: int) -> list[str]:
    if seed % RARE_PERIOD in COLLUSION_REMAINDERS:
        return [rng.choice(COLLUSION)]
    return rng.sample(DECLINED, 2) if seed % RARE_PERIOD in DECLINED_REMAINDERS else []


def _crew_episodes(rng: random.Random) -> Iterator[str]:
    for _ in range(rng.randint(3, 8)):
        yield rng.choice(CREW + CREW_WORDS)


def _draw_crew_steps(rng: random.Random, layout: Layout, episodes: Iterable[str]) -> Iterator[Step]:
    """The organiser runs the tills, and both guests are volunteers."""
    yield from (Step("place_register", device=till, choice=3) for till in range(layout.tills))
    yield from map(parse_step, ("give_allowance=30", "Bob.top_up=10", "Bob.give_allowance=30"))
    mishaps = rng.choice((0.0, 0.1, 0.3))
    for episode in episodes:
        yield from _draw_steps(rng, layout, mishaps, episode)


def _draw_steps(rng: random.Random, layout: Layout, mishaps: float, episode: str) -> Iterator[Step]:
    guest, count = rng.randrange(2), layout.tills + layout.bars
    devices = rng.sample(range(max(2, layout.tills) if rng.random() < 0.6 else count), 2)
    for word in episode.split():
        chances = {rng.choice(("b", "d", "a", "")): 1.0, "c": 0.6, "r": 0.3, "x": 0.3}
        mishap = "".join(key for key, one in chances.items() if rng.random() < one) * (rng.random() < mishaps)
        drawn = Step("", guest, "", rng.randrange(count), rng.choice(_AMOUNTS), rng.randrange(36), Mishap(mishap))
        step = parse_step(word, drawn)
        # Unless the loss is reported, nothing tells a finder's claim from the owner's (SECURITY.md, "Access codes").
        is_required = word == "report_loss" and "claim_as_finder" in episode
        if rng.random() < 0.95 or is_required:
            yield replace(step, device=devices[step.device]) if "@" in word else step


def play(festival: Festival, history: History) -> Outcome:
    """Play a history, up to the first violation. An exception carries the story so far as a note."""
    festival.story.append(str(history))
    festival.is_hurried = history.is_hurried
    with noting_story(festival.story):
        for step in history.steps:
            festival.run(step)
            checks.check_readers(festival, festival.person(step))
            if step.action in {"check_balance", "claim"}:
                checks.check_guest_page(festival)
            if festival.violations:
                return _outcome(festival)
        closing.gather(festival)
        festival.locate_deals()
        checks.check_updates(festival)
        checks.check_wristbands(festival)
        checks.check_guest_page(festival)
        closing.settle(festival)
        settle_refunds(festival)
        statements = closing.trader_statements(festival)
        books = read_journal(festival.office, festival.claims)
        tolerance = HurriedTolerance(festival, books) if history.is_hurried else Tolerance(festival, books)
        lacking = checks.check_books(festival, tolerance, statements)
        verdict.check_verdict(festival, tolerance, books, lacking)
        crew.check_allowances(festival, tolerance)
        frauds.check_rewards(festival, tolerance)
        journal.check_journal(festival, tolerance, books, statements)
        sales.check_sales(festival, tolerance, books)
        checks.check_updates(festival)
    unprovable = tolerance.unproven(deal for guest in festival.truth.guests for deal in guest.deals)
    features = coverage.reached(festival.venue.office) | ({"unprovable taps"} if unprovable else set())
    features |= {f"standing updates: {name}" for name in festival.venue.standings_oracle.counts}
    return _outcome(festival, features)


def _outcome(festival: Festival, features: Iterable[str] = ()) -> Outcome:
    counts = dict.fromkeys(features, 1)
    return Outcome(festival.story, festival.violations, counts, festival.excused.amounts(), festival.truth.paid_in())


def run_history(history: History) -> Outcome:
    with open_devices(Venue, history.layout, 0) as (venue, directory):
        return play(Festival(venue, 0, directory), history)


def _simpler_steps(step: Step) -> list[Step]:
    plain = replace(step, mishap=NO_MISHAP, choice=0, amount=Step("").amount)
    simpler = plain, replace(step, mishap=NO_MISHAP), replace(step, choice=0), replace(plain, device=0)
    return [one for one in dict.fromkeys(simpler) if one != step]


def _plain_layout(history: History) -> list[History]:
    return [replace(history, layout=_LAYOUT)] * (history.layout != _LAYOUT)


shrink = partial(runner.shrink, run=run_history, simplify_step=_simpler_steps, simplify_history=_plain_layout)
