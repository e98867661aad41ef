"""``checkpoint.db``: the views' tables on disk (:mod:`mesh.core.tables`). It is a cache, and can always be deleted.

Each row is a block (:mod:`mesh.shell.storage.checkpoint_blocks`) with a checksum, and the manifest has the sum of all
checksums. Opening reads the whole file, which detects a changed, stale or missing row before anything relies on it, and
leaves the pages in the system's cache. Blocks after those that add up to the sum belong to an unfinished save.
"""

import math
import threading
from collections.abc import Collection, Generator, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from functools import lru_cache
from itertools import batched
from pathlib import Path
from typing import Any, Final

from mesh.core.checkpoint_format import CHECKPOINT_FORMAT
from mesh.core.row_format import RowFormat
from mesh.core.tables import Tables
from mesh.errors import StorageError
from mesh.shell.storage.checkpoint_blocks import (
    Block,
    BlockBuilder,
    BlockHeader,
    BlockIndex,
    Change,
    decode_record,
    decompress_records,
    unpack_location,
)
from mesh.shell.storage.store_file import PAGE_BYTES, Layout, OtherSchemaVersion, StoreFile

CHECKPOINT_FILE: Final = "checkpoint.db"

_LAYOUT: Final = Layout(
    application_id=0x74617063,  # "tapc"
    version=2,
    schema="""
CREATE TABLE manifest (program TEXT NOT NULL, checksum INTEGER NOT NULL);
INSERT INTO manifest VALUES ('', 0);
CREATE TABLE block (
    number INTEGER PRIMARY KEY, checksum INTEGER NOT NULL, name TEXT NOT NULL, directory BLOB NOT NULL,
    records BLOB NOT NULL
);
""",
)
_SELECT_BLOCK: Final = "SELECT number, name, directory, records FROM block"
_UPDATE_MANIFEST: Final = "UPDATE manifest SET program = ?, checksum = ?"
_BLOCK_ROW: Final = RowFormat(Block, ("number", "table", "directory", "records"))
_CHANGES_PER_STEP: Final = 128
"""Encoding this many takes under a millisecond."""
_CACHED_BLOCKS: Final = 64
"""Enough for the tables with a value for each log, which a start reads whole and live traffic reads after each save."""
_OTHER_FORMAT: Final = "another version wrote it in a different format"
_KEPT_INDEXES: Final = ContextVar[dict[Path, BlockIndex] | None]("kept indexes", default=None)


class CheckpointUnusable(StorageError):
    """The checkpoint must be rebuilt from the logs. The message is the reason; no entry is affected."""


@contextmanager
def keep_checkpoint_indexes() -> Iterator[None]:
    """Within the block, a closed checkpoint passes its index to the next opening, which then need not read the file.

    This is for a command that opens one device several times. If another process has saved meanwhile, the file is
    verified again. Damage that appears meanwhile is still noticed by any read of a damaged value.
    """
    token = _KEPT_INDEXES.set({})
    try:
        yield
    finally:
        _KEPT_INDEXES.reset(token)


class CheckpointFile:
    """The `SavedTables` of one device, empty until :meth:`open` or the first save. Reading is thread-safe.

    `program` names a library application and the format of its own tables. A file is unusable if it was saved with
    another `program` or another `CHECKPOINT_FORMAT`.
    """

    def __init__(
        self,
        path: Path,
        *,
        program: str | None = None,
        vfs: str | None = None,
        read_only: bool = False,
        passive: bool = False,
    ) -> None:
        self.path = path
        self._program = CHECKPOINT_FORMAT if program is None else f"{CHECKPOINT_FORMAT} {program}"
        self._vfs, self._read_only, self._passive = vfs, read_only, passive
        self._writer: StoreFile | None = None
        self._reader: StoreFile | None = None
        self._reading = threading.Lock()
        self._cached_records = lru_cache(_CACHED_BLOCKS)(self._read_records)
        self._index = BlockIndex()
        self._kept_indexes = _KEPT_INDEXES.get()
        self._appended: list[BlockHeader] = []
        self._deleted: list[int] = []
        """The blocks that the last save appended and deleted, until it is published."""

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
            if is_current and self._take_kept_index(manifest[0][1]):
                return True
            is_intact = is_current and self._index_blocks(reader, manifest[0][1])
        except OtherSchemaVersion as error:
            raise CheckpointUnusable(_OTHER_FORMAT) from error
        except (StorageError, TypeError, ValueError, AttributeError) as error:  # Damage can change a column's type.
            raise CheckpointUnusable("it is damaged") from error
        if not is_intact:
            raise CheckpointUnusable("it is damaged" if is_current else _OTHER_FORMAT)
        return True

    def _index_blocks(self, reader: StoreFile, expected: object) -> bool:
        """Index blocks until their checksums add up to `expected`. Return False if they never do."""
        reader.check()  # A scan does not use the b-tree's inner keys or the free list, but lookups and saves do.
        total = 0
        rows: Iterator[Any] = reader.read(
            "SELECT checksum, number, name, directory, records FROM block ORDER BY number"
        )
        for checksum, *columns in rows:
            if total == expected:
                break
            block = _BLOCK_ROW.decode(columns)
            if checksum != block.checksum():
                raise ValueError(f"block {block.number} has a wrong checksum")
            self._index.add(block.header(checksum))
            total += checksum
        return total == expected

    def _take_kept_index(self, checksum: object) -> bool:
        kept = None if self._kept_indexes is None else self._kept_indexes.pop(self.path, None)
        if kept is None or kept.checksum() != checksum:
            return False
        self._index = kept
        return True

    def _open_writer(self) -> StoreFile:
        if self._writer is None:
            self._writer = StoreFile(self.path, "FULL", vfs=self._vfs, layout=_LAYOUT, is_rebuildable=True)
            self._writer.db.execute("PRAGMA secure_delete=OFF")  # Some builds of SQLite would zero each freed page.
            self._writer.keep_wal_short()
        return self._writer

    def _open_reader(self) -> StoreFile:
        if self._reader is None:
            self._reader = StoreFile(
                self.path, "FULL", vfs=self._vfs, read_only=True, passive=self._passive, layout=_LAYOUT
            )
        return self._reader

    def keys(self, table: str) -> Collection[bytes]:
        return self._index.values.get(table, ())

    def read(self, table: str, key: bytes) -> bytes:
        """Return a saved value. If it cannot be read, delete the file and raise :class:`CheckpointUnusable`."""
        number, offset, size = unpack_location(self._index.values[table][key])
        with self._reading, suppress(StorageError):
            if value := decode_record(key, self._cached_records(number)[offset : offset + size]):
                return value
        raise self._unreadable()

    def _read_records(self, number: int) -> bytes:
        match list(self._open_reader().read("SELECT records FROM block WHERE number = ?", (number,))):
            case [(bytes(records),)]:
                return decompress_records(records)
            case _:
                raise StorageError(f"block {number} is missing")

    def scan(self, table: str) -> Iterator[tuple[bytes, bytes]]:
        """Yield a table's keys and values, or fail like :meth:`read`. Not thread-safe."""
        count = 0
        with suppress(StorageError):
            for _, key, value in self._live_records(self._open_reader(), "name", table):
                if value is not None:
                    count += 1
                    yield key, value
        if count != len(self.keys(table)):
            raise self._unreadable()

    def _live_records(self, file: StoreFile, column: str, value: object) -> Iterator[Change]:
        sql = f"{_SELECT_BLOCK} WHERE {column} = ? AND number <= ?"
        rows: Iterator[Any] = file.read(sql, (value, self._index.last_number))
        for block in map(_BLOCK_ROW.decode, rows):
            if not self._index.is_intact(block):
                raise self._unreadable()
            yield from self._index.live_records(block)

    def _unreadable(self) -> CheckpointUnusable:
        self._delete_files()
        return CheckpointUnusable(
            f"{self.path} became unreadable. It is only a cache, and no data is affected: the next start rebuilds it"
        )

    def save(
        self, changes: Iterator[Change], *, commit_bytes: float = math.inf, compress: bool = False
    ) -> Generator[bool]:
        """Write `changes` atomically, yielding True between short steps. Call :meth:`publish` afterwards.

        Blocks are committed whenever they reach `commit_bytes`, but count only once the last commit has updated the
        manifest. After a `StorageError`, the next save must repeat these changes. With `compress`, it writes a third
        less, but reading one of its values takes several times as long.
        """
        # The blocks that this save replaces are read until it is published, so it is the next one that deletes them.
        self._appended, self._deleted = [], self._index.dead_blocks()
        try:
            writer = self._open_writer()
            blocks = self._build_blocks(writer, changes, compress=compress)
            with writer.transaction():
                yield from self._delete_unused_blocks(writer)
                deletion_bytes = len(self._deleted) * PAGE_BYTES  # Each deletion rewrites a page.
                is_finished = yield from self._append(writer, blocks, commit_bytes - deletion_bytes)
            while not is_finished:
                yield True
                with writer.transaction():
                    is_finished = yield from self._append(writer, blocks, commit_bytes)
            with self._reading:
                self._open_reader()  # Now, so that reading survives a deletion of the file.
        except BaseException:
            self._close_writer()
            raise

    def _delete_unused_blocks(self, writer: StoreFile) -> Iterator[bool]:
        """Reduce the file to the live blocks of the last published save."""
        last_number = self._index.last_number
        if last_number and list(writer.read("SELECT program FROM manifest")) != [(self._program,)]:
            raise StorageError("the file was deleted while in use")
        # A failed save may have been committed after all, and a discarded file may have survived its deletion.
        writer.db.execute("DELETE FROM block WHERE number > ?", (last_number,))
        for number in self._deleted:
            writer.db.execute("DELETE FROM block WHERE number = ?", (number,))
            yield True
        writer.db.execute(_UPDATE_MANIFEST, (self._program if last_number else "", self._index.live_checksum()))

    def _build_blocks(self, writer: StoreFile, changes: Iterator[Change], *, compress: bool) -> Iterator[Block | None]:
        """Yield the new blocks, and None after each short step."""
        builder, records = (
            BlockBuilder(self._index.last_number, compress=compress),
            self._with_compaction(writer, changes),
        )
        for step in batched(records, _CHANGES_PER_STEP):
            yield from builder.add(step)
            yield None
        yield from builder.finish()

    def _with_compaction(self, writer: StoreFile, changes: Iterator[Change]) -> Iterator[Change]:
        """Yield `changes`, and then the records of sparse blocks that are still live."""
        changed: dict[tuple[str, bytes], int] = {}
        for table, key, value in changes:
            changed[table, key] = len(value or b"")
            yield table, key, value
        for number in self._index.blocks_to_compact(sum(changed.values())):
            yield from [live for live in self._live_records(writer, "number", number) if live[:2] not in changed]

    def _append(self, writer: StoreFile, blocks: Iterator[Block | None], size: float) -> Generator[bool, None, bool]:
        """Insert blocks until they reach `size` bytes. After the last one, update the manifest and return True."""
        for block in blocks:
            if block is None:
                yield True
                continue
            header = block.header(block.checksum())
            sql = "INSERT INTO block (checksum, number, name, directory, records) VALUES (?, ?, ?, ?, ?)"
            writer.db.execute(sql, (header.checksum, *_BLOCK_ROW.encode(block)))
            self._appended.append(header)
            if (size := size - len(block.directory) - len(block.records)) <= 0:
                return False
        checksum = self._index.live_checksum() + sum(header.checksum for header in self._appended)
        writer.db.execute(_UPDATE_MANIFEST, (self._program, checksum))
        return True

    def publish(self) -> None:
        """Make the changes of a completed save visible to :meth:`keys` and :meth:`read`."""
        for _ in self.publish_in_steps():
            pass

    def publish_in_steps(self) -> Iterator[bool]:
        """Like :meth:`publish`, but yield after each block. Meanwhile a changed key has its old or its new value."""
        self._index.remove(self._deleted)
        appended, self._appended, self._deleted = self._appended, [], []
        for header in appended:
            self._index.add(header)
            yield True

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
        self._index = BlockIndex()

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
        kept_indexes, self._kept_indexes = self._kept_indexes, None  # Only one opening may take the index.
        if kept_indexes is not None:
            kept_indexes[self.path] = self._index
        self._cached_records.cache_clear()
        reader, self._reader = self._reader, None
        if reader is not None:
            with suppress(StorageError):
                reader.close()
        self._close_writer()
