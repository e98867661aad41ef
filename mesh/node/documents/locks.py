"""The lock that serialises a document's edits. It raises an error where nested edits would deadlock.

A task that waits for a lock delays the edits that it has open. If the lock's holder waits for one of those, directly or
through others, that is a cycle, and the task that would close it is refused.

A block can also await the waiting task, as with `gather` or a nursery. Nothing tells whether it will stop doing so, for
example after a timeout. So any other wait goes on, and is only reported after `REPORT_AFTER_S`.
"""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from functools import partial
from typing import Final

from mesh.node.calls import Calls

REPORT_AFTER_S: Final = 10.0
_AWAITED_LOCKS: Final[dict[object, EditLock]] = {}
"""By task. A cycle can span the documents of several nodes."""


class EditLock:
    """Use it in the application's thread. `report` gets True while a task has to wait for long."""

    def __init__(self, name: str, calls: Calls, report: Callable[[bool], None]) -> None:
        self.name = name
        self.holder: object | None = None
        self._calls = calls
        self._lock = calls.create_lock()
        self._report = report
        self._delayed: set[object] = set()

    @asynccontextmanager
    async def hold(self) -> AsyncIterator[None]:
        """Wait for the lock and keep it during the block, or raise RuntimeError if that would close a cycle."""
        task = self._calls.current_task()
        self._refuse_cycle(task)
        await self._acquire(task)
        try:
            self.holder = task
            yield
        finally:
            self.holder = None
            self._lock.release()

    def _refuse_cycle(self, task: object) -> None:
        if self.holder is task:
            raise RuntimeError(f"this task is already editing {self.name!r}; use the root of that edit")
        lock = self
        while awaited := _AWAITED_LOCKS.get(lock.holder):
            if awaited.holder is task:
                raise RuntimeError(
                    f"deadlock: this task is already editing {awaited.name!r}, and the open edit of {self.name!r} is "
                    "waiting for that; edit one document after the other, or always nest them in the same order"
                )
            lock = awaited

    async def _acquire(self, task: object) -> None:
        _AWAITED_LOCKS[task] = self
        try:
            with self._calls.call_later(REPORT_AFTER_S, partial(self._note_delay, task)):
                await self._lock.acquire()
        finally:
            del _AWAITED_LOCKS[task]
            if task in self._delayed:
                self._delayed.remove(task)
                self._report(bool(self._delayed))

    def _note_delay(self, task: object) -> None:
        self._delayed.add(task)
        self._report(True)
