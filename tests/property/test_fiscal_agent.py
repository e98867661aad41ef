"""Seeded fault simulation: the production agent and outbox deliver every sale to the mock API once, in order."""

from __future__ import annotations

import random
from pathlib import Path

import pytest
import trio
from trio.testing import MockClock

from gateway.fiscal.lookup import fetch_remote_records
from gateway.fiscal.pending import TakeoverState
from tests.fiscal_world import HOUR_MS, Agent, Api, Register

SALES = 12


async def night(seed: int, directory: Path) -> None:
    rng = random.Random(seed)
    api, register = Api(rng), Register(rng)
    agent = Agent(api, register, directory / "0")
    machines = 1
    try:
        for _ in range(SALES):
            api.now_ms += rng.choice((1_000, 20_000, 120_000, HOUR_MS))
            register.sells(api.now_ms)
            if rng.random() < 0.8:
                register.arrives(whole=False)
            api.is_up = rng.random() < 0.7
            for _ in range(rng.randrange(6)):
                await agent.works()
            if rng.random() < 0.1:
                api.is_up = api.is_calm = True
                register.arrives(whole=True)
                await agent.takes_over(directory / str(machines), with_marks=rng.random() < 0.5)
                machines, api.is_calm = machines + 1, False
        api.is_up = api.is_calm = True
        register.arrives(whole=True)
        rounds = 0
        while await agent.works():
            rounds += 1
            assert rounds < 20 * SALES, (agent.system.chain, agent.news[-1])
    finally:
        agent.close()
    journal = api.journal
    assert api.transactions == register.sold
    assert journal["is_unbroken"] and not journal["duplicates"]
    assert not journal["open_intentions"] and not journal["still_to_replay"]


@pytest.mark.parametrize("seeds", [range(first, first + 25) for first in range(0, 125, 25)], ids=str)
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


async def test_sales_delayed_by_23_hours_are_declared(tmp_path: Path, mock_clock: MockClock) -> None:
    mock_clock.autojump_threshold = 0
    api, register = Api(random.Random(2)), Register(random.Random(2))
    api.is_calm = True
    agent = Agent(api, register, tmp_path)
    while await agent.works():
        pass
    for _ in range(23 * 4):
        register.sells(api.now_ms)
        api.now_ms += HOUR_MS // 4
    register.arrives(whole=True)
    while await agent.works():
        pass
    agent.close()
    assert api.transactions == register.sold
    events = [one for one in api.journal["records"] if one["operation"] == "EVENT"]
    assert len(events) == 2, "the system began, and the outage is in the journal too"


async def test_sales_of_an_earlier_system_are_not_resubmitted(tmp_path: Path, mock_clock: MockClock) -> None:
    mock_clock.autojump_threshold = 0
    api, register = Api(random.Random(3)), Register(random.Random(3))
    api.is_calm = True
    agent = Agent(api, register, tmp_path / "0")
    register.sells(api.now_ms)
    register.arrives(whole=True)
    while await agent.works():
        pass
    held = await fetch_remote_records(agent.client)
    assert isinstance(held, list)
    agent.directory = tmp_path / "1"
    agent.starts()
    agent.system.take_over(TakeoverState([], {one.entry: one for one in held}, {}))
    assert agent.system.waiting == 0
    agent.close()
