"""Time and level prefixes for the lines of long-running programs, chosen by each stream's destination.

A terminal gets neither, so that staff see no clutter. journald records the time itself, and takes the level from a
prefix (sd-daemon(3)). A file or pipe gets both. Commands that are not long-running print plainly.
"""

import os
from dataclasses import dataclass
from datetime import UTC, datetime
from enum import StrEnum
from typing import Final, TextIO

from mesh.errors import LocalError
from mesh.shell.system.log_levels import Level

LOG_FORMAT_VARIABLE: Final = "TAPMESH_LOG_FORMAT"
_SYSLOG_PREFIXES: Final = {Level.INFO: "", Level.WARNING: "<4>", Level.ERROR: "<3>"}
"""A line without a prefix has journald's default priority, which is info."""


class LogFormat(StrEnum):
    PLAIN = "plain"
    JOURNAL = "journal"
    TIMESTAMPS = "timestamps"

    def apply(self, text: str, level: Level, *, is_log_line: bool) -> str:
        """Return `text` with a prefix on each line. Only log lines get a timestamp: scripts parse the others."""
        if self is LogFormat.JOURNAL:
            prefix = _SYSLOG_PREFIXES[level]
        elif self is LogFormat.TIMESTAMPS and is_log_line:
            prefix, text = f"{timestamp()} {level.name} ", text.removeprefix(f"{level.name}: ")
        else:
            return text
        return "\n".join(prefix + line for line in text.split("\n"))


@dataclass(slots=True)
class ProcessLog:
    """The formats of this process's standard streams."""

    stdout: LogFormat = LogFormat.PLAIN
    stderr: LogFormat = LogFormat.PLAIN
    as_json: bool = False
    """True if this is a long-running program whose standard output consists of JSON events."""


PROCESS_LOG: Final = ProcessLog()


def choose_log_formats(stdout: TextIO, stderr: TextIO, *, as_json: bool) -> None:
    """Set the formats for the rest of the process. Raise `LocalError` if the environment names an unknown one."""
    PROCESS_LOG.stdout, PROCESS_LOG.stderr, PROCESS_LOG.as_json = _format_for(stdout), _format_for(stderr), as_json


def timestamp() -> str:
    """Return the current time in the format of RFC 3339, in UTC with milliseconds."""
    return datetime.now(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def _format_for(stream: TextIO) -> LogFormat:
    if chosen := os.environ.get(LOG_FORMAT_VARIABLE, "").strip():
        try:
            return LogFormat(chosen.lower())
        except ValueError:
            raise LocalError(
                f"{LOG_FORMAT_VARIABLE} is {chosen!r}, but must be one of {', '.join(LogFormat)}; nothing was started"
            ) from None
    if stream.isatty():
        return LogFormat.PLAIN
    status = os.fstat(stream.fileno())
    # Child processes inherit the variable, so it must match the stream (systemd.exec(5)).
    is_journal = os.environ.get("JOURNAL_STREAM") == f"{status.st_dev}:{status.st_ino}"
    return LogFormat.JOURNAL if is_journal else LogFormat.TIMESTAMPS
