"""Detection of an authority directory that was restored or copied, and whose registry may therefore be stale.

::

    DIR/authority/here/TIME    empty marker; TIME is the birth time of the root key file, in nanoseconds

Copying or unpacking a file cannot preserve its birth time, so a key file without a matching marker is a copy. Images
of a whole disk are not detected, nor are directories that predate these markers.
"""

from __future__ import annotations

import ctypes
import os
import sys
from contextlib import suppress
from enum import Enum
from pathlib import Path
from typing import Final

from mesh.shell.system.files import AlreadyExists, make_new_directory, write_new_file

LOCATIONS_DIRECTORY: Final = "here"
_STATX_BTIME: Final = 0x800
_AT_FDCWD: Final = -100
_STATX_BYTES: Final = 256
_BTIME_OFFSET: Final = 80
"""In `struct statx` (statx(2)): seconds in 8 bytes, then nanoseconds in 4. Python 3.12 does not expose it."""


class AuthorityOrigin(Enum):
    HERE = "the original, or a copy that has caught up"
    COPY = "a copy that may be stale"
    UNKNOWN = "created before markers were introduced"


def detect_origin(key_file: Path) -> AuthorityOrigin:
    recorded = _recorded_times(key_file)
    if not recorded:
        return AuthorityOrigin.UNKNOWN
    return AuthorityOrigin.HERE if birth_time(key_file) in recorded else AuthorityOrigin.COPY


def was_copied(key_file: Path) -> bool:
    """Return True if this authority was ever restored or copied, even if it has caught up since."""
    return detect_origin(key_file) is AuthorityOrigin.COPY or has_recovered_before(key_file)


def has_recovered_before(key_file: Path) -> bool:
    """Return True if this authority, or one that it was copied from, was a copy that caught up."""
    return len(_recorded_times(key_file)) > 1


def record_location(key_file: Path) -> None:
    """Mark this instance of the authority as up to date."""
    with suppress(AlreadyExists):
        make_new_directory(key_file.parent / LOCATIONS_DIRECTORY)
    with suppress(AlreadyExists):
        write_new_file(key_file.parent / LOCATIONS_DIRECTORY / birth_time(key_file), b"")


def _recorded_times(key_file: Path) -> set[str]:
    return {path.name for path in (key_file.parent / LOCATIONS_DIRECTORY).glob("[0-9]*")}


def birth_time(path: Path) -> str:
    """Return a file's birth time in nanoseconds, or "0" if unsupported, which disables detection."""
    libc = ctypes.CDLL(None)
    buffer = ctypes.create_string_buffer(_STATX_BYTES)
    if not hasattr(libc, "statx") or libc.statx(_AT_FDCWD, os.fsencode(path), 0, _STATX_BTIME, buffer) != 0:
        return "0"
    if not int.from_bytes(buffer.raw[:4], sys.byteorder) & _STATX_BTIME:
        return "0"
    seconds = int.from_bytes(buffer.raw[_BTIME_OFFSET : _BTIME_OFFSET + 8], sys.byteorder)
    nanoseconds = int.from_bytes(buffer.raw[_BTIME_OFFSET + 8 : _BTIME_OFFSET + 12], sys.byteorder)
    return f"{seconds * 1_000_000_000 + nanoseconds}"
