"""A fault-injecting disk for SQLite: an APSW VFS that can lose power or return an error at any operation.

::

    with simulated_disk() as vfs:
        disk = vfs.insert(Disk(cut_at=17))              # lose power before the 17th operation
        try:
            store = BatchStore(path, Durability.POWER_CUT, vfs=vfs.name)
            ...
        except TapmeshError:
            assert disk.is_off
        store.close()                                   # release the files, as a dying process would
        disk = vfs.insert(Disk(disk.after_power_cut(Fate.FLASH)))

**Operations** (:class:`Operation`) are numbered from 1. A power cut happens *before* its operation, so cutting at 1, 2,
..., n + 1 covers every crash point: a write in progress is equivalent to an unsynced write at the next number, which
may survive completely, partly, as garbage or not at all (:class:`mesh.testing.medium.Fate`).

**I/O errors** (:class:`Failure`) follow Linux. A failed sync marks the pages clean although only some are persisted,
and a second sync succeeds. A full disk accepts part of a write.

**Fidelity.** Sector size, ``psow`` and other device characteristics come from SQLite's unix VFS, so ``?psow=0`` works
as in production. Locks and shared memory use empty files at the real paths. As in the unix VFS, the first sync of a
journal or WAL opened for creation also syncs the directory and ignores errors from that. Unlike in production,
checkpoint errors that SQLite would suppress reach the program, because APSW propagates every VFS exception.
"""

import itertools
import random
import threading
from collections.abc import Buffer, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from enum import Enum
from pathlib import Path
from types import TracebackType
from typing import Final

import apsw

from mesh.testing.medium import Fate, FileResize, FileWrite, Image, Inode, Medium

__all__ = ["Disk", "DiskVfs", "Error", "Failure", "Fate", "Image", "Operation", "simulated_disk"]

_SYNCS_ITS_DIRECTORY: Final = apsw.SQLITE_OPEN_WAL | apsw.SQLITE_OPEN_MAIN_JOURNAL | apsw.SQLITE_OPEN_SUPER_JOURNAL
_UNIX: Final = "unix"
"""SQLite's built-in VFS. It is named explicitly because the default VFS may be the simulated one."""
_vfs_numbers = itertools.count(1)


class Operation(Enum):
    """A disk operation. The value is the error code that SQLite's unix VFS returns when it fails."""

    CREATE = apsw.SQLITE_CANTOPEN
    WRITE = apsw.SQLITE_IOERR_WRITE
    TRUNCATE = apsw.SQLITE_IOERR_TRUNCATE
    SYNC = apsw.SQLITE_IOERR_FSYNC
    DELETE = apsw.SQLITE_IOERR_DELETE
    SYNC_DIRECTORY = apsw.SQLITE_IOERR_DIR_FSYNC
    READ = apsw.SQLITE_IOERR_READ


class Error(Enum):
    """The errno of an injected failure."""

    EIO = "EIO"
    ENOSPC = "ENOSPC"


@dataclass(frozen=True, slots=True)
class Failure:
    """An I/O error at operation number `at`. With `lasts`, all later operations of the process fail too."""

    at: int
    error: Error
    lasts: bool = False

    def hits(self, number: int) -> bool:
        return number == self.at or (self.lasts and number > self.at)


class DiskFailed(apsw.IOError):
    """An operation failed because of an injected error or a power cut."""

    def __init__(self, text: str, code: int) -> None:
        super().__init__(text)
        self.extendedresult = code


class DiskFull(apsw.FullError):
    """No space is left for a write."""


class CannotOpen(apsw.CantOpenError):
    """A file cannot be created or opened."""


class Disk:
    """A disk for the lifetime of one process.

    Args:
        image: The initial contents; empty by default.
        seed: The source of all the disk's randomness.
        cut_at: The number of the operation before which power is lost. May be changed later.
        failure: The I/O error to inject. May be changed later.
        reads_count: Also number reads, so that they can fail.
        lies_about_sync: Make syncs do nothing. A sound crash test must then detect data loss.
        claims_powersafe: Falsely advertise powersafe overwrite. A sound crash test must detect this too.
    """

    def __init__(
        self,
        image: Image | Medium | None = None,
        *,
        seed: int = 0,
        cut_at: int | None = None,
        failure: Failure | None = None,
        reads_count: bool = False,
        lies_about_sync: bool = False,
        claims_powersafe: bool = False,
    ) -> None:
        self.medium = image if isinstance(image, Medium) else Medium(image)
        self.history: list[Operation] = []
        """Every operation so far, in order: number N is `history[N - 1]`."""
        self.is_off = False
        self.failed: list[Operation] = []
        """The operations that `failure` made fail."""
        self.claims_powersafe = claims_powersafe
        self._rng = random.Random(seed)
        self.cut_at = cut_at
        self.failure = failure
        self._reads_count = reads_count
        self._lies_about_sync = lies_about_sync
        self._lock = threading.RLock()

    @property
    def operations(self) -> int:
        """The number of operations so far, including one that a power cut prevented."""
        return len(self.history)

    # -- Power cuts and restarts -----------------------------------------------------------------------------------

    def cut_power(self) -> None:
        """Cut the power now. Every later operation raises :class:`DiskFailed`."""
        self.is_off = True

    def cut_power_in(self, operations: int) -> None:
        """Cut the power before the given operation, counted from now: 1 is the next."""
        self.cut_at = self.operations + operations

    def after_power_cut(self, fate: Fate) -> Image:
        """Return the contents that the next boot finds."""
        return self.medium.after_power_cut(fate, self._rng)

    def next_process(self) -> Medium:
        """Return the medium for a new process without a reboot. Only data whose sync failed may be lost."""
        for inode in self.medium.names.values():
            inode.forget_doubtful(self._rng)
        return self.medium

    # -- Operations ------------------------------------------------------------------------------------------------

    def create(self, path: str) -> Inode:
        with self._lock:
            self._begin_operation(Operation.CREATE)
            return self.medium.create(path)

    def read(self, inode: Inode, amount: int, offset: int) -> bytes:
        with self._lock:
            if self._reads_count or self.is_off:
                self._begin_operation(Operation.READ)
            return bytes(inode.visible[offset : offset + amount])

    def write(self, inode: Inode, data: bytes, offset: int) -> None:
        with self._lock:
            try:
                self._begin_operation(Operation.WRITE)
            except DiskFull:
                inode.change(FileWrite(offset, data[: self._rng.randint(0, len(data))]))
                raise
            inode.change(FileWrite(offset, data))

    def truncate(self, inode: Inode, size: int) -> None:
        with self._lock:
            self._begin_operation(Operation.TRUNCATE)
            inode.change(FileResize(size))

    def sync(self, inode: Inode) -> None:
        with self._lock:
            try:
                self._begin_operation(Operation.SYNC)
            except apsw.Error:
                if not self.is_off:
                    inode.sync_fails(self._rng)
                raise
            if not self._lies_about_sync:
                inode.sync()

    def sync_directory(self) -> None:
        with self._lock:
            self._begin_operation(Operation.SYNC_DIRECTORY)
            if not self._lies_about_sync:
                self.medium.sync_directory()

    def delete(self, path: str) -> None:
        with self._lock:
            self._begin_operation(Operation.DELETE)
            self.medium.delete(path)

    def _begin_operation(self, operation: Operation) -> None:
        if self.is_off:
            raise DiskFailed("the power is off", operation.value)
        self.history.append(operation)
        if self.operations == self.cut_at:
            self.cut_power()
            raise DiskFailed(f"power was cut before operation {self.operations}", operation.value)
        if self.failure is not None and self.failure.hits(self.operations):
            self.failed.append(operation)
            raise _make_error(operation, self.failure.error, self.operations)


def _make_error(operation: Operation, error: Error, number: int) -> apsw.Error:
    text = f"simulated {error.value} at operation {number} ({operation.name.lower()})"
    match operation, error:
        case Operation.CREATE, _:
            return CannotOpen(text)
        case Operation.WRITE, Error.ENOSPC:
            return DiskFull(text)
        case _:
            return DiskFailed(text, operation.value)


class DiskVfs(apsw.VFS):
    """The VFS that connects SQLite to the inserted disk. Create it with :func:`simulated_disk`."""

    def __init__(self, name: str, *, is_default: bool) -> None:
        self.name = name
        self.open_files = 0
        self.disk = Disk()
        super().__init__(name, _UNIX, makedefault=is_default)

    def insert(self, disk: Disk) -> Disk:
        """Use `disk` for all files opened from now on, and return it. No file may be open."""
        assert self.open_files == 0, "files are still open: close all connections before inserting another disk"
        self.disk = disk
        return disk

    def xOpen(  # noqa: N802 - the name is APSW's
        self, name: str | apsw.URIFilename | None, flags: list[int]
    ) -> apsw.VFSFile:
        if name is None:
            return apsw.VFSFile(_UNIX, None, flags)
        return _File(self, name, flags)

    def xDelete(self, filename: str, syncdir: bool) -> None:  # noqa: N802
        if filename not in self.disk.medium.names:
            raise DiskFailed(f"there is no {filename}", apsw.SQLITE_IOERR_DELETE_NOENT)
        self.disk.delete(filename)
        if syncdir:
            self.disk.sync_directory()

    def xAccess(self, pathname: str, flags: int) -> bool:  # noqa: N802
        return pathname in self.disk.medium.names

    def excepthook(
        self, etype: type[BaseException] | None, evalue: BaseException | None, etraceback: TracebackType | None
    ) -> bool:
        """Ignore an error raised while SQLite handles an earlier one. A real disk could not report it either."""
        return True


class _File(apsw.VFSFile):
    """An open file. Its contents are simulated; locks and shared memory use an empty real file at the same path."""

    def __init__(self, vfs: DiskVfs, name: str | apsw.URIFilename, flags: list[int]) -> None:
        path = name.filename() if isinstance(name, apsw.URIFilename) else name
        self._vfs = vfs
        self._disk = vfs.disk
        inode = self._disk.medium.names.get(path)
        creates = bool(flags[0] & apsw.SQLITE_OPEN_CREATE)
        self._owes_directory_sync = creates and bool(flags[0] & _SYNCS_ITS_DIRECTORY)
        if inode is None:
            if not creates:
                raise CannotOpen(f"there is no {path}")
            inode = self._disk.create(path)
        self._inode = inode
        Path(path).touch()
        super().__init__(_UNIX, name, flags)
        vfs.open_files += 1

    def xClose(self) -> None:  # noqa: N802
        self._vfs.open_files -= 1
        super().xClose()

    def xRead(self, amount: int, offset: int) -> bytes:  # noqa: N802
        return self._disk.read(self._inode, amount, offset)

    def xWrite(self, data: Buffer, offset: int) -> None:  # noqa: N802
        self._disk.write(self._inode, bytes(data), offset)

    def xTruncate(self, newsize: int) -> None:  # noqa: N802
        self._disk.truncate(self._inode, newsize)

    def xSync(self, flags: int) -> None:  # noqa: N802
        self._disk.sync(self._inode)
        if self._owes_directory_sync:
            self._owes_directory_sync = False
            try:
                self._disk.sync_directory()
            except apsw.Error:
                if self._disk.is_off:
                    raise

    def xFileSize(self) -> int:  # noqa: N802
        return len(self._inode.visible)

    def xDeviceCharacteristics(self) -> int:  # noqa: N802
        promised = super().xDeviceCharacteristics()
        return promised | apsw.SQLITE_IOCAP_POWERSAFE_OVERWRITE if self._disk.claims_powersafe else promised

    def xFileControl(self, op: int, ptr: int) -> bool:  # noqa: N802
        return False

    def excepthook(
        self, etype: type[BaseException] | None, evalue: BaseException | None, etraceback: TracebackType | None
    ) -> bool:
        return True


@contextmanager
def simulated_disk(*, is_default: bool = False) -> Iterator[DiskVfs]:
    """Register a VFS with an empty disk for the duration of the block.

    With `is_default`, connections that name no VFS use it too. Do not nest two default VFSs.
    """
    vfs = DiskVfs(f"simulated-{next(_vfs_numbers)}", is_default=is_default)
    try:
        yield vfs
    finally:
        vfs.unregister()
