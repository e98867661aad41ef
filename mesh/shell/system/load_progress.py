"""Progress display for a start-up that must fold much of the event, because no checkpoint covers it."""

from __future__ import annotations

import sys
from typing import Final

import click

from mesh.shell.system.output import Output

ENTRIES_SHOWN_MIN: Final = 20_000
"""A shorter replay takes a second or two, and is not reported."""
_BAR_CHARS: Final = 30


class LoadProgress:
    """A progress bar on a terminal. Elsewhere, `output` gets a `rebuilding` event for each tenth."""

    def __init__(self, output: Output | None = None) -> None:
        self._output = output
        self._shown_percent = -1

    def __call__(self, done: int, total: int, reason: str) -> None:
        """Report that `done` of `total` entries are folded. `reason` says why the checkpoint does not cover them."""
        is_terminal = sys.stderr.isatty() and not (self._output is not None and self._output.as_json)
        if total < ENTRIES_SHOWN_MIN:
            return
        percent = 100 * done // total if is_terminal else 10 * (10 * done // total)
        if percent == self._shown_percent:
            return
        heading = f"Rebuilding the checkpoint from {total:,} entries, because {reason}. No sale is lost.\n"
        heading = heading if self._shown_percent < 0 else ""
        self._shown_percent = percent
        bar = f"[{'#' * (_BAR_CHARS * percent // 100):.<{_BAR_CHARS}}] {percent:3}%"
        if is_terminal:
            click.echo(f"{heading}\r{bar}", nl=done == total, err=True)
        elif self._output is not None:
            self._output.emit("rebuilding", heading + bar, done=done, total=total, reason=reason)
