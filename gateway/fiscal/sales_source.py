"""Incremental reader of sales and price lists from the settlement service's ledger.

The database is opened read-only for a few milliseconds at a time, so the service is never blocked. A cursor per log
skips the entries that have already been processed.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import apsw

from gateway.fiscal.ordering import MoneyLog, ReceiptCopy, decode_document, order_sales
from gateway.fiscal.outbox import ProcessedSale
from gateway.settlement.database import DATABASE_FILE, open_read_only, select
from mesh.core.certificate import VenueRoot
from mesh.core.chain import Genesis, parse_genesis
from mesh.core.entry import Entry, decode_entry
from mesh.core.kinds import SELLING, Kind, Lane, Role
from mesh.entries.catalogue import Catalogue, decode_catalogue
from mesh.entries.sale import SaleBody, decode_sale
from mesh.errors import PeerError
from mesh.views.register.open_product import open_product

_LOGS: Final = "SELECT number, log_id, genesis, entries, changed FROM log WHERE changed > ? ORDER BY changed"
_ENTRIES: Final = "SELECT seq, data FROM entry WHERE log = ? AND seq > ? ORDER BY seq, id"
_NEWEST: Final = "SELECT data FROM entry WHERE log = ? ORDER BY seq DESC LIMIT 1"


@dataclass(frozen=True, slots=True)
class LedgerSale:
    """A sale or a copy of its receipt, with the serial number of the certificate that signed it."""

    serial: int
    entry: Entry
    body: SaleBody | ReceiptCopy

    def processed(self, system: str, record: str, now_ms: int, rejection: str = "") -> ProcessedSale:
        position = (self.entry.log_id, self.entry.seq, self.body.number)
        copy = self.body.copy if isinstance(self.body, ReceiptCopy) else 0
        return ProcessedSale(self.body.nonce, self.serial, *position, system, record, now_ms, rejection, copy)


@dataclass(frozen=True, slots=True)
class PendingSales:
    """A register's unsubmitted sales in order, and the ids of incomplete logs that block further ones."""

    sales: tuple[LedgerSale, ...]
    missing: frozenset[bytes]


@dataclass(slots=True)
class _LogCursor:
    number: int
    genesis: Genesis
    entries: int = 0
    done_seq: int = 0
    """All sales up to this sequence number are processed."""
    done_receipt: int = 0
    """The highest receipt number up to `done_seq`."""


@dataclass(slots=True)
class RegisterLogs:
    """The money logs of all devices enrolled under one register name."""

    name: str
    logs: dict[bytes, _LogCursor] = field(default_factory=dict)
    has_new_entries: bool = True
    """True if entries have arrived since the last call to :meth:`LedgerSalesSource.waiting`."""
    newest_ms: int = 0
    """Time of the newest entry, by the register's clock."""
    received_ms: int = 0
    """Arrival time of that entry, by the local clock."""


class LedgerSalesSource:
    """Reads sales from a ledger database. Not thread-safe, and methods may block on disk I/O."""

    def __init__(
        self, directory: Path, root: VenueRoot, now_ms: Callable[[], int], processed: Iterable[ProcessedSale] = ()
    ) -> None:
        self._path, self._root, self._now_ms = directory / DATABASE_FILE, root, now_ms
        self._changed = 0
        self._skipped: defaultdict[bytes, dict[int, int]] = defaultdict(dict)
        """Receipt numbers of `processed` by log id and seq. A log's first reading need not decode these entries."""
        for sale in processed:
            self._skipped[sale.log_id][sale.seq] = sale.receipt
        self.registers: dict[str, RegisterLogs] = {}
        """Devices with a selling role and a money log, by name."""
        self.abandoned_logs: frozenset[bytes] = frozenset()
        """Ids of incomplete logs that `tapmesh fiscal reset` stopped waiting for."""
        self._price_lists: list[tuple[int, Catalogue]] = []
        self._manager_seqs: dict[int, int] = {}

    def refresh(self) -> set[str]:
        """Scan for changed logs. Return the names of the registers with new entries."""
        if not self._path.exists():
            return set()
        updated = set[str]()
        with closing(self._open()) as db:
            for number, log_id, genesis, entries, changed in select(db, _LOGS, (self._changed,)):
                self._changed = changed
                parsed = parse_genesis(genesis, self._root)
                if parsed.lane is Lane.MONEY and parsed.certificate.roles & SELLING:
                    register = self.registers.setdefault(parsed.certificate.name, RegisterLogs(parsed.certificate.name))
                    log = register.logs.setdefault(log_id, _LogCursor(number, parsed))
                    if log.entries != entries:
                        log.entries, register.has_new_entries = entries, True
                        register.newest_ms = decode_entry(select(db, _NEWEST, (number,))[0][0]).time_ms
                        register.received_ms = self._now_ms()
                        updated.add(register.name)
                elif parsed.lane is Lane.CONTROL and Role.MANAGER in parsed.certificate.roles:
                    self._read_price_lists(db, number)
        return updated

    def has_new_entries(self, register: str) -> bool:
        return register in self.registers and self.registers[register].has_new_entries

    def register_ms(self, register: str) -> int:
        """Estimate the register's current clock from its newest entry."""
        logs = self.registers.get(register)
        return 0 if logs is None else logs.newest_ms + max(0, self._now_ms() - logs.received_ms)

    def waiting(self, name: str, sent: Mapping[bytes, ProcessedSale]) -> PendingSales:
        """Return the register's sales whose nonces are not in `sent`, up to the first possible gap."""
        if name not in self.registers:
            return PendingSales((), frozenset())
        register = self.registers[name]
        register.has_new_entries = False
        by_device: defaultdict[int, list[MoneyLog]] = defaultdict(list)
        with closing(self._open()) as db:
            for log_id, log in sorted(register.logs.items(), key=lambda item: _age(item[1])):
                ((stored,),) = select(db, "SELECT entries FROM log WHERE number = ?", (log.number,))
                rows = select(db, _ENTRIES, (log.number, log.done_seq))
                if log.done_seq and stored != 1 + log.done_seq + len(rows):  # A fork has appeared.
                    log.done_seq = log.done_receipt = 0
                    rows = select(db, _ENTRIES, (log.number, 0))
                log.entries = stored
                _advance_cursor(log, rows, self._skipped.pop(log_id, {}), sent)
                entries = [decode_entry(data) for seq, data in rows if seq > log.done_seq]
                by_device[log.genesis.certificate.serial].append(MoneyLog(log.genesis, entries, log.done_seq))
        sales, missing = list[LedgerSale](), set[bytes]()
        # Order each certificate separately, because a re-enrolled device restarts at receipt 1.
        for serial, logs in by_device.items():
            last_receipt = max(register.logs[log.log_id].done_receipt for log in logs)
            ordered = order_sales(logs, self.abandoned_logs, last_receipt)
            sales += (LedgerSale(serial, *pair) for pair in ordered.sales if pair[1].nonce not in sent)
            missing |= ordered.missing
        return PendingSales(tuple(sales), frozenset(missing))

    def sale(self, sent: ProcessedSale) -> SaleBody | None:
        """Load the signed body of a processed sale."""
        logs = (register.logs.get(sent.log_id) for register in self.registers.values())
        log = next((candidate for candidate in logs if candidate is not None), None)
        if log is None:
            return None
        with closing(self._open()) as db:
            query = "SELECT data FROM entry WHERE log = ? AND seq = ? ORDER BY id"
            entries = [decode_entry(data) for (data,) in select(db, query, (log.number, sent.seq))]
        bodies = (decode_sale(entry.body) for entry in entries if entry.kind == Kind.SALE)
        return next((body for body in bodies if body.nonce == sent.nonce), None)

    def prices(self, entry: Entry, sale: SaleBody) -> Catalogue | None:
        """Return the sale's price list.

        For a manually entered amount, use the latest earlier list with `OPEN_PRODUCT`, or else the first later one.
        """
        digest = sale.order.catalogue
        if digest:
            return next((prices for _, prices in self._price_lists if prices.digest == digest), None)
        before = [prices for at_ms, prices in reversed(self._price_lists) if at_ms <= entry.time_ms]
        later = [prices for at_ms, prices in self._price_lists if at_ms > entry.time_ms]
        return next((prices for prices in (*before, *later) if open_product(prices)), None)

    def _read_price_lists(self, db: apsw.Connection, number: int) -> None:
        for _, data in select(db, _ENTRIES, (number, self._manager_seqs.get(number, 0))):
            entry = decode_entry(data)
            self._manager_seqs[number] = entry.seq
            if entry.kind == Kind.CATALOGUE:
                with suppress(PeerError):
                    self._price_lists.append((entry.time_ms, decode_catalogue(entry.body)))
        self._price_lists.sort(key=lambda item: item[0])

    def _open(self) -> apsw.Connection:
        return open_read_only(self._path, self._root.venue_id)


def _age(log: _LogCursor) -> tuple[int, int, int]:
    """Return a sort key that puts a replaced register before its replacement. Serial numbers are random."""
    certificate = log.genesis.certificate
    return certificate.receipt_series, log.genesis.time_ms, certificate.serial


def _advance_cursor(
    log: _LogCursor, rows: Sequence[tuple[int, bytes]], skipped: Mapping[int, int], sent: Container[bytes]
) -> None:
    """Advance to just before the first unprocessed sale or gap. A forked log is always reread in full."""
    if len({seq for seq, _ in rows}) < len(rows):
        return
    for seq, data in rows:
        document = None if seq in skipped else decode_document(decode_entry(data))
        if seq != log.done_seq + 1 or (document is not None and document.nonce not in sent):
            return
        log.done_receipt = max(log.done_receipt, skipped.get(seq, 0) if document is None else document.number)
        log.done_seq = seq
