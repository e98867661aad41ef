"""The lock that serialises a document's edits. It raises an error where nested edits would deadlock.

A task that waits for a lock delays the edits that it has open. If the lock's holder waits for one of those, directly or
through others, that is a cycle, and the task that would close it is refused.

A block can also await the waiting task, as with `gather` or a nursery, or begin to do so later. So each wait is checked
every `CHECK_INTERVAL_S`. It is refused if it is in a cycle by then, and otherwise only reported. A task inherits the
open edits of the task that started it, so that a cycle through several documents and tasks is found too.
"""

import operator
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from mesh.node.calls import Calls

CHECK_INTERVAL_S: Final = 10.0


@dataclass(slots=True, eq=False)
class _OpenEdit:
    lock: EditLock
    task: object
    waits: dict[object, EditLock] = field(default_factory=dict)
    """The locks that its task, and the tasks that have inherited it, are waiting for, by task."""


_OPEN_EDITS: Final = ContextVar[tuple[_OpenEdit, ...]]("open_edits", default=())
"""It is never reset, because tasks keep copies. A block has ended once its lock has another holder, or none."""


class EditLock:
    """Use it in the application's thread. `report` gets True while a task has to wait for long."""

    def __init__(self, name: str, calls: Calls, report: Callable[[bool], None]) -> None:
        self.name = name
        self.holder: _OpenEdit | None = None
        self._calls = calls
        self._lock = calls.create_lock()
        self._report = report
        self._delayed: set[object] = set()

    @asynccontextmanager
    async def hold(self) -> AsyncIterator[None]:
        """Wait for the lock and keep it during the block, or raise RuntimeError if that wait would never end."""
        task = self._calls.current_task()
        enclosing = [edit for edit in _OPEN_EDITS.get() if edit.lock.holder is edit]
        for edit in enclosing:
            edit.waits[task] = self
        try:
            await self._acquire(task)
        finally:
            for edit in enclosing:
                del edit.waits[task]
        try:
            self.holder = _OpenEdit(self, task)
            _OPEN_EDITS.set((*enclosing, self.holder))
            yield
        finally:
            self.holder = None
            self._lock.release()

    def end_block(self) -> None:
        """Note that the holder only has to store its edit. It awaits no task any more, so it is in no cycle."""
        self.holder = None

    async def _acquire(self, task: object) -> None:
        if blocked := self._find_cycle(task, awaits=operator.is_):
            if blocked.lock is self:
                raise RuntimeError(f"this task is already editing {self.name!r}; use the root of that edit")
            raise RuntimeError(
                f"deadlock: this task is already editing {blocked.lock.name!r}, and the open edit of {self.name!r} is "
                "waiting for that; edit one document after the other, or always nest them in the same order"
            )
        try:
            await self._calls.acquire_unless(self._lock, partial(self._check_delay, task), CHECK_INTERVAL_S)
        except TimeoutError:
            raise RuntimeError(
                f"deadlock: this edit of {self.name!r} waits for a block that is already editing, and that awaits this "
                "task; end that edit first"
            ) from None
        finally:
            if task in self._delayed:
                self._delayed.remove(task)
                self._report(bool(self._delayed))

    def _check_delay(self, task: object) -> bool:
        """Return True for a deadlock. Otherwise report the wait, since a block can also await a task unseen."""
        if self._find_cycle(task, awaits=self._calls.awaits):
            return True
        self._delayed.add(task)
        self._report(True)
        return False

    def _find_cycle(self, task: object, awaits: Callable[[object, object], bool]) -> _OpenEdit | None:
        """Return an edit that waits for `task`, and that must end before this lock is released.

        `awaits` tells whether an edit's task is another one, or waits for it.
        """
        locks = [self]
        for lock in locks:
            if (edit := lock.holder) is None:
                continue
            if awaits(edit.task, task):
                return edit
            for waiter, wanted in edit.waits.items():
                if wanted not in locks and awaits(edit.task, waiter):
                    locks.append(wanted)
        return None
