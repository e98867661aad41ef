"""The device directory lock. Two processes appending to one store could sign different entries with one seq.

Normally a second user is refused at once. While a program shares the directory (:func:`share_directory`), users wait
for their turn instead, and that program releases the lock whenever :func:`is_awaited` says so.
"""

from __future__ import annotations

import fcntl
import os
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from mesh.advice import Advice
from mesh.errors import LocalError

TURN_S_MAX: Final = 60.0
_POLL_S: Final = 0.02
_PROBE_S_MAX: Final = 0.5
_LOCK_FILE: Final = "lock"
_SHARED_FILE: Final = "lock.shared"
"""Locked exclusively by the program that shares the directory."""
_WAITING_FILE: Final = "lock.waiting"
"""Everybody who waits for a turn holds a shared lock on it."""


class StoreInUse(LocalError):
    """Another process has this device open."""


@contextmanager
def lock_directory(directory: Path) -> Iterator[None]:
    """Lock `directory`, or raise :class:`StoreInUse`. The kernel releases the lock if the process dies."""
    with _open(directory / _LOCK_FILE) as descriptor:
        if not (try_lock(descriptor) or _wait_for_turn(directory, descriptor)):
            owner = _read_owner(descriptor)
            raise StoreInUse(
                f"the device in {directory} is in use by process {owner}; nothing was changed. Stop that process "
                "first, or give this one its own directory: two programs on one store would fork the device's logs"
            )
        os.ftruncate(descriptor, 0)
        os.pwrite(descriptor, f"{os.getpid()}\n".encode("ascii"), 0)
        yield


@contextmanager
def share_directory(directory: Path, program: str = "another program") -> Iterator[None]:
    """Make all users of `directory` take turns. Raises :class:`StoreInUse` if it is already shared."""
    with _open(directory / _SHARED_FILE) as descriptor:
        if not _lock_within(descriptor, _PROBE_S_MAX):
            raise StoreInUse(f"{program} is already running for {directory.parent}. Use that one, or stop it")
        yield


def is_awaited(directory: Path) -> bool:
    """Return True if somebody is waiting for the lock of a shared directory."""
    return _is_held(directory / _WAITING_FILE, fcntl.LOCK_EX)


def is_locked(directory: Path) -> bool:
    return _is_held(directory / _LOCK_FILE, fcntl.LOCK_SH)


def is_shared(directory: Path) -> bool:
    return _is_held(directory / _SHARED_FILE, fcntl.LOCK_SH)


def read_lock_owner(directory: Path) -> str | None:
    """Return the id of the process that has locked the directory, if any."""
    try:
        descriptor = os.open(directory / _LOCK_FILE, os.O_RDONLY | os.O_CLOEXEC)
    except OSError:
        return None
    try:
        return None if try_lock(descriptor, fcntl.LOCK_SH) else _read_owner(descriptor)
    finally:
        os.close(descriptor)  # At once, because a program that starts meanwhile would find its device in use.


def _wait_for_turn(directory: Path, descriptor: int) -> bool:
    if not is_shared(directory):
        return False
    with _open(directory / _WAITING_FILE) as waiting:
        fcntl.flock(waiting, fcntl.LOCK_SH)
        return _lock_within(descriptor, TURN_S_MAX)


def _lock_within(descriptor: int, seconds: float) -> bool:
    deadline = time.monotonic() + seconds
    while not try_lock(descriptor):
        if time.monotonic() >= deadline:
            return False
        time.sleep(_POLL_S)
    return True


def _is_held(path: Path, probe: int) -> bool:
    if not path.exists():
        return False
    with _open(path) as descriptor:
        return not try_lock(descriptor, probe)


def try_lock(descriptor: int, mode: int = fcntl.LOCK_EX) -> bool:
    """Lock an open file or directory until it is closed, or return False if somebody else holds its lock."""
    try:
        fcntl.flock(descriptor, mode | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def _read_owner(descriptor: int) -> str:
    return os.pread(descriptor, 32, 0).decode("ascii", "replace").strip() or "unknown"


@contextmanager
def _open(path: Path) -> Iterator[int]:
    try:
        descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    except PermissionError as error:
        raise LocalError(
            f"cannot open {path}: permission denied. A command that ran with sudo may have created it. Nothing was "
            f"changed. {Advice.PERMISSIONS.text(directory=path.parent)}"
        ) from error
    try:
        yield descriptor
    finally:
        os.close(descriptor)
