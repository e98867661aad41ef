"""Short, read-only transactions on a ledger that the settlement service is writing.

No snapshot outlives a request: a long one would make SQLite's write-ahead log grow, and hold up PostgreSQL's vacuum.
"""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, closing, contextmanager
from pathlib import Path
from typing import NamedTuple, Protocol

from gateway.settlement.accounting.rows import LedgerRows
from gateway.settlement.sqlite_store import SqliteRows
from gateway.settlement.storage.database import open_read_only, select
from gateway.settlement.storage.schema import create_missing_tables


class Snapshot(NamedTuple):
    rows: LedgerRows
    wristbands_between: Callable[[bytes, bytes], list[bytes]]
    """Returns the ids in an inclusive range that have taps."""


class LedgerSource(Protocol):
    """Not thread-safe. Methods raise `StorageError` or `LocalError`, after which they may be called again."""

    def snapshot(self) -> AbstractContextManager[Snapshot]: ...

    def close(self) -> None: ...


class SqliteSource:
    """Opens the file for each transaction, and so follows a restore and never delays the service's start or stop."""

    def __init__(self, path: Path, venue_id: bytes) -> None:
        self._path, self._venue_id = path, venue_id

    @contextmanager
    def snapshot(self) -> Iterator[Snapshot]:
        def wristbands_between(first: bytes, last: bytes) -> list[bytes]:
            rows = select(db, "SELECT DISTINCT card FROM tap WHERE card BETWEEN ? AND ?", (first, last))
            return [wristband for (wristband,) in rows]

        with closing(open_read_only(self._path, self._venue_id)) as db:
            create_missing_tables(db, read_only=True)
            yield Snapshot(SqliteRows(db), wristbands_between)

    def close(self) -> None:
        """Nothing stays open."""
