"""Background task that saves the application's tables to checkpoint.db, so that a restart folds only newer entries.

A checkpoint is committed only when the entries that it covers are durable; otherwise a power cut would invalidate it.
A failed write costs time at the next start but no data, so it raises a warning and the device keeps running.
"""

import math
from collections.abc import Awaitable, Callable, Generator, Iterator
from contextlib import closing
from functools import partial
from typing import Final

import trio

from mesh.device.coverage import Coverage
from mesh.errors import StorageError
from mesh.ports import Application
from mesh.replication.frontier import Frontier
from mesh.shell.devices.tap_priority import TapPriority
from mesh.shell.storage.checkpoint_file import CheckpointFile
from mesh.shell.system.alerts import Alert
from mesh.shell.system.runtime import Runtime

BULK_FACTOR: Final = 125
"""While entries pour in, checkpoints are this many times rarer, because each would rewrite most wristbands."""
SETTLE_S: Final = 1.0
"""Entries pour in if a checkpoint's worth of them arrives within this time."""
_RETRY_S: Final = 60.0
_STEPS_PER_THREAD_CALL: Final = 16
LOGS_PER_STEP: Final = 64


class Checkpointer:
    """The writer of one device's checkpoints. `begun` and `written` count them."""

    def __init__(
        self,
        file: CheckpointFile,
        application: Application,
        coverage: Coverage,
        frontier: Frontier,
        priority: TapPriority,
        runtime: Runtime,
    ) -> None:
        self._file, self._application, self._coverage, self._frontier = file, application, coverage, frontier
        self._priority, self._in_thread, self._interval = priority, runtime.in_thread, runtime.checkpoint_entries
        self._due = trio.Event()
        self._failure: StorageError | None = None
        self._is_saving = False
        self._attempted = trio.Event()
        self.begun = self.written = 0
        self.waits_for_lull = True
        self.commit_bytes = math.inf
        """A checkpoint is committed in parts of about this size."""
        self.compresses = False
        """This spares a register's flash. Other devices make reports, which read every wristband."""

    def note_progress(self) -> None:
        """Wake the task if enough entries have been folded."""
        if self._coverage.uncovered >= self._interval:
            self._due.set()

    def save_while_loading(self, *, is_complete: bool) -> None:
        """Save in the calling thread if one is due. At start-up, everything that was folded is already durable."""
        if self._coverage.uncovered >= self._interval * (1 if is_complete else BULK_FACTOR):
            try:
                for _ in self._begin():
                    pass
            except StorageError as error:
                self._failure = error
            else:
                for _ in self._end():
                    pass

    async def run(self, make_durable: Callable[[], Awaitable[None]]) -> None:
        """Save until cancelled. `make_durable` waits until all entries folded so far would survive a power cut."""
        while True:
            if self._failure is None:
                await self._due.wait()
                if self.waits_for_lull:
                    await self._wait_for_lull()
            else:
                await trio.sleep(_RETRY_S)
            await self._priority.yield_to_tap()
            while self._coverage.changed_logs > LOGS_PER_STEP:
                with self._application.changing:
                    self._coverage.prepare_update(self._frontier, LOGS_PER_STEP)
                await self._priority.end_step()
            self._due = trio.Event()
            with closing(self._begin()) as steps:
                await make_durable()
                try:
                    await self._write(steps)
                except StorageError as error:
                    self._failure = error
                else:
                    await self._end_between_taps()
            self._attempted.set()
            self._attempted = trio.Event()

    async def wait_until_saved(self) -> None:
        """Wait until :meth:`run` has written any checkpoint that is due, or has failed to."""
        while self._failure is None and (self._is_saving or self._coverage.uncovered >= self._interval):
            await self._attempted.wait()

    async def _wait_for_lull(self) -> None:
        before = -math.inf
        while before + self._interval <= self._coverage.uncovered < self._interval * BULK_FACTOR:
            before = self._coverage.uncovered
            await trio.sleep(SETTLE_S)

    def _begin(self) -> Generator[bool]:
        self.begun += 1
        self._is_saving = True
        with self._application.changing:
            self._coverage.update(self._frontier)
            changes = self._application.tables.begin_save()
            return self._file.save(changes, commit_bytes=self.commit_bytes, compress=self.compresses)

    async def _write(self, steps: Iterator[bool]) -> None:
        has_more = True
        while has_more:
            await self._priority.yield_to_tap()
            has_more = await self._in_thread(partial(self._write_until_tap, steps))

    def _write_until_tap(self, steps: Iterator[bool]) -> bool:
        for _ in range(_STEPS_PER_THREAD_CALL):
            if not next(steps, False):
                return False
            if self._priority.in_tap:
                break
        return True

    async def _end_between_taps(self) -> None:
        steps, has_more = self._end(), True
        while has_more:
            await self._priority.end_step()
            with self._application.changing:
                has_more = next(steps, False)

    def _end(self) -> Iterator[bool]:
        """Until the tables release the saved values, they answer for them, so nobody sees a mixed state."""
        yield from self._file.publish_in_steps()
        yield from self._application.tables.end_save_in_steps(self._file)
        self._failure, self._is_saving = None, False
        self.written += 1

    def alerts(self) -> list[Alert]:
        if self._failure is None:
            return []
        cause = self._failure.__cause__ or self._failure
        text = f"{self._file.path} cannot be written ({cause}). No data is affected, but the next start will be slow"
        return [Alert("checkpoint", text, "check the disk and its free space")]
