"""Opens and closes the ledger's SQLite file so that every completed commit is durable.

The file uses a write-ahead log (WAL) with ``synchronous=FULL``, and ``psow=0`` because a torn write to a 4 KiB flash
sector can damage adjacent data. Opening checkpoints and truncates the WAL, because after a failed commit SQLite may
return rows that were never synced. A failed transaction raises :class:`StorageError`, and the process must exit.

A clean shutdown leaves WAL mode, so that `gateway.settlement.storage.backups` can detect a copy made without its WAL.
"""

import secrets
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote

import apsw

from gateway.settlement.accounting.rows import LedgerDamaged
from mesh.errors import LocalError, StorageError
from mesh.payments.formats.acknowledgement import STORE_EPOCH_BYTES
from mesh.shell.system.wal import checkpoint_wal, durability_pragmas

DATABASE_FILE: Final = "settlement.db"
APPLICATION_ID: Final = 0x74617073  # "taps"
SCHEMA_VERSION: Final = 2
READ_VERSIONS: Final = (1, SCHEMA_VERSION)
"""Version 1 has the same columns with different keys. It is readable, and is rebuilt before the first write."""
BUSY_MS: Final = 5_000
WAL_PAGES_MAX: Final = 4096
"""Pages in the WAL before a checkpoint: 16 MiB."""
CACHE_KIB: Final = 32_000
"""The page cache size. An upload touches more than the default 2,000 KiB, and would write pages repeatedly."""
BACKUP_EPOCH: Final = bytes(STORE_EPOCH_BYTES)
"""The placeholder epoch in a backup. Each ledger restored from it draws a new epoch."""

TAP_SCHEMA: Final = """
CREATE TABLE tap (
    number INTEGER PRIMARY KEY, card BLOB NOT NULL, entry_id BLOB NOT NULL, consumed BLOB NOT NULL,
    written BLOB NOT NULL, tap_id BLOB NOT NULL, log INTEGER NOT NULL, seq INTEGER NOT NULL,
    amount_minor INTEGER NOT NULL, operation INTEGER NOT NULL
);
CREATE INDEX tap_of_card ON tap (card);
CREATE INDEX tap_of_log ON tap (log, tap_id);
"""
"""Rows are in arrival order, and index keys are short or clustered, so that an upload dirties few pages."""
_SCHEMA: Final = (
    TAP_SCHEMA
    + """
CREATE TABLE store (epoch BLOB NOT NULL, venue_id BLOB NOT NULL);
CREATE TABLE log (
    number INTEGER PRIMARY KEY, log_id BLOB NOT NULL UNIQUE, genesis BLOB NOT NULL, contested_from INTEGER,
    entries INTEGER NOT NULL, changed INTEGER NOT NULL
);
CREATE UNIQUE INDEX log_changed ON log (changed);
CREATE TABLE head (
    log INTEGER NOT NULL, branch INTEGER NOT NULL, seq INTEGER NOT NULL, id BLOB NOT NULL, sum_minor INTEGER NOT NULL,
    verified INTEGER NOT NULL, PRIMARY KEY (log, branch)
) WITHOUT ROWID;
CREATE TABLE entry (
    log INTEGER NOT NULL, seq INTEGER NOT NULL, id BLOB NOT NULL, data BLOB NOT NULL, PRIMARY KEY (log, seq, id)
) WITHOUT ROWID;
CREATE TABLE abort (
    tap_id BLOB NOT NULL, log INTEGER NOT NULL, seq INTEGER NOT NULL, id BLOB NOT NULL,
    PRIMARY KEY (tap_id, log, seq, id)
) WITHOUT ROWID;
CREATE TABLE line (
    card BLOB NOT NULL, posting BLOB NOT NULL, account INTEGER NOT NULL, amount_minor INTEGER NOT NULL,
    PRIMARY KEY (card, posting, account)
) WITHOUT ROWID;
CREATE TABLE conflict (
    card BLOB NOT NULL, consumed BLOB NOT NULL, at_risk_minor INTEGER NOT NULL, taps BLOB NOT NULL,
    PRIMARY KEY (card, consumed)
) WITHOUT ROWID;
CREATE TABLE set_aside (
    log INTEGER NOT NULL, seq INTEGER NOT NULL, id BLOB NOT NULL, reason TEXT NOT NULL,
    PRIMARY KEY (log, seq, id, reason)
) WITHOUT ROWID;
"""
)


class WrongVenue(LocalError):
    """The ledger in this directory belongs to another venue."""


def open_database(
    path: Path,
    venue_id: bytes,
    *,
    vfs: str | None = None,
    new_epoch: bool = False,
    random_bytes: Callable[[int], bytes] = secrets.token_bytes,
) -> apsw.Connection:
    """Open or create the ledger for writing.

    Pass `new_epoch` after a restore, so that gateways reconcile all logs. Raises :class:`LedgerDamaged`,
    :class:`WrongVenue` or :class:`StorageError`.
    """
    flags = apsw.SQLITE_OPEN_URI | apsw.SQLITE_OPEN_READWRITE | apsw.SQLITE_OPEN_CREATE
    with _connect(path, flags, vfs) as db:
        if not _is_empty(db):
            # Check first, because setting the journal mode writes to the file.
            _check_identity(db, path, venue_id)
        _prepare(db, path, venue_id, random_bytes(STORE_EPOCH_BYTES))
        if new_epoch or db.execute("SELECT epoch FROM store").fetchall() == [(BACKUP_EPOCH,)]:
            begin_epoch(db, random_bytes)
        return db


def begin_epoch(db: apsw.Connection, random_bytes: Callable[[int], bytes]) -> bytes:
    """Commit a new random epoch, and return it."""
    epoch = random_bytes(STORE_EPOCH_BYTES)
    with transaction(db):
        db.execute("UPDATE store SET epoch = ?", (epoch,))
    return epoch


def open_read_only(path: Path, venue_id: bytes) -> apsw.Connection:
    """Open a read-only snapshot of the ledger. The service may be running."""
    if not path.exists():
        raise LocalError(f"there is no ledger at {path}: no settlement service has run there")
    with _connect(path, apsw.SQLITE_OPEN_URI | apsw.SQLITE_OPEN_READONLY, None) as db:
        # One long read transaction keeps all queries consistent without blocking the service.
        db.execute("BEGIN")
        _check_identity(db, path, venue_id)
        return db


@contextmanager
def transaction(db: apsw.Connection) -> Iterator[None]:
    """Commit the block atomically and durably, or raise :class:`StorageError`, after which the process must exit.

    Any exception, including a bug, closes the connection: memory may be ahead of the disk, so further requests must
    fail until a restart.
    """
    try:
        db.execute("BEGIN IMMEDIATE")
        yield
        db.execute("COMMIT")
    except Exception as error:
        with suppress(apsw.Error):
            db.config(apsw.SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1)
            db.close()
        if isinstance(error, StorageError):
            raise
        if isinstance(error, apsw.Error):
            cause, remedy = str(error), "check the disk and its free space, then start the service again"
        else:
            cause, remedy = repr(error), "start the service again, and report this error"
        raise StorageError(
            f"the ledger could not be written ({cause}). Nothing was acknowledged, and the gateways still have "
            f"every sale: {remedy}"
        ) from error


def close(db: apsw.Connection) -> None:
    """Close the database. Merge and remove its WAL unless another connection is open."""
    try:
        try:
            _leave_wal_mode(db)
        finally:
            db.close()
    except apsw.Error as error:
        raise StorageError(
            f"the ledger could not be closed ({error}). All acknowledged entries are on disk, and are checked at the "
            "next start"
        ) from error


def _leave_wal_mode(db: apsw.Connection) -> None:
    try:
        if db.readonly("main"):
            return
        db.set_busy_timeout(0)
        db.execute("PRAGMA journal_mode=delete").fetchall()
    except apsw.ConnectionClosedError:
        pass  # A failed transaction closed it.
    except apsw.BusyError:
        db.config(apsw.SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1)


def select(db: apsw.Connection, query: str, values: tuple[apsw.SQLiteValue, ...] = ()) -> list[tuple[Any, ...]]:
    """Return all rows of a query, or raise :class:`StorageError`."""
    try:
        return db.execute(query, values).fetchall()
    except apsw.Error as error:
        raise StorageError(f"the ledger could not be read ({error}): check the disk, then start again") from error


@contextmanager
def _connect(path: Path, flags: int, vfs: str | None) -> Iterator[apsw.Connection]:
    """Yield a new connection. If the block raises, close it without a checkpoint."""
    with _translate_open_errors(path):
        db = apsw.Connection(f"file:{quote(str(path))}?psow=0", flags=flags, vfs=vfs)
        try:
            db.set_busy_timeout(BUSY_MS)
            db.execute(f"PRAGMA cache_size=-{CACHE_KIB}")
            # Closing normally checkpoints, which must not modify a file that turns out not to be our ledger.
            db.config(apsw.SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1)
            yield db
            db.config(apsw.SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 0)
        except BaseException:
            with suppress(apsw.Error):
                db.close()
            raise


@contextmanager
def _translate_open_errors(path: Path) -> Iterator[None]:
    """Distinguish corruption, which needs a restore, from an unavailable disk, which does not."""
    try:
        yield
    except (apsw.CorruptError, apsw.NotADBError) as error:
        raise LedgerDamaged(f"{path} cannot be opened as a ledger ({error}); nothing was changed") from error
    except apsw.Error as error:
        raise StorageError(
            f"{path} cannot be opened ({error}). This does not indicate damage: all acknowledgements remain valid. "
            f"Check the disk, its free space and the file permissions, then start the service again"
        ) from error


def _prepare(db: apsw.Connection, path: Path, venue_id: bytes, epoch: bytes) -> None:
    is_new = _is_empty(db)
    mode = db.execute("PRAGMA journal_mode=wal").fetchall()
    if mode != [("wal",)]:
        raise StorageError(f"{path}: this file system does not support a write-ahead log ({mode[0][0]})")
    db.execute(durability_pragmas("FULL"))
    db.execute(f"PRAGMA wal_autocheckpoint={WAL_PAGES_MAX}")
    checkpoint_wal(db, path)
    with transaction(db):
        if is_new:
            db.execute(_SCHEMA)
            db.execute("INSERT INTO store VALUES (?, ?)", (epoch, venue_id))
            db.execute(f"PRAGMA application_id={APPLICATION_ID}")
        # Write the version even if it is unchanged, because a writing commit makes the WAL truncation durable.
        # Otherwise a power cut could bring back the old WAL, without the pages lost by its failed sync, and entries
        # since acknowledged as known would disappear.
        db.execute(f"PRAGMA user_version={SCHEMA_VERSION if is_new else schema_version(db)}")


def schema_version(db: apsw.Connection) -> int:
    ((version,),) = select(db, "PRAGMA user_version")
    assert isinstance(version, int)
    return version


def _is_empty(db: apsw.Connection) -> bool:
    return db.execute("SELECT count(*) FROM sqlite_schema").fetchall() == [(0,)]


def _check_identity(db: apsw.Connection, path: Path, venue_id: bytes) -> None:
    application = db.execute("PRAGMA application_id").fetchall()
    version = schema_version(db)
    if application != [(APPLICATION_ID,)]:
        raise LedgerDamaged(f"{path} is not a tapmesh ledger; nothing was changed")
    if version not in READ_VERSIONS:
        raise LedgerDamaged(
            f"{path} has version {version}, but this program reads {SCHEMA_VERSION}; nothing was changed"
        )
    if db.execute("SELECT venue_id FROM store").fetchall() != [(venue_id,)]:
        raise WrongVenue(f"{path} is the ledger of another venue; nothing was changed. Use another directory")
