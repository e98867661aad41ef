"""maps.db: every trusted write to a map, which of them are current, and the cursor that they reflect.

Replaced writes stay, because a retraction can make them current again. Every method blocks.
"""

from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from mesh.node.derived_store import CheckedColumns, DerivedStore
from mesh.node.events import Entry, Event, Retraction
from mesh.node.map_writes import Version, Write, decode_write
from mesh.shell.storage.store_file import Layout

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
"""
_CHECKED_COLUMNS: Final = (
    CheckedColumns("write", "log_id seq map key is_current clock time_ms id author value"),
    CheckedColumns("write", "map key rowid", "{0}.is_current"),  # SQLite reads these from the index's own copies.
    CheckedColumns("replacement", "log_id seq replaced"),
)
_LAYOUT: Final = Layout(int.from_bytes(b"maps"), 3, _SCHEMA)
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


class MapStore(DerivedStore):
    """All maps of one node. After :meth:`apply`, the file reflects `cursor`."""

    def __init__(self, path: Path) -> None:
        super().__init__(path, _LAYOUT, _CHECKED_COLUMNS)

    def load(self, name: str) -> Contents:
        """Return a map without reading its history."""
        with self._transaction():
            return self._select(_WHOLE_MAP, [(name,)])

    def apply(self, events: Sequence[Event]) -> dict[str, Contents]:
        """Store the events that `cursor` has passed. Return the keys that they concern, by the name of their map."""
        changed: dict[str, Contents] = {}
        with self._transaction():
            for event in events:
                if isinstance(event, Retraction):
                    for name, key in self._retract(event):
                        changed.setdefault(name, {})[key] = ()
                elif isinstance(event, Entry) and (write := decode_write(event)):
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
