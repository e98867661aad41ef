"""A forwarder's saved state: its cursor, and the batch that the receiver has not confirmed.

A batch is saved before it is sent. So whatever may have arrived is behind the cursor, and is retracted if necessary.
Each log has a row in an SQLite file, so saving costs the same however many logs there are::

    log    = [bookmark or null, correction or null]
    outbox = [1, cursor, [retraction, ...], [entry, ...], {log id: correction}], without what the logs' rows have

Its checksum is the sum of the rows' CRCs. Earlier releases wrote a plain file: a SHA-256, then the whole `outbox`.
"""

from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from copy import copy
from dataclasses import dataclass, field
from hashlib import sha256
from pathlib import Path
from typing import Final
from zlib import crc32

import apsw
import cbor2

from mesh.core.row_format import RowFormat
from mesh.errors import StorageError
from mesh.node.corrections import Correction
from mesh.node.cursor import Bookmark, Cursor
from mesh.node.events import Entry, Retraction
from mesh.node.last_errors import LOGGER
from mesh.shell.system.files import sync_directory
from mesh.shell.system.wal import durability_pragmas

type _FindSkipped = Callable[[Cursor], list[Entry]]
"""Returns the entries that an earlier release passed without sending them."""
_VERSION: Final = 1
_DIGEST_BYTES: Final = 32
_SCHEMA: Final = """
CREATE TABLE IF NOT EXISTS log (log_id BLOB PRIMARY KEY, saved BLOB NOT NULL) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS outbox AS SELECT x'' AS saved, 0 AS checksum;
"""
_RETRACTION_ROW: Final = RowFormat(Retraction, ("author", "log_id", "from_seq"))
_ENTRY_ROW: Final = RowFormat(Entry, ("author", "log_id", "seq", "id", "time_ms", "kind", "body"))
_CORRECTION_ROW: Final = RowFormat(Correction, ("from_seq", "resend_under"))


@dataclass(slots=True)
class Outbox:
    path: Path
    cursor: Cursor = field(default_factory=Cursor)
    retractions: dict[bytes, Retraction] = field(default_factory=dict)
    """By log."""
    entries: list[Entry] = field(default_factory=list)
    corrections: dict[bytes, Correction] = field(default_factory=dict)
    """The latest that was made to each log."""
    logs_checksum: int = 0

    @property
    def pending(self) -> list[Entry | Retraction]:
        return [*self.retractions.values(), *self.entries]

    def drop_entries(self, log_id: bytes, from_seq: int) -> None:
        self.entries = [entry for entry in self.entries if entry.log_id != log_id or entry.seq < from_seq]

    def retract(self, retraction: Retraction) -> None:
        """Queue a retraction, unless a pending one covers more."""
        if retraction.from_seq <= self.retractions.get(retraction.log_id, retraction).from_seq:
            self.retractions[retraction.log_id] = retraction

    def remove(self, count: int) -> None:
        """Drop the first of the `pending` events."""
        del self.entries[: max(0, count - len(self.retractions))]
        self.retractions = dict(list(self.retractions.items())[count:])

    def save(self) -> None:
        rest = copy(self.cursor)
        rest.bookmarks = {}
        retractions = [_RETRACTION_ROW.encode(event) for event in self.retractions.values()]
        entries = [_ENTRY_ROW.encode(entry) for entry in self.entries]
        saved = cbor2.dumps([_VERSION, bytes(rest), retractions, entries, {}])
        try:
            with _transaction(self.path) as db:
                for log_id in self.cursor.unsaved_logs:
                    self._save_log(db, log_id)
                db.execute("UPDATE outbox SET saved = ?, checksum = ?", (saved, self.logs_checksum + crc32(saved)))
        except apsw.Error as error:
            raise StorageError(f"{self.path} cannot be written: {error}; check the disk") from error
        self.cursor.unsaved_logs.clear()

    def _save_log(self, db: apsw.Connection, log_id: bytes) -> None:
        if replaced := db.execute("SELECT saved FROM log WHERE log_id = ?", (log_id,)).get:
            self.logs_checksum -= crc32(log_id + replaced)
        bookmark = self.cursor.bookmarks.get(log_id)
        correction = self.corrections.get(log_id)
        saved = cbor2.dumps([bookmark and bookmark.as_value(), correction and _CORRECTION_ROW.encode(correction)])
        db.execute("REPLACE INTO log VALUES (?, ?)", (log_id, saved))
        self.logs_checksum += crc32(log_id + saved)


def load_outbox(directory: Path, name: str, find_skipped: _FindSkipped = lambda cursor: []) -> Outbox:
    """A missing or damaged file starts from the beginning, which is safe because the receiver ignores repeats."""
    released_path = directory / f"forward-{sha256(name.encode()).hexdigest()[:32]}"
    path = released_path.with_suffix(".db")
    try:
        return _migrate(released_path, path, find_skipped) if released_path.exists() else _load(path)
    except apsw.CorruptError, apsw.NotADBError, apsw.SQLError, TypeError, ValueError:  # Damage can change a type.
        LOGGER.warning("%s is damaged, so everything is forwarded to %s again", path, name)
        released_path.unlink(missing_ok=True)
        path.unlink(missing_ok=True)
        return Outbox(path)
    except (apsw.Error, OSError) as error:
        raise StorageError(f"{path} cannot be read: {error}") from error


@contextmanager
def _transaction(path: Path) -> Iterator[apsw.Connection]:
    """The file is open only meanwhile, so a cancelled forwarder has nothing to close."""
    with closing(apsw.Connection(str(path))) as db:
        db.execute(durability_pragmas("EXTRA"))
        with db:
            db.execute(_SCHEMA)
            yield db


def _load(path: Path) -> Outbox:
    with _transaction(path) as db:
        ((saved, checksum),) = db.execute("SELECT saved, checksum FROM outbox")
        rows = list(db.execute("SELECT log_id, saved FROM log"))
    logs_checksum = sum(crc32(log_id + row) for log_id, row in rows)
    if checksum != logs_checksum + crc32(saved):
        raise ValueError("wrong checksum")
    outbox = _decode(path, saved) if saved else Outbox(path)
    outbox.logs_checksum = logs_checksum
    for log_id, row in rows:
        bookmark, correction = cbor2.loads(row)
        if bookmark:
            outbox.cursor.bookmarks[log_id] = Bookmark.from_value(bookmark)
        if correction:
            outbox.corrections[log_id] = _CORRECTION_ROW.decode(correction)
    return outbox


def _migrate(released_path: Path, path: Path, find_skipped: _FindSkipped) -> Outbox:
    """If both files exist, a migration was interrupted, and begins again."""
    saved = released_path.read_bytes()
    if sha256(saved[_DIGEST_BYTES:]).digest() != saved[:_DIGEST_BYTES]:
        raise ValueError("wrong checksum")
    outbox = _decode(path, saved[_DIGEST_BYTES:])
    outbox.entries[:0] = find_skipped(outbox.cursor)
    outbox.cursor.unsaved_logs.update(outbox.cursor.bookmarks, outbox.corrections)
    path.unlink(missing_ok=True)
    outbox.save()
    released_path.unlink()
    sync_directory(path.parent)
    return outbox


def _decode(path: Path, saved: bytes) -> Outbox:
    version, cursor, retractions, entries, corrections = cbor2.loads(saved)
    if version != _VERSION:
        raise ValueError("unknown version")
    return Outbox(
        path,
        Cursor(cursor),
        {retraction.log_id: retraction for retraction in map(_RETRACTION_ROW.decode, retractions)},
        list(map(_ENTRY_ROW.decode, entries)),
        {log_id: _CORRECTION_ROW.decode(fields) for log_id, fields in corrections.items()},
    )
