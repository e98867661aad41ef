"""The ledger's rows in PostgreSQL, with few round trips.

Writes are buffered until the commit, a full buffer, or a query that might read them. The `prefetch_` methods read the
rows of many keys at once. What they cache stays valid, because their session is a snapshot or the only writer.
"""

import secrets
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager
from functools import cached_property, partial
from itertools import batched, count, repeat
from typing import Any, Final

from gateway.settlement.accounting import rows
from gateway.settlement.accounting.authorisation import CheckRow
from gateway.settlement.accounting.ledger import AbortRow, Account, PostingLines
from gateway.settlement.postgres import queries
from gateway.settlement.postgres import write_buffer as tables
from gateway.settlement.postgres.connection import Row, Session
from gateway.settlement.postgres.range_cache import RangeCache
from gateway.settlement.postgres.transactions import WriterSession
from gateway.settlement.storage.columns import (
    decode_movement_row,
    decode_row,
    decode_tap_row,
    encode_movement_row,
    encode_row,
    encode_tap_row,
)
from mesh.limits import ENTRY_SEQ_MAX
from mesh.payments.entries.stock import StockKey
from mesh.payments.entries.transaction import Transaction
from mesh.payments.formats.acknowledgement import STORE_EPOCH_BYTES
from mesh.payments.views.lists.stock import StockMovement
from mesh.payments.views.wristbands.account import ConflictBranches
from mesh.payments.views.wristbands.carry import has_reissue

PAGE_KEYS: Final = 500
"""The number of wristbands or products whose rows are prefetched together."""
_TABLES: Final[dict[type, tuple[tables.Table, str]]] = {
    rows.LogRow: (tables.LOG, "number"),
    rows.LogSizeRow: (tables.LOG_SIZE, "log"),
    rows.HeadRow: (tables.HEAD, "log, branch"),
    rows.RevocationRow: (tables.REVOCATION, "body"),
    rows.ForkedRow: (tables.FORKED, "log_id"),
    rows.RefusedForkRow: (tables.REFUSED_FORK, "log"),
    AbortRow: (tables.ABORT, "tap_id, log, seq, id"),
    rows.ClaimRow: (tables.CLAIM, "entry_id"),
    CheckRow: (tables.QUESTION, "card, record"),
    rows.GenerationRow: (tables.RULES, "number"),
    rows.OrderRow: (tables.SHOP_ORDER, "place"),
}
"""The table of each cached row type, and the order in which SQLite returns its rows."""


class PostgresRows:
    """Implements :class:`gateway.settlement.accounting.rows.LedgerRows`. Writing needs a `WriterSession`."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self._buffer = tables.WriteBuffer(session)
        self._entries = RangeCache(partial(self._look_up, queries.ENTRIES))
        self._ids = RangeCache(partial(self._look_up, queries.IDS))
        self._taps: dict[bytes, list[Transaction]] = {}
        self._reissues: set[tuple[int, bytes]] = set()
        self._unread_tap_entries: set[rows.EntryRange] = set()
        """The entries behind `_taps`. Few wristbands need theirs, so all are read when the first is asked for."""
        self._movements: dict[StockKey, list[StockMovement]] = {}
        self.epoch: bytes
        ((self.epoch,),) = self._run("SELECT epoch FROM {schema}.store")

    def begin_epoch(self) -> None:
        epoch = secrets.token_bytes(STORE_EPOCH_BYTES)
        with self.transaction():
            self._run("UPDATE {schema}.store SET epoch = %s, relation = tableoid", epoch)
        self.epoch = epoch

    @contextmanager
    def transaction(self) -> Iterator[None]:
        assert isinstance(self._session, WriterSession), "a snapshot cannot be written"
        with self._session.transaction():
            yield
            self._buffer.flush()

    def held[Held: rows.CachedRow](self, kind: type[Held]) -> list[Held]:
        table, order = _TABLES[kind]
        return [decode_row(kind, row) for row in self._run(f"SELECT * FROM {{schema}}.{table.name} ORDER BY {order}")]

    def logs_changed_from(self, changed: int) -> list[rows.LogRow]:
        query = "SELECT * FROM {schema}.log WHERE changed >= %s ORDER BY changed"
        return [decode_row(rows.LogRow, row) for row in self._run(query, changed)]

    def keep(self, row: rows.WritableRow) -> None:
        if isinstance(row, rows.QuarantineRow):
            self._logs_with_quarantine.add(row.log)
            self._buffer.write(tables.SET_ASIDE, [(row.log, row.seq, row.id, row.reason.encode())])
        else:
            self._buffer.write(_TABLES[type(row)][0], [encode_row(row)])

    def _run(self, statement: str, *values: object) -> list[Row]:
        self._buffer.flush()
        with self._session.reading():
            return self._session.execute(statement, values)

    def _column(self, query: str, *values: object) -> list[Any]:
        return [value for (value,) in self._run(query, *values)]

    def _look_up(self, lookup: queries.Lookup, keys: Collection[Row]) -> list[Row]:
        self._buffer.flush()
        with self._session.reading():
            return lookup.run(self._session, keys)

    # -- Prefetching -----------------------------------------------------------------------------------------------

    def prefetch_entries(self, ranges: Iterable[rows.EntryRange]) -> None:
        self._entries.load(ranges)
        self._unread_tap_entries = self._tap_entries()  # That has replaced the entries of the current page of taps.

    def prefetch_ids(self, ranges: Iterable[rows.EntryRange]) -> None:
        self._ids.load(ranges)

    def prefetch_taps(self, cards: Iterable[bytes]) -> Iterator[bytes]:
        for page in _pages(cards):
            self._taps, self._unread_tap_entries = {}, set()
            self._cache_taps(page)
            yield from page
        self._taps, self._unread_tap_entries, self._reissues = {}, set(), set()

    def _cache_taps(self, cards: Sequence[bytes]) -> None:
        self._taps |= (read := self._read_taps(cards))
        self._unread_tap_entries |= self._tap_entries()
        self._reissues = {(tx.log, tx.tap_id) for taps in read.values() for tx in taps if has_reissue([tx])}

    def _tap_entries(self) -> set[rows.EntryRange]:
        return {(tx.log, tx.seq, tx.seq) for taps in self._taps.values() for tx in taps}

    def prefetch_taken(self, keys: Iterable[StockKey]) -> Iterator[StockKey]:
        for page in _pages(keys):
            self._movements = self._read_movements(page)
            yield from page
        self._movements = {}

    # -- Entries and taps ------------------------------------------------------------------------------------------

    def add_entries(self, log: int, first_seq: int, ids: Sequence[bytes], entries: Sequence[bytes]) -> None:
        self._entries.invalidate(log)
        self._ids.invalidate(log)
        self._buffer.flush_if_full()
        self._buffer.write(tables.ENTRY, zip(repeat(log), count(first_seq), ids, entries, strict=False))

    def entries(self, log: int, first_seq: int = 0, last_seq: int = ENTRY_SEQ_MAX) -> list[tuple[bytes, bytes]]:
        wanted = log, first_seq, last_seq
        if wanted in self._unread_tap_entries and self._entries.get(*wanted) is None:
            self._entries.load(self._unread_tap_entries)
            self._unread_tap_entries = set()
        if (cached := self._entries.get(*wanted)) is not None:
            return [row[2:] for row in cached]
        return self._run(queries.ENTRIES_OF_LOG, log, first_seq, last_seq)

    def ids(self, log: int, first_seq: int, last_seq: int) -> set[bytes]:
        found = self._ids.get(log, first_seq, last_seq)
        if found is None:
            found = self._look_up(queries.IDS, [(log, first_seq, last_seq)])
        return {entry_id for _, _, entry_id in found}

    @cached_property
    def _logs_with_quarantine(self) -> set[int]:
        """Every acknowledgement lists its log's quarantined entries, and nearly all logs have none."""
        return set(self._column("SELECT DISTINCT log FROM {schema}.set_aside"))

    def set_aside(self, log: int) -> list[rows.QuarantineRow]:
        if log not in self._logs_with_quarantine:
            return []
        found = self._run("SELECT seq, id, reason FROM {schema}.set_aside WHERE log = %s ORDER BY seq, id, reason", log)
        return [
            rows.QuarantineRow(log=log, seq=seq, id=entry_id, reason=reason.decode()) for seq, entry_id, reason in found
        ]

    def add_taps(self, taps: Iterable[tuple[bytes, Transaction]]) -> None:
        self._taps, self._reissues = {}, set()
        self._buffer.write(tables.TAP, [encode_tap_row(wristband, tx) for wristband, tx in taps])

    def taps(self, card: bytes) -> list[Transaction]:
        if card not in self._taps and self._reissues:  # A balance depends on the other ends of the page's reissues.
            self._cache_taps(sorted(self.cards_of_taps(self._reissues) - self._taps.keys()))
        return list((self._taps if card in self._taps else self._read_taps([card]))[card])

    def _read_taps(self, wristbands: Sequence[bytes]) -> dict[bytes, list[Transaction]]:
        taps: dict[bytes, list[Transaction]] = {wristband: [] for wristband in wristbands}
        for wristband, *fields in self._look_up(queries.TAPS, [(wristband,) for wristband in taps]):
            taps[wristband].append(decode_tap_row(fields))
        return taps

    def cards_of_log(self, log: int, first_seq: int) -> set[bytes]:
        return set(self._column("SELECT card FROM {schema}.tap WHERE log = %s AND seq >= %s", log, first_seq))

    def cards_of_tap(self, log: int, tap_id: bytes) -> set[bytes]:
        return self.cards_of_taps([(log, tap_id)])

    def cards_with_label(self, label: bytes) -> list[bytes]:
        return self._column("SELECT card FROM {schema}.tap WHERE position(%s::bytea IN tap_id) = 1", label)

    def cards_of_taps(self, taps: Collection[tuple[int, bytes]]) -> set[bytes]:
        return {wristband for (wristband,) in self._look_up(queries.CARDS_OF_TAPS, taps)}

    # -- Postings --------------------------------------------------------------------------------------------------

    def sums(self, cards: Iterable[bytes]) -> Iterable[rows.WristbandSums]:
        if self._buffer.has_upserts(tables.SUMS):  # Otherwise an upload's writes can all wait for its commit.
            self._buffer.flush()
        with self._session.reading():
            found = queries.SUMS.run(self._session, [(wristband,) for wristband in cards])
        return [(wristband, amounts, seen) for wristband, *amounts, seen in found]

    def write_sums(self, sums: Iterable[rows.WristbandSums]) -> None:
        self._buffer.write(tables.SUMS, [(wristband, *amounts, seen) for wristband, amounts, seen in sums])

    def write_books(self, sums: rows.WristbandSums, lines: PostingLines, conflicts: Sequence[ConflictBranches]) -> None:
        wristband = sums[0]
        self.write_sums([sums])
        line_rows = [(wristband, *key, amount) for key, amount in lines.items()]
        self._buffer.replace_postings(wristband, line_rows, rows.conflict_rows(wristband, conflicts))

    def forget_books(self, kept_reason: str) -> None:
        self._taps, self._movements = {}, {}
        for table in ("tap", *rows.DERIVED_TABLES):
            self._run(f"DELETE FROM {{schema}}.{table}")  # After TRUNCATE, an older snapshot would see no rows.
        self._run("DELETE FROM {schema}.set_aside WHERE reason != %s", kept_reason.encode())

    def add_taken(self, taken: Iterable[StockMovement]) -> None:
        self._movements = {}
        self._buffer.add_movements(map(encode_movement_row, taken))

    def taken(self, bar: str, product: int) -> list[StockMovement]:
        key = bar, product
        return list((self._movements if key in self._movements else self._read_movements([key]))[key])

    def _read_movements(self, keys: Sequence[StockKey]) -> dict[StockKey, list[StockMovement]]:
        movements: dict[StockKey, list[StockMovement]] = {key: [] for key in keys}
        for row in self._look_up(queries.TAKEN, movements):
            movements[row[:2]].append(decode_movement_row(row))
        return movements

    # -- Sums and lists --------------------------------------------------------------------------------------------

    def count(self) -> tuple[int, int, int]:
        (entries,) = self._column("SELECT count(*) FROM {schema}.entry")
        return entries, *self.count_taps()

    def count_taps(self) -> tuple[int, int]:
        (counts,) = self._run(queries.COUNT_TAPS)
        return counts

    def balances(self) -> dict[Account, int]:
        return {Account(account): int(amount) for account, amount in self._run(queries.BALANCES)}

    def debtors(self) -> list[tuple[bytes, int]]:
        return self._run(queries.DEBTORS)

    def creditors(self, limit: int) -> list[tuple[bytes, int]]:
        return self._run(queries.CREDITORS, limit)

    def posted_cards(self) -> list[bytes]:
        return self._column("SELECT card FROM {schema}.sums")

    def irregular_cards(self) -> list[bytes]:
        return self._column("SELECT card FROM {schema}.sums WHERE seen IS NULL ORDER BY card")

    def posted(self, account: Account, operations: Collection[int]) -> list[tuple[int, int, int]]:
        return self._run(queries.POSTED, int(account), [int(operation) for operation in operations])

    def cards_in_conflict(self, limit: int) -> list[bytes]:
        return self._column("SELECT DISTINCT card FROM {schema}.conflict ORDER BY card LIMIT %s", limit)

    def unexplained_cards(self, but_for_record: bytes, but_for_operation: int, limit: int) -> list[bytes]:
        return self._column(queries.UNEXPLAINED, but_for_record, int(but_for_operation), limit)


def _pages[Key](keys: Iterable[Key]) -> Iterator[list[Key]]:
    """Return lists, because psycopg sends only those as arrays."""
    return map(list, batched(keys, PAGE_KEYS))
