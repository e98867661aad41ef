"""What a long-running program says on standard output: a line for people, or one JSON object a line for programs."""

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
    """Says each thing once, in the one form or the other. A listener that has gone away stops nothing."""

    as_json: bool
    use_stderr: bool = False
    """Standard output is a screen now: lines go to standard error, and nowhere where that is the same terminal."""
    shows_text: Callable[[str, Mapping[str, Json]], bool] = lambda event, fields: True
    """Whether people are told of an event with these fields; programs are told of every one."""
    _pipe_closed: bool = False

    def emit(self, event: str, text: str | None, /, **fields: Json) -> None:
        """Say that `event` happened: `text` to people (None: they need not know), `fields` to programs."""
        line = text if self.shows_text(event, fields) else None
        if self.as_json:
            line = json.dumps({"event": event, **fields}, ensure_ascii=False)
        if line is None or self._pipe_closed or (self.use_stderr and sys.stderr.isatty()):
            return
        try:
            click.echo(line, err=self.use_stderr)
        except BrokenPipeError:
            # Whoever read this ended first; a bar goes on selling.
            self._pipe_closed = True


def log_to_stderr(text: str) -> None:
    """For what has no `Output` at hand: standard error, unless that is a terminal, which may show a reader's screen."""
    Output(as_json=False, use_stderr=True).emit("note", text)
