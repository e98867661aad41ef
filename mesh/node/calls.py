"""Tracks the application's calls to a node, so that its stores are never closed under one."""

from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from typing import Protocol

import trio


class Job(Protocol):
    """Work in the node's thread that needs no task of its own."""

    def start(self, on_end: Callable[[], None]) -> None:
        """Begin. Call `on_end` once, at the latest when the node closes."""
        ...

    def cancel(self) -> bool:
        """End the job now if it has done nothing yet, and return True in that case."""
        ...


class Lock(Protocol):
    """What the locks of trio and asyncio have in common."""

    async def acquire(self) -> object: ...

    def release(self) -> None: ...


async def complete(job: Job) -> None:
    """Run a job from a trio task. A cancellation that comes too late takes effect at the caller's next checkpoint."""
    await trio.lowlevel.checkpoint_if_cancelled()
    ended = trio.Event()
    job.start(ended.set)
    try:
        await ended.wait()
    except trio.Cancelled:
        if job.cancel():
            raise
        with trio.CancelScope(shield=True):
            await ended.wait()


class Calls:
    """The calls in progress. They may come from tasks that outlive the node's block.

    This is the only way between the application and its host. Under asyncio, a subclass crosses threads.
    """

    def __init__(self, name: str) -> None:
        self._name, self._is_closed = name, False
        self._scopes: set[trio.CancelScope] = set()
        self._finished = trio.Event()

    def require_open(self) -> None:
        if self._is_closed:
            raise self._closed_error()

    def _closed_error(self) -> Exception:
        return trio.ClosedResourceError(f"the node of {self._name} is closed")

    @trio.lowlevel.enable_ki_protection  # Between two checkpoints, Ctrl-C could leave a cancel scope or lock open.
    async def run[*Arguments, Result](
        self, function: Callable[[*Arguments], Awaitable[Result]], *arguments: *Arguments
    ) -> Result:
        """Run a trio function in the node's thread. Under asyncio, a cancellation can discard its result."""
        with self.track():
            return await function(*arguments)

    async def run_job(self, job: Job) -> None:
        """Wait until a job has ended. Under asyncio, this costs much less than :meth:`run`."""
        await self.run(complete, job)

    def run_sync[*Arguments, Result](self, function: Callable[[*Arguments], Result], *arguments: *Arguments) -> Result:
        """Run a quick query in the node's thread."""
        return function(*arguments)

    def notify(self, function: Callable[[], object]) -> None:
        """From the node's thread, run `function` in the application's, before any call in progress returns."""
        function()

    async def checkpoint(self) -> None:
        """Let the application's other tasks run."""
        await trio.lowlevel.checkpoint()

    async def checkpoint_if_cancelled(self) -> None:
        await trio.lowlevel.checkpoint_if_cancelled()

    def create_lock(self) -> Lock:
        """Return a lock for the application's tasks."""
        return trio.Lock()

    @contextmanager
    def call_later(self, delay_s: float, function: Callable[[], None]) -> Iterator[None]:
        """Call `function` in the application's thread if the block is still running after `delay_s`."""
        scope = trio.CancelScope()

        async def call() -> None:
            with scope:
                await trio.sleep(delay_s)
            if not scope.cancel_called:
                function()

        trio.lowlevel.spawn_system_task(call)  # The end of a nursery could raise after the block has taken a lock.
        try:
            yield
        finally:
            scope.cancel()

    def current_task(self) -> object:
        return trio.lowlevel.current_task()

    @contextmanager
    def track(self) -> Iterator[None]:
        """Run a call. If the node closes meanwhile, raise `trio.ClosedResourceError` at its next checkpoint."""
        self.require_open()
        with trio.CancelScope() as scope:
            self._scopes.add(scope)
            try:
                yield
            finally:
                self._scopes.remove(scope)
                if self._is_closed and not self._scopes:
                    self._finished.set()
        if scope.cancelled_caught:
            self.require_open()

    async def close(self) -> None:
        """Refuse further calls, interrupt those that wait, and let those finish that are using a store."""
        self._is_closed = True
        for scope in self._scopes:
            scope.cancel()
        if self._scopes:
            with trio.CancelScope(shield=True):
                await self._finished.wait()


type MakeCalls = Callable[[str], Calls]
