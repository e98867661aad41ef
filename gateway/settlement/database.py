"""The settlement service's SQLite file: how it is opened so that a commit that returned is on the disk.

WAL with ``synchronous=FULL`` and ``psow=0`` (4 KiB flash sectors tear neighbours); the answer of ``journal_mode`` is
read; the WAL is written out and truncated at every opening, because after a failed commit SQLite may show rows that
were never synced. Any error of a transaction is a :class:`StorageError`: the process ends.

While the service runs, the newest entries are in ``settlement.db-wal`` alone. When it ends the file is whole by itself
and says so in its header, so that a copy without its WAL can be told (:mod:`gateway.settlement.backups`).
"""

from __future__ import annotations

import secrets
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote

import apsw

from gateway.settlement.rows import LedgerDamaged
from mesh.core.acknowledgement import STORE_EPOCH_BYTES
from mesh.errors import LocalError, StorageError
from mesh.shell.system.wal import checkpoint_wal

DATABASE_FILE: Final = "settlement.db"
APPLICATION_ID: Final = 0x74617073  # "taps"
SCHEMA_VERSION: Final = 2
READ_VERSIONS: Final = (1, SCHEMA_VERSION)
"""Version 1 has the same columns in other keys. It is read as it is, and made anew before anything is written to it."""
BUSY_MS: Final = 5_000
WAL_PAGES_MAX: Final = 4096
"""Pages in the WAL before a checkpoint: 16 MiB."""
CACHE_KIB: Final = 32_000
"""Pages that SQLite keeps in memory. A batch touches more than its own 2,000 KiB, and would write them many times."""
BACKUP_EPOCH: Final = bytes(STORE_EPOCH_BYTES)
"""In a backup: each ledger that is begun from it is another life of the database, and gets a name of its own."""

TAP_SCHEMA: Final = """
CREATE TABLE tap (
    number INTEGER PRIMARY KEY, card BLOB NOT NULL, entry_id BLOB NOT NULL, consumed BLOB NOT NULL,
    written BLOB NOT NULL, tap_id BLOB NOT NULL, log INTEGER NOT NULL, seq INTEGER NOT NULL,
    amount_minor INTEGER NOT NULL, operation INTEGER NOT NULL
);
CREATE INDEX tap_of_card ON tap (card);
CREATE INDEX tap_of_log ON tap (log, tap_id);
"""
"""In the order of arrival, so that a batch writes only the last pages; its keys are small, or near each other."""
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

    `new_epoch` starts another life of the database, as is due after a backup was restored: gateways then compare
    everything again. Raises :class:`LedgerDamaged`, :class:`WrongVenue` or :class:`StorageError`.
    """
    flags = apsw.SQLITE_OPEN_URI | apsw.SQLITE_OPEN_READWRITE | apsw.SQLITE_OPEN_CREATE
    with _connect(path, flags, vfs) as db:
        if not _is_empty(db):
            # Before the journal mode is set: that writes to the file.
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
    """Open a ledger to look at it, also while the service runs: as it is at this moment, until it is closed."""
    if not path.exists():
        raise LocalError(f"there is no ledger at {path}: no settlement service has run there")
    with _connect(path, apsw.SQLITE_OPEN_URI | apsw.SQLITE_OPEN_READONLY, None) as db:
        # One transaction around everything that is read, so that all of it belongs together. The service writes on.
        db.execute("BEGIN")
        _check_identity(db, path, venue_id)
        return db


@contextmanager
def transaction(db: apsw.Connection) -> Iterator[None]:
    """Everything inside is durable together when this returns, or :class:`StorageError`: end the process.

    After one that failed the connection is closed: whoever still posts while the process ends is refused. That holds
    for errors of the program too. What is in memory may be ahead of the disk then, and only a new start sets it right.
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
            what, todo = str(error), "check disk and space, then start the service again"
        else:
            what, todo = repr(error), "start the service again, and report this line"
        raise StorageError(
            f"the ledger could not be written ({what}). Nothing was acknowledged, and the gateways still hold every "
            f"sale: {todo}"
        ) from error


def close(db: apsw.Connection) -> None:
    """Let go of the file, and leave it whole without its WAL if nobody else has it open."""
    try:
        try:
            _leave_wal_mode(db)
        finally:
            db.close()
    except apsw.Error as error:
        raise StorageError(
            f"the ledger could not be closed ({error}). What was acknowledged is on the disk, and is checked when the "
            f"service starts again"
        ) from error


def _leave_wal_mode(db: apsw.Connection) -> None:
    try:
        if db.readonly("main"):
            return
        db.set_busy_timeout(0)
        db.execute("PRAGMA journal_mode=delete").fetchall()
    except apsw.ConnectionClosedError:
        pass  # By a transaction that failed.
    except apsw.BusyError:
        db.config(apsw.SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1)


def select(db: apsw.Connection, query: str, values: tuple[apsw.SQLiteValue, ...] = ()) -> list[tuple[Any, ...]]:
    """All rows of a query. What their columns hold is said by the schema above."""
    try:
        return db.execute(query, values).fetchall()
    except apsw.Error as error:
        raise StorageError(f"the ledger could not be read ({error}): check the disk, then start again") from error


@contextmanager
def _connect(path: Path, flags: int, vfs: str | None) -> Iterator[apsw.Connection]:
    """A connection that is closed again, without a trace in the file, if anything in the block goes wrong."""
    with _translate_open_errors(path):
        db = apsw.Connection(f"file:{quote(str(path))}?psow=0", flags=flags, vfs=vfs)
        try:
            db.set_busy_timeout(BUSY_MS)
            db.execute(f"PRAGMA cache_size=-{CACHE_KIB}")
            # Closing writes the log into the file: not before it is known to be ours, or it is not left as it was.
            db.config(apsw.SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1)
            yield db
            db.config(apsw.SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 0)
        except BaseException:
            with suppress(apsw.Error):
                db.close()
            raise


@contextmanager
def _translate_open_errors(path: Path) -> Iterator[None]:
    """Say whether a ledger is damaged, or whole on a disk that cannot be used now: one needs a backup, one does not."""
    try:
        yield
    except (apsw.CorruptError, apsw.NotADBError) as error:
        raise LedgerDamaged(f"{path} cannot be opened as a ledger ({error}); it was left as it is") from error
    except apsw.Error as error:
        raise StorageError(
            f"{path} cannot be opened ({error}). That is no sign of damage: every receipt that was given still holds. "
            f"Check the disk, its free space and who may write there, then start the service again"
        ) from error


def _prepare(db: apsw.Connection, path: Path, venue_id: bytes, epoch: bytes) -> None:
    is_new = _is_empty(db)
    mode = db.execute("PRAGMA journal_mode=wal").fetchall()
    if mode != [("wal",)]:
        raise StorageError(f"{path}: this file system does not allow a write-ahead log ({mode[0][0]})")
    db.execute("PRAGMA synchronous=FULL")
    db.execute(f"PRAGMA wal_autocheckpoint={WAL_PAGES_MAX}")
    checkpoint_wal(db, path)
    with transaction(db):
        if is_new:
            db.execute(_SCHEMA)
            db.execute("INSERT INTO store VALUES (?, ?)", (epoch, venue_id))
            db.execute(f"PRAGMA application_id={APPLICATION_ID}")
        # Also where it is there already. The truncation is not synced: after a power cut the old log would be back,
        # without what its failed sync had lost, and a batch that was answered as known would be gone. A commit that
        # writes makes the truncation durable before anything is answered.
        db.execute(f"PRAGMA user_version={SCHEMA_VERSION if is_new else schema_version(db)}")


def schema_version(db: apsw.Connection) -> int:
    """The version of the tables in this file."""
    ((version,),) = select(db, "PRAGMA user_version")
    assert isinstance(version, int)
    return version


def _is_empty(db: apsw.Connection) -> bool:
    return db.execute("SELECT count(*) FROM sqlite_schema").fetchall() == [(0,)]


def _check_identity(db: apsw.Connection, path: Path, venue_id: bytes) -> None:
    application = db.execute("PRAGMA application_id").fetchall()
    version = schema_version(db)
    if application != [(APPLICATION_ID,)]:
        raise LedgerDamaged(f"{path} is not a ledger of this program; it was left as it is")
    if version not in READ_VERSIONS:
        raise LedgerDamaged(f"{path} has version {version}, this program reads {SCHEMA_VERSION}; left as it is")
    if db.execute("SELECT venue_id FROM store").fetchall() != [(venue_id,)]:
        raise WrongVenue(f"{path} is the ledger of another venue; nothing was changed. Give another directory")
