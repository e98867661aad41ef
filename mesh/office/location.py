"""Recognise event directories, and remember the one that was used last."""

import os
from contextlib import suppress
from pathlib import Path
from typing import Final

from mesh.payments.service.settings import state_directory
from mesh.shell.system.files import replace_advisory_file

STALL_OFFICE: Final = "office"
"""A stall's directory is its register's, and has its event directory under this name."""
_MANAGER: Final = "manager"
_CERTIFICATE: Final = "device.pem"
_ROOT_KEY: Final = Path("authority", "root.key")
"""Spelled out, because most commands start without importing the office's modules."""


def is_venue(directory: Path) -> bool:
    return os.path.isfile(directory / _ROOT_KEY)  # noqa: PTH113 - `Path.is_file` raises for another user's directory


def is_stall_directory(directory: Path) -> bool:
    return is_venue(directory / STALL_OFFICE) and (directory / _CERTIFICATE).exists()


def venue_of(path: Path) -> Path:
    """Return the event directory of a stall, and any other path as it is."""
    return path / STALL_OFFICE if is_stall_directory(path) else path


def stall_of(venue: Path) -> Path | None:
    """Return the stall that this event directory belongs to, if any."""
    venue = venue.resolve()
    return venue.parent if venue.name == STALL_OFFICE and is_stall_directory(venue.parent) else None


def device_of(path: Path) -> Path:
    """Return the manager's directory for an event directory, and any other path as it is."""
    return path / _MANAGER if os.path.isdir(path / _MANAGER) else path  # noqa: PTH112 - as in `is_venue`


def remember_venue(directory: Path) -> None:
    """Record the event that this user works on. A home directory that cannot be written is no error."""
    if is_venue(directory) and last_venue() != directory.resolve():
        with suppress(OSError, RuntimeError):
            _state_file().parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            replace_advisory_file(_state_file(), os.fsencode(directory.resolve()))


def nearby_venues() -> list[Path]:
    try:
        here = Path.cwd()
        visible = (path for path in here.iterdir() if not path.name.startswith("."))
        return [here] if is_venue(here) else sorted({path.resolve() for path in visible if is_venue(path)})
    except OSError:
        return []


def last_venue() -> Path | None:
    try:
        path = Path(os.fsdecode(_state_file().read_bytes()))
    except OSError, RuntimeError:
        return None
    return path if path.is_absolute() else None


def _state_file() -> Path:
    """Raises `RuntimeError` if the user has no home directory."""
    return state_directory() / "last-venue"
