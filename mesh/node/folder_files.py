"""The files of one mesh in an exchange folder (docs/spec/folder.md). These calls block, and raise `OSError`.

A file is written once, under a name that no other writer uses, so a shared folder needs no locks.
"""

import os
import re
import secrets
from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from mesh.core.kinds import Lane
from mesh.courier.parcels import BadParcel, ChunkName, parse_chunk_name
from mesh.shell.identity.keys import Identity
from mesh.shell.system.files import replace_file, sync_directory

_STEM: Final = re.compile(r"([0-2])-([0-9a-f]{32}\.\d+\.\d+\.[0-9a-f]{16})-[0-9a-f]{8}")
_MESH_DIRECTORY: Final = re.compile(r"([0-9a-f]{16})-[0-9a-f]\b")
_OTHER_DIRECTORIES_MAX: Final = 256
"""Searched for strays, nearest first. The folder may be the top of a large disk."""
_TIMESTAMP_STEP_S: Final = 2
"""The resolution of modification times on FAT."""


class ChunkFile(NamedTuple):
    """One version of a file. It no longer compares equal once the file has been modified."""

    lane: Lane
    name: ChunkName
    path: str
    size_bytes: int
    times_ns: tuple[int, int]
    is_stray: bool = False
    """A copy has renamed or moved it. It is imported, but left alone."""


def _stat(lane: Lane, name: ChunkName, path: str, *, is_stray: bool = False) -> ChunkFile:
    status = os.lstat(path)
    return ChunkFile(lane, name, path, status.st_size, (status.st_mtime_ns, status.st_ctime_ns), is_stray)


def _find_chunks(items: Iterable[os.DirEntry[str]], problems: list[str], *, is_in_place: bool) -> Iterator[ChunkFile]:
    for item in items:
        with suppress(BadParcel):
            if (match := _STEM.search(item.name.lower())) and item.is_file(follow_symlinks=False):
                is_stray = not is_in_place or item.name != f"{match[0]}.chunk"
                with suppress(FileNotFoundError):
                    yield _stat(Lane(int(match[1])), parse_chunk_name(match[2]), item.path, is_stray=is_stray)
                continue
        if item.name.lower().endswith(".chunk") and item.is_file(follow_symlinks=False):
            problems.append(f"{item.path}: cannot be decrypted without its original name; restore that, or delete it")


class FolderFiles:
    """Files are spread over 16 subdirectories, because a FAT32 directory has room for only about 8,000 such names."""

    def __init__(self, path: Path, identity: Identity) -> None:
        self._path, self._mesh = path, identity.root.venue_id.hex()[:16]
        self._directories = [path / f"{self._mesh}-{digit:x}" for digit in range(16)]
        self._partial = path / f".{identity.certificate.serial:040x}.partial"

    def create(self) -> bool:
        """Create the folder, but not its parent, which may be a missing mount point. Return False if it existed."""
        return _ensure_directory(self._path)

    def scan(self) -> tuple[list[ChunkFile], list[str]]:
        """Return the chunk files, and messages about any that may have been missed."""
        files: list[ChunkFile] = []
        problems: list[str] = []
        directories, others = deque([self._path]), 0
        while directories:
            directory = directories.popleft()
            is_own = self._is_own(directory)
            others += not is_own
            if others > _OTHER_DIRECTORIES_MAX and not is_own:
                continue
            try:
                # Hidden names are temporary files, resource forks and old versions.
                items = [item for item in os.scandir(directory) if not item.name.startswith(".")]
                files += _find_chunks(items, problems, is_in_place=is_own)
                directories += [Path(item.path) for item in items if self._may_have_chunks(item)]
            except OSError:
                if is_own or directory == self._path:  # Others, such as lost+found, need not be readable.
                    raise
        if others > _OTHER_DIRECTORIES_MAX:
            problems.append(f"{self._path}: too many directories to search them all; give the mesh its own folder")
        return sorted(files), sorted(problems)

    def _is_own(self, directory: Path) -> bool:
        """Return True if this mesh writes there. On FAT, the name may be in upper case."""
        own = self._path / directory.name.lower()
        return own in self._directories and own.is_dir() and own.samefile(directory)

    def _may_have_chunks(self, item: os.DirEntry[str]) -> bool:
        match = _MESH_DIRECTORY.search(item.name.lower())
        return item.is_dir(follow_symlinks=False) and (match is None or match[1] == self._mesh)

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


def _ensure_directory(path: Path) -> bool:
    if path.is_dir():
        return False
    try:
        path.mkdir(exist_ok=True)
    except FileExistsError:
        raise OSError(f"{path} is not a directory") from None
    sync_directory(path.parent)
    return True
