"""What a bar sees of a reader whose store fails: that it is closed, why, and what that means for the money.

The program still ends, with the same error and exit code, and whoever started it starts it again: a start is the check.
This only puts the reason where people look, for as long as the disk takes no write.
"""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import trio

from mesh.commands.output import most_severe_error
from mesh.errors import StorageError
from mesh.shell.system.output import Output
from mesh.shell.system.runtime import SYSTEM_RUNTIME
from reader.display.translation import ENGLISH, Translator
from reader.screen.live import LiveScreen
from reader.screen.page_server import PageServer, open_loopback_endpoint
from reader.tap.machine import TapState
from reader.tap.phases import Idle
from reader.tap.venue_views import NO_CURRENCY

READ_S: Final = 20.0
"""For a reason that a working disk does not take away: a damaged store. Somebody must be able to read it."""
POLL_S: Final = 1.0
PROBE_BYTES: Final = 1024 * 1024
ELSEWHERE: Final = "Serve at another reader: this one cannot save what it sells, and what was paid before is safe."
UNFINISHED: Final = (
    " If the last order here was not green, do not serve it: what it may have taken off the wristband is given back "
    "when this reader works again and the order is cancelled."
)


@dataclass(slots=True)
class SellingProgress:
    """Whether the reader had begun to sell."""

    has_started: bool = False


@contextmanager
def show_storage_failures(
    directory: Path, page_port: int | None, output: Output, texts: Translator = ENGLISH
) -> Iterator[SellingProgress]:
    """Around a program that sells: where its store fails, the reader's page says so before the error goes on."""
    doors = SellingProgress()
    try:
        yield doors
    except* StorageError as failures:
        if page_port is not None:
            trio.run(show_closed, directory, page_port, str(most_severe_error(failures)), doors, output, texts)
        raise


async def show_closed(
    directory: Path, port: int, failure: str, doors: SellingProgress, output: Output, texts: Translator = ENGLISH
) -> None:
    """Serve the reader's page with nothing but the reason on it, until a start has a chance."""
    why = f"{ELSEWHERE}{UNFINISHED if doors.has_started else ''} {failure}."
    live = LiveScreen(
        lambda: TapState(Idle(), ()), lambda: NO_CURRENCY, tuple, SYSTEM_RUNTIME.monotonic_us, obstacle=lambda: why
    )
    place = await open_loopback_endpoint(directory, port)
    output.emit("closed", f"CLOSED  {why}", reason=why, address=place.address, port=place.port)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(PageServer(live, live.show_rejection, place, texts=texts).run)
        # After a failure in mid-tap a start says more than any reason: what became of the order.
        await trio.sleep(0 if doors.has_started else READ_S)
        while True:
            if await trio.to_thread.run_sync(is_writable, directory):
                break
            await trio.sleep(POLL_S)
        nursery.cancel_scope.cancel()


def is_writable(directory: Path) -> bool:
    """Whether the disk keeps a megabyte that is written for it."""
    try:
        with tempfile.TemporaryFile(dir=directory) as file:
            file.write(bytes(PROBE_BYTES))
            file.flush()
            os.fsync(file.fileno())
    except OSError:
        return False
    return True
