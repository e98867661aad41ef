"""Read-only access to both stores in a device's directory. The device may be running.

Commands that decide something use :func:`open_stores`, which refuses a damaged store. Commands that only show something
use :func:`read_surviving`, which replaces such a store with a temporary copy of the entries that `device load` would
recover. Everything else therefore reads only intact stores.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final, TypeVar

from mesh.core.certificate import VenueRoot, parse_venue_root
from mesh.core.chain import parse_genesis, split_batch
from mesh.core.entry import entry_id
from mesh.errors import LocalError, PeerError, StorageError
from mesh.payments.storage.surviving import copy_surviving
from mesh.shell.identity.keys import ROOT_FILE, read_certificate
from mesh.shell.storage.damage import MARKER_SUFFIX, require_not_lost
from mesh.shell.storage.replay import LogReplay
from mesh.shell.storage.store import OWN_FILE, REPLICA_FILE, BatchStore, Durability
from mesh.shell.storage.store_file import StoreDamaged
from mesh.shell.system.wal import wal_bytes

STORE_FILES: Final = (OWN_FILE, REPLICA_FILE)
DAMAGE_CODE: Final = "store_damaged"
DAMAGE_ADVICE: Final = "Keep a copy of the device's files, and run 'tapmesh doctor' on it."
"""The code and the remedy of the warning in `status` and `night`."""
_CHECKED_BYTES_MAX: Final = 8 << 20
"""Up to this size, checking every page takes milliseconds. In a larger file, damage shows where it is read."""
_LONG_BATCHES: Final = "SELECT last_seq - first_seq + 1, entries, tip FROM run WHERE length(entries) > 3900"
"""The rows that may end in an overflow page, whose contents SQLite cannot check."""
_NAMED_GAPS_MAX: Final = 5

_Result = TypeVar("_Result")


class NotFoundInStore(LocalError):
    """The directory has no store, or no single log matches the given prefix."""


@dataclass(slots=True)
class Stores:
    """A directory's open stores by file name, own.db first. If there are `problems`, some are temporary copies."""

    directory: Path
    root: VenueRoot
    files: dict[str, BatchStore] = field(default_factory=dict)
    problems: list[str] = field(default_factory=list)


class _CheckedStore(BatchStore):
    """A read-only store that has passed the checks whose cost does not grow with its history."""

    def __init__(self, path: Path, *, passive: bool = False) -> None:
        require_not_lost(path)
        size = path.stat().st_size
        if not size and wal_bytes(path):  # SQLite would delete the WAL.
            raise StoreDamaged(f"{path} is empty, although it has a -wal file; the files were not modified")
        super().__init__(path, Durability.PROCESS, read_only=True, passive=passive)
        with ExitStack() as on_error:
            on_error.callback(self.close)
            if not self._db.filename and _has_marker(path):  # A blank file opens as an empty store in memory.
                raise StoreDamaged(f"{path} has no tables: its -wal file is lost or damaged; it was not modified")
            if size % self._db.pragma("page_size"):
                raise StoreDamaged(f"{path} is damaged (it ends within a page); the file was not modified")
            if size <= _CHECKED_BYTES_MAX:
                self.check()
                if not all(_ends_at_tip(*row) for row in self._execute(_LONG_BATCHES)):
                    raise StoreDamaged(f"{path} is damaged (a batch has lost its end); the file was not modified")
            on_error.pop_all()


def _ends_at_tip(count: Any, blob: Any, tip: object) -> bool:
    try:
        return entry_id(split_batch(count, blob)[-1]) == tip
    except (PeerError, TypeError):
        return False


def _has_marker(path: Path) -> bool:
    return path.with_name(path.name + MARKER_SUFFIX).exists()


def store_paths(directory: Path) -> list[Path]:
    """Return the stores that exist, or are known to have existed."""
    return [path for name in STORE_FILES if (path := directory / name).exists() or _has_marker(path)]


def require_store(directory: Path) -> None:
    if not store_paths(directory):
        raise NotFoundInStore(
            f"no store found in {directory}: it is not a device directory, or the device was never started"
        )


def check_store(path: Path, root: VenueRoot) -> None:
    """Read a whole store. Raise `StoreDamaged` unless all its pages and hash chains are valid."""
    with closing(_CheckedStore(path)) as store, store.snapshot():
        store.check()
        for log in store.logs():
            try:
                parse_genesis(log.genesis, root)
                deque(LogReplay(store, log).batches(), maxlen=0)
            except PeerError as error:
                raise StoreDamaged(f"{path}: log {log.log_id.hex()} is corrupt ({error})") from error


@contextmanager
def open_stores(directory: Path, *, passive: bool = False, salvage: bool = False) -> Iterator[Stores]:
    """Raise `StoreDamaged` for a damaged store, or with `salvage`, replace it. See `StoreFile` for `passive`."""
    stores = Stores(
        directory, parse_venue_root(read_certificate(directory / ROOT_FILE, "the venue's root certificate"))
    )
    with ExitStack() as stack:
        for path in store_paths(directory):
            store = _open_or_salvage(path, stores, stack) if salvage else _CheckedStore(path, passive=passive)
            stores.files[path.name] = stack.enter_context(closing(store))
        yield stores


def _open_or_salvage(path: Path, stores: Stores, stack: ExitStack) -> BatchStore:
    try:
        check_store(path, stores.root)
    except StorageError as error:
        copy = Path(stack.enter_context(TemporaryDirectory(prefix="tapmesh-"))) / path.name
        copy_surviving(path, copy, stores.root)
        store = BatchStore(copy, Durability.PROCESS, read_only=True)
        broken = [log for log in store.logs() if not all(branch.attached for branch in log.branches)]
        gaps = [f"log {log.log_id.hex()} has a gap from seq {log.held_seq + 1}" for log in broken[:_NAMED_GAPS_MAX]]
        stores.problems.append("; ".join([str(error), *gaps]))
        return store
    return _CheckedStore(path)


def read_surviving(directory: Path, read: Callable[[Stores], _Result]) -> tuple[_Result, list[str]]:
    """Return the result of `read`, and the damage, which the caller must report. `read` is repeated if it meets any."""
    try:
        with open_stores(directory) as stores:
            return read(stores), []
    except (StorageError, PeerError):
        with open_stores(directory, salvage=True) as stores:
            try:
                return read(stores), stores.problems
            except LocalError as error:
                if not stores.problems:
                    raise
                raise StoreDamaged(f"{'; '.join(stores.problems)}. In the readable part, {error}") from error
