"""A file system model with a page cache, independent of SQLite.

Writes, truncations, creations and deletions start out *pending*: visible to programs but not durable. As on POSIX, file
contents (:meth:`Inode.sync`) and directory entries (:meth:`Medium.sync_directory`) are synced separately.
"""

import random
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from enum import Enum
from typing import Final

SECTOR_BYTES: Final = 512
FLASH_SECTOR_BYTES: Final = 4096
PERSISTED_SHARE: Final = 0.4
GARBAGE_SHARE: Final = 0.2
"""Probabilities that a flash sector being written ends up with the new data, or garbage. Otherwise it is unchanged."""

type Image = Mapping[str, bytes]
"""File contents by path."""


class Fate(Enum):
    """The effect of a power cut on unsynced changes."""

    DROPPED = "dropped"
    """All changes are lost."""
    PREFIX = "prefix"
    """A random prefix of the changes survives."""
    REORDERED = "reordered"
    """Each change independently survives or is lost."""
    TORN = "torn"
    """Each 512-byte sector of each change independently survives or is lost."""
    FLASH = "flash"
    """Each affected 4 KiB sector is old, new or entirely garbage, including bytes that the write did not cover."""


@dataclass(frozen=True, slots=True)
class FileWrite:
    offset: int
    data: bytes


@dataclass(frozen=True, slots=True)
class FileResize:
    """A truncation, or an extension with zeros, to `size` bytes."""

    size: int


type FileChange = FileWrite | FileResize


@dataclass(slots=True)
class Inode:
    """A file's contents. `visible` is `durable` with the `pending` changes applied."""

    durable: bytearray = field(default_factory=bytearray)
    visible: bytearray = field(default_factory=bytearray)
    pending: list[FileChange] = field(default_factory=list)
    doubtful: set[int] = field(default_factory=set)
    """Flash sectors whose sync failed. The page cache treats them as clean and may evict them."""

    def change(self, change: FileChange) -> None:
        self.pending.append(change)
        _apply(self.visible, change)

    def sync(self) -> None:
        for change in self.pending:
            _apply(self.durable, change)
        self.pending.clear()

    def sync_fails(self, rng: random.Random) -> None:
        """Fail a sync as Linux does: persist only some dirty sectors but mark all clean, so that a retry succeeds."""
        for change in self.pending:
            if isinstance(change, FileWrite):
                sectors = list(_split_by_sector(change, FLASH_SECTOR_BYTES))
                self.doubtful.update(sector.offset // FLASH_SECTOR_BYTES for sector in sectors)
                for sector in sectors:
                    if rng.random() < PERSISTED_SHARE:
                        _apply(self.durable, sector)
            else:
                _apply(self.durable, change)
        self.pending.clear()

    def forget_doubtful(self, rng: random.Random) -> None:
        """Evict some of the sectors whose sync failed, so that reads return their persisted contents."""
        on_disk = bytearray(self.durable)
        for change in self.pending:
            _apply(on_disk, change)
        on_disk.extend(bytes(max(0, len(self.visible) - len(on_disk))))
        for sector in sorted(self.doubtful):
            first = sector * FLASH_SECTOR_BYTES
            last = min(first + FLASH_SECTOR_BYTES, len(self.visible))
            if first < last and rng.random() < 0.5:
                self.visible[first:last] = on_disk[first:last]
        self.doubtful.clear()

    def after_power_cut(self, fate: Fate, rng: random.Random) -> bytes:
        content = bytearray(self.durable)
        for change in _surviving_changes(self.pending, fate, rng):
            _apply(content, change)
        return bytes(content)


class Medium:
    """All files and directory entries of one disk. The initial `image` is durable."""

    def __init__(self, image: Image | None = None) -> None:
        self.names = {path: Inode(bytearray(data), bytearray(data)) for path, data in (image or {}).items()}
        self._durable_names = dict(self.names)
        self._pending_names: list[tuple[str, Inode | None]] = []

    def create(self, path: str) -> Inode:
        inode = self.names[path] = Inode()
        self._pending_names.append((path, inode))
        return inode

    def delete(self, path: str) -> None:
        del self.names[path]
        self._pending_names.append((path, None))

    def sync_directory(self) -> None:
        for path, inode in self._pending_names:
            _set_directory_entry(self._durable_names, path, inode)
        self._pending_names.clear()

    def at_rest(self) -> Image:
        """Return the contents as if every change had been synced."""
        return {path: bytes(inode.visible) for path, inode in self.names.items()}

    def after_power_cut(self, fate: Fate, rng: random.Random) -> Image:
        """Return the contents that the next boot finds."""
        names = dict(self._durable_names)
        count = rng.randint(0, len(self._pending_names))
        for index, (path, inode) in enumerate(self._pending_names):
            coin_flip = rng.random() < 0.5
            survives = coin_flip if fate not in {Fate.DROPPED, Fate.PREFIX} else fate is Fate.PREFIX and index < count
            if survives:
                _set_directory_entry(names, path, inode)
        return {path: inode.after_power_cut(fate, rng) for path, inode in sorted(names.items())}


def _set_directory_entry(names: dict[str, Inode], path: str, inode: Inode | None) -> None:
    if inode is None:
        names.pop(path, None)
    else:
        names[path] = inode


def _apply(content: bytearray, change: FileChange) -> None:
    match change:
        case FileWrite(offset, data):
            content.extend(bytes(max(0, offset - len(content))))
            content[offset : offset + len(data)] = data
        case FileResize(size):
            del content[size:]
            content.extend(bytes(size - len(content)))


def _split_by_sector(written: FileWrite, sector_bytes: int) -> Iterator[FileWrite]:
    position = 0
    while position < len(written.data):
        room = sector_bytes - (written.offset + position) % sector_bytes
        yield FileWrite(written.offset + position, written.data[position : position + room])
        position += room


def _surviving_changes(pending: list[FileChange], fate: Fate, rng: random.Random) -> Iterator[FileChange]:
    match fate:
        case Fate.DROPPED:
            return
        case Fate.PREFIX:
            yield from pending[: rng.randint(0, len(pending))]
        case Fate.REORDERED:
            yield from (change for change in pending if rng.random() < 0.5)
        case Fate.TORN | Fate.FLASH:
            for change in pending:
                if isinstance(change, FileResize):
                    if rng.random() < 0.5:
                        yield change
                elif fate is Fate.TORN:
                    yield from (sector for sector in _split_by_sector(change, SECTOR_BYTES) if rng.random() < 0.5)
                else:
                    yield from _surviving_flash_sectors(change, rng)


def _surviving_flash_sectors(written: FileWrite, rng: random.Random) -> Iterator[FileWrite]:
    for sector in _split_by_sector(written, FLASH_SECTOR_BYTES):
        draw = rng.random()
        if draw < PERSISTED_SHARE:
            yield sector
        elif draw < PERSISTED_SHARE + GARBAGE_SHARE:
            first = sector.offset // FLASH_SECTOR_BYTES * FLASH_SECTOR_BYTES
            yield FileWrite(first, rng.randbytes(FLASH_SECTOR_BYTES))
