"""Incremental reader of sales and price lists from the settlement service's ledger.

Each call reads a short snapshot, so the service is never blocked. A cursor per log
skips the entries that have already been processed.
"""

from collections import defaultdict
from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

from gateway.fiscal.ordering import MoneyLog, ReceiptCopy, decode_document, order_sales
from gateway.fiscal.outbox import ProcessedSale
from gateway.settlement.accounting.rows import LedgerRows, LedgerUnavailable, LogRow, require_unchanged
from gateway.settlement.opening import locate_ledger
from mesh.core.certificate import VenueRoot
from mesh.core.chain import Genesis, parse_genesis
from mesh.core.entry import Entry, decode_entry
from mesh.core.kinds import SELLING, Kind, Lane, Role
from mesh.errors import PeerError
from mesh.limits import ENTRY_SEQ_MAX
from mesh.payments.entries.catalogue import Catalogue, decode_catalogue
from mesh.payments.entries.sale import SaleBody, decode_sale
from mesh.payments.views.register.open_product import open_product


@dataclass(frozen=True, slots=True)
class LedgerSale:
    """A sale or a copy of its receipt, with the serial number of the certificate that signed it."""

    serial: int
    entry: Entry
    body: SaleBody | ReceiptCopy

    def processed(self, system: str, record: str, now_ms: int, rejection: str = "") -> ProcessedSale:
        copy = self.body.copy if isinstance(self.body, ReceiptCopy) else 0
        return ProcessedSale(
            nonce=self.body.nonce,
            serial=self.serial,
            log_id=self.entry.log_id,
            seq=self.entry.seq,
            receipt=self.body.number,
            system=system,
            record=record,
            at_ms=now_ms,
            rejection=rejection,
            copy=copy,
        )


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
    """Reads sales from a ledger.

    :meth:`refresh`, :meth:`waiting` and :meth:`sale` block, and one thread may call them at a time. They raise
    `LedgerUnavailable` if the ledger cannot be read or was replaced; a new source must then take this one's place.
    """

    def __init__(
        self,
        directory: Path,
        root: VenueRoot,
        now_ms: Callable[[], int],
        processed: Iterable[ProcessedSale] = (),
        *,
        allows_read_only: bool = False,
    ) -> None:
        self._connection = locate_ledger(directory, root).connect_fiscal(allows_read_only=allows_read_only)
        self._root, self._now_ms = root, now_ms
        self._epoch = b""
        self._last_change: LogRow | None = None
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
        with self._connection.snapshot() as rows:
            return self._scan(rows)

    def close(self) -> None:
        self._connection.close()

    def has_new_entries(self, register: str) -> bool:
        return register in self.registers and self.registers[register].has_new_entries

    def register_ms(self, register: str) -> int:
        """Estimate the register's current clock from its newest entry."""
        logs = self.registers.get(register)
        return 0 if logs is None else logs.newest_ms + max(0, self._now_ms() - logs.received_ms)

    def waiting(self, name: str, sent: Mapping[bytes, ProcessedSale], *, peek: bool = False) -> PendingSales:
        """Return the register's sales whose nonces are not in `sent`, up to the first possible gap.

        With `peek`, its entries still count as new for :meth:`has_new_entries`.
        """
        if name not in self.registers:
            return PendingSales((), frozenset())
        register = self.registers[name]
        by_device: defaultdict[int, list[MoneyLog]] = defaultdict(list)
        with self._snapshot() as rows:
            register.has_new_entries &= peek
            for log_id, log in sorted(register.logs.items(), key=lambda item: _age(item[1])):
                entries = _read_unprocessed(rows, log, self._skipped.pop(log_id, {}), sent)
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
        with self._snapshot() as rows:
            entries = [decode_entry(data) for data in _read_intact(rows, log.number, sent.seq, sent.seq)]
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

    @contextmanager
    def _snapshot(self) -> Iterator[LedgerRows]:
        """Open a snapshot in which the cursors' log numbers and entry counts are valid."""
        with self._connection.snapshot() as rows:
            self._scan(rows)
            assert rows is not None, "a scan fails if the ledger has disappeared"
            yield rows

    def _scan(self, rows: LedgerRows | None) -> set[str]:
        last = self._last_change
        logs = [] if rows is None else rows.logs_changed_from(0 if last is None else last.changed)
        # A restored ledger may keep its epoch until a gateway notices, but it lacks the last change.
        if last is not None and (
            rows is None or rows.epoch != self._epoch or not any(_follows(log, last) for log in logs)
        ):
            raise LedgerUnavailable("the ledger was restored or replaced")
        if rows is None or not logs:
            return set()
        updated = {name for log in logs if log != last for name in self._note_change(rows, log)}
        self._epoch, self._last_change = rows.epoch, logs[-1]
        return updated

    def _note_change(self, rows: LedgerRows, row: LogRow) -> Iterator[str]:
        """Update the log's cursor or the price lists. Yield the register's name if it has new entries."""
        parsed = parse_genesis(row.genesis, self._root)
        if parsed.lane is Lane.MONEY and parsed.certificate.roles & SELLING:
            register = self.registers.setdefault(parsed.certificate.name, RegisterLogs(parsed.certificate.name))
            log = register.logs.setdefault(row.log_id, _LogCursor(row.number, parsed))
            if log.entries != row.entries:
                # A forked log has more entries than sequence numbers.
                _, newest = (rows.entries(row.number, row.entries - 1) or rows.entries(row.number))[-1]
                register.newest_ms, register.received_ms = decode_entry(newest).time_ms, self._now_ms()
                log.entries, register.has_new_entries = row.entries, True
                yield register.name
        elif parsed.lane is Lane.CONTROL and Role.MANAGER in parsed.certificate.roles:
            self._read_price_lists(rows, row.number)

    def _read_price_lists(self, rows: LedgerRows, number: int) -> None:
        price_lists = list(self._price_lists)  # A copy, because another thread may be in `prices`.
        for data in _read_intact(rows, number, self._manager_seqs.get(number, 0) + 1):
            entry = decode_entry(data)
            self._manager_seqs[number] = entry.seq
            if entry.kind == Kind.CATALOGUE:
                with suppress(PeerError):
                    price_lists.append((entry.time_ms, decode_catalogue(entry.body)))
        self._price_lists = sorted(price_lists, key=lambda item: item[0])


def _read_intact(rows: LedgerRows, log: int, first_seq: int, last_seq: int = ENTRY_SEQ_MAX) -> list[bytes]:
    """A declaration cannot be taken back, so damage pauses the agent."""
    stored = rows.entries(log, first_seq, last_seq)
    for entry_id, data in stored:
        require_unchanged(data, entry_id, "restore a backup of the ledger")
    return [data for _, data in stored]


def _follows(log: LogRow, earlier: LogRow) -> bool:
    return (log.number, log.log_id) == (earlier.number, earlier.log_id) and log.entries >= earlier.entries


def _age(log: _LogCursor) -> tuple[int, int, int]:
    """Return a sort key that puts a replaced register before its replacement. Serial numbers are random."""
    certificate = log.genesis.certificate
    return certificate.receipt_series, log.genesis.time_ms, certificate.serial


def _read_unprocessed(
    rows: LedgerRows, log: _LogCursor, skipped: Mapping[int, int], sent: Container[bytes]
) -> list[Entry]:
    """Advance the cursor to just before the first unprocessed sale, and return the entries after it.

    Stored logs have no gaps. A forked log is always reread in full.
    """
    if log.entries == 1 + log.done_seq:
        return []
    stored = _read_intact(rows, log.number, log.done_seq + 1)
    if not stored or decode_entry(stored[-1]).seq != log.entries - 1:
        log.done_seq = log.done_receipt = 0
        return [decode_entry(data) for data in _read_intact(rows, log.number, 1)]
    first_seq = log.done_seq + 1
    for seq, data in enumerate(stored, first_seq):
        document = None if seq in skipped else decode_document(decode_entry(data))
        if document is not None and document.nonce not in sent:
            break
        log.done_receipt = max(log.done_receipt, skipped.get(seq, 0) if document is None else document.number)
        log.done_seq = seq
    return [decode_entry(data) for data in stored[log.done_seq + 1 - first_seq :]]
