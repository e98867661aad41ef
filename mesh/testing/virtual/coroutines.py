"""A minimal coroutine runner for virtual time.

Some production coroutines, such as the gateway's sender, await only their injected dependencies. If those are built on
this module's awaitables, the coroutines run without trio.
"""

from collections.abc import Callable, Coroutine, Generator

from mesh.testing.virtual.clock import VirtualClock

type Subscribe = Callable[[Callable[[], None]], None]
"""A function that registers the callback which resumes a coroutine."""


class Suspend:
    """An awaitable that completes when the callback passed to `subscribe` is called."""

    def __init__(self, subscribe: Subscribe) -> None:
        self.subscribe = subscribe

    def __await__(self) -> Generator[Suspend]:
        yield self


async def sleep(clock: VirtualClock, pause_s: float) -> None:
    """Wait for `pause_s` seconds of virtual time."""
    await Suspend(lambda resume: clock.after(pause_s, resume))


async def wait_for(clock: VirtualClock, condition: Callable[[], object], poll_s: float = 0.25) -> None:
    while not condition():
        await sleep(clock, poll_s)


def run_coroutine[Result](
    coroutine: Coroutine[Suspend, None, Result], alive: Callable[[], bool], done: Callable[[Result], None]
) -> None:
    """Start a coroutine and pass its result to `done`. It is closed instead of resumed once `alive()` is false."""

    def step() -> None:
        if not alive():
            coroutine.close()
            return
        try:
            suspension = coroutine.send(None)
        except StopIteration as stop:
            done(stop.value)
        else:
            suspension.subscribe(step)

    step()
