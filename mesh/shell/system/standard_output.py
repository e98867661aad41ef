"""Standard output and standard error for long-running programs, which must not depend on either being writable.

`sys.stdout` and `sys.stderr` are replaced for the rest of the process. That also covers the logging of libraries and
the final error message: a program that cannot print why it ends must still end, so that it can be restarted.
"""

import atexit
import io
import os
import sys
import traceback
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from types import TracebackType
from typing import Any, Final, TextIO

from mesh.shell.system.alerts import Alert
from mesh.shell.system.log_format import choose_log_formats
from mesh.shell.system.output import format_event, report_fatal_error
from mesh.shell.system.output_queue import OutputQueue

OUTPUT_STALL_S: Final = 3.0
"""Output that accepts nothing for this long is reported by `status`, and is abandoned at exit."""
_STDOUT: Final = "standard output"
_STDERR: Final = "standard error"
_queues: Final[dict[str, OutputQueue]] = {}


class _QueuedStream(io.RawIOBase):
    def __init__(self, original: TextIO, queue: OutputQueue) -> None:
        self.name = original.name
        self._descriptor = original.fileno()
        self._queue = queue

    def writable(self) -> bool:
        return True

    def fileno(self) -> int:
        return self._descriptor

    def isatty(self) -> bool:
        return os.isatty(self._descriptor)

    def write(self, data: Any) -> int:
        # During finalisation the queue's thread no longer runs, and may have been stopped while holding its lock.
        if data and not sys.is_finalizing():
            self._queue.put(bytes(data))
        return len(data)


def queue_standard_output(*, as_json: bool) -> None:
    """Make writes to both standard streams return at once, choose their log formats, and flush them at exit.

    Idempotent. Does nothing if the caller has redirected the streams. With `as_json`, the notice about dropped lines
    on standard output is a JSON event.
    """
    if sys.stdout is not sys.__stdout__ or sys.stderr is not sys.__stderr__:
        return
    stdout, stderr = _or_null(sys.stdout), _or_null(sys.stderr)
    choose_log_formats(stdout, stderr, as_json=as_json)
    queue = _queues[_STDOUT] = OutputQueue(stdout.fileno(), partial(_gap_notice, as_json=as_json))
    sys.stdout = _queued(stdout, queue)
    # Streams with one destination share a queue, which keeps their lines in order.
    if not os.path.sameopenfile(stdout.fileno(), stderr.fileno()):
        queue = _queues[_STDERR] = OutputQueue(stderr.fileno(), partial(_gap_notice, as_json=False, on_stderr=True))
    sys.stderr = _queued(stderr, queue)
    sys.excepthook = _report_crash
    atexit.register(_flush_at_exit)


def drain_standard_output() -> None:
    """Block until queued lines are written or the output stalls; for code that writes to the descriptor directly."""
    if _STDOUT in _queues:
        _queues[_STDOUT].drain(OUTPUT_STALL_S)


def output_alerts() -> Iterator[Alert]:
    """Yield a warning for each standard stream that is not writable or has dropped lines."""
    for name, queue in _queues.items():
        effect = f"{queue.dropped:,} lines were dropped. No money is affected"
        todo = "check the terminal (Ctrl-Q resumes it), pipe or disk that it goes to"
        if (error := queue.error) is not None:
            yield Alert("output", f"{name} cannot be written ({error.strerror}); {effect}", todo)
        elif queue.stalled_s() >= OUTPUT_STALL_S:
            yield Alert("output", f"{name} is blocked; {effect}", todo)
        elif queue.dropped:
            yield Alert("output", f"{name} fell behind; {effect}")


def _or_null(stream: TextIO | None) -> TextIO:
    """Python sets a standard stream to None if the process was started with that descriptor closed."""
    return stream or os.fdopen(os.open(os.devnull, os.O_WRONLY), "w", encoding="utf-8", closefd=False)


def _queued(original: TextIO, queue: OutputQueue) -> TextIO:
    with suppress(OSError):
        original.flush()
    return io.TextIOWrapper(_QueuedStream(original, queue), original.encoding, "backslashreplace", line_buffering=True)


def _gap_notice(lines: int, *, as_json: bool, on_stderr: bool = False) -> bytes:
    text = f"{lines} lines of output were dropped because they could not be written. No money is affected"
    line = format_event("output_dropped", text, {"lines": lines, "text": text}, as_json=as_json, on_stderr=on_stderr)
    return f"{line}\n".encode()


def _report_crash(kind: type[BaseException], error: BaseException, trace: TracebackType | None) -> None:
    message = f"internal error ({kind.__name__}); standard error has the traceback. Please report it"
    report_fatal_error(message, 1, printed="".join(traceback.format_exception(kind, error, trace)).rstrip())


def _flush_at_exit() -> None:
    with suppress(KeyboardInterrupt):
        sys.stdout.flush()
        sys.stderr.flush()
        unwritten = _queues[_STDOUT].drain(OUTPUT_STALL_S)
        if _STDERR in _queues:
            # A consumer that closed its pipe, like `head`, did not want the rest.
            if unwritten and not isinstance(_queues[_STDOUT].error, BrokenPipeError):
                _queues[_STDERR].put(_gap_notice(unwritten, as_json=False, on_stderr=True))
            _queues[_STDERR].drain(OUTPUT_STALL_S)
