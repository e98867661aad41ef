"""The CLOSED page that a reader serves after a storage failure.

The process still exits with the original error, and its supervisor restarts it, which rechecks the store. This module
delays the exit, so that staff can read the reason, until the disk accepts writes again.
"""

import tempfile
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

import trio

from mesh.commands.output import most_severe_error
from mesh.errors import StorageError
from mesh.messages import _, sentences
from mesh.shell.system.files import sync_file
from mesh.shell.system.output import Output
from mesh.shell.system.runtime import SYSTEM_RUNTIME
from mesh.shell.system.standard_input import input_lines
from reader.display.translation import ENGLISH, Translator
from reader.payments.abilities import Abilities
from reader.screen.live import LiveScreen
from reader.screen.page_server import PageServer, open_loopback_endpoint
from reader.screen.touch_queue import TouchQueue
from reader.tap.machine import TapState
from reader.tap.phases import Idle
from reader.tap.venue_views import NO_CURRENCY

READ_S: Final = 20.0
"""Minimum display time for a failure at start-up, such as a damaged store on a working disk."""
POLL_S: Final = 1.0
PROBE_BYTES: Final = 1024 * 1024
ELSEWHERE: Final = _("Use another reader: this one cannot save sales. Earlier sales are safe.")
DISK_FULL: Final = _(
    "The disk is full: free some space. Until then, use another reader if you have one. Earlier sales are safe."
)
UNFINISHED: Final = _(
    "If the last order did not turn green, do not serve it yet. Once this reader works again, tap the same wristband "
    "to finish it. If the guest has left or paid elsewhere, cancel it instead, to refund any charge."
)
"""A failed disk cannot record that an order was given up, so this offers the same choice as the restart."""


@dataclass(slots=True)
class SellingProgress:
    has_started: bool = False


@contextmanager
def show_storage_failures(
    directory: Path, page_port: int | None, output: Output, texts: Translator = ENGLISH, *, until_eof: bool = False
) -> Iterator[SellingProgress]:
    """Show a `StorageError` from the body on the reader's page, then re-raise it."""
    progress = SellingProgress()
    try:
        yield progress
    except* StorageError as failures:
        if page_port is not None:
            show = partial(show_closed, directory, page_port, str(most_severe_error(failures)), progress, output, texts)
            trio.run(partial(_run_until_eof, show) if until_eof else show)
        raise


async def _run_until_eof(work: Callable[[], Awaitable[None]]) -> None:
    async def watch_input() -> None:
        async for _line in input_lines():
            pass
        nursery.cancel_scope.cancel()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(watch_input)
        await work()
        nursery.cancel_scope.cancel()


async def show_closed(
    directory: Path, port: int, failure: str, progress: SellingProgress, output: Output, texts: Translator = ENGLISH
) -> None:
    """Serve the CLOSED page until a restart could succeed."""
    unfinished = UNFINISHED if progress.has_started else ""
    if await trio.to_thread.run_sync(_is_full, directory):
        reason = sentences(DISK_FULL, unfinished)  # The failure's details are printed at exit.
    else:
        reason = sentences(ELSEWHERE, unfinished, f"{failure}.")
    live = LiveScreen(
        lambda: TapState(Idle(), ()),
        lambda: NO_CURRENCY,
        Abilities,
        SYSTEM_RUNTIME.monotonic_us,
        obstacle=lambda: reason,
    )
    endpoint = await open_loopback_endpoint(directory, port)
    output.emit("closed", f"CLOSED  {reason}", reason=reason, address=endpoint.address, port=endpoint.port)
    async with trio.open_nursery() as nursery:
        # Nothing runs this queue: a closed reader takes no commands, and cannot know which orders were paid.
        nursery.start_soon(PageServer(live, TouchQueue(live), endpoint, texts=texts).run)
        # After a failure while selling, restart promptly: the restart shows what became of the order.
        await trio.sleep(0 if progress.has_started else READ_S)
        while True:
            if await trio.to_thread.run_sync(is_writable, directory):
                break
            await trio.sleep(POLL_S)
        nursery.cancel_scope.cancel()


def _is_full(directory: Path) -> bool:
    try:
        return SYSTEM_RUNTIME.free_bytes(directory) < PROBE_BYTES
    except OSError:
        return False


def is_writable(directory: Path) -> bool:
    """Return True if a test file can be written and synced."""
    try:
        with tempfile.TemporaryFile(dir=directory) as file:
            file.write(bytes(PROBE_BYTES))
            file.flush()
            sync_file(file.fileno())
    except OSError:
        return False
    return True
