"""A progress bar for commands that read a whole event."""

import sys
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from threading import Timer, current_thread, main_thread
from typing import TYPE_CHECKING, Final

from mesh.progress import Update, use_display

if TYPE_CHECKING:
    from rich.progress import Progress

_DELAY_S: Final = 0.5


@contextmanager
def progress_on_terminal() -> Iterator[None]:
    """Draw the block's slow steps (:mod:`mesh.progress`), if standard error is a terminal."""
    # A traceback can keep an interrupted loop alive, and with it the bar.
    with closing(_Bars()) as bars, use_display(bars.show_step):
        yield


class _Bars:
    """A bar for each step in progress. Only one is drawn at a time."""

    def __init__(self) -> None:
        self._bars: list[Progress] = []
        self._drawing = ExitStack()

    @contextmanager
    def show_step(self, label: str) -> Iterator[Update]:
        is_terminal = sys.stderr is not None and sys.stderr.isatty()
        is_background = current_thread() is not main_thread()  # Such as a server's requests.
        if not is_terminal or is_background:
            yield lambda done, total: None
            return
        from rich.markup import escape  # noqa: PLC0415 - keeps scripts fast
        from rich.progress import Progress  # noqa: PLC0415

        bar = Progress()
        task = bar.add_task(escape(label), total=None)
        self._bars.append(bar)
        try:
            if self._bars == [bar]:
                self._draw_after_delay()
            yield lambda done, total: bar.update(task, completed=done, total=total)
        finally:
            if self._bars == [bar]:
                self.close()
            self._bars.remove(bar)

    def close(self) -> None:
        self._drawing.close()

    def _draw_after_delay(self) -> None:
        """A timer starts the drawing, because a step may have nothing to count."""
        from rich.console import Console  # noqa: PLC0415
        from rich.live import Live  # noqa: PLC0415

        console = Console(stderr=True)
        console.width -= len("^C")  # If that echo wrapped, the wrong line would be erased.
        live = Live(get_renderable=self._choose, console=console, transient=True, redirect_stdout=False)

        def draw() -> None:
            live.start(refresh=True)
            console.show_cursor()  # It would stay hidden after Ctrl-Z or SIGTERM.

        timer = Timer(_DELAY_S, draw)
        self._drawing.callback(live.stop)
        self._drawing.callback(_stop_timer, timer)
        timer.start()

    def _choose(self) -> Progress:
        """Prefer the outermost step that counts its items."""
        return next((bar for bar in self._bars if bar.tasks[0].total), self._bars[0])


def _stop_timer(timer: Timer) -> None:
    timer.cancel()
    if timer.is_alive():
        timer.join()
