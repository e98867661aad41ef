"""Event output of long-running programs, as human-readable lines or JSON Lines."""

from __future__ import annotations

import json
import sys
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import TypeAlias

import click

Json: TypeAlias = "str | int | float | bool | None | Sequence[Json] | Mapping[str, Json]"


@dataclass(slots=True)
class Output:
    """An event writer that tolerates a closed pipe."""

    as_json: bool
    use_stderr: bool = False
    """True if standard output shows a full-screen view. Lines then go to standard error, unless that is a terminal."""
    shows_text: Callable[[str, Mapping[str, Json]], bool] = lambda event, fields: True
    """Filter for human-readable output, given an event and its fields. JSON output is never filtered."""
    _pipe_closed: bool = False

    def emit(self, event: str, text: str | None, /, **fields: Json) -> None:
        """Print `event` and `fields` in JSON mode; otherwise print `text`, unless it is None."""
        line = text if self.shows_text(event, fields) else None
        if self.as_json:
            line = json.dumps({"event": event, **fields}, ensure_ascii=False)
        if line is None or self._pipe_closed or (self.use_stderr and sys.stderr.isatty()):
            return
        try:
            click.echo(line, err=self.use_stderr)
        except BrokenPipeError:
            # The consumer exited, which must not stop sales.
            self._pipe_closed = True


def log_to_stderr(text: str) -> None:
    """Print to standard error, unless it is a terminal, which may be showing a reader's full-screen view."""
    Output(as_json=False, use_stderr=True).emit("note", text)
