"""A tapmesh program that runs only as long as the office does.

The office holds the other end of the program's standard input. Every system closes that pipe when the office dies,
however it dies, and `--until-eof` then ends the program.
"""

import json
import subprocess
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, Final

import trio

from mesh.core.encoding import LineDecoder
from mesh.shell.system.lock import is_locked
from mesh.shell.system.process import shielded_from_ctrl_c

STOP_S_MAX: Final = 15.0
"""Longer than a program's own grace period."""
_POLL_S: Final = 0.1
_LINE_BYTES_MAX: Final = 64 * 1024
_ERROR_BYTES_MAX: Final = 1024


async def run_child(arguments: Sequence[str | Path], on_event: Callable[[dict[str, Any]], None]) -> str:
    """Run `tapmesh ARGUMENTS --json --until-eof`, and return why it ended. Cancellation stops it.

    `on_event` receives each JSON object that it prints.
    """
    command = [sys.executable, "-P", "-m", "mesh", *map(str, arguments), "--json", "--until-eof"]
    pipes: dict[str, Any] = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    run = partial(trio.run_process, command, check=False, deliver_cancel=_stop, **pipes, **shielded_from_ctrl_c())
    errors = b""
    async with trio.open_nursery() as nursery:
        process = await nursery.start(run)
        nursery.start_soon(_read_events, process.stdout, on_event)
        async for data in process.stderr:
            errors = (errors + data)[-_ERROR_BYTES_MAX:]
    last_line = errors.decode(errors="replace").strip().rpartition("\n")[2]
    return last_line.removeprefix("Error: ") or f"exit code {process.returncode}"


async def wait_until_unlocked(directory: Path) -> None:
    """Give a device's program time to stop. If it does not, the next attempt to open the device names the process."""
    with trio.move_on_after(2 * STOP_S_MAX):
        while is_locked(directory):  # noqa: ASYNC110  # Another process holds the lock.
            await trio.sleep(_POLL_S)


async def _read_events(output: trio.abc.ReceiveStream, on_event: Callable[[dict[str, Any]], None]) -> None:
    decoder = LineDecoder(_LINE_BYTES_MAX)
    async for data in output:
        for line in decoder.feed(bytes(data)):
            with suppress(json.JSONDecodeError):
                on_event(json.loads(line))


async def _stop(process: trio.Process) -> None:
    """Trio cancels this once the process has ended."""
    assert process.stdin is not None
    await process.stdin.aclose()
    await trio.sleep(STOP_S_MAX)
    process.kill()
