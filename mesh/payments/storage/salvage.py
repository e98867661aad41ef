"""Reads the entries of a device's store or of a ledger file, without changing or trusting the file.

Only the entries and their positions are read, which all versions store alike. Damaged pages are skipped. The caller
must verify the entries.
"""

from __future__ import annotations

from array import array
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from itertools import chain, islice
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote

import apsw

from mesh.core.certificate import ForeignVenue, VenueRoot
from mesh.core.chain import Genesis, parse_genesis, split_batch
from mesh.core.entry import verify_signature
from mesh.errors import PeerError
from mesh.limits import ENROLMENT_BYTES_MAX
from mesh.shell.storage.store_file import APPLICATION_ID, BUSY_TIMEOUT_MS, passive_parameters

LEDGER_FILE: Final = "settlement.db"
_LEDGER_APPLICATION_ID: Final = 0x74617073
_SQLITE_MAGIC: Final = b"SQLite format 3\0"
_SKIPPED_KEYS_MAX: Final = 1 << 24
_KEY_MAX: Final = 1 << 62

_GENESES: Final = "SELECT number, genesis FROM log WHERE number >= ? ORDER BY number"
_STORE_ROWS: Final = "SELECT number, log, last_seq - first_seq + 1 FROM run WHERE number >= ? ORDER BY number"
_STORE_ROW: Final = "SELECT first_seq, last_seq - first_seq + 1, entries FROM run WHERE number = ?"
_STORE_ROW_COUNT: Final = "SELECT count(log) FROM run INDEXED BY run_place"
_LEDGER_HEIGHTS: Final = "SELECT log, max(seq) + 1 FROM head WHERE log >= ? GROUP BY log ORDER BY log"
_LEDGER_ENTRIES: Final = "SELECT seq, data FROM entry WHERE seq >= ? AND log = ? ORDER BY seq"
_READ_ERRORS: Final = (apsw.Error, UnicodeError)
_INCOMPLETE: Final = "is damaged: some of its entries cannot be found"
"""Damage can also hide rows without any error from SQLite."""


@dataclass(frozen=True, slots=True)
class SourceLog:
    """A log with a verified genesis. `entries` yields (seq, entry) pairs, about `length` of them."""

    genesis: Genesis
    length: int
    entries: Iterator[tuple[int, bytes]]


def is_database(path: Path) -> bool:
    with suppress(OSError):
        if path.is_file():
            with path.open("rb") as file:
                return file.read(len(_SQLITE_MAGIC)) == _SQLITE_MAGIC
    return False


class SourceFile:
    """One file, which may be in use. Anything unreadable is passed to `on_problem`."""

    def __init__(self, path: Path, on_problem: Callable[[str], None]) -> None:
        self._path = path
        self._report: Callable[[str], None] = lambda problem: on_problem(f"{path} {problem}")
        self._db: apsw.Connection | None = None

    def logs(self, root: VenueRoot) -> Iterator[SourceLog]:
        """Open the file and yield its logs, which can be read until :meth:`close`."""
        try:
            lengths, read = self._open()
            geneses = dict(self._scan(_GENESES, (int, bytes)))
        except (*_READ_ERRORS, OSError, PeerError) as error:
            self._report(f"cannot be read: {error}")
            return
        for number in sorted(geneses.keys() | lengths.keys()):
            copies = chain([geneses.get(number, b"")], (entry for _, entry in islice(read(number), 1)))
            if (genesis := self._verify_genesis(copies, root)) is not None:
                yield SourceLog(genesis, lengths[number], read(number))

    def close(self) -> None:
        if self._db is not None:
            self._db.close()

    def _open(self) -> tuple[Counter[int], Callable[[int], Iterator[tuple[int, bytes]]]]:
        """Return the length of each log by its number in the file, and a function that reads one."""
        if not self._path.stat().st_size:  # SQLite would delete its WAL.
            raise PeerError("it is empty")
        parameters = passive_parameters(self._path)
        uri = f"file:{quote(bytes(self._path))}?mode=ro{parameters or '&vfs=unix-none'}"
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
        if application == _LEDGER_APPLICATION_ID:
            lengths = Counter(dict(self._scan(_LEDGER_HEIGHTS, (int, int))))
            return lengths, lambda log: self._read_ledger_log(log, lengths[log])
        if application != APPLICATION_ID:
            raise PeerError("it is neither a device's store nor a ledger, or was copied without its -wal file")
        lengths, rows = Counter(), defaultdict[int, "array[int]"](lambda: array("q"))
        for row, log, count in self._scan(_STORE_ROWS, (int, int, int)):  # The file's own index may be damaged.
            rows[log].append(row)
            lengths[log] += count
        with suppress(*_READ_ERRORS):
            if self._db.execute(_STORE_ROW_COUNT).get > sum(map(len, rows.values())):
                self._report(_INCOMPLETE)
        return lengths, lambda log: chain.from_iterable(map(self._read_row, rows[log]))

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

    def _read_row(self, row: int) -> Iterator[tuple[int, bytes]]:
        assert self._db is not None
        with suppress(*_READ_ERRORS, PeerError):
            for first_seq, count, blob in self._db.execute(_STORE_ROW, (row,)).fetchall():
                if isinstance(first_seq, int) and isinstance(count, int) and isinstance(blob, bytes):
                    return enumerate(split_batch(count, blob), first_seq)
        self._report("has damaged rows")
        return iter(())

    def _scan(self, sql: str, types: tuple[type, ...], *values: int) -> Iterator[Any]:
        """Yield a query's well-formed rows. Its first parameter is a lower bound for its first column, the key."""
        assert self._db is not None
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
