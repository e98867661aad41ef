"""What tells a file from its copies: its birth time and its inode number, which copying does not preserve together."""

import ctypes
import os
import struct
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Final

_STATX_BTIME: Final = 0x800
_AT_FDCWD: Final = -100
_STATX_BYTES: Final = 256
_STATX: Final = struct.Struct("=I76xQI")
"""In `struct statx` (statx(2)): the mask, and the seconds and nanoseconds of a birth time, which `os.stat` lacks."""


@dataclass(frozen=True, slots=True)
class FileIdentity:
    name: str
    """Stored in file names: the birth time in nanoseconds from statx, or else `SECONDS-INODE`, with 0 if unknown."""
    is_unique: bool
    """False if a copy may have the same name. Without a birth time it can, because inode numbers are reused."""


def identify_file(path: Path) -> FileIdentity:
    if birth_ns := _read_birth_ns(path):
        return FileIdentity(str(birth_ns), is_unique=True)
    try:
        status = path.stat()
    except OSError:
        return FileIdentity("0-0", is_unique=False)
    # Windows and macOS have a birth time, but a copy can keep it.
    birth_s = max(0, int(getattr(status, "st_birthtime", 0)))
    return FileIdentity(f"{birth_s}-{status.st_ino}", is_unique=bool(birth_s and status.st_ino))


def _read_birth_ns(path: Path) -> int:
    """Return the birth time from Linux's statx, or 0 if the system or the file system has none."""
    statx = getattr(ctypes.CDLL(None), "statx", None) if sys.platform == "linux" else None
    buffer = ctypes.create_string_buffer(_STATX_BYTES)
    if statx is None or statx(_AT_FDCWD, os.fsencode(path), 0, _STATX_BTIME, buffer) != 0:
        return 0
    mask, seconds, nanoseconds = _STATX.unpack_from(buffer)
    return int(seconds * 1_000_000_000 + nanoseconds) if mask & _STATX_BTIME else 0
