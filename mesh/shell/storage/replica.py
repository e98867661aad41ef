"""Write-behind queue for replica.db, which keeps the storing of other devices' entries off the tap path.

One task writes the queue with group commits. When the queue is full, links stop reading (`wait_for_room`) and TCP
applies backpressure. Reads use a separate connection, and wait for earlier writes to commit.

A commit survives a process crash but not a power cut. Commits are synced at most once per `REPLICA_SYNC_S`, and only
then reported as durable (docs/adr/0033). Every commit rewrites an index page for each log in it, so under steady
traffic the queue is committed only just before each sync, unless somebody is waiting to read it. A register commits it
in several parts, and so first sorts it by log: otherwise each part would rewrite the same pages.
"""

import math
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final, NamedTuple

import trio

from mesh.errors import StorageError
from mesh.limits import REPLICA_PENDING_BYTES_MAX, REPLICA_SYNC_S
from mesh.shell.storage.store import BatchStore
from mesh.shell.storage.store_file import PAGE_BYTES
from mesh.shell.system.runtime import SYSTEM_RUNTIME, ThreadRunner

_HURRY_BYTES: Final = 4 * 1024 * 1024
_COALESCE_S: Final = 0.05
"""Writes accumulate for at least this long, unless they reach `_HURRY_BYTES` or a flush is requested."""
PROMPT_COMMITS: Final = 32
"""A burst of this many commits does not wait for a sync. The allowance recovers by one commit per `REPLICA_SYNC_S`."""


type Heights = dict[bytes, int]
"""Log id -> highest seq that is stored contiguously from the genesis."""


class _Write(NamedTuple):
    apply: Callable[[BatchStore], None]
    size_bytes: int
    rank: int


class Replica:
    """Owner of both connections to replica.db. Writes make progress only while :meth:`run` is running."""

    def __init__(
        self, writer: BatchStore, reader: BatchStore, in_thread: ThreadRunner = SYSTEM_RUNTIME.in_thread
    ) -> None:
        self._writer = writer
        self._commit_bytes = _HURRY_BYTES
        self.reader = reader
        self._in_thread = in_thread
        self._read_limiter = trio.CapacityLimiter(1)
        self._queue: list[_Write] = []
        self._ranks: dict[bytes, int] = {}
        """Logs in the order of their first write. The index has new logs in that order, and they share its pages."""
        self._queued_bytes = 0
        self._failed = False
        self._enqueued = 0
        self._committed = 0
        self._synced = 0
        self._sync_wanted = self._sync_hurried = 0
        self._unsynced: Heights = {}
        self._synced_at = -math.inf
        self._changed = trio.Condition()
        self._wake = trio.Event()
        self._commit_timer = trio.CancelScope()
        self._commit_by = math.inf
        """The time by which a reader or a long queue needs the next commit."""
        self._allowance_full_at = -math.inf

    def put(self, write: Callable[[BatchStore], None], size: int, log_id: bytes = b"") -> None:
        """Queue one write of about `size` bytes. The writes to one log keep their order, as do those to none."""
        self._queue.append(_Write(write, size, self._ranks.setdefault(log_id, len(self._ranks))))
        self._queued_bytes += size
        self._enqueued += 1
        self._wake.set()
        if self._queued_bytes >= _HURRY_BYTES:
            self._request_commit(hurry=True)

    def limit_writes(self, size_bytes: int) -> None:
        """From now on, commit and sync in parts of about this size."""
        self._commit_bytes = size_bytes
        self.put(lambda store: store.keep_wal_short(), 0)

    async def wait_for_room(self) -> None:
        if self._queued_bytes <= REPLICA_PENDING_BYTES_MAX:
            return
        async with self._changed:
            while self._queued_bytes > REPLICA_PENDING_BYTES_MAX:
                await self._changed.wait()

    async def flushed(self, *, hurry: bool = True) -> None:
        """Wait until all writes queued so far are committed. Without `hurry`, allow for a short coalescing delay."""
        self._request_commit(hurry=hurry)
        await self.committed()

    def _request_commit(self, *, hurry: bool) -> None:
        """Commit the queued writes without waiting for the next sync."""
        if self._queue:
            self._commit_by = min(self._commit_by, trio.current_time() + (0 if hurry else _COALESCE_S))
            self._commit_timer.deadline = min(self._commit_timer.deadline, self._commit_by)

    async def committed(self) -> None:
        """Wait until all writes queued so far are committed, without bringing the commit forward."""
        target = self._enqueued
        async with self._changed:
            while self._committed < target:
                await self._changed.wait()

    async def durable(self, *, hurry: bool = False) -> None:
        """Wait until all writes queued so far would survive a power cut. `hurry` brings the next sync forward."""
        self.put(lambda store: None, 0)  # Wakes the writer, which then finds a sync due.
        target = self._sync_wanted = self._enqueued
        if hurry:
            self._sync_hurried = target
            self._request_commit(hurry=True)
        async with self._changed:
            while self._synced < target:
                await self._changed.wait()

    async def read[Result](self, work: Callable[[BatchStore], Result], *, hurry: bool = True) -> Result:
        """Run `work` in a thread on the reading connection, after :meth:`flushed`."""
        await self.flushed(hurry=hurry)
        return await self.read_committed(work)

    async def read_committed[Result](self, work: Callable[[BatchStore], Result]) -> Result:
        """Like :meth:`read`, for rows that are known to be committed. It neither waits for a commit nor causes one."""
        return await self._in_thread(partial(work, self.reader), limiter=self._read_limiter)

    async def run(
        self,
        take_changed_heights: Callable[[], Heights],
        on_durable: Callable[[Heights], None],
        yield_to_tap: Callable[[], Awaitable[None]],
    ) -> None:
        """Write until cancelled. A failed commit raises `StorageError`, which ends the process.

        `take_changed_heights` gives the heights that the queued writes will reach. `on_durable` gets them once synced.
        """
        if not self._queue:
            # Report the logs loaded at startup. If writes are queued already, the first commit covers them.
            self._unsynced = take_changed_heights()
        while True:
            with trio.move_on_at(self._sync_due()):
                await self._wake.wait()
            if trio.current_time() >= self._sync_due():
                await yield_to_tap()
                await self._sync(on_durable)
            if not self._wake.is_set():
                continue
            self._wake = trio.Event()
            await self._coalesce()
            changed = take_changed_heights()
            await self._commit_queue(yield_to_tap)
            self._unsynced |= changed
            if self._queue:
                self._wake.set()

    async def _commit_queue(self, yield_to_tap: Callable[[], Awaitable[None]]) -> None:
        """Commit what is queued now. Later writes wait, or a bulk sync would be split into many tiny transactions."""
        if self._commit_bytes < _HURRY_BYTES:
            self._queue.sort(key=lambda write: write.rank)
        written, target = self._committed, self._enqueued
        while written < target:
            await yield_to_tap()
            batch, size = self._take_batch()
            # Not cancellable half way: a batch is committed, or the process is ending anyway.
            await self._in_thread(partial(self._write, batch))
            written += len(batch)
            async with self._changed:
                self._queued_bytes -= size
                if written >= target:  # Until then, the earliest write may still be queued.
                    self._committed = written
                self._changed.notify_all()

    async def _coalesce(self) -> None:
        """Let writes accumulate: briefly while the allowance of prompt commits lasts, otherwise until the next sync."""
        now = trio.current_time()
        commit_at = now + _COALESCE_S
        if self._allowance_full_at > now + (PROMPT_COMMITS - 1) * REPLICA_SYNC_S:
            commit_at = max(commit_at, self._synced_at + REPLICA_SYNC_S)
        with trio.move_on_at(min(commit_at, self._commit_by)) as self._commit_timer:
            await trio.sleep_forever()
        now, self._commit_by = trio.current_time(), math.inf
        self._allowance_full_at = min(
            max(self._allowance_full_at, now) + REPLICA_SYNC_S, now + (PROMPT_COMMITS + 1) * REPLICA_SYNC_S
        )

    def _sync_due(self) -> float:
        if self._synced < self._sync_hurried <= self._committed:
            return -math.inf
        is_needed = bool(self._unsynced) or self._synced < self._sync_wanted <= self._committed
        return self._synced_at + REPLICA_SYNC_S if is_needed else math.inf

    async def _sync(self, on_durable: Callable[[Heights], None]) -> None:
        heights, self._unsynced = self._unsynced, {}
        await self._in_thread(self._sync_writer)
        self._synced_at = trio.current_time()
        self._synced = self._committed
        on_durable(heights)
        async with self._changed:
            self._changed.notify_all()

    def _sync_writer(self) -> None:
        try:
            self._writer.sync()
        except StorageError:
            self._failed = True
            raise

    def _take_batch(self) -> tuple[list[_Write], int]:
        size = count = 0
        for write in self._queue:
            count, size = count + 1, size + write.size_bytes
            if size + count * PAGE_BYTES >= self._commit_bytes:  # Each write may also change an index page.
                break
        batch = self._queue[:count]
        del self._queue[:count]
        return batch, size

    def _write(self, batch: list[_Write]) -> None:
        try:
            with self._writer.transaction():
                for write in batch:
                    write.apply(self._writer)
        except StorageError:
            self._failed = True
            raise

    def close(self) -> None:
        """Commit the remaining writes, unless one has failed, and close the file. Call only after `run` has ended."""
        if self._queue and not self._failed:
            self._write(self._queue)
            self._queue.clear()
        self.reader.close()
        self._writer.close()
