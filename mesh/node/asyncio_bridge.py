"""Runs a node on trio in a private thread, for an application on asyncio."""

import asyncio
import threading
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager, contextmanager, suppress
from functools import partial

import outcome
import trio

from mesh.node.calls import Calls, Job, Lock, MakeCalls


def _call_soon(loop: asyncio.AbstractEventLoop, function: Callable[[], object]) -> None:
    with suppress(RuntimeError):  # The loop is closed, so nobody is waiting.
        loop.call_soon_threadsafe(function)


async def _finish[Result](future: asyncio.Future[Result]) -> Result:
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


class _Mailbox:
    """Runs functions in another thread, in order. A burst of them costs one wake-up."""

    def __init__(self, wake: Callable[[Callable[[], None]], None]) -> None:
        self._wake, self._is_awake = wake, False
        self._functions = deque[Callable[[], object]]()

    def post(self, function: Callable[[], object]) -> None:
        self._functions.append(function)
        if not self._is_awake:
            self._is_awake = True
            self._wake(self._drain)

    def _drain(self) -> None:
        self._is_awake = False
        while self._functions:
            self._functions.popleft()()


class _TaskJob[Result]:
    """Runs a trio function in a task of its own."""

    def __init__(self, calls: _AsyncioCalls, function: Callable[[], Awaitable[Result]]) -> None:
        self._calls, self._function, self._scope = calls, function, trio.CancelScope()
        self.results: list[outcome.Outcome[Result]] = []

    def start(self, on_end: Callable[[], None]) -> None:
        self._calls.spawn(partial(self._run, on_end))

    def cancel(self) -> bool:
        self._scope.cancel()
        return False

    async def _run(self, on_end: Callable[[], None]) -> None:
        with self._scope:
            try:
                with self._calls.track():
                    self.results.append(outcome.Value(await self._function()))
            except Exception as error:  # noqa: BLE001
                self.results.append(outcome.Error(error))
        on_end()


class _AsyncioCalls(Calls):
    """Carries calls to the trio thread, in which it is created, and their results back."""

    def __init__(self, loop: asyncio.AbstractEventLoop, name: str) -> None:
        super().__init__(name)
        self._loop, self._token = loop, trio.lowlevel.current_trio_token()
        self._unstarted = deque[Callable[[], Awaitable[None]]]()
        self._to_application = _Mailbox(partial(_call_soon, loop))
        self._to_node = _Mailbox(lambda drain: _call_soon(loop, partial(self._run_in_node, drain)))
        """It waits until the tasks that are ready have run, so that their appends share a commit."""

    def _run_in_node(self, drain: Callable[[], None]) -> None:
        try:
            self._token.run_sync_soon(drain)
        except trio.RunFinishedError:
            drain()  # The node is closed, so this only refuses the jobs.

    async def run[*Arguments, Result](
        self, function: Callable[[*Arguments], Awaitable[Result]], *arguments: *Arguments
    ) -> Result:
        await self.run_job(job := _TaskJob(self, partial(function, *arguments)))
        if not job.results:
            raise self._closed_error()
        return job.results.pop().unwrap()

    async def run_job(self, job: Job) -> None:
        self.require_open()
        loop = asyncio.get_running_loop()
        reply = self.notify if loop is self._loop else partial(_call_soon, loop)
        waiter, has_started, has_ended = loop.create_future(), False, False

        def start() -> None:
            nonlocal has_started
            if has_started := not self._is_closed:
                job.start(partial(reply, end))
            else:
                reply(end)

        def end() -> None:
            nonlocal has_ended
            has_ended = True
            if not waiter.done():
                waiter.set_result(None)

        self._to_node.post(start)
        try:
            await waiter
        except asyncio.CancelledError:
            if not has_ended:
                waiter = loop.create_future()
                self._to_node.post(lambda: self._is_closed or job.cancel())
                await _finish(waiter)
            raise
        if not has_started:
            raise self._closed_error()

    def spawn(self, function: Callable[[], Awaitable[None]]) -> None:
        self._unstarted.append(function)
        trio.lowlevel.spawn_system_task(self._start_oldest)

    async def _start_oldest(self) -> None:
        """Asyncio starts tasks in order, and programs rely on that. Trio does not."""
        await self._unstarted.popleft()()

    def run_sync[*Arguments, Result](self, function: Callable[[*Arguments], Result], *arguments: *Arguments) -> Result:
        if trio.lowlevel.in_trio_run():  # A logging handler runs in the node's thread.
            return function(*arguments)
        try:
            return trio.from_thread.run_sync(function, *arguments, trio_token=self._token)
        except trio.RunFinishedError:
            raise self._closed_error() from None

    def notify(self, function: Callable[[], object]) -> None:
        self._to_application.post(function)

    async def checkpoint(self) -> None:
        await asyncio.sleep(0)

    async def checkpoint_if_cancelled(self) -> None:
        """Do nothing: asyncio cancels a task only while it is suspended."""

    def create_lock(self) -> Lock:
        return asyncio.Lock()

    @contextmanager
    def call_later(self, delay_s: float, function: Callable[[], None]) -> Iterator[None]:
        timer = asyncio.get_running_loop().call_later(delay_s, function)
        try:
            yield
        finally:
            timer.cancel()

    def current_task(self) -> object:
        return asyncio.current_task()


class _NodeThread[Result](threading.Thread):
    """Keeps a trio context manager open. It is a daemon, so that an abandoned event loop cannot hang the process."""

    def __init__(self, open_node: Callable[[MakeCalls], AbstractAsyncContextManager[Result]]) -> None:
        super().__init__(name="mesh.node", daemon=True)
        self._open_node, self._loop = open_node, asyncio.get_running_loop()
        self._closing = trio.Event()
        self._token: trio.lowlevel.TrioToken | None = None
        self.opened: asyncio.Future[Result | None] = self._loop.create_future()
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
async def open_in_thread[Result](
    open_node: Callable[[MakeCalls], AbstractAsyncContextManager[Result]],
) -> AsyncIterator[Result]:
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
