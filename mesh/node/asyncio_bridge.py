"""Runs a node on trio in a private thread, for an application on asyncio."""

from __future__ import annotations

import asyncio
import threading
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from functools import partial
from typing import Generic, TypeVar, TypeVarTuple

import outcome
import trio

from mesh.node.calls import Calls, MakeCalls

_Result = TypeVar("_Result")
_Arguments = TypeVarTuple("_Arguments")


def _call_soon(loop: asyncio.AbstractEventLoop, function: Callable[[], object]) -> None:
    with suppress(RuntimeError):  # The loop is closed, so nobody is waiting.
        loop.call_soon_threadsafe(function)


async def _finish(future: asyncio.Future[_Result]) -> _Result:
    """Wait for `future` even if this task is cancelled, and only then pass the cancellation on."""
    cancellation = None
    while not future.done():
        try:
            await asyncio.wait([future])
        except asyncio.CancelledError as error:
            cancellation = error
    if cancellation is not None:
        raise cancellation
    return future.result()


class _AsyncioCalls(Calls):
    """Carries calls to the trio thread, in which it is created, and their results back."""

    def __init__(self, loop: asyncio.AbstractEventLoop, name: str) -> None:
        super().__init__(name)
        self._loop, self._token = loop, trio.lowlevel.current_trio_token()
        self._unstarted = deque[Callable[[], Awaitable[None]]]()

    async def run(self, function: Callable[[*_Arguments], Awaitable[_Result]], *arguments: *_Arguments) -> _Result:
        loop, scope = asyncio.get_running_loop(), trio.CancelScope()
        results: list[outcome.Outcome[_Result]] = []
        done = loop.create_future()

        async def call() -> None:
            with scope:
                try:
                    with self.track():
                        results.append(outcome.Value(await function(*arguments)))
                except Exception as error:  # noqa: BLE001
                    results.append(outcome.Error(error))
            _call_soon(loop, partial(done.set_result, None))

        def start() -> None:
            if self._is_closed:
                _call_soon(loop, partial(done.set_result, None))
            else:
                self._unstarted.append(call)
                trio.lowlevel.spawn_system_task(self._start_oldest)

        with suppress(trio.RunFinishedError):
            self._token.run_sync_soon(start)
            try:
                await asyncio.shield(done)
            except asyncio.CancelledError:
                with suppress(trio.RunFinishedError):
                    self._token.run_sync_soon(scope.cancel)
                await _finish(done)
                raise
        if not results:
            raise self._closed_error()
        return results.pop().unwrap()

    async def _start_oldest(self) -> None:
        """Asyncio starts tasks in order, and programs rely on that. Trio does not."""
        await self._unstarted.popleft()()

    def run_sync(self, function: Callable[[*_Arguments], _Result], *arguments: *_Arguments) -> _Result:
        if trio.lowlevel.in_trio_run():  # A logging handler runs in the node's thread.
            return function(*arguments)
        try:
            return trio.from_thread.run_sync(function, *arguments, trio_token=self._token)
        except trio.RunFinishedError:
            raise self._closed_error() from None

    def notify(self, function: Callable[[], object]) -> None:
        _call_soon(self._loop, function)

    async def checkpoint(self) -> None:
        await asyncio.sleep(0)

    async def checkpoint_if_cancelled(self) -> None:
        """Do nothing: asyncio cancels a task only while it is suspended."""


class _NodeThread(threading.Thread, Generic[_Result]):
    """Keeps a trio context manager open. It is a daemon, so that an abandoned event loop cannot hang the process."""

    def __init__(self, open_node: Callable[[MakeCalls], AbstractAsyncContextManager[_Result]]) -> None:
        super().__init__(name="mesh.node", daemon=True)
        self._open_node, self._loop = open_node, asyncio.get_running_loop()
        self._closing = trio.Event()
        self._token: trio.lowlevel.TrioToken | None = None
        self.opened: asyncio.Future[_Result | None] = self._loop.create_future()
        """None if opening failed."""
        self.ended: asyncio.Future[outcome.Outcome[None]] = self._loop.create_future()

    def run(self) -> None:
        result = outcome.capture(trio.run, self._keep_open)
        if self._token is None:
            _call_soon(self._loop, partial(self.opened.set_result, None))
        _call_soon(self._loop, partial(self.ended.set_result, result))

    async def _keep_open(self) -> None:
        async with self._open_node(partial(_AsyncioCalls, self._loop)) as node:
            self._token = trio.lowlevel.current_trio_token()
            _call_soon(self._loop, partial(self.opened.set_result, node))
            await self._closing.wait()

    async def close(self) -> None:
        """Wait until the stores are closed and unlocked, and raise the node's failure, if any."""
        if self._token is not None:
            with suppress(trio.RunFinishedError):
                self._token.run_sync_soon(self._closing.set)
        try:
            await _finish(self.ended)
        finally:
            if self.ended.done():
                self.join()
                self.ended.result().unwrap()


@asynccontextmanager
async def open_in_thread(
    open_node: Callable[[MakeCalls], AbstractAsyncContextManager[_Result]],
) -> AsyncIterator[_Result]:
    """Enter `open_node` in a new trio thread. If the node fails, cancel the block and raise the failure."""
    thread, task = _NodeThread(open_node), asyncio.current_task()
    assert task is not None
    is_in_block = was_interrupted = False

    def interrupt(_: object) -> None:
        nonlocal was_interrupted
        was_interrupted = is_in_block and task.cancel()

    thread.start()
    try:
        if (node := await _finish(thread.opened)) is not None:
            is_in_block = True
            thread.ended.add_done_callback(interrupt)
            yield node
    finally:
        is_in_block = False
        if was_interrupted:
            task.uncancel()
        await thread.close()
