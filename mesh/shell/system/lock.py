"""File locks, above all that of a device directory. Two processes appending to one store could fork its logs.

Normally a second user is refused at once. While a program shares the directory (:func:`share_directory`), users wait
for their turn instead, and that program releases the lock whenever :func:`is_awaited` says so.
"""

import os
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Final

from mesh.advice import Advice
from mesh.errors import LocalError
from mesh.shell.system.files import open_descriptor

TURN_S_MAX: Final = 60.0
ALREADY_RUNNING_ADVICE: Final = (
    "Use that one: its address is in the window where it was started. Or stop it there with Ctrl-C, and try again"
)
_POLL_S: Final = 0.02
_PROBE_S_MAX: Final = 0.5
_LOCK_FILE: Final = "lock"
_SHARED_FILE: Final = "lock.shared"
"""Locked exclusively by the program that shares the directory."""
_WAITING_FILE: Final = "lock.waiting"
"""Everybody who waits for a turn holds a shared lock on it."""
_NOTE_BYTES_MAX: Final = 64

if sys.platform == "win32":
    import ctypes
    import msvcrt

    _KERNEL: Final = ctypes.WinDLL("kernel32", use_last_error=True)
    _FAIL_IMMEDIATELY, _EXCLUSIVE, _LOCK_VIOLATION = 1, 2, 33

    def _lock_arguments(descriptor: int, *flags: int) -> tuple[object, ...]:
        """Name one byte far beyond the file's text, because nobody else can read a locked range."""
        overlapped = (ctypes.c_size_t * 5)(0, 0, 1 << 30)  # The third word begins with the offset.
        return ctypes.c_void_p(msvcrt.get_osfhandle(descriptor)), *flags, 0, 1, 0, overlapped

    def _try_lock(descriptor: int, *, shared: bool = False) -> bool:
        if _KERNEL.LockFileEx(*_lock_arguments(descriptor, _FAIL_IMMEDIATELY | (0 if shared else _EXCLUSIVE))):
            return True
        if (code := ctypes.get_last_error()) != _LOCK_VIOLATION:
            raise ctypes.WinError(code)
        return False

    def _unlock(descriptor: int) -> None:
        _KERNEL.UnlockFileEx(*_lock_arguments(descriptor))

else:
    import fcntl

    def _try_lock(descriptor: int, *, shared: bool = False) -> bool:
        try:
            fcntl.flock(descriptor, (fcntl.LOCK_SH if shared else fcntl.LOCK_EX) | fcntl.LOCK_NB)
        except BlockingIOError:
            return False
        return True

    def _unlock(descriptor: int) -> None:
        with suppress(OSError):
            fcntl.flock(descriptor, fcntl.LOCK_UN)


class StoreInUse(LocalError):
    """Another process has this device open."""


@contextmanager
def lock_directory(directory: Path) -> Iterator[None]:
    """Lock `directory`, or raise :class:`StoreInUse`. The kernel releases the lock if the process dies."""
    with _open(directory / _LOCK_FILE) as descriptor:
        if not (_try_lock(descriptor) or _wait_for_turn(directory, descriptor)):
            owner = _read_note(descriptor)
            raise StoreInUse(
                f"the device in {directory} is in use by process {owner}; nothing was changed. Stop that process "
                "first, or give this one its own directory: two programs on one store would fork the device's logs"
            )
        _write_note(descriptor, str(os.getpid()))
        yield


@contextmanager
def share_directory(directory: Path, program: str = "another program") -> Iterator[None]:
    """Make all users of `directory` take turns. Raises :class:`StoreInUse` if it is already shared."""
    with _open(directory / _SHARED_FILE) as descriptor:
        if not _lock_within(descriptor, _PROBE_S_MAX):
            raise StoreInUse(f"{program} is already running for {directory.parent}. {ALREADY_RUNNING_ADVICE}")
        yield


def is_awaited(directory: Path) -> bool:
    """Return True if somebody is waiting for the lock of a shared directory."""
    return _is_held(directory / _WAITING_FILE, shared=False)


def is_locked(directory: Path) -> bool:
    return _is_held(directory / _LOCK_FILE, shared=True)


def is_shared(directory: Path) -> bool:
    return _is_held(directory / _SHARED_FILE, shared=True)


def read_lock_owner(directory: Path) -> str | None:
    """Return the id of the process that has locked the directory, if any."""
    try:
        return read_note(directory / _LOCK_FILE)
    except OSError:
        return None


@contextmanager
def try_locking(path: Path) -> Iterator[bool]:
    """Lock a directory or a file, which is created, for the block. Yield False if somebody else holds its lock."""
    if sys.platform == "win32" and path.is_dir():
        path /= _LOCK_FILE
    with _open_lockable(path, os.O_RDONLY if path.is_dir() else os.O_RDWR | os.O_CREAT) as descriptor:
        yield _try_lock(descriptor)


@contextmanager
def hold_note(path: Path, text: str) -> Iterator[None]:
    """Keep a short text in a private file, for :func:`read_note`, until the block or the process ends."""
    with _open_lockable(path, os.O_RDWR | os.O_CREAT) as descriptor:
        if not _lock_within(descriptor, _PROBE_S_MAX):
            raise BlockingIOError(None, "another process is using it")
        _write_note(descriptor, text)
        yield


def read_note(path: Path) -> str | None:
    """Return a file's text if it is locked, and otherwise None. Raises `OSError`."""
    # The probe ends at once, because a program that starts meanwhile would find the file in use.
    with _open_lockable(path, os.O_RDONLY) as descriptor:
        return None if _try_lock(descriptor, shared=True) else _read_note(descriptor)


def _wait_for_turn(directory: Path, descriptor: int) -> bool:
    if not is_shared(directory):
        return False
    with _open(directory / _WAITING_FILE) as waiting:
        return _lock_within(waiting, TURN_S_MAX, shared=True) and _lock_within(descriptor, TURN_S_MAX)


def _lock_within(descriptor: int, seconds: float, *, shared: bool = False) -> bool:
    deadline = time.monotonic() + seconds
    while not _try_lock(descriptor, shared=shared):
        if time.monotonic() >= deadline:
            return False
        time.sleep(_POLL_S)
    return True


def _is_held(path: Path, *, shared: bool) -> bool:
    if not path.exists():
        return False
    with _open(path) as descriptor:
        return not _try_lock(descriptor, shared=shared)


def _write_note(descriptor: int, text: str) -> None:
    os.ftruncate(descriptor, 0)
    os.write(descriptor, f"{text}\n".encode("ascii"))


def _read_note(descriptor: int) -> str:
    return os.read(descriptor, _NOTE_BYTES_MAX).decode("ascii", "replace").strip() or "unknown"


@contextmanager
def _open(path: Path) -> Iterator[int]:
    with ExitStack() as stack:
        try:
            descriptor = stack.enter_context(_open_lockable(path, os.O_RDWR | os.O_CREAT))
        except PermissionError as error:
            raise LocalError(
                f"cannot open {path}: permission denied. A command that ran with sudo may have created it. Nothing was "
                f"changed. {Advice.PERMISSIONS.text(directory=path.parent)}"
            ) from error
        yield descriptor


@contextmanager
def _open_lockable(path: Path, flags: int) -> Iterator[int]:
    descriptor, process = open_descriptor(path, flags), os.getpid()
    try:
        yield descriptor
    finally:
        # A forked child shares the lock. Closing alone would leave it locked, and the child must not unlock it.
        if os.getpid() == process:
            _unlock(descriptor)
        os.close(descriptor)
