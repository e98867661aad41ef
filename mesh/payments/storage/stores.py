"""Read-only access to both stores in a device's directory. The device may be running.

Commands that decide something use :func:`open_stores`, which refuses a damaged store. Commands that only show something
use :func:`read_surviving`, which replaces such a store with a temporary copy of the entries that `device load` would
recover. Everything else therefore reads only intact stores.
"""

from collections import deque
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

from msgspec import Struct, field

from mesh.core.certificate import VenueRoot, parse_venue_root
from mesh.core.chain import parse_genesis, split_batch
from mesh.core.entry import entry_id
from mesh.core.kinds import SELLING
from mesh.errors import LocalError, PeerError, StorageError, TapmeshError
from mesh.payments.storage.high_water import HIGH_WATER_FILE, HighWaterFile
from mesh.payments.storage.salvage import SourceFile
from mesh.payments.storage.surviving import copy_surviving
from mesh.progress import show_step
from mesh.shell.identity.keys import ROOT_FILE, read_certificate, read_device_certificates
from mesh.shell.storage.damage import MARKER_SUFFIX, require_not_lost
from mesh.shell.storage.replay import LogReplay
from mesh.shell.storage.store import OWN_FILE, REPLICA_FILE, BatchStore, Durability
from mesh.shell.storage.store_file import StoreDamaged
from mesh.shell.system.wal import wal_bytes
from mesh.values import replace

STORE_FILES: Final = (OWN_FILE, REPLICA_FILE)
DAMAGE_ADVICE: Final = "Keep a copy of the device's files, and run 'tapmesh doctor' on it."
"""The remedy of the warning in `status` and `night`."""
_CHECKED_BYTES_MAX: Final = 8 << 20
"""Up to this size, checking every page takes milliseconds. In a larger file, damage shows where it is read."""
_REPLAYED_BYTES_MAX: Final = 1 << 20
"""The same for checking every hash link."""
_LONG_BATCHES: Final = "SELECT last_seq - first_seq + 1, entries, tip FROM run WHERE length(entries) > 3900"
"""The rows that may end in an overflow page, whose contents SQLite cannot check."""
_NAMED_GAPS_MAX: Final = 5


class Stores(Struct):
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
                if self._db.pragma("page_count") * self._db.pragma("page_size") <= _REPLAYED_BYTES_MAX:
                    self.check_logs()
            on_error.pop_all()

    def check_logs(self, root: VenueRoot | None = None) -> None:
        """Check every hash chain, and with `root`, every certificate."""
        with self.snapshot():
            for log in self.logs():
                try:
                    if root is not None:
                        parse_genesis(log.genesis, root)
                    deque(LogReplay(self, log).batches(), maxlen=0)
                except PeerError as error:
                    raise StoreDamaged(f"{self.path}: log {log.log_id.hex()} is corrupt ({error})") from error


def _ends_at_tip(count: Any, blob: Any, tip: object) -> bool:
    try:
        return entry_id(split_batch(count, blob)[-1]) == tip
    except PeerError, TypeError:
        return False


def _has_marker(path: Path) -> bool:
    return path.with_name(path.name + MARKER_SUFFIX).exists()


def store_paths(directory: Path) -> list[Path]:
    """Return the stores that exist, or are known to have existed."""
    return [path for name in STORE_FILES if (path := directory / name).exists() or _has_marker(path)]


def require_store(directory: Path) -> None:
    if not store_paths(directory):
        raise LocalError(
            f"no store found in {directory}: it is not a device directory, or the device was never started"
        )


@show_step("Checking the store")
def check_store(path: Path, root: VenueRoot | None = None) -> None:
    """Read a whole store. Raise `StoreDamaged` unless all its pages and hash chains are valid."""
    with closing(_CheckedStore(path)) as store:
        store.check()
        store.check_logs(root)


def find_page_damage(path: Path) -> list[str]:
    """Return the findings of SQLite's checks of a small store. They need not affect any entry."""
    problems: list[str] = []
    with closing(SourceFile(path, problems.append)) as source:
        if source.is_store and path.stat().st_size <= _CHECKED_BYTES_MAX:
            source.check()
    return problems


def find_lost_entries(directory: Path) -> list[str]:
    """Report if a register's readable stores are behind its high-water mark, until the register has dealt with that."""
    try:
        certificate = read_device_certificates(directory)[1]
    except TapmeshError, OSError:
        return []
    mark = HighWaterFile(directory, certificate.log_key).mark  # Before the stores, because the device may be running.
    # Any program that opens the device moves the head to `lost`, but only the register tells its staff.
    heads = (mark.head, *mark.lost[-1:]) if mark.must_skip else (mark.head,)
    own_errors: list[str] = []  # These are reported as damage, which explains the missing entries.

    def held_seq(log_id: bytes) -> int:
        seqs = [-1]
        for path in store_paths(directory):
            with closing(SourceFile(path, own_errors.append if path.name == OWN_FILE else lambda _: None)) as source:
                seqs.append(source.held_seq(log_id))
        return max(seqs)

    if certificate.roles & SELLING and any(replace(mark, head=head).is_ahead_of(held_seq) for head in heads):
        text = f"it is behind {HIGH_WATER_FILE}, so its -wal file is lost or damaged, or it was restored from a backup"
        if not own_errors:
            return [f"this register's latest entries are missing from {directory / OWN_FILE}: {text}"]
    return []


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


def read_surviving[Result](directory: Path, read: Callable[[Stores], Result]) -> tuple[Result, list[str]]:
    """Return the result of `read`, and the damage, which the caller must report. `read` is repeated if it meets any."""
    if not (lost := find_lost_entries(directory)):
        with suppress(StorageError, PeerError), open_stores(directory) as stores:
            return read(stores), []
    with open_stores(directory, salvage=True) as stores:
        stores.problems += lost
        try:
            return read(stores), stores.problems
        except LocalError as error:
            if not stores.problems:
                raise
            raise StoreDamaged(f"{'; '.join(stores.problems)}. In the readable part, {error}") from error
