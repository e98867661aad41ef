"""Short, read-only transactions on a ledger that the settlement service is writing.

No snapshot outlives a request: a long one would make SQLite's write-ahead log grow, and hold up PostgreSQL's vacuum.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import AbstractContextManager, closing, contextmanager
from pathlib import Path
from typing import Protocol

from gateway.settlement.accounting.rows import LedgerRows
from gateway.settlement.sqlite_store import SqliteRows
from gateway.settlement.storage.database import DATABASE_FILE, open_read_only, select
from gateway.settlement.storage.schema import create_missing_tables
from mesh.errors import LocalError
from mesh.redaction import redact_address


class LedgerSource(Protocol):
    """Not thread-safe. Methods raise `StorageError` or `LocalError`, after which they may be called again."""

    def snapshot(self) -> AbstractContextManager[LedgerRows]: ...

    def wristbands_between(self, first: bytes, last: bytes) -> list[bytes]:
        """Return the ids in this inclusive range that have taps."""
        ...

    def close(self) -> None: ...


class SqliteSource:
    """Opens the file for each transaction, and so follows a restore and never delays the service's start or stop."""

    def __init__(self, path: Path, venue_id: bytes) -> None:
        self._path, self._venue_id = path, venue_id

    @contextmanager
    def snapshot(self) -> Iterator[LedgerRows]:
        with closing(open_read_only(self._path, self._venue_id)) as db:
            create_missing_tables(db, read_only=True)
            yield SqliteRows(db)

    def wristbands_between(self, first: bytes, last: bytes) -> list[bytes]:
        with closing(open_read_only(self._path, self._venue_id)) as db:
            rows = select(db, "SELECT DISTINCT card FROM tap WHERE card BETWEEN ? AND ?", (first, last))
        return [wristband for (wristband,) in rows]

    def close(self) -> None:
        """Nothing stays open."""


def open_source(address: str, venue_id: bytes) -> LedgerSource:
    """Return the source for a PostgreSQL address, a ledger file or the directory that contains one."""
    scheme, separator, rest = address.strip().partition("://")
    if not separator:
        return SqliteSource(_ledger_file(Path(address)), venue_id)
    if scheme.lower() not in {"postgresql", "postgres"}:
        raise LocalError(f"{redact_address(address)} is neither a file nor postgresql://USER@HOST/DATABASE")
    try:
        from gateway.guest_page.postgres_source import PostgresSource  # noqa: PLC0415  (optional dependency)
    except ImportError as error:
        raise LocalError(
            f"a ledger on PostgreSQL needs a library that is not installed ({error}): pip install 'tapmesh[postgres]'"
        ) from error
    return PostgresSource(f"postgresql://{rest}", venue_id)


def _ledger_file(path: Path) -> Path:
    file = path / DATABASE_FILE if os.path.isdir(path) else path  # noqa: PTH112  (`Path.is_dir` may raise)
    if not os.access(file, os.R_OK):
        raise LocalError(
            f"the ledger {file} does not exist, or this user may not read it. Set --ledger to the settlement "
            f"service's {DATABASE_FILE} or database; docs/operating/guest-page.md explains the permissions"
        )
    return file
