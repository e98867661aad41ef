"""What a visitor is told about work in another thread: its progress, or why it failed."""

import traceback
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from mesh.errors import TapmeshError
from mesh.messages import message_of
from mesh.progress import Update
from mesh.shell.system.output import log_to_stderr
from mesh.shell.system.runtime import first_error


@dataclass(slots=True)
class Progress:
    label: str
    done: int = 0
    total: int = 0
    """0 if unknown."""
    step: str = ""
    """The part of the work that the numbers count, if it has several."""

    def update(self, done: int, total: int) -> None:
        self.done, self.total = done, total

    @contextmanager
    def show_step(self, label: str) -> Iterator[Update]:
        """The office's display for :mod:`mesh.progress`. A step that counts its items hides those within it."""
        if self.total:
            yield lambda done, total: None
            return
        outer, self.step = self.step, label
        try:
            yield self.update
        finally:
            self.step = outer
            self.update(0, 0)


def describe_failure(failure: BaseException) -> str:
    """Return the message for a page. A bug is also logged, with its traceback."""
    error = first_error(failure)
    if isinstance(error, TapmeshError | OSError):
        return message_of(error)
    log_to_stderr("".join(traceback.format_exception(failure)))
    return f"internal error ({type(error).__name__}). See the output of 'tapmesh office'"
