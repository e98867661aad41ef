"""The device directory lock. Two processes appending to one store could sign different entries with one seq."""

from __future__ import annotations

import fcntl
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from mesh.errors import LocalError


class StoreInUse(LocalError):
    """Another process has this device open."""


@contextmanager
def lock_directory(directory: Path) -> Iterator[None]:
    """Lock `directory`, or raise :class:`StoreInUse`. The kernel releases the lock if the process dies."""
    path = directory / "lock"
    descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    try:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError as error:
            owner = os.pread(descriptor, 32, 0).decode("ascii", "replace").strip() or "unknown"
            raise StoreInUse(
                f"the device in {directory} is in use by process {owner}; nothing was changed. Stop that process "
                "first, or give this one its own directory: two programs on one store would fork the device's logs"
            ) from error
        os.ftruncate(descriptor, 0)
        os.pwrite(descriptor, f"{os.getpid()}\n".encode("ascii"), 0)
        yield
    finally:
        os.close(descriptor)
