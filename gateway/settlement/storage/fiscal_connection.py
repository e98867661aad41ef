"""The fiscal agent's access to a ledger's store, and its implementation for a directory with SQLite files.

There the fiscal acknowledgements (`mark` in the schema) are a separate file, created on first use, because the agent is
another process.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractAsyncContextManager, AbstractContextManager, closing, contextmanager, nullcontext
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path
from typing import Final, Protocol
from urllib.parse import quote

import apsw

from gateway.settlement.accounting.rows import LedgerRows, LedgerUnavailable
from gateway.settlement.storage.database import BUSY_MS, select
from mesh.errors import PeerError, StorageError
from mesh.payments.formats.fiscal_mark import FiscalMark, decode_stored_mark
from mesh.shell.system.log_levels import Level
from mesh.shell.system.wal import durability_pragmas

FISCAL_ACKS_FILE: Final = "fiscal-marks.db"
_SCHEMA: Final = """
CREATE TABLE IF NOT EXISTS mark (register TEXT PRIMARY KEY, changed INTEGER NOT NULL UNIQUE, body BLOB NOT NULL)
WITHOUT ROWID;
"""
"""Nothing reads `changed`, but existing files require a unique value in it."""
_WRITE: Final = "INSERT OR REPLACE INTO mark SELECT ?, coalesce(max(changed), 0) + 1, ? FROM mark"
_decode_cached: Final = lru_cache(maxsize=2048)(decode_stored_mark)
"""Every poll reads the row of every register, and few have changed."""


@dataclass(frozen=True, slots=True)
class FiscalLease:
    """One process's turn as the only sender of a venue's fiscal records."""

    generation: int
    """The number of turns so far, including this one."""
    history: str
    """Changes whenever the database may have been rolled back, and `generation` with it."""
    check: Callable[[], None]
    """Raises `LedgerUnavailable` if another process may be the sender by now."""


class FiscalConnection(Protocol):
    """A long-lived connection. One thread may use it at a time, and any thread may close it."""

    def snapshot(self) -> AbstractContextManager[LedgerRows | None]:
        """Open a consistent, read-only view, or yield None if there is no ledger. Raises `LedgerUnavailable`."""
        ...

    def read_acks(self) -> dict[int, FiscalMark]:
        """Return the stored fiscal acknowledgements by register serial."""
        ...

    def write_acks(self, acks: Sequence[FiscalMark]) -> None:
        """Durably replace older acknowledgements. There must be at most one per register."""
        ...

    def hold_lease(
        self, on_waiting: Callable[[str, Level], None], *, creates_ledger: bool
    ) -> AbstractAsyncContextManager[FiscalLease | None]:
        """Wait for the lease and hold it, or yield None if the store cannot be shared between machines."""
        ...

    def close(self) -> None: ...


@contextmanager
def storage_errors_as_unavailable() -> Iterator[None]:
    """Treat a storage error as temporary, because the ledger may be in the middle of a restore."""
    try:
        yield
    except StorageError as error:
        raise LedgerUnavailable(str(error)) from error


class FileFiscalConnection:
    """Implements :class:`FiscalConnection`. Files are open only for milliseconds, so they can be replaced."""

    def __init__(self, directory: Path, open_rows: Callable[[], AbstractContextManager[LedgerRows | None]]) -> None:
        self._path, self._open_rows = directory / FISCAL_ACKS_FILE, open_rows

    @contextmanager
    def snapshot(self) -> Iterator[LedgerRows | None]:
        with storage_errors_as_unavailable(), self._open_rows() as rows:
            yield rows

    def read_acks(self) -> dict[int, FiscalMark]:
        return read_acks_file(self._path)

    def write_acks(self, acks: Sequence[FiscalMark]) -> None:
        with _open(self._path) as db, _transaction(db):
            db.executemany(_WRITE, [(f"{ack.register:x}", ack.encode()) for ack in acks])

    def hold_lease(self, on_waiting: Callable[[str, Level], None], *, creates_ledger: bool) -> nullcontext[None]:
        return nullcontext()

    def close(self) -> None:
        """Nothing stays open."""


def read_acks_file(path: Path) -> dict[int, FiscalMark]:
    if not path.exists():
        return {}
    with _open(path) as db:
        return decode_acks(select(db, "SELECT body FROM mark"))


def decode_acks(rows: Iterable[tuple[bytes, ...]]) -> dict[int, FiscalMark]:
    """Return the acknowledgements in one-column `rows` by register serial."""
    return {ack.register: ack for ack in (_decode_cached(body) for (body,) in rows)}


@contextmanager
def _open(path: Path) -> Iterator[apsw.Connection]:
    try:
        flags = apsw.SQLITE_OPEN_URI | apsw.SQLITE_OPEN_READWRITE | apsw.SQLITE_OPEN_CREATE
        with closing(apsw.Connection(f"file:{quote(str(path))}?psow=0", flags=flags)) as db:
            db.set_busy_timeout(BUSY_MS)
            # EXTRA also syncs the directory. A journal that reappeared after a power cut would undo the commit.
            db.execute(durability_pragmas("EXTRA"))
            if not select(db, "SELECT count(*) FROM sqlite_schema")[0][0]:
                with _transaction(db):
                    db.execute(_SCHEMA)
            yield db
    except (apsw.Error, PeerError) as error:
        raise StorageError(
            f"{path} cannot be used ({error}). Registers receive no fiscal acknowledgements until this is "
            f"fixed: check the disk. If the file is damaged, move it away and restart the agent, which writes "
            f"the acknowledgements again"
        ) from error


@contextmanager
def _transaction(db: apsw.Connection) -> Iterator[None]:
    """Commit the block. After an error, :func:`_open` closes the connection, which rolls back."""
    db.execute("BEGIN IMMEDIATE")
    yield
    db.execute("COMMIT")
