"""Orderly Ctrl-C handling for commands that run under trio."""

from collections.abc import AsyncIterator, Awaitable, Callable

import trio

from mesh.shell.system.interrupts import CTRL_C, receive_signals


def run_interruptible[Result](work: Callable[[], Awaitable[Result]]) -> Result:
    """Like `trio.run`, but Ctrl-C cancels `work` at a checkpoint and then raises `KeyboardInterrupt`.

    By default the exception can strike anywhere, even inside trio's own functions. That can leave a subprocess half
    started, for example, and Python then prints a warning.
    """

    async def run_until_signal() -> Result:
        with receive_signals(CTRL_C) as signals:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(_raise_at_signal, signals)
                result = await work()
                nursery.cancel_scope.cancel()
        return result

    return trio.run(run_until_signal)


async def _raise_at_signal(signals: AsyncIterator[int]) -> None:
    await anext(signals)
    raise KeyboardInterrupt
