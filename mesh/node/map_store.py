"""maps.db: every trusted write to a map, which of them are current, and the cursor that they reflect.

Replaced writes stay, because a retraction can make them current again. The file is derived from the logs, so a damaged
one is discarded. A backup of a running node can mix pages from different moments, which SQLite does not notice, so the
cursor's row has a checksum of all the others. Every method blocks.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from copy import copy
from pathlib import Path
from typing import Final
from zlib import crc32

import apsw
import cbor2

from mesh.errors import LocalError, StorageError
from mesh.node.cursor import Bookmark, Cursor
from mesh.node.events import Entry, Event, Retraction
from mesh.node.map_writes import Version, Write, decode_write
from mesh.shell.storage.store_file import Layout, StoreDamaged, StoreFile

MAPS_FILE: Final = "maps.db"
_SCHEMA: Final = """
CREATE TABLE write (
    log_id BLOB NOT NULL, seq INTEGER NOT NULL, map TEXT NOT NULL, key TEXT NOT NULL, is_current INTEGER NOT NULL,
    clock INTEGER NOT NULL, time_ms INTEGER NOT NULL, id BLOB NOT NULL UNIQUE, author TEXT NOT NULL,
    value TEXT, UNIQUE (log_id, seq)
);
CREATE INDEX current_write ON write (map, key) WHERE is_current;
CREATE TABLE replacement (
    log_id BLOB NOT NULL, seq INTEGER NOT NULL, replaced BLOB NOT NULL, PRIMARY KEY (log_id, seq, replaced)
) WITHOUT ROWID;
CREATE INDEX replacement_of ON replacement (replaced);
CREATE TABLE bookmark (log_id BLOB PRIMARY KEY, saved BLOB NOT NULL) WITHOUT ROWID;
CREATE TABLE cursor AS SELECT x'' AS saved, 0 AS checksum;
"""
_CHECKED_COLUMNS: Final = (
    ("write", "log_id seq map key is_current clock time_ms id author value", "TRUE"),
    ("write", "map key rowid", "{0}.is_current"),  # SQLite reads these from the index, which has its own copies.
    ("replacement", "log_id seq replaced", "TRUE"),
    ("bookmark", "log_id saved", "TRUE"),
)
"""Each has a table, the columns whose CRC a row adds to the checksum, and the condition on which it does."""


def _crc_of(row: str, columns: str) -> str:
    values = ", ".join(f"{row}.{column}" for column in columns.split())
    return f"crc32(CAST(concat({values}) AS BLOB))"


_TRIGGERS: Final = "".join(
    f"CREATE TRIGGER {event}_{row}_{number} AFTER {event} ON {table} WHEN {condition.format(row)} "
    f"BEGIN UPDATE cursor SET checksum = checksum {sign} {_crc_of(row, columns)}; END;"
    for number, (table, columns, condition) in enumerate(_CHECKED_COLUMNS)
    for row, sign, events in [("new", "+", ("insert", "update")), ("old", "-", ("delete", "update"))]
    for event in events
)
_LAYOUT: Final = Layout(int.from_bytes(b"maps"), 3, _SCHEMA + _TRIGGERS)
_MERGE: Final = """
UPDATE write SET is_current = NOT is_current WHERE id = ? AND is_current = EXISTS (
    SELECT 1 FROM replacement CROSS JOIN write AS later USING (log_id, seq)
    WHERE replaced = write.id AND later.map = write.map AND later.key = write.key AND later.clock >= write.clock
)
"""
_VERSIONS: Final = "SELECT key, clock, time_ms, id, author, value FROM write"
_CURRENT: Final = f"{_VERSIONS} WHERE is_current AND map = ?"
_WHOLE_MAP: Final = f"{_VERSIONS} WHERE rowid IN (SELECT rowid FROM write WHERE is_current AND map = ?)"
"""Reads the table in its own order, which is twice as fast as that of the keys."""

type Contents = dict[str, Sequence[Version]]
"""The current versions of keys, with the winner first."""


class MapStore:
    """All maps of one node. After :meth:`apply`, the file reflects `cursor`."""

    def __init__(self, path: Path, decode: Callable[[Entry], Write | None] | None = None) -> None:
        self._decode = decode or decode_write
        self._path = path
        try:
            self._open()
        except StoreDamaged:
            self._discard()
            self._open()

    def _open(self) -> None:
        has_wal = Path(f"{self._path}-wal").exists()
        self._file = StoreFile(self._path, "NORMAL", layout=_LAYOUT, is_rebuildable=True)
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
            for table, columns, condition in _CHECKED_COLUMNS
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

    def names(self) -> list[str]:
        """Return the sorted names of the maps that have a current write."""
        with self._transaction():
            return [name for (name,) in self._db.execute("SELECT DISTINCT map FROM write WHERE is_current ORDER BY 1")]

    def load(self, name: str) -> Contents:
        """Return a map without reading its history."""
        with self._transaction():
            return self._select(_WHOLE_MAP, [(name,)])

    def list_versions(self, name: str) -> list[Version]:
        """Return a map's current versions, without their keys."""
        with self._transaction():
            rows = self._db.execute(_WHOLE_MAP, (name,))
            return [Version(clock, time, write_id, author, value) for _, clock, time, write_id, author, value in rows]

    def apply(self, events: Sequence[Event]) -> dict[str, Contents]:
        """Store the events that `cursor` has passed. Return the keys that they concern, by the name of their map."""
        changed: dict[str, Contents] = {}
        with self._transaction():
            for event in events:
                if isinstance(event, Retraction):
                    for name, key in self._retract(event):
                        changed.setdefault(name, {})[key] = ()
                elif isinstance(event, Entry) and (write := self._decode(event)):
                    self._insert(event, write)
                    changed.setdefault(write.map, {})[write.key] = ()
            self._save_cursor()
            for name, contents in changed.items():
                contents.update(self._select(f"{_CURRENT} AND key = ?", [(name, key) for key in contents]))
        return changed

    def _select(self, query: str, bindings: Iterable[Sequence[str]]) -> Contents:
        found: dict[str, list[Version]] = {}
        for key, clock, time_ms, write_id, author, value in self._db.executemany(query, bindings):
            version = Version(clock=clock, time_ms=time_ms, id=write_id, author=author, value=value)
            found.setdefault(key, []).append(version)
        return {key: tuple(sorted(versions, reverse=True)) for key, versions in found.items()}

    def _insert(self, entry: Entry, write: Write) -> None:
        position = entry.log_id, entry.seq
        version = write.version
        fields = version.clock, version.time_ms, version.id, version.author
        row = *position, write.map, write.key, *fields, version.value
        self._db.execute("INSERT INTO write VALUES (?, ?, ?, ?, 1, ?, ?, ?, ?, ?)", row)
        replacements = [(*position, replaced) for replaced in set(write.replaces)]
        self._db.executemany("INSERT INTO replacement VALUES (?, ?, ?)", replacements)
        self._db.executemany(_MERGE, [(identifier,) for identifier in (version.id, *write.replaces)])

    def _retract(self, retraction: Retraction) -> list[tuple[str, ...]]:
        start = retraction.log_id, retraction.from_seq
        keys = list(self._db.execute("DELETE FROM write WHERE log_id = ? AND seq >= ? RETURNING map, key", start))
        freed = list(
            self._db.execute("DELETE FROM replacement WHERE log_id = ? AND seq >= ? RETURNING replaced", start)
        )
        self._db.executemany(_MERGE, freed)
        return keys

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
