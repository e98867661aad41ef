"""Seeded fault simulation: the production agent and outbox deliver every sale to the mock API once, in order."""

import random
from copy import replace
from pathlib import Path

import pytest
import trio
from trio.testing import MockClock

from gateway.fiscal_trial.state import RecordRefusal
from tests.support.fiscal.sales import BEERS, sold
from tests.support.fiscal.simulation import FISH, HOUR_MS, Agent, Api, Register

SALES = 12


async def night(seed: int, directory: Path) -> None:
    rng = random.Random(seed)
    api, register = Api(rng), Register(rng)
    agent = Agent(api, register, directory / "0")
    machines = 1
    rejected = set[int]()
    if has_bad_sales := seed % 3 == 2:
        api.state = replace(api.state, refusals=(RecordRefusal("Fish", as_rejected=rng.random() < 0.5),))
    try:
        for number in range(1, SALES + 1):
            api.now_ms += rng.choice((1_000, 20_000, 120_000, HOUR_MS))
            if has_bad_sales and rng.random() < 0.3:
                register.sells(api.now_ms, sold(*FISH))
                register.last = None
                rejected.add(number)
            else:
                register.sells(api.now_ms)
            if number not in rejected and rng.random() < 0.2:
                register.reprints(number)
            if rng.random() < 0.8:
                register.arrives(whole=False)
            api.is_up = rng.random() < 0.7
            for _ in range(rng.randrange(6)):
                await agent.works()
            if rng.random() < 0.1:
                api.is_up = api.is_calm = True
                register.arrives(whole=True)
                await agent.takes_over(directory / str(machines))
                machines, api.is_calm = machines + 1, False
        await agent.finishes()
        assert {sale.receipt for sale in agent.outbox.sales() if not sale.record} == rejected
        assert all("injected" in sale.rejection for sale in agent.outbox.sales() if not sale.record)
    finally:
        agent.close()
    journal = api.journal
    assert api.transactions == [key for number, key in enumerate(register.sold, 1) if number not in rejected]
    assert api.entries("INTENTION::DUPLICATE") == register.copied
    assert journal["is_unbroken"] and not journal["duplicates"]
    assert journal["open_intentions"] == len(rejected) and not journal["still_to_replay"]
    assert [mark.receipt for mark in agent.marks.values()] == [SALES]


@pytest.mark.parametrize("seeds", [range(10), pytest.param(range(10, 125), marks=pytest.mark.soak)], ids=str)
@pytest.mark.proves("S4.1", "S4.2", "S4.8", "S4.10")
@pytest.mark.full
def test_every_sale_is_declared_once_and_in_order(seeds: range, tmp_path: Path) -> None:
    for seed in seeds:
        (tmp_path / str(seed)).mkdir()
        trio.run(night, seed, tmp_path / str(seed), clock=MockClock(autojump_threshold=0))


@pytest.mark.soak
@pytest.mark.parametrize("seeds", [range(first, first + 125) for first in range(125, 1_000, 125)], ids=str)
def test_every_sale_is_declared_once_for_a_thousand_seeds(seeds: range, tmp_path: Path) -> None:
    test_every_sale_is_declared_once_and_in_order(seeds, tmp_path)


@pytest.mark.full
async def test_lost_response_is_looked_up_after_its_key_expires(tmp_path: Path, mock_clock: MockClock) -> None:
    """Keys are known for a day, and a repeat after that would be another sale."""
    mock_clock.autojump_threshold = 0
    for is_recorded in (False, True):
        api, register = Api(random.Random(1)), Register(random.Random(1))
        api.is_calm = True
        agent = Agent(api, register, tmp_path / str(is_recorded))
        while await agent.works():
            pass
        register.sells(api.now_ms)
        register.arrives(whole=True)
        await agent.works()
        api.loses = "lost answer" if is_recorded else "lost"
        await agent.works()
        api.now_ms += 23 * HOUR_MS + 600_000
        api.loses = ""
        while await agent.works():
            pass
        agent.close()
        assert api.transactions == register.sold and not api.journal["open_intentions"]


@pytest.mark.full
async def test_sales_delayed_by_23_hours_are_declared(tmp_path: Path, mock_clock: MockClock) -> None:
    mock_clock.autojump_threshold = 0
    api, register = Api(random.Random(2)), Register(random.Random(2))
    api.is_calm = True
    agent = Agent(api, register, tmp_path)
    while await agent.works():
        pass
    for _ in range(23 * 4):
        register.sells(api.now_ms, sold(*BEERS))
        api.now_ms += HOUR_MS // 4
    register.arrives(whole=True)
    while await agent.works():
        pass
    agent.close()
    assert api.transactions == register.sold
    events = [one for one in api.journal["records"] if one["operation"] == "EVENT"]
    assert len(events) == 2, "the system began, and the outage is in the journal too"
