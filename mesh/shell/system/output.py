"""Event output of long-running programs, as human-readable lines or JSON Lines."""

import json
import sys
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

import click

from mesh.shell.system.log_format import PROCESS_LOG, LogFormat, timestamp
from mesh.shell.system.log_levels import LOG_EVENTS, Level, event_level

type Json = str | int | float | bool | None | Sequence[Json] | Mapping[str, Json]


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
        self._write(event, text, fields, is_reply=False)

    def reply(self, event: str, text: str, /, **fields: Json) -> None:
        """Emit the answer to a command. Scripts parse its text, so it gets no timestamp even if it is a refusal."""
        self._write(event, text, fields, is_reply=True)

    def _write(self, event: str, text: str | None, fields: Mapping[str, Json], *, is_reply: bool) -> None:
        shown = text if self.shows_text(event, fields) else None
        line = format_event(event, shown, fields, as_json=self.as_json, on_stderr=self.use_stderr, is_reply=is_reply)
        if line is None or self._pipe_closed or (self.use_stderr and sys.stderr.isatty()):
            return
        try:
            click.echo(line, err=self.use_stderr)
        except BrokenPipeError:
            # The consumer exited, which must not stop sales.
            self._pipe_closed = True


def format_event(
    event: str, text: str | None, fields: Mapping[str, Json], *, as_json: bool, on_stderr: bool, is_reply: bool = False
) -> str | None:
    """Return an event as a standard stream gets it, with its time and level; None if there is nothing to print."""
    level, log_format = event_level(event, fields), PROCESS_LOG.stderr if on_stderr else PROCESS_LOG.stdout
    if as_json:
        line = json.dumps({"event": event, **fields, "time": timestamp(), "level": level}, ensure_ascii=False)
        return log_format.apply(line, level, is_log_line=False)
    return None if text is None else log_format.apply(text, level, is_log_line=event in LOG_EVENTS and not is_reply)


def report_fatal_error(message: str, exit_code: int, *, printed: str) -> None:
    """Write `printed` to standard error. A long-running program also ends its log with a `fatal` event."""
    is_timed = PROCESS_LOG.stdout is LogFormat.TIMESTAMPS  # On a terminal or in the journal, once is enough.
    text = f"exiting with status {exit_code}: {message}" if is_timed else None
    Output(PROCESS_LOG.as_json).emit("fatal", text, text=message, exit_code=exit_code)
    click.echo(PROCESS_LOG.stderr.apply(printed, Level.ERROR, is_log_line=False), err=True)


def log_to_stderr(text: str) -> None:
    """Print a warning to standard error, unless it is a terminal, which may be showing a reader's full-screen view."""
    Output(as_json=False, use_stderr=True).emit("note", text)
