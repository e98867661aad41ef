"""A SQLite file that is derived from the logs, with the cursor that it reflects.

A damaged one is discarded. A backup of a running node can mix pages from different moments, which SQLite does not
notice, so the cursor's row has a checksum of all the others. Every method blocks.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from copy import copy
from pathlib import Path
from typing import Final, NamedTuple
from zlib import crc32

import apsw
import cbor2

from mesh.errors import LocalError, StorageError
from mesh.node.cursor import Bookmark, Cursor
from mesh.shell.storage.store_file import Layout, StoreDamaged, StoreFile

_CURSOR_SCHEMA: Final = """
CREATE TABLE bookmark (log_id BLOB PRIMARY KEY, saved BLOB NOT NULL) WITHOUT ROWID;
CREATE TABLE cursor AS SELECT x'' AS saved, 0 AS checksum;
"""


class CheckedColumns(NamedTuple):
    """The columns whose CRC a row adds to the checksum, and the condition on which it does."""

    table: str
    columns: str
    condition: str = "TRUE"


def _crc_of(row: str, columns: str) -> str:
    values = ", ".join(f"{row}.{column}" for column in columns.split())
    return f"crc32(CAST(concat({values}) AS BLOB))"


def _create_triggers(checked: Sequence[CheckedColumns]) -> str:
    return "".join(
        f"CREATE TRIGGER {event}_{row}_{number} AFTER {event} ON {table} WHEN {condition.format(row)} "
        f"BEGIN UPDATE cursor SET checksum = checksum {sign} {_crc_of(row, columns)}; END;"
        for number, (table, columns, condition) in enumerate(checked)
        for row, sign, events in [("new", "+", ("insert", "update")), ("old", "-", ("delete", "update"))]
        for event in events
    )


class DerivedStore:
    """A subclass has its own tables in `layout`, and saves `cursor` in each transaction that changes them."""

    def __init__(self, path: Path, layout: Layout, checked: Sequence[CheckedColumns]) -> None:
        self._path = path
        self._checked = [*checked, CheckedColumns("bookmark", "log_id saved")]
        schema = layout.schema + _CURSOR_SCHEMA + _create_triggers(self._checked)
        self._layout = Layout(layout.application_id, layout.version, schema)
        try:
            self._open()
        except StoreDamaged:
            self._discard()
            self._open()

    def _open(self) -> None:
        has_wal = Path(f"{self._path}-wal").exists()
        self._file = StoreFile(self._path, "NORMAL", layout=self._layout, is_rebuildable=True)
        self._db = self._file.db
        self._db.create_scalar_function("crc32", crc32, 1, deterministic=True)  # type: ignore[arg-type]
        with self._transaction():
            self._verify(with_indexes=has_wal)
            try:
                self.cursor = Cursor(self._db.execute("SELECT saved FROM cursor").get)
            except LocalError as error:
                raise apsw.CorruptError("the cursor is damaged") from error
            for log_id, saved in self._db.execute("SELECT log_id, saved FROM bookmark"):
                self.cursor.bookmarks[log_id] = Bookmark.from_value(cbor2.loads(saved))

    def _verify(self, *, with_indexes: bool) -> None:
        """Comparing the indexes with their tables is slow, so it is reserved for a file that was not closed."""
        check = "integrity_check" if with_indexes else "quick_check"
        sums = (
            f"SELECT coalesce(sum({_crc_of(table, columns)}), 0) FROM {table} WHERE {condition.format(table)}"
            for table, columns, condition in self._checked
        )
        checksum = sum(self._db.execute(query).get for query in sums)
        if self._db.pragma(check) != "ok" or checksum != self._db.execute("SELECT checksum FROM cursor").get:
            raise apsw.CorruptError("the file is inconsistent")

    def close(self) -> None:
        self._file.close()

    def reset(self) -> None:
        """Start again with an empty file."""
        self.close()
        self._discard()
        self._open()

    def _discard(self) -> None:
        for suffix in ("-wal", "-shm", ""):
            Path(f"{self._path}{suffix}").unlink(missing_ok=True)

    @contextmanager
    def _transaction(self) -> Iterator[None]:
        try:
            with self._file.transaction():
                yield
        except StorageError as error:
            if not isinstance(error.__cause__, apsw.CorruptError | apsw.ConstraintError):
                raise
            self.close()
            self._discard()
            raise StoreDamaged(f"{self._path} was damaged. Nothing is lost: open the node again") from error

    def _save_cursor(self) -> None:
        """Each bookmark has a row, so that a write costs the same however many logs there are."""
        for log_id in self.cursor.unsaved_logs:
            self._db.execute("DELETE FROM bookmark WHERE log_id = ?", (log_id,))  # REPLACE would skip a trigger.
            if bookmark := self.cursor.bookmarks.get(log_id):
                saved = cbor2.dumps(bookmark.as_value())
                self._db.execute("INSERT INTO bookmark VALUES (?, ?)", (log_id, saved))
        self.cursor.unsaved_logs.clear()
        rest = copy(self.cursor)
        rest.bookmarks = {}
        self._db.execute("UPDATE cursor SET saved = ?", (bytes(rest),))
