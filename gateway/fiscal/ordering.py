"""The sales of one register in the order in which they happened, as its signed logs say. Pure.

A register begins a new log at each start, and the first entry of a log names the heads of those before it. So the order
comes out the same whatever arrived first, and shows what has not arrived. What is missing holds back all that stands
behind it: the API takes records in their order only.

A head may be that of another lane's log, which need not come here. Receipts are numbered without a gap, across
restarts too: where the numbers go on, no sale is missing.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from graphlib import TopologicalSorter

from mesh.core.chain import Genesis
from mesh.core.entry import LOG_ID_BYTES, Entry, entry_id
from mesh.core.kinds import Kind
from mesh.entries.sale import SaleBody, decode_sale
from mesh.errors import PeerError


@dataclass(frozen=True, slots=True)
class MoneyLog:
    """What is here of one money log, in any order."""

    genesis: Genesis
    entries: Sequence[Entry]
    declared_seq: int = 0
    """Up to here every sale was accepted: only the entries behind it are needed."""

    @property
    def log_id(self) -> bytes:
        return entry_id(self.genesis.entry)[:LOG_ID_BYTES]


@dataclass(frozen=True, slots=True)
class OrderedSales:
    """What can be declared, and what the rest waits for."""

    sales: tuple[tuple[Entry, SaleBody], ...]
    missing: frozenset[bytes]
    """Logs of which a part, or all, has not arrived."""


def order_sales(logs: Iterable[MoneyLog], given_up: Collection[bytes] = (), last_receipt: int = 0) -> OrderedSales:
    """The SALE entries of one register, each sale once, up to the first that may have one missing before it.

    `given_up` are logs of which nothing more will come, because people said so: a register that burned. `last_receipt`
    is the number of the last sale that was accepted.

    Logs that do not name each other are of a register that was restored from a backup. A late one can come to stand
    before what was declared already: declare what is new, in this order.
    """
    held = {log.log_id: log for log in logs}
    whole: dict[bytes, int] = {}
    sales: list[tuple[Entry, SaleBody]] = []
    seen = set[bytes]()
    for log in _sort_logs(held):
        missing = {head.log_id for head in log.genesis.known_heads if whole.get(head.log_id, -1) < head.seq}
        unknown = {log_id for log_id in missing if log_id not in held}
        found, last_seq = _contiguous_sales(log, is_given_up=log.log_id in given_up)
        whole[log.log_id] = last_seq
        fresh = [(entry, sale) for entry, sale in found if sale.nonce not in seen]
        if fresh and fresh[0][1].number <= last_receipt + 1:
            missing -= unknown
        missing -= set(given_up)
        if missing and fresh:
            return OrderedSales(tuple(sales), frozenset(missing))
        sales += fresh
        last_receipt = max(last_receipt, *(sale.number for _, sale in fresh)) if fresh else last_receipt
        seen.update(sale.nonce for _, sale in fresh)
    torn = {log_id for log_id, log in held.items() if _last_seq(log) > whole[log_id]}
    return OrderedSales(tuple(sales), frozenset(torn.difference(given_up)))


def _sort_logs(held: dict[bytes, MoneyLog]) -> Iterator[MoneyLog]:
    """Each log behind all that it names; what is left open is decided by the ids."""
    names = {log_id: [head.log_id for head in log.genesis.known_heads] for log_id, log in held.items()}
    sorter = TopologicalSorter({log_id: held.keys() & set(named) for log_id, named in names.items()})
    sorter.prepare()
    while sorter.is_active():
        ready = sorted(sorter.get_ready(), key=lambda log_id: (len(names[log_id]), log_id))
        yield from (held[log_id] for log_id in ready)
        sorter.done(*ready)


def _last_seq(log: MoneyLog) -> int:
    return max((entry.seq for entry in log.entries), default=log.declared_seq)


def _contiguous_sales(log: MoneyLog, *, is_given_up: bool) -> tuple[list[tuple[Entry, SaleBody]], int]:
    """Its sales up to the first entry that is not here, and the seq before that one."""
    at: defaultdict[int, list[Entry]] = defaultdict(list)
    for entry in log.entries:
        if entry.seq > log.declared_seq:
            at[entry.seq].append(entry)
    last_seq = log.declared_seq
    while last_seq + 1 in at:
        last_seq += 1
    if is_given_up:
        last_seq = max(last_seq, _last_seq(log))
    found: list[tuple[Entry, SaleBody]] = []
    nonces = set[bytes]()
    for seq in sorted(seq for seq in at if seq <= last_seq):
        # A log that forked has two entries here. A sale that stands in both branches is one sale.
        for entry in sorted(at[seq], key=lambda one: one.id):
            if entry.kind == Kind.SALE:
                with suppress(PeerError):
                    sale = decode_sale(entry.body)
                    if sale.nonce not in nonces:
                        nonces.add(sale.nonce)
                        found.append((entry, sale))
    return found, last_seq
