"""Detection of an authority directory that was restored or copied, and whose registry may therefore be stale.

::

    DIR/authority/here/NAME    empty marker; NAME identifies the root key file (mesh.shell.system.file_identity)

Copying or unpacking a file changes its identity, so a key file without a matching marker is a copy. Images of a whole
disk are not detected, nor are directories that predate these markers.
"""

from contextlib import suppress
from enum import Enum
from pathlib import Path
from typing import Final

from mesh.shell.system.file_identity import identify_file
from mesh.shell.system.files import AlreadyExists, make_new_directory, write_new_file

LOCATIONS_DIRECTORY: Final = "here"
_NO_BIRTH_TIME: Final = "0"
"""The marker that released versions wrote wherever statx gave no birth time. It may have come with a copy."""
_ELSEWHERE: Final = "0-0"
"""A marker that matches no file that exists."""


class AuthorityOrigin(Enum):
    HERE = "the original, or a copy that has caught up"
    COPY = "a copy that may be stale"
    UNKNOWN = "without a marker that could tell"


def detect_origin(key_file: Path) -> AuthorityOrigin:
    markers, name = _read_markers(key_file), identify_file(key_file).name
    predates_inodes = _NO_BIRTH_TIME in markers and not any("-" in marker for marker in markers)
    if not markers or (predates_inodes and "-" in name):
        return AuthorityOrigin.UNKNOWN
    return AuthorityOrigin.HERE if name in markers else AuthorityOrigin.COPY


def may_be_copy(key_file: Path) -> bool:
    """Return True unless this authority is known to be the original."""
    is_known = detect_origin(key_file) is not AuthorityOrigin.UNKNOWN and identify_file(key_file).is_unique
    return not is_known or was_copied(key_file)


def was_copied(key_file: Path) -> bool:
    """Return True if this authority was ever restored or copied, even if it has caught up since."""
    return detect_origin(key_file) is AuthorityOrigin.COPY or has_recovered_before(key_file)


def has_recovered_before(key_file: Path) -> bool:
    """Return True if this authority, or one that it was copied from, may have been a copy that caught up."""
    return len(_read_markers(key_file)) > 1


def record_location(key_file: Path) -> None:
    """Mark this instance of the authority as up to date."""
    with suppress(AlreadyExists):
        make_new_directory(key_file.parent / LOCATIONS_DIRECTORY)
    with suppress(AlreadyExists):
        write_new_file(key_file.parent / LOCATIONS_DIRECTORY / identify_file(key_file).name, b"")


def mark_as_copy(key_file: Path) -> None:
    """Make a known copy count as one, even if it predates the markers, or happens to have its original's identity."""
    directory = key_file.parent / LOCATIONS_DIRECTORY
    (directory / identify_file(key_file).name).unlink(missing_ok=True)
    if detect_origin(key_file) is AuthorityOrigin.UNKNOWN:
        with suppress(AlreadyExists):
            make_new_directory(directory)
        write_new_file(directory / _ELSEWHERE, b"")


def mark_as_recovered_before(key_file: Path) -> None:
    """For an authority that has synced with a copy of itself, and therefore has logs that it did not write."""
    with suppress(AlreadyExists):
        write_new_file(key_file.parent / LOCATIONS_DIRECTORY / _ELSEWHERE, b"")


def _read_markers(key_file: Path) -> set[str]:
    return {path.name for path in (key_file.parent / LOCATIONS_DIRECTORY).glob("[0-9]*")}
