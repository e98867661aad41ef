"""Causal ordering of one register's sales and receipt copies across its logs.

A register opens a new log at each start, whose genesis entry lists the heads of its earlier logs. A topological sort
therefore gives the same order however the logs arrived, and reveals missing entries. A gap blocks all later sales,
because the fiscal API accepts records only in order.

A listed head may belong to a control or telemetry log that never arrives. Receipt numbers are consecutive across
restarts, so an unknown log is ignored if the numbering continues without a gap, or with the skip of a register
that has lost entries.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from graphlib import TopologicalSorter

from mesh.core.chain import Genesis
from mesh.core.entry import LOG_ID_BYTES, Entry, entry_id
from mesh.core.kinds import Kind
from mesh.errors import PeerError
from mesh.payments.entries.receipt_print import decode_print
from mesh.payments.entries.sale import NONCE_BYTES, RECEIPT_SKIP_BLOCK, RECEIPT_SKIP_MIN, SaleBody, decode_sale


@dataclass(frozen=True, slots=True)
class ReceiptCopy:
    """A reprint of receipt `number`, whose sale has the nonce `about`. It is queued like a sale."""

    nonce: bytes
    number: int
    about: bytes
    copy: int
    cashier: int


def decode_document(entry: Entry) -> SaleBody | ReceiptCopy | None:
    """Return the sale or copy that `entry` records, or None if it has nothing to declare."""
    with suppress(PeerError):
        if entry.kind == Kind.SALE:
            return decode_sale(entry.body)
        if entry.kind == Kind.PRINT and (printed := decode_print(entry.body)).copy:
            return ReceiptCopy(entry.id[:NONCE_BYTES], printed.receipt, printed.sale, printed.copy, printed.cashier)
    return None


type _Document = tuple[Entry, SaleBody | ReceiptCopy]


@dataclass(frozen=True, slots=True)
class MoneyLog:
    """The locally stored entries of one money log, in any order."""

    genesis: Genesis
    entries: Sequence[Entry]
    declared_seq: int = 0
    """All sales up to this sequence number were accepted, so `entries` may omit them."""

    @property
    def log_id(self) -> bytes:
        return entry_id(self.genesis.entry)[:LOG_ID_BYTES]


@dataclass(frozen=True, slots=True)
class OrderedSales:
    """The sales that are ready for submission."""

    sales: tuple[_Document, ...]
    missing: frozenset[bytes]
    """Ids of absent or incomplete logs that block further sales."""


def order_sales(logs: Iterable[MoneyLog], abandoned: Collection[bytes] = (), last_receipt: int = 0) -> OrderedSales:
    """Return a register's sales in order, deduplicated, up to the first possible gap.

    Gaps in `abandoned` logs (of a destroyed register, for example) are ignored. `last_receipt` is the number of the
    last accepted sale.

    A register restored from a backup has logs that do not reference each other, so a late log may sort before sales
    that were already submitted. The caller must filter those out by nonce.
    """
    logs_by_id = {log.log_id: log for log in logs}
    contiguous_seq: dict[bytes, int] = {}
    sales: list[_Document] = []
    seen = set[bytes]()
    for log in _sort_logs(logs_by_id):
        missing = {head.log_id for head in log.genesis.known_heads if contiguous_seq.get(head.log_id, -1) < head.seq}
        unknown = {log_id for log_id in missing if log_id not in logs_by_id}
        log_sales, last_seq = _contiguous_sales(log, is_abandoned=log.log_id in abandoned)
        contiguous_seq[log.log_id] = last_seq
        fresh = [(entry, sale) for entry, sale in log_sales if sale.nonce not in seen]
        numbers = [sale.number for _, sale in fresh if isinstance(sale, SaleBody)]
        preceding = numbers[0] - 1 if numbers else max((copy.number for _, copy in fresh), default=last_receipt + 1)
        has_skipped = preceding % RECEIPT_SKIP_BLOCK == 0 and preceding >= RECEIPT_SKIP_MIN
        if preceding <= last_receipt or has_skipped:
            missing -= unknown
        missing -= set(abandoned)
        if missing and fresh:
            return OrderedSales(tuple(sales), frozenset(missing))
        sales += fresh
        last_receipt = max([last_receipt, *numbers])
        seen.update(sale.nonce for _, sale in fresh)
    with_gaps = {log_id for log_id, log in logs_by_id.items() if _last_seq(log) > contiguous_seq[log_id]}
    return OrderedSales(tuple(sales), frozenset(with_gaps.difference(abandoned)))


def _sort_logs(logs_by_id: dict[bytes, MoneyLog]) -> Iterator[MoneyLog]:
    """Sort topologically, breaking ties by the number of predecessors and then by log id."""
    predecessors = {log_id: [head.log_id for head in log.genesis.known_heads] for log_id, log in logs_by_id.items()}
    sorter = TopologicalSorter({log_id: logs_by_id.keys() & set(earlier) for log_id, earlier in predecessors.items()})
    sorter.prepare()
    while sorter.is_active():
        ready = sorted(sorter.get_ready(), key=lambda log_id: (len(predecessors[log_id]), log_id))
        yield from (logs_by_id[log_id] for log_id in ready)
        sorter.done(*ready)


def _last_seq(log: MoneyLog) -> int:
    return max((entry.seq for entry in log.entries), default=log.declared_seq)


def _contiguous_sales(log: MoneyLog, *, is_abandoned: bool) -> tuple[list[_Document], int]:
    """Return the sales before the log's first gap, and the last sequence number before it."""
    by_seq: defaultdict[int, list[Entry]] = defaultdict(list)
    for entry in log.entries:
        if entry.seq > log.declared_seq:
            by_seq[entry.seq].append(entry)
    last_seq = log.declared_seq
    while last_seq + 1 in by_seq:
        last_seq += 1
    if is_abandoned:
        last_seq = max(last_seq, _last_seq(log))
    log_sales: list[_Document] = []
    nonces = set[bytes]()
    for seq in sorted(seq for seq in by_seq if seq <= last_seq):
        # A forked log has several entries per sequence number. Deduplicate their sales by nonce.
        for entry in sorted(by_seq[seq], key=lambda entry: entry.id):
            if (sale := decode_document(entry)) is not None and sale.nonce not in nonces:
                nonces.add(sale.nonce)
                log_sales.append((entry, sale))
    return log_sales, last_seq
