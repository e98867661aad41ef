"""Copies a ledger's tables between PostgreSQL and a SQLite file, for backups and migrations."""

import hashlib
from collections.abc import Iterable, Iterator
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import apsw

from gateway.settlement.postgres.connection import Row, Session
from gateway.settlement.postgres.schema import LEDGER_TABLES
from gateway.settlement.storage import database
from gateway.settlement.storage.backups import finish_backup, new_backup_file
from gateway.settlement.storage.schema import create_missing_tables
from mesh.errors import StorageError

_COLUMNS: Final = """
SELECT attname::text, typname::text FROM pg_attribute JOIN pg_type ON pg_type.oid = atttypid
WHERE attrelid = %s::text::regclass AND attnum > 0 ORDER BY attnum
"""
_TEXT_AS_BYTES: Final = frozenset({"reason"})
"""The columns that are TEXT in SQLite and bytea in PostgreSQL."""


@dataclass(frozen=True, slots=True)
class _Table:
    name: str
    columns: tuple[str, ...]
    types: tuple[str, ...]

    @property
    def sqlite_insert(self) -> str:
        values = ("CAST(? AS TEXT)" if column in _TEXT_AS_BYTES else "?" for column in self.columns)
        return f"INSERT INTO {self.name} ({', '.join(self.columns)}) VALUES ({', '.join(values)})"

    @property
    def sqlite_select(self) -> str:
        values = (f"CAST({column} AS BLOB)" if column in _TEXT_AS_BYTES else column for column in self.columns)
        return f"SELECT {', '.join(values)} FROM {self.name}"


def export_ledger(snapshot: Session, path: Path) -> int:
    """Write a backup to the new file `path`, in the format of a SQLite ledger's backup. Return its entry count."""
    with new_backup_file(path) as partial, closing(database.open_database(partial, snapshot.database.venue_id)) as db:
        db.execute("PRAGMA journal_mode=delete").fetchall()  # A write-ahead log would write every page twice.
        with db:
            create_missing_tables(db, read_only=False)
            for table in _describe_tables(snapshot):
                db.executemany(table.sqlite_insert, snapshot.copy_out(table.name, table.types))
        return finish_backup(db, f"the ledger in {snapshot.database}")


def import_ledger(db: apsw.Connection, session: Session) -> None:
    """Replace all rows and the epoch with those of a SQLite ledger, in the open transaction, and read them back."""
    for table in _describe_tables(session):
        session.execute(f"DELETE FROM {{schema}}.{table.name}")
        session.copy_in(table.name, table.types, db.execute(table.sqlite_select))
        if _digest(db.execute(table.sqlite_select)) != _digest(session.copy_out(table.name, table.types)):
            raise StorageError(f"the copy of the table {table.name} differs from the original; nothing was changed")
        session.execute(f"ANALYZE {{schema}}.{table.name}")
    (epoch,) = database.select(db, "SELECT epoch FROM store")
    session.execute("UPDATE {schema}.store SET epoch = %s, relation = tableoid", epoch)


def _describe_tables(session: Session) -> Iterator[_Table]:
    for name in LEDGER_TABLES:
        columns, types = zip(*session.execute(_COLUMNS, (f"{session.database.schema}.{name}",)), strict=True)
        yield _Table(name, columns, types)


def _digest(rows: Iterable[Row]) -> int:
    """Hash rows regardless of their order."""
    return sum(int.from_bytes(hashlib.sha256(repr(row).encode()).digest()) for row in rows)
