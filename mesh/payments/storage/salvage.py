"""Reads the rows of a device's store, or the entries of a ledger file, without changing or trusting the file.

This is the only reader of damaged files. It skips damaged pages, and finds entries without the file's indexes and
branches, in the columns that all versions store alike. The caller must verify the entries.
"""

from array import array
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import chain, islice
from pathlib import Path
from typing import Any, Final, NamedTuple
from urllib.parse import quote

import apsw
from msgspec import Struct

from mesh.core.certificate import ForeignVenue, VenueRoot
from mesh.core.chain import Genesis, parse_genesis, split_batch
from mesh.core.entry import verify_signature
from mesh.core.row_format import RowFormat
from mesh.errors import PeerError
from mesh.limits import ENROLMENT_BYTES_MAX
from mesh.shell.storage.store import StoredBatch
from mesh.shell.storage.store_file import APPLICATION_ID, BUSY_TIMEOUT_MS, SCHEMA_VERSION, passive_parameters
from mesh.shell.system.wal import UNLOCKED_VFS

LEDGER_FILE: Final = "settlement.db"
_LEDGER_APPLICATION_ID: Final = 0x74617073
_SQLITE_MAGIC: Final = b"SQLite format 3\0"
_SKIPPED_KEYS_MAX: Final = 1 << 24
_KEY_MAX: Final = 1 << 62

_GENESES: Final = "SELECT number, genesis FROM log WHERE number >= ? ORDER BY number"
_LOGS: Final = "SELECT number, log_id, genesis FROM log WHERE number >= ? ORDER BY number"
_BRANCHES: Final = "SELECT log, number, from_seq, prev, attached FROM branch WHERE log >= ? ORDER BY log"
_PLACES: Final = "SELECT number, log, branch, first_seq, last_seq - first_seq + 1 FROM run WHERE number >= ? ORDER BY 1"
_INDEXED_PLACES: Final = "SELECT number, log, branch, first_seq, 0 FROM run INDEXED BY run_place"
_BATCH: Final = "SELECT branch, first_seq, last_seq, entries, tip FROM run WHERE number = ?"
_HEADS: Final = (
    "SELECT (SELECT last_seq FROM run WHERE log = branch.log AND branch = branch.number ORDER BY first_seq DESC) "
    "FROM log JOIN branch ON branch.log = log.number WHERE log_id = ? AND attached"
)
_LEDGER_HEIGHTS: Final = "SELECT log, max(seq) + 1 FROM head WHERE log >= ? GROUP BY log ORDER BY log"
_LEDGER_ENTRIES: Final = "SELECT seq, data FROM entry WHERE seq >= ? AND log = ? ORDER BY seq"
_READ_ERRORS: Final = (apsw.Error, UnicodeError)
_INCOMPLETE: Final = "is damaged: some of its entries cannot be found"
"""Damage can also hide rows without any error from SQLite."""


class SourceLog(Struct, frozen=True):
    """A log with a verified genesis. `entries` yields (seq, entry) pairs, about `length` of them."""

    genesis: Genesis
    length: int
    entries: Iterator[tuple[int, bytes]]


class BatchPlace(NamedTuple):
    """Where a batch belongs. `entries` is 0 if only the index has its row."""

    row: int
    log: int
    branch: int
    first_seq: int
    entries: int


class BranchRow(NamedTuple):
    """See `mesh.replication.frontier.Branch`."""

    log: int
    number: int
    from_seq: int
    prev: bytes
    attached: int


_PLACE_ROW: Final = RowFormat(BatchPlace, ("row", "log", "branch", "first_seq", "entries"))
_BRANCH_ROW: Final = RowFormat(BranchRow, ("log", "number", "from_seq", "prev", "attached"))


def is_database(path: Path) -> bool:
    with suppress(OSError):
        if path.is_file():
            with path.open("rb") as file:
                return file.read(len(_SQLITE_MAGIC)) == _SQLITE_MAGIC
    return False


class SourceFile:
    """One snapshot of a file, which may be in use. Anything unreadable is passed to `on_problem`."""

    def __init__(self, path: Path, on_problem: Callable[[str], None]) -> None:
        self.path = path
        self._report: Callable[[str], None] = lambda problem: on_problem(f"{path} {problem}")
        self.is_store = self._is_ledger = False
        self._parameters = ""
        self._db = apsw.Connection("")  # A file that cannot be opened has no tables.
        try:
            self._open()
        except (*_READ_ERRORS, OSError, PeerError) as error:
            self._report(f"cannot be read: {error}")

    def _open(self) -> None:
        if not self.path.stat().st_size:  # SQLite would delete its WAL.
            raise PeerError("it is empty")
        parameters = self._parameters = passive_parameters(self.path)
        uri = f"file:{quote(bytes(self.path))}?mode=ro{parameters or '&vfs=' + UNLOCKED_VFS}"
        db = self._db = apsw.Connection(uri, flags=apsw.SQLITE_OPEN_URI | apsw.SQLITE_OPEN_READONLY)
        db.config(apsw.SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1)
        db.config(apsw.SQLITE_DBCONFIG_ENABLE_VIEW, 0)  # A view could yield rows forever.
        db.config(apsw.SQLITE_DBCONFIG_WRITABLE_SCHEMA, 1)  # Makes SQLite tolerate a truncated file.
        db.limit(apsw.SQLITE_LIMIT_LENGTH, ENROLMENT_BYTES_MAX)
        db.set_busy_timeout(BUSY_TIMEOUT_MS)
        if not parameters:  # The WAL has no index file, so nobody is using it. This mode builds the index in memory.
            db.pragma("locking_mode", "exclusive")
        db.execute("BEGIN")  # One snapshot, in case the source is running.
        application = db.pragma("application_id")
        self.is_store, self._is_ledger = application == APPLICATION_ID, application == _LEDGER_APPLICATION_ID
        if not (self.is_store or self._is_ledger):
            raise PeerError("it is neither a device's store nor a ledger, or was copied without its -wal file")

    def close(self) -> None:
        self._db.close()

    def end_snapshot(self) -> None:
        """Let a running device empty its WAL. Batches can still be read, because their entries never change."""
        with suppress(apsw.Error):  # SQLite ends it after some errors.
            self._db.execute("COMMIT")

    def was_opened_meanwhile(self) -> bool:
        """Return True if a program has opened the file while it was being read without locks."""
        return "readonly_shm" not in self._parameters and passive_parameters(self.path) != self._parameters

    def logs(self, root: VenueRoot) -> Iterator[SourceLog]:
        """Yield the logs of a store or a ledger, which can be read until :meth:`close`."""
        if not (self.is_store or self._is_ledger):
            return
        lengths = Counter(dict(self._scan(_LEDGER_HEIGHTS, (int, int)) if self._is_ledger else ()))
        rows = defaultdict[int, "array[int]"](lambda: array("q"))
        for place in self.places() if self.is_store else ():
            rows[place.log].append(place.row)
            lengths[place.log] += place.entries

        def read(log: int) -> Iterator[tuple[int, bytes]]:
            if self._is_ledger:
                return self._read_ledger_log(log, lengths[log])
            return chain.from_iterable(map(self.read_entries, rows[log]))

        geneses = dict(self._scan(_GENESES, (int, bytes)))
        for number in sorted(geneses.keys() | lengths.keys()):
            copies = chain([geneses.get(number, b"")], (entry for _, entry in islice(read(number), 1)))
            if (genesis := self._verify_genesis(copies, root)) is not None:
                yield SourceLog(genesis, lengths[number], read(number))

    def check(self) -> None:
        """Report the findings of SQLite's integrity check of a store, and a schema that this program does not know."""
        if (version := self._db.pragma("user_version")) != SCHEMA_VERSION:
            self._report(f"has schema version {version}, but this program requires {SCHEMA_VERSION}")
        self._db.pragma("writable_schema", "reset")  # Otherwise, SQLite skips a malformed table definition.
        self._query("SELECT 1 FROM log LIMIT 0", (int,))
        self._db.config(apsw.SQLITE_DBCONFIG_WRITABLE_SCHEMA, 1)
        for (text,) in self._query("PRAGMA integrity_check(10)", (str,)):
            if text != "ok":
                self._report(f"fails SQLite's integrity check: {text}")

    def log_rows(self) -> dict[int, tuple[bytes, bytes]]:
        """Return the id and the genesis of each log in a store, by its number."""
        return {number: (log_id, genesis) for number, log_id, genesis in self._scan(_LOGS, (int, bytes, bytes))}

    def held_seq(self, log_id: bytes) -> int:
        """Return the last seq up to which a store claims to have a log without a gap, or -1."""
        return max((seq for (seq,) in self._query(_HEADS, (int,), log_id)), default=-1)

    def branches(self) -> Iterator[BranchRow]:
        return map(_BRANCH_ROW.decode, self._scan(_BRANCHES, (int, int, int, bytes, int)))

    def places(self) -> Iterator[BatchPlace]:
        """Yield the place of each batch from the table, and then any that only the index still has."""
        rows = array("q")
        for place in map(_PLACE_ROW.decode, self._scan(_PLACES, (int,) * 5)):
            rows.append(place.row)
            yield place
        with suppress(*_READ_ERRORS):
            if self._db.execute("SELECT count(log) FROM run INDEXED BY run_place").get > len(rows):
                self._report(_INCOMPLETE)
                found = set(rows)
                indexed = self._query(_INDEXED_PLACES, (int,) * 5)
                yield from (_PLACE_ROW.decode(row) for row in indexed if row[0] not in found)

    def read_batch(self, row: int) -> StoredBatch | None:
        for branch, first_seq, last_seq, blob, tip in self._query(_BATCH, (int, int, int, bytes, bytes), row):
            return StoredBatch(branch, first_seq, last_seq, False, blob, tip)
        return None

    def read_entries(self, row: int) -> Iterator[tuple[int, bytes]]:
        with suppress(PeerError):
            if batch := self.read_batch(row):
                return enumerate(split_batch(batch.last_seq - batch.first_seq + 1, batch.blob), batch.first_seq)
        self._report("has damaged rows")
        return iter(())

    def evidence(self) -> list[tuple[bytes, bytes]]:
        return self._query("SELECT digest, body FROM evidence", (bytes, bytes))

    def statements(self) -> list[tuple[bytes, bytes]]:
        """Older files have no table for revocations."""
        exists = self._query("SELECT 1 FROM sqlite_schema WHERE name = 'statement'", (int,))
        return self._query("SELECT digest, body FROM statement", (bytes, bytes)) if exists else []

    def _verify_genesis(self, copies: Iterator[bytes], root: VenueRoot) -> Genesis | None:
        problem = "has logs whose first entry is damaged"
        for entry in copies:
            try:
                genesis = parse_genesis(entry, root)
                verify_signature(entry, genesis.certificate.log_key)
            except ForeignVenue:
                problem = "has logs of another event"
            except PeerError:
                continue
            else:
                return genesis
        self._report(problem)
        return None

    def _read_ledger_log(self, log: int, length: int) -> Iterator[tuple[int, bytes]]:
        next_seq = 0
        for seq, entry in self._scan(_LEDGER_ENTRIES, (int, bytes), log):
            next_seq += seq == next_seq
            yield seq, entry
        if next_seq < length:
            self._report(_INCOMPLETE)

    def _query(self, sql: str, types: tuple[type, ...], *values: int | bytes) -> list[Any]:
        """Return a query's well-formed rows, up to the first damaged page."""
        rows: list[Any] = []
        try:
            rows.extend(self._db.execute(sql, values))
        except _READ_ERRORS as error:
            self._report(f"is damaged: {error}")
        if len(valid := [row for row in rows if tuple(map(type, row)) == types]) < len(rows):
            self._report("has damaged rows")
        return valid

    def _scan(self, sql: str, types: tuple[type, ...], *values: int) -> Iterator[Any]:
        """Yield a query's well-formed rows. Its first parameter is a lower bound for its first column, the key."""
        key = skipped = 0
        while skipped < _SKIPPED_KEYS_MAX:
            try:
                for row in self._db.execute(sql, (key + skipped, *values)):
                    if tuple(map(type, row)) != types or not 0 <= row[0] < _KEY_MAX:
                        self._report("has damaged rows")
                        continue
                    if row[0] > key + skipped:
                        key, skipped = row[0], 0
                    yield row
            except apsw.BusyError:
                self._report("is locked by another program")
            except _READ_ERRORS as error:
                self._report(f"is damaged: {error}")
                skipped += 1 + skipped // 64  # Single steps find the next intact page; larger ones bound the search.
                continue
            return
