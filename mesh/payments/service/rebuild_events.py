"""The `rebuilding` events of a program that must fold much of the event at startup, because no checkpoint covers it."""

import sys
from typing import Final

from mesh.shell.system.output import Output

ENTRIES_REPORTED_MIN: Final = 20_000
"""A shorter replay takes a second or two, and is not reported."""
_BAR_CHARS: Final = 30


class RebuildEvents:
    """An event for each tenth of a long rebuild."""

    def __init__(self, output: Output) -> None:
        self._output = output
        self._reported_percent: int | None = None

    def __call__(self, done: int, total: int, reason: str) -> None:
        if total < ENTRIES_REPORTED_MIN:
            return
        percent = 10 * (10 * done // total)
        if percent == self._reported_percent:
            return
        text = f"[{'#' * (_BAR_CHARS * percent // 100):.<{_BAR_CHARS}}] {percent:3}%"
        if self._reported_percent is None:
            text = f"Rebuilding the checkpoint from {total:,} entries, because {reason}. No sale is lost.\n{text}"
        self._reported_percent = percent
        self._output.emit("rebuilding", text, done=done, total=total, reason=reason)


def rebuild_events(output: Output) -> RebuildEvents | None:
    """Return None if a person is watching. Lines would run into the bar that their terminal shows for a long step."""
    return None if sys.stderr.isatty() and not output.as_json else RebuildEvents(output)
