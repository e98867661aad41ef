"""A bounded queue in front of a file descriptor, so that writing never blocks the caller and never fails.

A thread does the writing. The descriptor stays in blocking mode, because other processes may share it, and because
non-blocking mode has no effect on regular files. Failed writes are retried: a full disk can be cleared, and a named
pipe can get a new reader. When the queue overflows, the oldest lines are dropped and a notice takes their place.
"""

import os
import select
import signal
import sys
import threading
import time
from collections import deque
from collections.abc import Callable
from typing import Final

OUTPUT_QUEUE_BYTES_MAX: Final = 4 * 1024 * 1024
_RETRY_S: Final = 0.25
_PIPE_BUF: Final[int] = getattr(select, "PIPE_BUF", 4096)


class OutputQueue:
    """Writes lines to `descriptor` in order. Thread-safe; its thread lasts as long as the process."""

    def __init__(
        self, descriptor: int, gap_notice: Callable[[int], bytes], *, bytes_max: int = OUTPUT_QUEUE_BYTES_MAX
    ) -> None:
        """`gap_notice` returns the line that stands in for a given number of dropped lines."""
        self.dropped = 0
        """Lines dropped since the start."""
        self.error: OSError | None = None
        """The error of the latest write; None if it succeeded."""
        self._descriptor = descriptor
        self._gap_notice = gap_notice
        self._bytes_max = bytes_max
        self._changed = threading.Condition()
        self._queued: deque[bytes] = deque()
        self._queued_bytes = 0
        self._gap = 0
        self._writing = b""
        self._progress_at = time.monotonic()
        threading.Thread(target=self._run, name=f"output-{descriptor}", daemon=True).start()

    def put(self, lines: bytes) -> None:
        """Queue one or more lines, which are kept or dropped together."""
        with self._changed:
            if self._is_idle():
                self._progress_at = time.monotonic()
            while self._queued and self._queued_bytes + len(lines) > self._bytes_max:
                count = self._pop().count(b"\n")
                self._gap += count
                self.dropped += count
            self._queued.append(lines)
            self._queued_bytes += len(lines)
            self._changed.notify_all()

    def stalled_s(self) -> float:
        """Return how long output has been waiting without any of it being accepted."""
        with self._changed:
            return 0.0 if self._is_idle() else time.monotonic() - self._progress_at

    def drain(self, timeout_s: float) -> int:
        """Wait until everything is written, a write fails, or nothing is accepted for `timeout_s`.

        Returns the number of lines that are neither written nor covered by a gap notice.
        """
        began = time.monotonic()
        with self._changed:
            while not self._is_idle():
                allowed_s = timeout_s if self.error is None else min(timeout_s, 2 * _RETRY_S)
                remaining_s = max(began, self._progress_at) + allowed_s - time.monotonic()
                if remaining_s <= 0:
                    break
                self._changed.wait(remaining_s)
            return self._gap + sum(lines.count(b"\n") for lines in (self._writing, *self._queued))

    def _is_idle(self) -> bool:
        return not self._queued and not self._writing

    def _pop(self) -> bytes:
        lines = self._queued.popleft()
        self._queued_bytes -= len(lines)
        return lines

    def _run(self) -> None:
        if sys.platform != "win32":
            # Otherwise a background job that writes to a terminal in `stty tostop` mode stops the whole process.
            signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTTOU})
        while True:
            with self._changed:
                self._changed.wait_for(lambda: not self._is_idle())
                self._writing = self._writing or self._next_batch()
            self._write_some()

    def _next_batch(self) -> bytes:
        """Take whole lines up to `PIPE_BUF`, the size that a pipe accepts atomically."""
        batch = self._gap_notice(self._gap) if self._gap else self._pop()
        self._gap = 0
        while self._queued and len(batch) + len(self._queued[0]) <= _PIPE_BUF:
            batch += self._pop()
        return batch

    def _write_some(self) -> None:
        try:
            written = os.write(self._descriptor, self._writing[:_PIPE_BUF])
        except BlockingIOError:  # Another process made the shared descriptor non-blocking.
            if sys.platform != "win32":
                writable = select.poll()
                writable.register(self._descriptor, select.POLLOUT)
                writable.poll()
        except OSError as error:
            with self._changed:
                self.error = error
                self._changed.notify_all()
            time.sleep(_RETRY_S)
        else:
            with self._changed:
                self._writing, self.error, self._progress_at = self._writing[written:], None, time.monotonic()
                self._changed.notify_all()
