"""The scratch directories of backups and restores, and the removal of what a killed program has left of them."""

import secrets
import shutil
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from mesh.shell.system.files import find_partial_files
from mesh.shell.system.lock import try_locking

BACKUP_SCRATCH: Final = ".backup-"
"""In the event's directory, for the copy of one database at a time."""
RESTORE_SCRATCH: Final = "unfinished-tapmesh-restore-"
"""Beside the event's directory, for the unpacked backup. Not hidden, because a killed restore may not be repeated."""
GZIP_MAGIC: Final = b"\x1f\x8b"
_RANDOM_CHARS: Final = 8
_INSIDE: Final = (BACKUP_SCRATCH + "?" * _RANDOM_CHARS, "exports/full-backup")
"""Releases up to 0.7 kept the last download in the latter, in the clear."""
_BESIDE: Final = (RESTORE_SCRATCH + "?" * _RANDOM_CHARS, ".tapmesh-restore-*")
"""The latter is from 0.7."""


@contextmanager
def scratch_directory(parent: Path, prefix: str) -> Iterator[Path]:
    """Yield a new private directory, or raise `OSError`. Its lock tells :func:`remove_remains` that it is in use."""
    directory = parent / (prefix + secrets.token_hex(_RANDOM_CHARS // 2))
    directory.mkdir(mode=0o700)
    try:
        with try_locking(directory):
            yield directory
    finally:
        shutil.rmtree(directory, ignore_errors=True)


def remove_remains(venue: Path) -> None:
    """Remove the copies of the event's data that nobody knows of. They would outlive an erasure of claims."""
    inside = [path for pattern in _INSIDE for path in venue.glob(pattern)]
    beside = [path for pattern in _BESIDE for path in venue.parent.glob(pattern)]
    for directory in (*inside, *beside):
        with suppress(OSError):  # It may be another user's, or on a disk that is read-only.
            with try_locking(directory) as is_abandoned:
                pass  # Windows cannot remove it while it is locked.
            if is_abandoned:
                shutil.rmtree(directory)
    for directory, _, _ in venue.walk():
        remove_plain_partial_backups(directory)


def remove_plain_partial_backups(directory: Path) -> None:
    """Releases up to 0.7 left a hidden file, with the root key in the clear, wherever a backup was interrupted."""
    for path in find_partial_files(directory):
        with suppress(OSError):
            with path.open("rb") as file:
                is_backup = file.read(len(GZIP_MAGIC)) == GZIP_MAGIC
            if is_backup:
                path.unlink()
