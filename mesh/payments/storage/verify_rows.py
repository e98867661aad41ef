"""Best-effort, read-only access to the rows of a possibly corrupt store.

A file without a WAL is not in use, so it is opened as immutable, which also works on read-only media.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final
from urllib.parse import quote

import apsw

from mesh.errors import StorageError
from mesh.shell.storage.store_file import APPLICATION_ID, SCHEMA_VERSION

_BUSY_MS: Final = 5_000


class CannotOpen(StorageError):
    """The file cannot be read at all."""


@dataclass(frozen=True, slots=True)
class LogRow:
    number: int
    log_id: bytes
    genesis: bytes


@dataclass(frozen=True, slots=True)
class BranchRow:
    """A branch of a log; see `mesh.replication.frontier.Branch`."""

    number: int
    from_seq: int
    prev: bytes
    attached: bool


@dataclass(frozen=True, slots=True)
class BatchRow:
    branch: int
    first_seq: int
    last_seq: int
    tip: bytes
    blob: bytes


@dataclass(slots=True)
class RowReader:
    """An open store. Its methods skip unreadable rows and add a message to `unreadable`."""

    path: Path
    connection: apsw.Connection
    is_immutable: bool
    """True if the file is read without locks."""
    unreadable: list[str] = field(default_factory=list)

    def close(self) -> None:
        self.connection.close()

    @property
    def was_opened_concurrently(self) -> bool:
        """True if another process opened the file while it was being read without locks."""
        return self.is_immutable and _wal_path(self.path).exists()

    def integrity_errors(self) -> Iterator[str]:
        try:
            for (text,) in self.connection.execute("PRAGMA integrity_check(10)"):
                if text != "ok":
                    yield str(text)
        except apsw.Error as error:
            yield str(error)

    def count_entries(self) -> int | None:
        try:
            row = self.connection.execute("SELECT coalesce(sum(last_seq - first_seq + 1), 0) FROM run").fetchone()
        except apsw.Error:
            return None
        return row[0] if row is not None and type(row[0]) is int else None

    def logs(self) -> list[LogRow]:
        found: list[LogRow] = []
        for row in self._scan_table("log", "number, log_id, genesis"):
            match row:
                case (int(number), bytes(log_id), bytes(genesis)):
                    found.append(LogRow(number, log_id, genesis))
                case _:
                    self.unreadable.append("a log's row has values of the wrong type")
        return found

    def branches(self, log: int) -> list[BranchRow]:
        sql = "SELECT number, from_seq, prev, attached FROM branch WHERE log = ? ORDER BY number"
        found: list[BranchRow] = []
        for row in self._query(sql, log):
            match row:
                case (int(number), int(from_seq), bytes(prev), int(attached)):
                    found.append(BranchRow(number, from_seq, prev, bool(attached)))
                case _:
                    self.unreadable.append(f"a branch of log {log} has values of the wrong type")
        return found

    def batch_locations(self) -> dict[int, list[tuple[int, int, int]]]:
        """Map each log number to the sorted (branch, first seq, row number) of its batches."""
        found: dict[int, list[tuple[int, int, int]]] = {}
        for row in self._scan_table("run", "number, log, branch, first_seq", index="run_place"):
            match row:
                case (int(number), int(log), int(branch), int(first_seq)):
                    found.setdefault(log, []).append((branch, first_seq, number))
                case _:
                    self.unreadable.append("a batch's row has values of the wrong type")
        for locations in found.values():
            locations.sort()
        return found

    def batch(self, number: int) -> BatchRow | None:
        """Return the row with this number, or None if it is unreadable."""
        sql = "SELECT branch, first_seq, last_seq, tip, entries FROM run WHERE number = ?"
        try:
            row = self.connection.execute(sql, (number,)).fetchone()
        except apsw.Error:
            return None
        match row:
            case (int(branch), int(first_seq), int(last_seq), bytes(tip), bytes(blob)):
                return BatchRow(branch, first_seq, last_seq, tip, blob)
            case _:
                return None

    def evidence(self) -> list[tuple[bytes, bytes]]:
        """Return (digest, body) for each stored double-spend proof."""
        found: list[tuple[bytes, bytes]] = []
        for row in self._query("SELECT digest, body FROM evidence"):
            match row:
                case (bytes(digest), bytes(body)):
                    found.append((digest, body))
                case _:
                    self.unreadable.append("a stored double-spend proof has values of the wrong type")
        return found

    def revocations(self) -> list[bytes]:
        """Return the stored revocations. Older files have no table for them."""
        found: list[bytes] = []
        if self._query("SELECT 1 FROM sqlite_schema WHERE name = 'statement'"):
            for row in self._query("SELECT body FROM statement"):
                match row:
                    case (bytes(body),):
                        found.append(body)
                    case _:
                        self.unreadable.append("a stored statement has values of the wrong type")
        return found

    def _scan_table(self, table: str, columns: str, index: str | None = None) -> list[tuple[object, ...]]:
        """Scan by index and, on errors, from both ends of the table, so that a bad page hides only its own rows."""
        by_number: dict[object, tuple[object, ...]] = {}
        hint = f" INDEXED BY {index}" if index else ""
        queries = (
            f"SELECT {columns} FROM {table}{hint}",
            f"SELECT {columns} FROM {table} NOT INDEXED ORDER BY number",
            f"SELECT {columns} FROM {table} NOT INDEXED ORDER BY number DESC",
        )
        for sql in queries:
            before = len(self.unreadable)
            for row in self._query(sql):
                by_number.setdefault(row[0], row)
            if len(self.unreadable) == before:
                break
        return [by_number[number] for number in sorted(by_number, key=_as_int)]

    def _query(self, sql: str, *values: int) -> list[tuple[object, ...]]:
        rows: list[tuple[object, ...]] = []
        try:
            rows.extend(self.connection.execute(sql, values))
        except apsw.Error as error:
            self.unreadable.append(f"a table cannot be read to its end ({error})")
        return rows


def open_rows(path: Path) -> RowReader:
    """Open a store read-only, or raise :class:`CannotOpen`."""
    is_immutable = not _wal_path(path).exists()
    # A file with a write-ahead log is in use, or was when it was copied: then SQLite must read both.
    uri = f"file:{quote(str(path))}?{'immutable=1' if is_immutable else 'psow=0'}"
    try:
        connection = apsw.Connection(uri, flags=apsw.SQLITE_OPEN_URI | apsw.SQLITE_OPEN_READONLY)
        connection.set_busy_timeout(_BUSY_MS)
        application = connection.execute("PRAGMA application_id").fetchone()
        version = connection.execute("PRAGMA user_version").fetchone()
    except apsw.Error as error:
        raise CannotOpen(
            f"{path} cannot be opened as a store ({error}). Nothing was changed. If it is on a read-only disk, copy it "
            "and its -wal file to a writable one"
        ) from error
    if application != (APPLICATION_ID,) or version != (SCHEMA_VERSION,):
        connection.close()
        raise CannotOpen(f"{path} is not a supported tapmesh store; nothing was changed")
    return RowReader(path, connection, is_immutable)


def _wal_path(path: Path) -> Path:
    return path.with_name(f"{path.name}-wal")


def _as_int(number: object) -> int:
    return number if type(number) is int else 0
