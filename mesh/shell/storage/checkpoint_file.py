"""``checkpoint.db``: the views' tables on disk (:mod:`mesh.core.tables`). It is a cache, and can always be deleted.

Each row has a checksum, and triggers keep the sum of all checksums in the manifest. Opening reads the whole file, which
detects a changed, stale or missing row before anything relies on it, and leaves the pages in the system's cache.
"""

from __future__ import annotations

import hashlib
import threading
from collections.abc import Collection, Generator, Iterator
from contextlib import suppress
from functools import cache
from itertools import islice
from pathlib import Path
from typing import Any, Final
from zlib import crc32

import mesh
from mesh.core.tables import Tables
from mesh.errors import StorageError
from mesh.shell.storage.store_file import Layout, StoreFile
from mesh.version import VERSION

CHECKPOINT_FILE: Final = "checkpoint.db"

_LAYOUT: Final = Layout(
    application_id=0x74617063,  # "tapc"
    version=1,
    schema="""
CREATE TABLE manifest (program TEXT NOT NULL, checksum INTEGER NOT NULL);
INSERT INTO manifest VALUES ('', 0);
CREATE TABLE item (
    number INTEGER PRIMARY KEY, name TEXT NOT NULL, key BLOB NOT NULL, checksum INTEGER NOT NULL, value BLOB NOT NULL
);
CREATE TRIGGER inserted AFTER INSERT ON item BEGIN UPDATE manifest SET checksum = checksum + new.checksum; END;
CREATE TRIGGER deleted AFTER DELETE ON item BEGIN UPDATE manifest SET checksum = checksum - old.checksum; END;
CREATE TRIGGER updated AFTER UPDATE ON item
    BEGIN UPDATE manifest SET checksum = checksum + new.checksum - old.checksum; END;
""",
)
_UPSERT: Final = (
    "INSERT INTO item VALUES {} ON CONFLICT DO UPDATE SET checksum = excluded.checksum, value = excluded.value"
)
_ROWS_PER_STEP: Final = 128
"""Rows per SQL statement. Encoding them takes under a millisecond, and every statement contends for the GIL."""
_FOLDING_PACKAGES: Final = ("core", "device", "entries", "views")


class CheckpointUnusable(StorageError):
    """The checkpoint must be rebuilt from the logs. The message is the reason; no entry is affected."""


@cache
def _program() -> str:
    """Identify the code that derives the tables. The version alone would miss changes in a source checkout."""
    digest, root = hashlib.sha256(), Path(mesh.__file__).parent
    for source in sorted(path for package in _FOLDING_PACKAGES for path in (root / package).rglob("*.py")):
        digest.update(source.read_bytes())
    return f"{VERSION} {digest.hexdigest()[:16]}"


class CheckpointFile:
    """The `SavedTables` of one device, empty until :meth:`open` or the first save. Reading is thread-safe."""

    def __init__(
        self,
        path: Path,
        *,
        program: str | None = None,
        vfs: str | None = None,
        read_only: bool = False,
        passive: bool = False,
    ) -> None:
        """`program` identifies the application and the format of its tables."""
        self.path, self._program = path, program or _program()
        self._vfs, self._read_only, self._passive = vfs, read_only, passive
        self._writer: StoreFile | None = None
        self._reader: StoreFile | None = None
        self._reading = threading.Lock()
        self._rows: dict[str, dict[bytes, int]] = {}
        """Row numbers by table and key. They replace an index, which could be damaged unnoticed."""
        self._unpublished: dict[tuple[str, bytes], int] = {}
        """The numbers of new rows that a save has written, or tried to."""
        self._deleted: list[tuple[str, bytes]] = []
        self._last_row = 0

    def open(self) -> bool:
        """Verify the file, or raise :class:`CheckpointUnusable`. Return False if there is none.

        A read-only file keeps this snapshot, while a running device writes newer ones.
        """
        if not self.path.exists():
            return False
        try:
            if not self._read_only:
                self._open_writer()
            reader = self._open_reader()
            if self._read_only:
                list(reader.read("BEGIN"))
            manifest = list(reader.read("SELECT program, checksum FROM manifest"))
            if manifest == [("", 0)]:  # The first save was interrupted.
                return False
            is_current = len(manifest) == 1 and manifest[0][0] == self._program
            is_intact = is_current and self._read_rows(reader) == manifest[0][1]
        except (StorageError, TypeError, ValueError, AttributeError) as error:  # Damage can change a column's type.
            raise CheckpointUnusable("it is damaged") from error
        if not is_intact:
            raise CheckpointUnusable("it is damaged" if is_current else "another version of tapmesh wrote it")
        return True

    def _read_rows(self, reader: StoreFile) -> int:
        """Collect the row numbers, and return the sum of the rows' checksums."""
        reader.check()  # A scan does not use the b-tree's inner keys, but lookups do.
        total = 0
        rows: Iterator[Any] = reader.read("SELECT number, name, key, checksum, value FROM item")
        for number, name, key, checksum, value in rows:
            if checksum != _checksum(number, name, key, value):
                raise ValueError(f"row {number} has a wrong checksum")
            self._rows.setdefault(name, {})[key] = self._last_row = number
            total += checksum
        return total

    def _open_writer(self) -> StoreFile:
        if self._writer is None:
            self._writer = StoreFile(self.path, "FULL", vfs=self._vfs, layout=_LAYOUT)
        return self._writer

    def _open_reader(self) -> StoreFile:
        if self._reader is None:
            self._reader = StoreFile(
                self.path, "FULL", vfs=self._vfs, read_only=True, passive=self._passive, layout=_LAYOUT
            )
        return self._reader

    def keys(self, table: str) -> Collection[bytes]:
        return self._rows.get(table, ())

    def read(self, table: str, key: bytes) -> bytes:
        """Return a saved value. If it cannot be read, delete the file and raise :class:`CheckpointUnusable`."""
        number = self._rows[table][key]
        with self._reading, suppress(StorageError):
            rows = self._open_reader().read("SELECT checksum, value FROM item WHERE number = ?", (number,))
            for checksum, value in list(rows):
                if isinstance(value, bytes) and checksum == _checksum(number, table, key, value):
                    return value
        raise self._unreadable()

    def scan(self, table: str) -> Iterator[tuple[bytes, bytes]]:
        """Yield a table's keys and values, or fail like :meth:`read`. Not thread-safe.

        Checksums are not verified again, so this is for a process that has just opened the file.
        """
        count = 0
        with suppress(StorageError):
            rows: Iterator[Any] = self._open_reader().read("SELECT key, value FROM item WHERE name = ?", (table,))
            for row in rows:
                count += 1
                yield row
        if count != len(self.keys(table)):
            raise self._unreadable()

    def _unreadable(self) -> CheckpointUnusable:
        self._delete_files()
        return CheckpointUnusable(
            f"{self.path} became unreadable. It is only a cache, and no sale is affected: the next start rebuilds it"
        )

    def save(self, changes: Iterator[tuple[str, bytes, bytes | None]]) -> Generator[bool]:
        """Write `changes` in one transaction, yielding True between short steps. Call :meth:`publish` afterwards.

        After a `StorageError`, the next save must repeat these changes.
        """
        self._deleted = []
        try:
            writer = self._open_writer()
            with writer.transaction():
                if not self._rows:  # A discarded file may have survived its deletion.
                    writer.db.execute("DELETE FROM item; UPDATE manifest SET checksum = 0")
                elif list(writer.read("SELECT program FROM manifest")) != [(self._program,)]:
                    raise StorageError("the file was deleted while in use")
                while step := list(islice(changes, _ROWS_PER_STEP)):
                    self._write(writer, step)
                    yield True
                writer.db.execute("UPDATE manifest SET program = ?", (self._program,))
            with self._reading:
                self._open_reader()  # Now, so that reading survives a deletion of the file.
        except BaseException:
            self._close_writer()
            raise

    def _write(self, writer: StoreFile, changes: list[tuple[str, bytes, bytes | None]]) -> None:
        values: list[Any] = []
        for table, key, value in changes:
            number = self._rows.get(table, {}).get(key) or self._unpublished.get((table, key))
            if number is None:
                number = self._unpublished[table, key] = self._last_row = self._last_row + 1
            if value is None:
                writer.db.execute("DELETE FROM item WHERE number = ?", (number,))
                self._deleted.append((table, key))
            else:
                values += (number, table, key, _checksum(number, table, key, value), value)
        if values:
            writer.db.execute(_UPSERT.format(", ".join(["(?, ?, ?, ?, ?)"] * (len(values) // 5))), values)

    def publish(self) -> None:
        """Make the keys of a completed save visible to :meth:`keys` and :meth:`read`."""
        for (table, key), number in self._unpublished.items():
            self._rows.setdefault(table, {})[key] = number
        for table, key in self._deleted:
            del self._rows[table][key]
        self._unpublished, self._deleted = {}, []

    def save_now(self, tables: Tables) -> None:
        """Save the changes of `tables` in the calling thread, and release them from memory."""
        for _ in self.save(tables.begin_save()):
            pass
        self.publish()
        tables.end_save(self)

    def discard(self) -> None:
        """Become empty. Unless read-only, also delete the file."""
        self.close()
        self._delete_files()
        self._rows, self._unpublished, self._last_row = {}, {}, 0

    def _delete_files(self) -> None:
        for suffix in () if self._read_only else ("-wal", "-shm", ""):
            with suppress(OSError):
                self.path.with_name(self.path.name + suffix).unlink()

    def _close_writer(self) -> None:
        writer, self._writer = self._writer, None
        if writer is not None:
            with suppress(StorageError):
                writer.close()

    def close(self) -> None:
        reader, self._reader = self._reader, None
        if reader is not None:
            with suppress(StorageError):
                reader.close()
        self._close_writer()


def _checksum(number: int, table: str, key: bytes, value: bytes) -> int:
    return crc32(value, crc32(table.encode() + key, number))
