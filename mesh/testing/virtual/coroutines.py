"""Driving a coroutine of the product in virtual time: it awaits what the world lets happen, and nothing else.

Some of the product's shell is written as coroutines that only await what they were given (the gateway's sender, over
its `LocalLogs` and `LedgerUpstream`). In a world they are given awaitables of this module, and run without an event
loop.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Generator
from typing import TypeAlias, TypeVar

from mesh.testing.virtual.clock import VirtualClock

_Result = TypeVar("_Result")

Subscribe: TypeAlias = Callable[[Callable[[], None]], None]
"""Given what is to be called when the wait is over."""


class Suspend:
    """Awaitable: over when what it subscribed to calls back."""

    def __init__(self, subscribe: Subscribe) -> None:
        self.subscribe = subscribe

    def __await__(self) -> Generator[Suspend, None, None]:
        yield self


async def sleep(clock: VirtualClock, pause_s: float) -> None:
    """Wait for `pause_s` seconds of virtual time."""
    await Suspend(lambda resume: clock.after(pause_s, resume))


async def wait_for(clock: VirtualClock, condition: Callable[[], object], poll_s: float = 0.25) -> None:
    """Wait until `condition` is true."""
    while not condition():
        await sleep(clock, poll_s)


def run_coroutine(
    coroutine: Coroutine[Suspend, None, _Result], alive: Callable[[], bool], done: Callable[[_Result], None]
) -> None:
    """Run a coroutine from wait to wait; `done` with what it returns. It is dropped when nobody is alive to go on."""

    def step() -> None:
        if not alive():
            coroutine.close()
            return
        try:
            waits = coroutine.send(None)
        except StopIteration as stop:
            done(stop.value)
        else:
            waits.subscribe(step)

    step()
