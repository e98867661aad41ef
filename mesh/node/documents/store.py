"""documents.db: where in the logs each document's trusted entries are. Every method blocks."""

from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from mesh.node.derived_store import CheckedColumns, DerivedStore
from mesh.node.documents.entries import document_of
from mesh.node.events import Entry, Event, Retraction
from mesh.shell.storage.store_file import Layout

_FILE: Final = "documents.db"
_SCHEMA: Final = """
CREATE TABLE entry (
    document TEXT NOT NULL, log_id BLOB NOT NULL, seq INTEGER NOT NULL, id BLOB NOT NULL,
    PRIMARY KEY (document, log_id, seq)
) WITHOUT ROWID;
"""
_LAYOUT: Final = Layout(int.from_bytes(b"docs"), 1, _SCHEMA)
_RETRACT: Final = "DELETE FROM entry WHERE log_id = ? AND seq >= ? RETURNING id, document"


class DocumentStore(DerivedStore):
    def __init__(self, directory: Path) -> None:
        super().__init__(directory / _FILE, _LAYOUT, [CheckedColumns("entry", "document log_id seq id")])

    def names(self) -> list[str]:
        """Return the sorted names of the documents that have a trusted entry."""
        with self._transaction():
            return [name for (name,) in self._db.execute("SELECT DISTINCT document FROM entry ORDER BY 1")]

    def locate(self, name: str) -> dict[bytes, dict[int, bytes]]:
        """Return the ids of a document's entries, by log and ascending seq."""
        ids = defaultdict[bytes, dict[int, bytes]](dict)
        query = "SELECT log_id, seq, id FROM entry WHERE document = ? ORDER BY log_id, seq"
        with self._transaction():
            for log_id, seq, entry_id in self._db.execute(query, (name,)):
                ids[log_id][seq] = entry_id
        return ids

    def apply(self, events: Sequence[Event]) -> dict[bytes, str]:
        """Store the events that `cursor` has passed. Return the document of each entry that stays retracted, by id."""
        retracted: dict[bytes, str] = {}
        with self._transaction():
            for event in events:
                if isinstance(event, Retraction):
                    retracted.update(self._db.execute(_RETRACT, (event.log_id, event.from_seq)))
                elif isinstance(event, Entry) and (name := document_of(event)) is not None:
                    self._db.execute("INSERT INTO entry VALUES (?, ?, ?, ?)", (name, event.log_id, event.seq, event.id))
                    retracted.pop(event.id, None)
            self._save_cursor()
        return retracted
