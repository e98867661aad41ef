"""Reproducible trio runs, with a mock clock and a seeded scheduler.

::

    result = run_deterministically(main, seed=17)

Trio has no public API for this. Only this module uses its two private names, and `tests/sim/test_shell_scheduling.py`
fails if a trio release changes their behaviour. The program under test must not use unseeded randomness, real clocks or
threads, or depend on set iteration order.
"""

from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager

import trio
import trio.testing
from trio._core import _run


@contextmanager
def deterministic_scheduling(seed: int) -> Iterator[None]:
    """Seed the order of runnable tasks for every `trio.run` in this process, within the block."""
    allowed, state = _run._ALLOW_DETERMINISTIC_SCHEDULING, _run._r.getstate()
    _run._ALLOW_DETERMINISTIC_SCHEDULING = True  # type: ignore[misc]
    _run._r.seed(seed)
    try:
        yield
    finally:
        _run._ALLOW_DETERMINISTIC_SCHEDULING = allowed  # type: ignore[misc]
        _run._r.setstate(state)


def run_deterministically[Result](work: Callable[[], Awaitable[Result]], *, seed: int) -> Result:
    """Run `work` to its end on a clock that jumps to the next deadline whenever every task waits."""
    with deterministic_scheduling(seed):
        return trio.run(work, clock=trio.testing.MockClock(autojump_threshold=0))
