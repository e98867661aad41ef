"""Whether an authority's directory was put back from a copy: then the mesh may know more of the event than it does.

::

    DIR/authority/here/TIME    empty: the authority was used here, its key file having been made at TIME (nanoseconds)

A file system remembers when a file was made, and no program that copies or unpacks files can give that back. So an
authority whose key file was made at a time that is not noted was copied, moved to another disk, or put back from a
backup. A copy of a whole disk looks like the original, and so does a directory that was made before there were notes.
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
"""In `struct statx` (statx(2)): seconds in 8 bytes, then nanoseconds in 4. Python 3.12 does not show it."""


class AuthorityOrigin(Enum):
    """What is known of where an authority lies."""

    HERE = "it has been used here before, or has been settled here"
    COPY = "it was used elsewhere: what it did there since this copy was made is not in it"
    UNKNOWN = "it is older than these notes"


def detect_origin(key_file: Path) -> AuthorityOrigin:
    """Look at the authority whose root key this is."""
    noted = _recorded_times(key_file)
    if not noted:
        return AuthorityOrigin.UNKNOWN
    return AuthorityOrigin.HERE if _birth_time(key_file) in noted else AuthorityOrigin.COPY


def was_copied(key_file: Path) -> bool:
    """Whether this authority, or one that it was copied from, is or ever was a copy."""
    return detect_origin(key_file) is AuthorityOrigin.COPY or len(_recorded_times(key_file)) > 1


def record_location(key_file: Path) -> None:
    """The authority goes on here: what it does not know of its past it has learned, or a person answers for."""
    with suppress(AlreadyExists):
        make_new_directory(key_file.parent / LOCATIONS_DIRECTORY)
    with suppress(AlreadyExists):
        write_new_file(key_file.parent / LOCATIONS_DIRECTORY / _birth_time(key_file), b"")


def _recorded_times(key_file: Path) -> set[str]:
    return {path.name for path in (key_file.parent / LOCATIONS_DIRECTORY).glob("[0-9]*")}


def _birth_time(path: Path) -> str:
    """When a file was made, in nanoseconds; 0 where the file system does not say: there a copy is not noticed."""
    libc = ctypes.CDLL(None)
    found = ctypes.create_string_buffer(_STATX_BYTES)
    if not hasattr(libc, "statx") or libc.statx(_AT_FDCWD, os.fsencode(path), 0, _STATX_BTIME, found) != 0:
        return "0"
    if not int.from_bytes(found.raw[:4], sys.byteorder) & _STATX_BTIME:
        return "0"
    seconds = int.from_bytes(found.raw[_BTIME_OFFSET : _BTIME_OFFSET + 8], sys.byteorder)
    nanoseconds = int.from_bytes(found.raw[_BTIME_OFFSET + 8 : _BTIME_OFFSET + 12], sys.byteorder)
    return f"{seconds * 1_000_000_000 + nanoseconds}"
