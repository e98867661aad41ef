"""Writing SQLite's log out before a store is used, and who is in the way of it.

After a commit that failed, the log may hold pages that were never synced, though SQLite shows them. Truncating it makes
what is shown durable. A process that reads the file meanwhile prevents that. The store is used all the same, because
only a disk error in the last run, and a power cut in this one, would together do harm; people are told who reads.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

import apsw

from mesh.shell.system.output import log_to_stderr

_TRIES: Final = 2
"""Each waits as long as the connection's busy timeout says."""


def checkpoint_wal(db: apsw.Connection, path: Path) -> None:
    """Put everything from the log into the file, and truncate the log."""
    for _ in range(_TRIES):
        ((is_blocked, _, _),) = db.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchall()
        if not is_blocked:
            return
    readers = ", ".join(_find_readers(path)) or "another process"
    log_to_stderr(
        f"{path} is being read by {readers}, so its log could not be written out at this start. Everything works. If "
        f"the last run ended with an error of the disk, end that process and start again"
    )


def _find_readers(path: Path) -> Iterator[str]:
    """Processes that have the file open, as far as this user may see them."""
    real = path.resolve()
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if process.name != str(os.getpid()) and any(link.resolve() == real for link in (process / "fd").iterdir()):
                words = (process / "cmdline").read_bytes().split(b"\0")
                yield f"process {process.name} ({b' '.join(words).decode(errors='replace').strip()[:100]})"
