"""Runs pure, CPU-bound tasks on all cores, with the results and the errors of running them one after another.

Threads would not do, even for signatures: after each one, they wait for the GIL for longer than they have worked.
`ProcessPoolExecutor` imports the caller's `__main__` in each worker, and its workers outlive a parent that is killed.
So each thread of a `ThreadPoolExecutor` hands its tasks to a child process of its own, which runs this module.

* A worker ends with its standard input, which the system closes however the parent ends.
* If a worker fails for any reason, the caller runs that task itself. No result is ever assumed.
"""

import os
import pickle
import subprocess
import sys
from collections import deque
from collections.abc import Callable, Generator, Iterable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing, suppress
from functools import partial
from queue import SimpleQueue
from typing import Any, Final, NamedTuple, cast

from mesh.shell.system.garbage_collector import freeze_loaded_objects
from mesh.shell.system.process import available_cores, lower_priority, shielded_from_ctrl_c
from mesh.version import VERSION

SERIAL_ENTRIES: Final = 20_000
"""The caller does this much itself before it starts workers, which takes about as long."""
TASK_ENTRIES_MIN: Final = 16
"""A smaller task costs more to send than to run."""
_WORKERS_MAX: Final = 8
"""The caller cannot keep more of them busy."""
_QUEUED_ENTRIES_PER_WORKER: Final = 2048
_NICENESS: Final = 5
"""The same computer may run a register or the ledger."""
_GREETING: Final = f"tapmesh {VERSION}\n".encode()
"""A worker loads the installed code, which may have been upgraded since its caller started."""


class Task[Label, Result](NamedTuple):
    label: Label
    """Stays with the caller, and is yielded with the result."""
    work: Callable[[], Result]
    """Has no side effects. From `TASK_ENTRIES_MIN` on, it and its result must be picklable."""
    entries: int = 0
    """Its size, as the number of log entries that it handles."""


def run_on_all_cores[Label, Result](tasks: Iterable[Task[Label, Result]]) -> Generator[tuple[Label, Result]]:
    """Yield each label with its result, in order, reading a few tasks ahead. Closing it ends the workers."""
    with closing(_Pool[Label, Result](min(available_cores(), _WORKERS_MAX))) as pool:
        remaining = iter(tasks)
        while True:
            try:
                pool.submit(next(remaining))
            except StopIteration:
                break
            except Exception:
                yield from pool.drain()  # An earlier task's error comes first.
                raise
            while pool.is_due():
                yield pool.pop()
        yield from pool.drain()


class _Pool[Label, Result]:
    def __init__(self, cores: int) -> None:
        self._cores, self._entries = cores, 0
        self._pending = deque[tuple[Task[Label, Result], Future[Result] | None]]()
        self._threads = ThreadPoolExecutor(cores, "worker")
        self._workers: list[_Worker] = []
        self._idle = SimpleQueue[_Worker]()

    def submit(self, task: Task[Label, Result]) -> None:
        is_large = task.entries >= TASK_ENTRIES_MIN
        self._entries += task.entries if is_large else 0
        if not is_large or self._entries <= SERIAL_ENTRIES or not self._start_workers():
            self._pending.append((task, None))
            return
        request = pickle.dumps(task.work)
        # The pickle is much smaller than the objects, so only it is kept in case the worker fails.
        self._pending.append((task._replace(work=partial(_run, request)), self._threads.submit(self._ask, request)))

    def is_due(self) -> bool:
        """Return True if the oldest task need not be waited for, or enough are queued to keep the workers busy."""
        if not self._pending:
            return False
        _, reply = self._pending[0]
        if reply is None or reply.done():
            return True
        queued = [task.entries for task, reply in self._pending if reply is not None]
        return len(queued) > self._cores and sum(queued) > self._cores * _QUEUED_ENTRIES_PER_WORKER

    def pop(self) -> tuple[Label, Result]:
        task, reply = self._pending.popleft()
        if reply is None or reply.exception() is not None:
            return task.label, task.work()
        return task.label, reply.result()

    def drain(self) -> Generator[tuple[Label, Result]]:
        while self._pending:
            yield self.pop()

    def close(self) -> None:
        for worker in self._workers:
            worker.process.kill()
        self._threads.shutdown(cancel_futures=True)
        for worker in self._workers:
            worker.close()

    def _start_workers(self) -> bool:
        # In a frozen application, `sys.executable` is not an interpreter.
        if not self._workers and self._cores > 1 and sys.executable and not hasattr(sys, "frozen"):
            with suppress(OSError):
                for _ in range(self._cores):
                    self._workers.append(_Worker())
                    self._idle.put(self._workers[-1])
        return bool(self._workers)

    def _ask(self, request: bytes) -> Result:
        worker = self._idle.get()
        try:
            return cast(Result, pickle.loads(worker.ask(request)))
        finally:
            self._idle.put(worker)


class _Worker:
    def __init__(self) -> None:
        self.process: subprocess.Popen[bytes] = subprocess.Popen(
            [sys.executable, "-P", "-m", __name__],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            env={**os.environ, "PYTHONPATH": os.pathsep.join(map(os.path.abspath, sys.path))},
            **shielded_from_ctrl_c(),
        )
        self._has_greeted: bool | None = None

    def ask(self, request: bytes) -> bytes:
        assert self.process.stdin is not None and self.process.stdout is not None
        if self._has_greeted is None:  # Other output, as from `sitecustomize`, must not be taken for a reply.
            self._has_greeted = self.process.stdout.readline(len(_GREETING)) == _GREETING
        if not self._has_greeted:
            raise ChildProcessError("the worker did not start")
        pickle.dump(request, self.process.stdin)
        self.process.stdin.flush()
        reply: bytes = pickle.load(self.process.stdout)
        return reply

    def close(self) -> None:
        with suppress(OSError), self.process:  # It closes the pipes, one of which may be broken, and waits.
            pass


def _run(request: bytes) -> Any:
    return pickle.loads(request)()


def _serve() -> None:
    lower_priority(_NICENESS)
    freeze_loaded_objects()
    requests, replies = sys.stdin.buffer, sys.stdout.buffer
    sys.stdout = sys.stderr
    replies.write(_GREETING)
    with suppress(EOFError):
        while True:
            replies.flush()
            pickle.dump(pickle.dumps(_run(pickle.load(requests))), replies)


if __name__ == "__main__":
    _serve()
