"""The durability of SQLite's commits, and the checkpoint of its write-ahead log (WAL), mainly at startup.

After a failed commit, the WAL may have pages that are visible but were never synced. A truncating checkpoint makes them
durable. A concurrent reader blocks the checkpoint; that only causes a warning, because losing data would take both a
disk error in the previous run and a power cut in this one.
"""

import os
import struct
import sys
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path
from typing import Final

import apsw

UNLOCKED_VFS: Final = "win32-none" if sys.platform == "win32" else "unix-none"
_TRIES: Final = 2
"""Each attempt waits for the connection's busy timeout."""


def durability_pragmas(synchronous: str) -> str:
    """Return the SQL that sets a `synchronous` level. Only macOS needs `fullfsync`, to flush the drive's cache."""
    return f"PRAGMA synchronous={synchronous}; PRAGMA fullfsync=ON"


def checkpoint_wal(db: apsw.Connection, path: Path) -> None:
    for _ in range(_TRIES):
        ((is_blocked, _, _),) = db.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchall()
        if not is_blocked:
            return
    from mesh.shell.system.output import log_to_stderr  # noqa: PLC0415  (the library otherwise needs no click)

    readers = ", ".join(_find_readers(path)) or "another process"
    log_to_stderr(
        f"{path} is being read by {readers}, so its write-ahead log could not be checkpointed. This is normally "
        f"harmless. If the last run ended with a disk error, stop that process and start again"
    )


def try_checkpoint_wal(db: apsw.Connection, busy_timeout_ms: int) -> None:
    """For a file that can be rebuilt: neither wait for a reader, such as the office's pages, nor warn about it."""
    db.set_busy_timeout(0)
    db.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchall()
    db.set_busy_timeout(busy_timeout_ms)


def truncate_wal(path: Path) -> None:
    """Empty the WAL of a file that can be rebuilt, unless another connection is in a transaction."""
    with suppress(apsw.Error), closing(apsw.Connection(str(path), flags=apsw.SQLITE_OPEN_READWRITE)) as db:
        try_checkpoint_wal(db, 0)


def written_state(path: Path) -> list[tuple[int, int]]:
    """Return the times and sizes of a database's files. They change when any process writes, but not when one reads."""
    state = []
    for file in (path, Path(f"{path}-wal")):
        with suppress(FileNotFoundError):
            status = file.stat()
            if status.st_size:
                state.append((status.st_mtime_ns, status.st_size))
    return state


def wal_bytes(path: Path) -> int:
    """Return the size of a database's WAL, or 0 if it has none."""
    try:
        return path.with_name(f"{path.name}-wal").stat().st_size
    except FileNotFoundError:
        return 0


def _find_readers(path: Path) -> Iterator[str]:
    """Describe the other processes that have the file open, if they are visible to this user."""
    real = path.resolve()
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if process.name != str(os.getpid()) and any(link.resolve() == real for link in (process / "fd").iterdir()):
                arguments = (process / "cmdline").read_bytes().split(b"\0")
                yield f"process {process.name} ({b' '.join(arguments).decode(errors='replace').strip()[:100]})"


def has_damaged_header(wal: Path) -> bool:
    """Return True if a WAL's header fails its checksum (https://sqlite.org/fileformat.html#checksum_algorithm)."""
    try:
        with wal.open("rb") as file:
            header = file.read(32)
        stated = struct.unpack(">2I", header[24:])
    except OSError, struct.error:
        return False
    first = second = 0
    for even, odd in struct.iter_unpack(">2I" if header[3] & 1 else "<2I", header[:24]):
        first = (first + even + second) % 2**32
        second = (second + odd + first) % 2**32
    return (first, second) != stated
