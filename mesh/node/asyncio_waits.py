"""Tells whether an asyncio task is suspended until another one ends, for which asyncio has no public call."""

import asyncio
import gc
from collections.abc import Iterator
from typing import Any


def asyncio_task_awaits(task: asyncio.Future[Any], other: asyncio.Future[Any]) -> bool:
    """Return True if `task` is `other`, or if the end of `other` would wake it, perhaps through other tasks."""
    futures = [other]
    for future in futures:
        futures += set(_woken_by(future)).difference(futures)
    return task in futures


def _woken_by(future: asyncio.Future[Any]) -> Iterator[asyncio.Future[Any]]:
    for callback, _ in future._callbacks or ():  # noqa: SLF001
        owner = getattr(callback, "__self__", None)
        if isinstance(owner, asyncio.Task):
            yield owner
        # The callbacks of `wait_for`, `gather`, `wait` and `shield` hold a plain future, or their task group does.
        closure = gc.get_referents(*getattr(callback, "__closure__", None) or ())
        if any(isinstance(held, asyncio.TimerHandle) or held is asyncio.FIRST_COMPLETED for held in closure):
            continue  # That `wait` can end without this future, and would leave it running.
        for held in (owner, *getattr(callback, "args", ()), *closure):
            waiter = getattr(held, "_on_completed_fut", held)
            if isinstance(waiter, asyncio.Future) and not isinstance(waiter, asyncio.Task):
                yield waiter
            # That of `as_completed` holds a queue, or its iterator does.
            if isinstance(queue := getattr(held, "_done", held), asyncio.Queue):
                yield from getattr(queue, "_getters", ())
