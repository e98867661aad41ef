"""A store's SQLite file: schema, safe opening, transactions and integrity checks.

A failed commit raises :class:`~mesh.errors.StorageError` and must end the process, because SQLite may afterwards return
rows that were never synced. The next open checkpoints and truncates the WAL first.
"""

import shutil
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote

import apsw
from msgspec import Struct

from mesh.errors import LocalError, StorageError
from mesh.shell.system.tap_delays import timed_commit
from mesh.shell.system.wal import checkpoint_wal, durability_pragmas, has_damaged_header, try_checkpoint_wal

BUSY_TIMEOUT_MS: Final = 5_000
APPLICATION_ID: Final = 0x7461706D  # "tapm"
SCHEMA_VERSION: Final = 1
PAGE_BYTES: Final = 4096
WAL_PAGES_MAX: Final = 4096
"""Pages in the WAL before a checkpoint: 16 MiB."""
_SHORT_WAL_PAGES: Final = 32

_SCHEMA: Final = """
CREATE TABLE log (number INTEGER PRIMARY KEY, log_id BLOB NOT NULL UNIQUE, genesis BLOB NOT NULL);
CREATE TABLE branch (
    log INTEGER NOT NULL REFERENCES log, number INTEGER NOT NULL, from_seq INTEGER NOT NULL, prev BLOB NOT NULL,
    parent INTEGER, attached INTEGER NOT NULL, PRIMARY KEY (log, number)
) WITHOUT ROWID;
CREATE TABLE run (
    number INTEGER PRIMARY KEY, log INTEGER NOT NULL, branch INTEGER NOT NULL, first_seq INTEGER NOT NULL,
    last_seq INTEGER NOT NULL, tip BLOB NOT NULL, verified INTEGER NOT NULL, entries BLOB NOT NULL
);
CREATE UNIQUE INDEX run_place ON run (log, branch, first_seq);
CREATE INDEX run_unverified ON run (number) WHERE verified = 0;
CREATE TABLE intent (tap_id BLOB PRIMARY KEY, body BLOB NOT NULL) WITHOUT ROWID;
CREATE TABLE evidence (digest BLOB PRIMARY KEY, body BLOB NOT NULL) WITHOUT ROWID;
"""
_SCHEMA_ADDITIONS: Final = """
CREATE TABLE IF NOT EXISTS statement (digest BLOB PRIMARY KEY, body BLOB NOT NULL) WITHOUT ROWID;
"""
"""Additions that need no migration, and so no new schema version."""


class Layout(Struct, frozen=True):
    """The format of a file: its SQLite application id, schema version and tables."""

    application_id: int
    version: int
    schema: str
    additions: str = ""
    may_be_blank: bool = False
    """True if readers see a blank file as an empty store, because another process may be creating it."""


_ROOM_BYTES: Final = 32 * 1024
"""The smallest index of a WAL."""
LOG_LAYOUT: Final = Layout(APPLICATION_ID, SCHEMA_VERSION, _SCHEMA, _SCHEMA_ADDITIONS, may_be_blank=True)


class StoreDamaged(StorageError):
    """The file is corrupt or is not a store of this program."""


class OtherSchemaVersion(StoreDamaged):
    """The file was written by a version with another schema."""


def _cause(path: Path, error: apsw.Error) -> str:
    """SQLite reports a mere I/O error if a full disk has no room for the index of the WAL."""
    with suppress(OSError):
        if isinstance(error, apsw.IOError | apsw.CantOpenError) and shutil.disk_usage(path.parent).free < _ROOM_BYTES:
            return "the disk is full"
    return str(error)


@contextmanager
def _translate_open_errors(path: Path) -> Iterator[None]:
    """Distinguish a corrupt file from an unusable disk, which need different remedies."""
    try:
        yield
    except (apsw.CorruptError, apsw.NotADBError) as error:
        raise StoreDamaged(f"{path} cannot be opened as a store ({error}); the file was not modified") from error
    except apsw.Error as error:
        raise StorageError(
            f"cannot open {path} ({_cause(path, error)}). This does not indicate corruption or data loss. Check the "
            "disk, its free space and its permissions, then restart"
        ) from error


def passive_parameters(path: Path) -> str:
    """Return URI parameters that stop a read-only connection from creating or writing the -wal and -shm files."""
    real = path.resolve()
    wal = Path(f"{real}-wal")
    if not wal.exists() or has_damaged_header(wal):  # SQLite ignores such a WAL, but with `readonly_shm` it fails.
        return "&immutable=1"
    return "&readonly_shm=1" if Path(f"{real}-shm").exists() else ""  # SQLite cannot read a WAL without an index.


class StoreFile:
    """A connection. Commits survive a power cut if `synchronous` is FULL, but not necessarily if it is NORMAL.

    A `passive` read-only connection also leaves SQLite's auxiliary files as they are. It does not notice a writer that
    opens the file later, so it suits only a short preview.
    """

    def __init__(
        self,
        path: Path,
        synchronous: str,
        *,
        vfs: str | None = None,
        read_only: bool = False,
        passive: bool = False,
        layout: Layout = LOG_LAYOUT,
        is_rebuildable: bool = False,
    ) -> None:
        self.path, self._layout, self._is_rebuildable = path, layout, is_rebuildable
        self._failed = False
        flags = apsw.SQLITE_OPEN_URI | (
            apsw.SQLITE_OPEN_READONLY if read_only else apsw.SQLITE_OPEN_READWRITE | apsw.SQLITE_OPEN_CREATE
        )
        parameters = "psow=0" + (passive_parameters(path) if read_only and passive else "")
        with _translate_open_errors(path):
            self.db = apsw.Connection(f"file:{quote(str(path))}?{parameters}", flags=flags, vfs=vfs)
        try:
            with _translate_open_errors(path):
                self.db.set_busy_timeout(BUSY_TIMEOUT_MS)
                # Closing checkpoints the WAL. Disable that until the format is checked, to leave foreign files intact.
                self.db.config(apsw.SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1)
                if not read_only:
                    self._prepare(synchronous)
                if read_only and layout.may_be_blank and self._is_blank():
                    self._substitute_empty_store()
                else:
                    self._check_format()
                self.db.config(apsw.SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 0)
        except BaseException:
            self.db.close()
            raise

    def _is_blank(self) -> bool:
        tables = self.db.execute("SELECT count(*) FROM sqlite_schema").fetchone()
        return tables == (0,) and self.db.execute("PRAGMA user_version").fetchone() == (0,)

    def _substitute_empty_store(self) -> None:
        self.db.close()
        self.db = apsw.Connection(":memory:")
        self.db.execute(f"{self._layout.schema}{self._layout.additions}PRAGMA query_only=ON")

    def _prepare(self, synchronous: str) -> None:
        is_new = self._is_blank()
        if not is_new:
            # Before the journal mode is set: that writes to the file.
            self._check_format()
        mode = self.db.execute("PRAGMA journal_mode=wal").fetchall()
        if mode != [("wal",)]:
            raise StorageError(f"{self.path}: this file system does not support a write-ahead log ({mode[0][0]})")
        self.db.execute(durability_pragmas(synchronous))
        self.db.execute(f"PRAGMA wal_autocheckpoint={WAL_PAGES_MAX}")
        # A failed commit may have left unsynced pages. Make them durable before anything relies on them.
        if self._is_rebuildable:
            try_checkpoint_wal(self.db, BUSY_TIMEOUT_MS)
        else:
            checkpoint_wal(self.db, self.path)
        with self.transaction():
            if is_new:
                self.db.execute(self._layout.schema)
                self.db.execute(f"PRAGMA application_id={self._layout.application_id}")
            # Write the version even if it is unchanged. WAL truncation is not synced, so a power cut could bring back
            # the old, incomplete WAL and replay stale pages over newer ones. Only a commit that really writes makes the
            # truncation durable; a no-op such as `INSERT OR IGNORE` does not.
            self.db.execute(f"PRAGMA user_version={self._layout.version}")
            self.db.execute(self._layout.additions)

    def _check_format(self) -> None:
        application = self.db.execute("PRAGMA application_id").fetchone()
        ((version,),) = self.db.execute("PRAGMA user_version").fetchall()
        if application != (self._layout.application_id,):
            raise StoreDamaged(f"{self.path} is not a store of this program; the file was not modified")
        if version != self._layout.version:
            raise OtherSchemaVersion(
                f"{self.path} has schema version {version}, but this program requires {self._layout.version}; the "
                "file was not modified"
            )

    def sync(self) -> None:
        """Make all earlier commits survive a power cut, or raise :class:`StorageError`.

        One synchronous commit flushes the whole WAL through SQLite's VFS. Unlike a checkpoint, it writes nothing twice.
        """
        try:
            self.db.execute(durability_pragmas("FULL"))
            with self.transaction():
                self.db.execute(f"PRAGMA user_version={self._layout.version}")
            self.db.execute(durability_pragmas("NORMAL"))
        except apsw.Error as error:
            raise StorageError(f"{self.path}: disk write failed ({error}); check the disk") from error

    def keep_wal_short(self) -> None:
        """Sync and copy the WAL often, so that no sync writes much more than one commit."""
        self.db.wal_autocheckpoint(_SHORT_WAL_PAGES)

    @contextmanager
    def postpone_wal_copy(self) -> Iterator[None]:
        """Leave the copying of a full WAL to a commit after the block, unless the WAL has doubled since."""
        pages = self.db.pragma("wal_autocheckpoint")
        self.db.wal_autocheckpoint(2 * pages)
        try:
            yield
        finally:
            self.db.wal_autocheckpoint(pages)

    def check(self) -> None:
        """Run SQLite's quick check, which reads the whole file. Raises :class:`StoreDamaged`."""
        faults = [row[0] for row in self.read("PRAGMA quick_check(3)") if row[0] != "ok"]
        if faults:
            raise StoreDamaged(f"{self.path} is damaged ({'; '.join(map(str, faults))}); the file was not modified")

    def close(self) -> None:
        try:
            self.db.close()
        except apsw.Error as error:
            raise StorageError(
                f"cannot close {self.path} ({error}). Committed data is safe; the store will be checked at the next "
                "start"
            ) from error

    @contextmanager
    def transaction(self) -> Iterator[None]:
        """Commit the block atomically, or raise :class:`StorageError`, which must end the process.

        After a failure, all further transactions are refused: a later batch would leave a gap, and a retry could be
        mistaken for durable.
        """
        if self._failed:
            raise StorageError(
                f"{self.path}: an earlier write failed, so the store accepts no more writes and the program is exiting"
            )
        try:
            self.db.execute("BEGIN IMMEDIATE")
            try:
                yield
            except LocalError:
                self.db.execute("ROLLBACK")
                raise
            with timed_commit():
                self.db.execute("COMMIT")
        except apsw.Error as error:
            self._failed = True
            raise StorageError(
                f"{self.path}: disk write failed ({error}). Confirmed transactions are safe. The program is exiting "
                "and will check the store at the next start"
            ) from error

    @contextmanager
    def snapshot(self) -> Iterator[None]:
        """Let the block's queries see one state of the file, although a running device writes to it."""
        list(self.read("BEGIN"))
        try:
            yield
        finally:
            if self.db.in_transaction:  # SQLite ends it after some errors.
                list(self.read("COMMIT"))

    def read(self, sql: str, values: Sequence[Any] = ()) -> Iterator[tuple[object, ...]]:
        """Yield a query's rows. Raises :class:`StoreDamaged` for corruption and :class:`StorageError` otherwise."""
        try:
            yield from self.db.execute(sql, tuple(values))
        except (apsw.CorruptError, apsw.NotADBError) as error:
            raise StoreDamaged(f"{self.path} is damaged ({error}); the file was not modified") from error
        except apsw.Error as error:
            raise StorageError(f"{self.path}: disk read failed ({error}); check the disk") from error
