"""The ledger's rows in PostgreSQL."""

from __future__ import annotations

import secrets
from collections.abc import Collection, Iterable, Sequence
from contextlib import AbstractContextManager
from typing import Final

from gateway.settlement import rows
from gateway.settlement.authorisation import CheckRow
from gateway.settlement.ledger import AbortRow, Account, PostingLines
from gateway.settlement.postgres.connection import Session
from gateway.settlement.postgres.transactions import WriterSession
from mesh.core.acknowledgement import STORE_EPOCH_BYTES
from mesh.core.codec import encode
from mesh.entries.transaction import Transaction
from mesh.limits import ENTRY_SEQ_MAX
from mesh.views.lists.stock import StockMovement
from mesh.views.wristbands.account import ConflictBranches

_TABLES: Final[dict[type, tuple[str, str, str]]] = {
    rows.LogRow: ("log", "number", "contested_from entries changed"),
    rows.LogSizeRow: ("log_size", "log", "entries size_bytes"),
    rows.HeadRow: ("head", "log, branch", "seq id sum_minor verified"),
    rows.RevocationRow: ("revocation", "sha256(body)", ""),
    rows.ForkedRow: ("forked", "log_id", "from_seq"),
    rows.RefusedForkRow: ("refused_fork", "log", "proof"),
    AbortRow: ("abort", "tap_id, log, seq, id", ""),
    rows.ClaimRow: ("claim", "entry_id", ""),
    CheckRow: ("question", "card, record", "log verdict allowed_minor entries changed"),
    rows.RulesRow: ("rules", "(true)", "number changed"),
    rows.OrderRow: ("shop_order", "id", "place state bar product name quantity still"),
    rows.QuarantineRow: ("set_aside", "log, seq, id, reason", ""),
}
_SUMS: Final = """
INSERT INTO {schema}.sums VALUES (%s, %s, %s, %s, %s, %s) ON CONFLICT (card) DO UPDATE SET
card_liability = excluded.card_liability, venue_sales = excluded.venue_sales, top_up_cash = excluded.top_up_cash,
moved = excluded.moved, seen = excluded.seen
"""
_ADD_TAKEN: Final = """
INSERT INTO {schema}.taken VALUES (%s, %s, %s, %s, %s, %s) ON CONFLICT (bar, product, nonce) DO UPDATE
SET receipt = excluded.receipt, quantity = excluded.quantity, about = excluded.about
WHERE (excluded.receipt, excluded.quantity, excluded.about) < (taken.receipt, taken.quantity, taken.about)
"""
_OWED: Final = """
SELECT card, card_liability AS owed FROM {schema}.sums
UNION ALL SELECT card, sum(amount_minor)::bigint FROM {schema}.line WHERE account = %s GROUP BY card
"""
_POSTED: Final = """
SELECT tap.log, tap.operation, sum(line.amount_minor)::bigint FROM {schema}.line
JOIN {schema}.tap ON tap.card = line.card AND tap.entry_id = line.posting
WHERE line.account = %s GROUP BY tap.log, tap.operation
UNION ALL
SELECT log, operation, sum(amount_minor)::bigint FROM {schema}.tap JOIN {schema}.sums USING (card)
WHERE operation = ANY(%s) AND seen IS NOT NULL GROUP BY log, operation
"""
_UNEXPLAINED: Final = """
SELECT DISTINCT card FROM {schema}.tap AS later WHERE consumed != %s AND operation != %s AND NOT EXISTS (
    SELECT 1 FROM {schema}.tap AS earlier WHERE earlier.card = later.card AND earlier.written = later.consumed
) ORDER BY card LIMIT %s
"""


class PostgresRows:
    """Implements :class:`gateway.settlement.rows.LedgerRows`. Writing needs a `WriterSession`."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self._run = session.execute
        self.epoch: bytes
        ((self.epoch,),) = self._run("SELECT epoch FROM {schema}.store")

    def begin_epoch(self) -> None:
        epoch = secrets.token_bytes(STORE_EPOCH_BYTES)
        with self.transaction():
            self._run("UPDATE {schema}.store SET epoch = %s, relation = tableoid", (epoch,))
        self.epoch = epoch

    def transaction(self) -> AbstractContextManager[None]:
        assert isinstance(self._session, WriterSession), "a snapshot cannot be written"
        return self._session.transaction()

    def held(self, kind: type[rows.CachedRow]) -> list[rows.CachedRow]:
        table, key, _ = _TABLES[kind]
        order = {"shop_order": "place", "rules": "number", "revocation": "body"}.get(table, key)
        return [kind._make(row) for row in self._run(f"SELECT * FROM {{schema}}.{table} ORDER BY {order}", ())]

    def logs_changed_from(self, changed: int) -> list[rows.LogRow]:
        query = "SELECT * FROM {schema}.log WHERE changed >= %s ORDER BY changed"
        return [rows.LogRow._make(row) for row in self._run(query, (changed,))]

    def keep(self, row: rows.WritableRow) -> None:
        table, key, columns = _TABLES[type(row)]
        updates = ", ".join(f"{column} = excluded.{column}" for column in columns.split())
        action = f"UPDATE SET {updates}" if updates else "NOTHING"
        marks = ", ".join(["%s"] * len(row))
        values = [int(value) if isinstance(value, int) else value for value in row]
        self._run(f"INSERT INTO {{schema}}.{table} VALUES ({marks}) ON CONFLICT ({key}) DO {action}", values)

    def _run_many(self, statement: str, values: Iterable[Sequence[object]]) -> None:
        with self._session.cursor() as cursor:
            cursor.executemany(self._session.qualify(statement), values)

    def _column(self, query: str, values: Sequence[object] = ()) -> list[bytes]:
        return [value for (value,) in self._run(query, values)]

    def add_entries(self, log: int, first_seq: int, ids: Sequence[bytes], entries: Sequence[bytes]) -> None:
        new = ((log, seq, *pair) for seq, pair in enumerate(zip(ids, entries, strict=True), first_seq))
        self._session.copy_in("entry", ["int8", "int8", "bytea", "bytea"], new)

    def entries(self, log: int, first_seq: int = 0, last_seq: int = ENTRY_SEQ_MAX) -> list[tuple[bytes, bytes]]:
        query = "SELECT id, data FROM {schema}.entry WHERE log = %s AND seq BETWEEN %s AND %s ORDER BY seq, id"
        return self._run(query, (log, first_seq, last_seq))

    def ids(self, log: int, first_seq: int, last_seq: int) -> set[bytes]:
        query = "SELECT id FROM {schema}.entry WHERE log = %s AND seq BETWEEN %s AND %s"
        return set(self._column(query, (log, first_seq, last_seq)))

    def set_aside(self, log: int) -> list[rows.QuarantineRow]:
        query = "SELECT * FROM {schema}.set_aside WHERE log = %s ORDER BY seq, id, reason"
        return [rows.QuarantineRow._make(row) for row in self._run(query, (log,))]

    def add_taps(self, taps: Iterable[tuple[bytes, Transaction]]) -> None:
        self._session.copy_in("tap", ["bytea"] * 5 + ["int8"] * 4, ((wristband, *tx[:8]) for wristband, tx in taps))

    def taps(self, card: bytes) -> list[Transaction]:
        selected = self._run("SELECT * FROM {schema}.tap WHERE card = %s", (card,))
        return [Transaction._make((*row[1:], b"", b"")) for row in selected]

    def cards_of_log(self, log: int, first_seq: int) -> set[bytes]:
        return set(self._column("SELECT card FROM {schema}.tap WHERE log = %s AND seq >= %s", (log, first_seq)))

    def cards_of_tap(self, log: int, tap_id: bytes) -> set[bytes]:
        return set(self._column("SELECT card FROM {schema}.tap WHERE log = %s AND tap_id = %s", (log, tap_id)))

    def sums(self, cards: Iterable[bytes]) -> Iterable[rows.WristbandSums]:
        selected = self._run("SELECT * FROM {schema}.sums WHERE card = ANY(%s)", (list(cards),))
        return [(wristband, amounts, seen) for wristband, *amounts, seen in selected]

    def write_sums(self, sums: Iterable[rows.WristbandSums]) -> None:
        self._run_many(_SUMS, [(wristband, *amounts, seen) for wristband, amounts, seen in sums])

    def write_books(self, sums: rows.WristbandSums, lines: PostingLines, conflicts: Sequence[ConflictBranches]) -> None:
        wristband = sums[0]
        self.write_sums([sums])
        self._run("DELETE FROM {schema}.line WHERE card = %s", (wristband,))
        new = ((wristband, *key, amount) for key, amount in lines.items())
        self._session.copy_in("line", ["bytea", "bytea", "int8", "int8"], new)
        self._run("DELETE FROM {schema}.conflict WHERE card = %s", (wristband,))
        for conflict in conflicts:
            taps = encode([[tx.log, tx.seq, int(tx.named_operation), tx.amount_minor] for tx in conflict.facts])
            row = (wristband, conflict.consumed, conflict.at_risk_minor, taps)
            self._run("INSERT INTO {schema}.conflict VALUES (%s, %s, %s, %s)", row)

    def forget_books(self, kept_reason: str) -> None:
        for table in ("tap", "abort", "claim", "line", "sums", "conflict", "taken"):
            self._run(f"DELETE FROM {{schema}}.{table}")  # After TRUNCATE, an older snapshot would see no rows.
        self._run("DELETE FROM {schema}.set_aside WHERE reason != %s", (kept_reason,))

    def add_taken(self, taken: Iterable[StockMovement]) -> None:
        self._run_many(_ADD_TAKEN, taken)

    def taken(self, bar: str, product: int) -> list[StockMovement]:
        query = "SELECT * FROM {schema}.taken WHERE bar = %s AND product = %s"
        return [StockMovement._make(row) for row in self._run(query, (bar, product))]

    def count(self) -> tuple[int, int, int]:
        ((entries,),) = self._run("SELECT count(*) FROM {schema}.entry")
        return entries, *self.count_taps()

    def count_taps(self) -> tuple[int, int]:
        (counts,) = self._run("SELECT count(*), count(DISTINCT card) FROM {schema}.tap")
        return counts

    def balances(self) -> dict[Account, int]:
        selected = self._run("SELECT account, sum(amount_minor) FROM {schema}.line GROUP BY account")
        balances = {Account(account): int(amount) for account, amount in selected}
        columns = ", ".join(f"coalesce(sum({account.name.lower()}), 0)" for account in rows.SUMMED_ACCOUNTS)
        (sums,) = self._run(f"SELECT {columns} FROM {{schema}}.sums")
        for account, amount in zip(rows.SUMMED_ACCOUNTS, sums, strict=True):
            balances[account] = balances.get(account, 0) + int(amount)
        return balances

    def debtors(self) -> list[tuple[bytes, int]]:
        query = f"SELECT * FROM ({_OWED}) AS balance WHERE owed > 0 ORDER BY card"
        return self._run(query, (int(Account.CARD_LIABILITY),))

    def creditors(self, limit: int) -> list[tuple[bytes, int]]:
        query = f"SELECT card, -owed FROM ({_OWED}) AS balance WHERE owed < 0 ORDER BY owed, card LIMIT %s"
        return self._run(query, (int(Account.CARD_LIABILITY), limit))

    def irregular_cards(self) -> list[bytes]:
        return self._column("SELECT card FROM {schema}.sums WHERE seen IS NULL ORDER BY card")

    def posted(self, account: Account, operations: Collection[int]) -> list[tuple[int, int, int]]:
        return self._run(_POSTED, (int(account), [int(operation) for operation in operations]))

    def cards_in_conflict(self, limit: int) -> list[bytes]:
        return self._column("SELECT DISTINCT card FROM {schema}.conflict ORDER BY card LIMIT %s", (limit,))

    def unexplained_cards(self, but_for_record: bytes, but_for_operation: int, limit: int) -> list[bytes]:
        return self._column(_UNEXPLAINED, (but_for_record, int(but_for_operation), limit))
