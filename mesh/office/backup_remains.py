"""The scratch directories of backups and restores, and the removal of what a killed program has left of them."""

import secrets
import shutil
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from mesh.shell.system.lock import try_locking

BACKUP_SCRATCH: Final = ".backup-"
"""In the event's directory, for the copy of one database at a time."""
RESTORE_SCRATCH: Final = ".tapmesh-restore-"
"""Beside the event's directory, for the unpacked backup."""
_DOWNLOADED_COPIES: Final = "exports/full-backup"
"""Releases up to 0.7 kept the last download there, in the clear."""


@contextmanager
def scratch_directory(parent: Path, prefix: str) -> Iterator[Path]:
    """Yield a new private directory, or raise `OSError`. Its lock tells :func:`remove_remains` that it is in use."""
    directory = parent / (prefix + secrets.token_hex(8))
    directory.mkdir(mode=0o700)
    try:
        with try_locking(directory):
            yield directory
    finally:
        shutil.rmtree(directory, ignore_errors=True)


def remove_remains(venue: Path) -> None:
    """Remove the copies of the event's data that nobody knows of. They would outlive an erasure of claims."""
    patterns = (venue, _DOWNLOADED_COPIES), (venue, f"{BACKUP_SCRATCH}*"), (venue.parent, f"{RESTORE_SCRATCH}*")
    for directory in [path for parent, pattern in patterns for path in parent.glob(pattern)]:
        with suppress(OSError):  # It may be another user's, or on a disk that is read-only.
            with try_locking(directory) as is_abandoned:
                pass  # Windows cannot remove it while it is locked.
            if is_abandoned:
                shutil.rmtree(directory)
