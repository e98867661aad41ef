"""Detect a trio release that breaks the private API used by `tests.support.determinism`.

Trio keeps the tasks of a cancel scope or nursery in sets, so their wake-up order normally depends on memory addresses.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Protocol

import pytest
import trio
import trio.testing
from trio._core import _run

from tests.support.determinism import deterministic_scheduling, run_deterministically
from tests.support.processes.hash_seed import run_with_another_hash_seed

TASKS = 40
PROGRAM = "from tests.sim.test_shell_scheduling import order; print(order(7))"


class Run(Protocol):
    def __call__(self, work: Callable[[], Awaitable[None]], *, seed: int) -> None: ...


def order(seed: int, run: Run = run_deterministically) -> list[int]:
    """Return the order in which a nursery's tasks wake from a shared deadline or a cancellation."""
    heard: list[int] = []

    async def wait(number: int) -> None:
        try:
            await trio.sleep(5 if number % 2 else 60)
            heard.append(number)
        finally:
            heard.append(-number)

    async def main() -> None:
        async with trio.open_nursery() as nursery:
            for number in range(1, TASKS + 1):
                nursery.start_soon(wait, number)
            await trio.sleep(30)
            nursery.cancel_scope.cancel()

    run(main, seed=seed)
    assert len(heard) == TASKS // 2 * 3
    return heard


def test_same_seed_gives_the_same_order_of_tasks() -> None:
    kept = [bytearray(number * 997 % 5_000) for number in range(500)]  # Perturb memory addresses.
    first = order(7)
    del kept[::3]
    assert order(7) == first


def test_same_seed_gives_the_same_order_in_another_process() -> None:
    assert run_with_another_hash_seed("-c", PROGRAM).strip() == str(order(7))


def test_another_seed_gives_another_order() -> None:
    assert len({tuple(order(seed)) for seed in range(5)}) == 5


def test_time_is_virtual() -> None:
    async def main() -> float:
        began = trio.current_time()
        await trio.sleep(86_400)
        return trio.current_time() - began

    assert run_deterministically(main, seed=1) == 86_400


def test_trio_state_is_restored() -> None:
    before = (_run._ALLOW_DETERMINISTIC_SCHEDULING, _run._r.getstate())
    with suppress(KeyError), deterministic_scheduling(3):
        assert _run._ALLOW_DETERMINISTIC_SCHEDULING
        raise KeyError
    assert (_run._ALLOW_DETERMINISTIC_SCHEDULING, _run._r.getstate()) == before


def test_seed_alone_is_not_deterministic_without_the_flag(monkeypatch: pytest.MonkeyPatch) -> None:
    """Negative control: without the flag, the order depends on memory addresses."""
    monkeypatch.setattr(_run, "_ALLOW_DETERMINISTIC_SCHEDULING", False)
    state = _run._r.getstate()

    def run_with_the_seed_alone(work: Callable[[], Awaitable[None]], *, seed: int) -> None:
        _run._r.seed(seed)
        trio.run(work, clock=trio.testing.MockClock(autojump_threshold=0))

    try:
        kept, orders = [], set()
        for size in range(20):
            orders.add(tuple(order(7, run=run_with_the_seed_alone)))
            kept.append([bytearray(size * 100 + number) for number in range(200)])
    finally:
        _run._r.setstate(state)
    assert len(orders) > 1
