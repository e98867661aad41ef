"""The outbox of sales, which is derived from the local ledger's entries only if a backend asks for sales.

A cursor per branch records which entries have been scanned, so earlier sales are found when the option is first used,
and each later step costs only the new entries. A sale is marked stale, and then revised, when an entry arrives that
changes its context (`gateway.backends.sale_context`).

A sale that was signed more than once has one row. As in the reports, the entry that the register wrote first counts.
"""

from collections import deque
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

import apsw

from gateway.backends.cursors import DAMAGE_REMEDY, Outbox
from gateway.backends.sale_context import CONTEXT_TABLES, SaleContextIndex, log_order
from gateway.backends.sale_event import SaleContext, SaleEvent, build_sale_event, sale_id, sale_revision
from gateway.settlement.accounting.logs import BranchHead, LedgerLog, LedgerLogs, concerns_sales
from gateway.settlement.accounting.rows import LedgerRows, require_unchanged
from gateway.settlement.storage.database import select, transaction
from mesh.core.entry import Entry, decode_entry
from mesh.core.kinds import Kind
from mesh.payments.entries.definition import InvalidEntry
from mesh.payments.entries.sale import SALE, SaleBody, decode_sale

PAGE_ROWS_MAX: Final = 4000
"""The lines, discounts and payments after which a page ends, so that a request stays below about 1 MB."""
_TABLES: Final = """
CREATE TABLE IF NOT EXISTS sale (
    change INTEGER PRIMARY KEY, name BLOB NOT NULL UNIQUE, revision INTEGER NOT NULL, log INTEGER NOT NULL,
    seq INTEGER NOT NULL, id BLOB NOT NULL, cashier INTEGER NOT NULL, context BLOB NOT NULL
);
CREATE INDEX IF NOT EXISTS sale_of_cashier ON sale (cashier);
CREATE TABLE IF NOT EXISTS sale_scan (
    log INTEGER NOT NULL, branch INTEGER NOT NULL, next_seq INTEGER NOT NULL, PRIMARY KEY (log, branch)
) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS sale_repeated (
    name BLOB NOT NULL, log INTEGER NOT NULL, seq INTEGER NOT NULL, id BLOB NOT NULL, PRIMARY KEY (name, id)
) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS sale_waiting (
    subject BLOB NOT NULL, name BLOB NOT NULL, PRIMARY KEY (subject, name)
) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS sale_stale (name BLOB PRIMARY KEY) WITHOUT ROWID;
"""
_WRITE: Final = """
INSERT INTO sale VALUES (?, ?, ?, ?, ?, ?, ?, ?) ON CONFLICT (name) DO UPDATE SET
    change = excluded.change, revision = excluded.revision, log = excluded.log, seq = excluded.seq, id = excluded.id,
    cashier = excluded.cashier, context = excluded.context
WHERE excluded.revision > sale.revision
"""
_QUEUED: Final = """
SELECT change, name, revision, context, id, data FROM sale JOIN entry USING (log, seq, id)
WHERE change > ? ORDER BY change LIMIT ?
"""
_COPIES: Final = """
SELECT data FROM (
    SELECT log, seq, id FROM sale WHERE name = ?1 UNION SELECT log, seq, id FROM sale_repeated WHERE name = ?1
) CROSS JOIN entry USING (log, seq, id)
"""
_MARK_STALE: Final = "INSERT OR IGNORE INTO sale_stale "


@dataclass(frozen=True, slots=True)
class SaleChange:
    """A sale's current event, with its change number."""

    number: int
    id: bytes
    event: SaleEvent


class SaleOutbox(Outbox[SaleChange]):
    """The outbox of sales. It lags behind the ledger until :meth:`update` returns False."""

    def __init__(self, db: apsw.Connection, rows: LedgerRows, logs: LedgerLogs, venue_id: bytes) -> None:
        super().__init__(db, "sale", _TABLES + CONTEXT_TABLES)
        self._rows = rows
        self._logs = logs
        self._venue_id = venue_id
        self._index = SaleContextIndex(db, rows, logs)
        self._next_seq = {(log, branch): seq for log, branch, seq in select(db, "SELECT * FROM sale_scan")}
        self._to_scan: deque[tuple[LedgerLog, BranchHead]] = deque()

    def changes_after(self, change: int, limit: int) -> list[SaleChange]:
        changes, rows = [], 0
        for number, name, revision, encoded, entry_id, data in select(self._db, _QUEUED, (change, limit)):
            require_unchanged(data, entry_id, DAMAGE_REMEDY)
            entry, context = decode_entry(data), SaleContext.decode(encoded)
            # A price list that arrived after this revision must not change its content.
            names = self._index.product_names(decode_sale(entry.body).order.catalogue) if context.has_catalogue else {}
            event = build_sale_event(entry, self._logs.by_id[entry.log_id], revision, context, names, self._venue_id)
            changes.append(SaleChange(number, name, event))
            rows += len(event.lines) + len(event.discounts) + len(event.payments)
            if rows >= PAGE_ROWS_MAX:
                break
        return changes

    def count_undelivered(self, address: str) -> int:
        """Count the sales that a backend lacks. Any entry that has not been scanned may be one."""
        unscanned = sum(self._count_unscanned(*branch) for branch in self._unscanned_branches())
        ((stale,),) = select(self._db, "SELECT count(*) FROM sale_stale")
        return super().count_undelivered(address) + unscanned + int(stale) + self._index.has_outdated_names

    def first_queued(self, address: str) -> list[tuple[int, int]]:
        """Include the entries that have not been scanned, and the sales that await a revision."""
        branches = ((log.number, head.branch) for log, head in self._unscanned_branches())
        unscanned = [(number, self._next_seq.get((number, branch), 0)) for number, branch in branches]
        stale = select(self._db, "SELECT log, min(seq) FROM sale_stale CROSS JOIN sale USING (name) GROUP BY log")
        return [*super().first_queued(address), *unscanned, *stale]

    def update(self, limit: int) -> bool:
        """Scan up to `limit` entries or revise as many sales, in one transaction. Return False if there was no work."""
        if not self._to_scan:
            # Lists and earlier logs come first, so that a sale rarely needs a second revision.
            self._to_scan += sorted(self._unscanned_branches(), key=lambda item: (item[0].lane, log_order(item[0])))
        stale = select(self._db, "SELECT name FROM sale_stale LIMIT ?", (limit,))
        if not (stale or self._to_scan or self._index.has_outdated_names):
            return False
        with transaction(self._db):
            if self._index.has_outdated_names:
                renamed = [(cashier,) for cashier in self._index.update_cashier_names()]
                self._db.executemany(_MARK_STALE + "SELECT name FROM sale WHERE cashier = ?", renamed)
            elif stale:
                self._db.executemany("DELETE FROM sale_stale WHERE name = ?", stale)
                for (name,) in stale:
                    self._revise(name)
            else:
                self._scan(*self._to_scan[0], limit)
        return True

    def _unscanned_branches(self) -> list[tuple[LedgerLog, BranchHead]]:
        logs = (log for log in self._logs.by_id.values() if concerns_sales(log.genesis))
        return [(log, head) for log in logs for head in log.heads if self._count_unscanned(log, head)]

    def _count_unscanned(self, log: LedgerLog, head: BranchHead) -> int:
        return int(head.position.seq + 1 - self._next_seq.get((log.number, head.branch), 0))

    def _scan(self, log: LedgerLog, head: BranchHead, limit: int) -> None:
        """Scan the next entries of a branch. In a forked log this also visits other branches, which is harmless."""
        first = self._next_seq.get((log.number, head.branch), 0)
        end = min(first + limit, head.position.seq + 1)
        for entry_id, data in self._rows.entries(log.number, first, end - 1):
            require_unchanged(data, entry_id, DAMAGE_REMEDY)
            entry = decode_entry(data)
            if entry.kind == Kind.SALE:
                with suppress(InvalidEntry):
                    self._add(log, entry, SALE.read_valid(entry.body, log.genesis, self._logs.root))
            elif (subject := self._index.add(log, entry)) is not None:
                self._db.execute(_MARK_STALE + "SELECT name FROM sale_waiting WHERE subject = ?", (subject,))
                if self._db.changes():
                    self._db.execute("DELETE FROM sale_waiting WHERE subject = ?", (subject,))
        self._db.execute("INSERT OR REPLACE INTO sale_scan VALUES (?, ?, ?)", (log.number, head.branch, end))
        self._next_seq[log.number, head.branch] = end
        if not self._count_unscanned(log, head):
            self._to_scan.popleft()

    def _add(self, log: LedgerLog, entry: Entry, sale: SaleBody) -> None:
        name = sale_id(log.certificate.serial, sale.nonce)
        stored = select(self._db, "SELECT log, seq, id FROM sale WHERE name = ?", (name,))
        if not stored:
            self._write(name, entry, sale, repeats=0)
        elif (position := (log.number, entry.seq, entry.id)) not in stored:
            copies = [(name, *copy) for copy in (position, *stored)]
            self._db.executemany("INSERT OR IGNORE INTO sale_repeated VALUES (?, ?, ?, ?)", copies)
            self._revise(name)

    def _revise(self, name: bytes) -> None:
        copies = [decode_entry(data) for (data,) in select(self._db, _COPIES, (name,))]
        first = min(copies, key=lambda entry: (log_order(self._logs.by_id[entry.log_id]), entry.seq, entry.id))
        self._write(name, first, decode_sale(first.body), repeats=len(copies) - 1)

    def _write(self, name: bytes, entry: Entry, sale: SaleBody, repeats: int) -> None:
        log = self._logs.by_id[entry.log_id]
        context, evidence, subjects = self._index.look_up(log, entry, sale, repeats)
        revision = sale_revision(evidence, entry.id, context)
        self.newest += 1
        position = (log.number, entry.seq, entry.id)
        self._db.execute(_WRITE, (self.newest, name, revision, *position, context.cashier, context.encode()))
        for subject in subjects:
            self._db.execute("INSERT OR IGNORE INTO sale_waiting VALUES (?, ?)", (subject, name))
