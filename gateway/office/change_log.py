"""Who changed what on the office's pages. Signed entries cannot tell, because they all come from one manager device."""

import json
import os
import threading
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from mesh.shell.system.files import sync_file

CHANGES_FILE: Final = "changes.jsonl"
_APPENDING: Final = threading.Lock()


class Change(NamedTuple):
    time_ms: int
    name: str
    role: str
    route: str
    title: str
    details: list[str]
    """Only earlier releases wrote any."""


def record_change(venue: Path, change: Change) -> None:
    """Append durably, or raise `OSError`. The line feed comes first, so that a torn write spoils only its own line."""
    fields = {
        "time_ms": change.time_ms,
        "name": change.name,
        "role": change.role,
        "route": change.route,
        "title": change.title,
        "details": change.details,
    }
    with _APPENDING, open(venue / CHANGES_FILE, "ab", opener=partial(os.open, mode=0o600)) as file:
        file.write(b"\n" + json.dumps(fields).encode())
        file.flush()
        sync_file(file.fileno())


def read_changes(venue: Path) -> Iterator[Change]:
    """Yield the newest first."""
    with suppress(FileNotFoundError):
        for line in reversed((venue / CHANGES_FILE).read_bytes().splitlines()):
            with suppress(ValueError, TypeError):
                yield Change(**json.loads(line))
