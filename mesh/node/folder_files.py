"""The files of one mesh in an exchange folder (docs/spec/folder.md). These calls block, and raise `OSError`.

A file is written once, under a name that no other writer uses, so a shared folder needs no locks.
"""

from __future__ import annotations

import os
import re
import secrets
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from mesh.core.kinds import Lane
from mesh.courier.parcels import BadParcel, ChunkName, parse_chunk_name
from mesh.shell.identity.keys import Identity
from mesh.shell.system.files import replace_file, sync_directory

_FILE_NAME: Final = re.compile(r"([0-2])-(.+)-[0-9a-f]{8}\.chunk")
_TIMESTAMP_STEP_S: Final = 2
"""The resolution of modification times on FAT."""


class ChunkFile(NamedTuple):
    """One version of a file. It no longer compares equal once the file has been modified."""

    lane: Lane
    name: ChunkName
    path: str
    size_bytes: int
    times_ns: tuple[int, int]


def _stat(lane: Lane, name: ChunkName, path: str) -> ChunkFile:
    status = os.lstat(path)
    return ChunkFile(lane, name, path, status.st_size, (status.st_mtime_ns, status.st_ctime_ns))


class FolderFiles:
    """Files are spread over 16 subdirectories, because a FAT32 directory has room for only about 8,000 such names."""

    def __init__(self, path: Path, identity: Identity) -> None:
        self._path = path
        self._directories = [path / f"{identity.root.venue_id.hex()[:16]}-{digit:x}" for digit in range(16)]
        self._partial = path / f".{identity.certificate.serial:040x}.partial"

    def create(self) -> None:
        """Create the folder, but not its parent, which may be a missing mount point."""
        _ensure_directory(self._path)

    def scan(self) -> list[ChunkFile]:
        files = []
        for directory in set(self._path.iterdir()).intersection(self._directories):
            if directory.is_dir() and not directory.is_symlink():
                for item in list(os.scandir(directory)):
                    if (match := _FILE_NAME.fullmatch(item.name)) and item.is_file(follow_symlinks=False):
                        with suppress(BadParcel, FileNotFoundError):
                            files.append(_stat(Lane(int(match[1])), parse_chunk_name(match[2]), item.path))
        return sorted(files)

    def write(self, lane: Lane, name: ChunkName, data: bytes) -> ChunkFile:
        """Add a file atomically and durably."""
        directory = self._directories[name.log_id[0] >> 4]
        if directory.is_symlink():
            raise OSError(f"{directory} is a symbolic link")
        _ensure_directory(directory)
        path = directory / f"{lane.value}-{name}-{secrets.token_hex(4)}.chunk"
        # Backdate it, so that even an immediate modification changes its time.
        replace_file(path, data, partial=self._partial, backdate_s=_TIMESTAMP_STEP_S)
        try:
            return _stat(lane, name, str(path))
        except FileNotFoundError:  # Another node has superseded it already.
            return ChunkFile(lane, name, str(path), len(data), (0, 0))


def remove_files(paths: Iterable[str | Path]) -> None:
    """Remove files that do no harm if they stay."""
    for path in paths:
        with suppress(OSError):
            Path(path).unlink()


def _ensure_directory(path: Path) -> None:
    if not path.is_dir():
        try:
            path.mkdir(exist_ok=True)
        except FileExistsError:
            raise OSError(f"{path} is not a directory") from None
        sync_directory(path.parent)
