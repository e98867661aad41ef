"""Progress of work that grows with the event. A command or an office job chooses the display; the default is none."""

from collections.abc import Callable, Collection, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from contextvars import ContextVar
from typing import Final

type Update = Callable[[int, int], None]
"""Receives the number of finished items, and their total."""
type Display = Callable[[str], AbstractContextManager[Update]]
"""Shows a step with this label for the duration of a block. Steps may be nested."""

_DISPLAY: Final = ContextVar[Display | None]("progress display", default=None)


@contextmanager
def use_display(display: Display) -> Iterator[None]:
    token = _DISPLAY.set(display)
    try:
        yield
    finally:
        _DISPLAY.reset(token)


@contextmanager
def show_step(label: str) -> Iterator[Update]:
    """Show a block, or a decorated function, that neither prints nor asks anything. It need not count its items."""
    display = _DISPLAY.get()
    with nullcontext(lambda done, total: None) if display is None else display(label) as update:
        yield update


@contextmanager
def progress_counter(total: int, label: str) -> Iterator[Callable[[int], None]]:
    """Yield an `advance(count)` callback, for items that are processed in batches. `total` may be an estimate."""
    done = 0
    with show_step(label) as update:

        def advance(count: int) -> None:
            nonlocal done
            done += count
            update(min(done, total), total)

        yield advance


def track[Item](items: Collection[Item], label: str) -> Iterator[Item]:
    """Yield the items, and show how many are done. The loop must not print or ask anything."""
    with show_step(label) as update:
        for done, item in enumerate(items):
            update(done, len(items))
            yield item
