"""Timeouts that stretch while the computer is overloaded, so that it only makes a demo slow.

A program's output and CPU time do not show whether it progresses: an idle one prints heartbeats, and a stuck one may
spin. So these timeouts count the time that it had to work in. If a busy thread gets a tenth of a core, ten seconds
count as one.
"""

import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from contextvars import ContextVar
from typing import Final

import trio

from mesh.shell.system.runtime import first_error

show_delay: ContextVar[Callable[[str], None]] = ContextVar("show_delay", default=lambda _: None)
"""Receives a sentence about each wait that takes long."""

NOTICE_AFTER_S: Final = 30.0
_CHECK_INTERVAL_S: Final = 5.0
CPU_SHARE_MIN: Final = 1 / 30
"""Limits the stretch, so that every wait ends."""
_PROBE_S: Final = 0.1
"""Several time slices, because schedulers favour a thread that has just woken."""


async def measure_cpu_share() -> float:
    """Return the share of a core that a busy thread gets now. Unlike load averages, this works on every system."""

    def spin() -> float:
        began_at, cpu_before_s = time.perf_counter(), time.process_time()
        while time.perf_counter() < began_at + _PROBE_S:
            pass
        return (time.process_time() - cpu_before_s) / (time.perf_counter() - began_at)

    return await trio.to_thread.run_sync(spin, abandon_on_cancel=True)


@asynccontextmanager
async def move_on_patiently(seconds: float, description: str) -> AsyncIterator[None]:
    """Like `trio.move_on_after`, but stretched by the load. `description` continues "waiting for"."""

    async def count_down(scope: trio.CancelScope) -> None:
        waited_s = counted_s = 0.0
        while counted_s < seconds:
            await trio.sleep(_CHECK_INTERVAL_S)
            waited_s += _CHECK_INTERVAL_S
            counted_s += _CHECK_INTERVAL_S * min(max(await measure_cpu_share(), CPU_SHARE_MIN), 1.0)
            if waited_s == NOTICE_AFTER_S:
                reason = " This computer is busy." if counted_s < waited_s / 2 else ""
                show_delay.get()(f"Still waiting for {description}.{reason}")
        scope.cancel()

    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(count_down, nursery.cancel_scope)
            yield
            nursery.cancel_scope.cancel()
    except ExceptionGroup as group:
        error = first_error(group)  # The caller's `except` clauses do not expect a nursery.
        raise error from error.__cause__
