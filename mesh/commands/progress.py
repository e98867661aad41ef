"""A progress bar for commands that read a whole event."""

from __future__ import annotations

import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Final

import click

from mesh.progress import Update

_DELAY_S: Final = 0.5
_DRAWING: Final = threading.Lock()


@contextmanager
def progress_bar(label: str, *, enabled: bool = True) -> Iterator[Callable[[int, int | None], None]]:
    """Yield an `update(done, total)` callback that draws a bar, if standard error is a terminal that has none yet."""
    is_terminal = sys.stderr is not None and sys.stderr.isatty()
    is_background = threading.current_thread() is not threading.main_thread()  # Such as a server's requests.
    if not enabled or not is_terminal or is_background or _DRAWING.locked():
        yield lambda done, total: None
        return
    from rich.console import Console  # noqa: PLC0415 - keeps short commands fast
    from rich.progress import Progress  # noqa: PLC0415

    with _DRAWING, Progress(console=Console(stderr=True), transient=True, redirect_stdout=False) as bar:
        task = bar.add_task(label, total=None)
        yield lambda done, total: bar.update(task, completed=done, total=total)


@contextmanager
def bar_if_slow(label: str) -> Iterator[Update]:
    """The commands' display for :mod:`mesh.progress`. A step that ends quickly shows nothing."""
    due_at = time.monotonic() + _DELAY_S
    draw: Update | None = None
    with ExitStack() as stack:

        def update(done: int, total: int) -> None:
            nonlocal draw
            if draw is None and time.monotonic() >= due_at:
                draw = stack.enter_context(progress_bar(label))
                # A traceback can keep an interrupted loop alive, and with it the bar and a hidden cursor.
                if command := click.get_current_context(silent=True):
                    command.call_on_close(stack.close)
            if draw is not None:
                draw(done, total)

        yield update
