"""Cancellable line reading from standard input. On Linux it needs no thread."""

import os
import select
import stat
import sys
from collections.abc import AsyncGenerator
from typing import Final

import trio

from mesh.core.encoding import LineDecoder
from mesh.limits import COMMAND_BYTES_MAX

STANDARD_INPUT: Final = 0
_READ_BYTES: Final = 4096
_BACKLOG_BYTES_MAX: Final = 4 * 1024 * 1024
"""More than a pipe holds; stops a writer that never pauses from delaying the start for ever."""


async def input_lines(descriptor: int = STANDARD_INPUT) -> AsyncGenerator[str]:
    """Yield stripped lines until EOF, each truncated to `COMMAND_BYTES_MAX`.

    The descriptor is left in blocking mode: it may be a terminal that the shell, and our own output, share with us.
    """
    decoder = LineDecoder(COMMAND_BYTES_MAX)
    while data := await _read(descriptor):
        for line in decoder.feed(data):
            yield line
    for line in decoder.finish():
        yield line


def take_fifo_backlog(descriptor: int = STANDARD_INPUT) -> list[str]:
    """Remove and return the lines waiting in a named FIFO. Anonymous pipes, files and terminals are left alone."""
    if sys.platform != "linux" or not _is_named_fifo(descriptor):
        return []
    readable = select.poll()
    readable.register(descriptor, select.POLLIN)
    backlog = bytearray()
    while len(backlog) < _BACKLOG_BYTES_MAX and readable.poll(0) and (data := os.read(descriptor, _READ_BYTES)):
        backlog += data
    decoder = LineDecoder(COMMAND_BYTES_MAX)
    return [line for line in (*decoder.feed(bytes(backlog)), *decoder.finish()) if line]


def _is_named_fifo(descriptor: int) -> bool:
    """Anonymous pipes are FIFOs too, but they all live on one internal file system."""
    try:
        found = os.fstat(descriptor)
    except OSError:
        return False
    read_end, write_end = os.pipe()
    try:
        return stat.S_ISFIFO(found.st_mode) and found.st_dev != os.fstat(read_end).st_dev
    finally:
        os.close(read_end)
        os.close(write_end)


async def _read(descriptor: int) -> bytes:
    """Return the next bytes, or b"" at EOF or if the process has no standard input."""
    if sys.platform != "linux":  # Windows can wait only for sockets, and macOS not for every terminal or file.
        return await trio.to_thread.run_sync(_read_now, descriptor, abandon_on_cancel=True)
    try:
        await trio.lowlevel.wait_readable(descriptor)
    except PermissionError:
        # epoll rejects regular files and /dev/null, which are always readable.
        await trio.lowlevel.checkpoint()
    except OSError:
        return b""
    return _read_now(descriptor)


def _read_now(descriptor: int) -> bytes:
    try:
        return os.read(descriptor, _READ_BYTES)
    except OSError:
        return b""
