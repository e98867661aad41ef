"""The sales of one register that its system was not told yet, and the record that comes next."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final, Protocol

from gateway.fiscal.acknowledgements import restore_chain
from gateway.fiscal.outbox import ProcessedSale
from gateway.fiscal.phases import Due
from gateway.fiscal.records import Declared, FiscalRecord, RecordSource, RecordStep, records_of
from gateway.fiscal.requests import source_key
from gateway.fiscal.sales_source import LedgerSale, PendingSales
from gateway.fiscal.state import Chain
from gateway.fiscal.takeover import RemoteRecord, apply_remote_record
from mesh.core.fiscal_mark import FiscalMark
from mesh.entries.catalogue import Catalogue
from mesh.entries.sale import SaleBody
from mesh.errors import LocalError

_LEDGER_INCOMPLETE: Final = (
    "the fiscal API has sales of {register} that have not come to this machine. Let a gateway forward everything "
    "first: going on now would send some twice. Nothing was changed"
)


class LedgerIncomplete(LocalError):
    """The API has sales that this ledger does not: going on would send some twice."""


class SalesSource(Protocol):
    """What was sold; :class:`gateway.fiscal.sales_source.LedgerSalesSource` is one."""

    def has_new_entries(self, register: str) -> bool: ...

    def register_ms(self, register: str) -> int:
        """What the register's clock shows now."""
        ...

    def waiting(self, register: str, sent: Mapping[bytes, ProcessedSale]) -> PendingSales: ...

    def sale(self, sent: ProcessedSale) -> SaleBody | None: ...

    def prices(self, sale: LedgerSale) -> Catalogue | None: ...


@dataclass(frozen=True, slots=True)
class TakeoverState:
    """What another machine's agent left behind."""

    system_records: Sequence[RemoteRecord]
    """The records of one system, in the order of its chain."""
    records: Mapping[str, RemoteRecord]
    """Those of all systems, by our names of them."""
    acknowledgements: Mapping[int, FiscalMark]
    """The newest in the mesh, by the serial number of the register."""

    def transaction_id(self, sale: LedgerSale) -> str:
        """The id of the transaction; empty where the API never had it."""
        held = self.records.get(_transaction_key(sale))
        return "" if held is None else held.record_id


class SalesQueue:
    """Of one register and its system. `sent` are the sales of all registers that need no more."""

    def __init__(self, declared: Declared, system: str, ledger: SalesSource, sent: dict[bytes, ProcessedSale]) -> None:
        self._declared, self._system, self._ledger, self._sent = declared, system, ledger, sent
        self._sales: list[LedgerSale] = []
        self.missing: frozenset[bytes] = frozenset()
        """Logs of which a part has not come; what stands behind it waits."""

    def __len__(self) -> int:
        return len(self._sales)

    def due(self, chain: Chain, now_ms: int) -> Due:
        """What the chain is to be told now. `NoPriceList` or `NoVatCode` where the next sale must wait."""
        register_ms = self._ledger.register_ms(self._declared.register)
        if not self._sales and self._ledger.has_new_entries(self._declared.register):
            self.refresh(chain)
        if not self._sales:
            return Due(now_ms, register_ms)
        is_begun = chain.intention is not None
        first = self._first_records()[is_begun]
        about = self._sent[first.original_nonce].record if first.original_nonce else ""
        return Due(now_ms, register_ms, first, 2 * len(self._sales) - 1 - is_begun, about)

    def refresh(self, chain: Chain) -> None:
        """Read the ledger anew."""
        found = self._ledger.waiting(self._declared.register, self._sent)
        self._sales, self.missing = list(found.sales), found.missing
        begun = (
            chain.sending.source if chain.sending is not None else chain.last if chain.intention is not None else None
        )
        if begun is not None and begun.step is not RecordStep.EVENT:
            # What was begun comes first, whatever arrived since.
            self._sales.sort(key=lambda one: (one.entry.log_id, one.entry.seq) != (begun.log_id, begun.seq))

    def current_document_number(self, chain: Chain) -> str:
        """Of the document that is being sent."""
        if not self._sales:
            self.refresh(chain)
        return self._first_records()[1].number

    def complete_first(self, record: str, now_ms: int) -> ProcessedSale:
        """The first one needs no more: the API has it as this record, or nobody sends it."""
        sale = self._sales.pop(0)
        place = (sale.entry.log_id, sale.entry.seq, sale.body.number)
        sent = ProcessedSale(sale.body.nonce, sale.serial, *place, self._system, record, now_ms)
        self._sent[sent.nonce] = sent
        return sent

    def _first_records(self) -> tuple[FiscalRecord, FiscalRecord]:
        sale = self._sales[0]
        about = self._sent.get(sale.body.about) if sale.body.about else None
        original = None
        if about is not None and about.record and about.system == self._system:
            original = self._ledger.sale(about)
            # What takes back a sale that took one back itself has no receipt to name.
            original = None if original is None or original.about else original
        return records_of(sale.entry, sale.body, self._declared, self._ledger.prices(sale), original)

    def take_over(self, chain: Chain, other: TakeoverState, now_ms: int) -> tuple[Chain, list[ProcessedSale]]:
        """Go on behind what another agent sent to this system. Nothing is sent for that.

        :class:`LedgerIncomplete` where the ledger lacks one of these sales; then nothing was changed.
        """
        done = list[ProcessedSale]()
        self.refresh(chain)
        try:
            chain, theirs = self._skip_acknowledged(chain, other, done, now_ms)
            first = next((one for one in theirs if not one.is_event), None)
            while first is not None and not (self._sales and first.matches(self._first_records()[0])):
                # Sales of before this system: another one had them, or they were left to the accountant.
                self._require(is_here=bool(self._sales))
                done.append(self.complete_first(other.transaction_id(self._sales[0]), now_ms))
            for one in theirs:
                due = self.due(chain, now_ms)
                self._require(is_here=one.is_event or (due.first is not None and one.matches(due.first)))
                due = Due(now_ms, due.register_ms) if one.is_event else due
                chain = apply_remote_record(chain, due, one, self._declared)
                if due.first is not None and due.first.source.step is RecordStep.TRANSACTION:
                    done.append(self.complete_first(one.record_id, now_ms))
        except LedgerIncomplete:
            for sent in done:
                del self._sent[sent.nonce]
            self._sales = []
            raise
        return chain, done

    def _skip_acknowledged(
        self, chain: Chain, other: TakeoverState, done: list[ProcessedSale], now_ms: int
    ) -> tuple[Chain, Sequence[RemoteRecord]]:
        """The chain at the newest mark, and what the API has behind it. Without marks: all from the beginning."""
        marks = [mark for mark in other.acknowledgements.values() if mark.system == self._system]
        newest = max(marks, key=lambda one: one.acknowledged_ms, default=None)
        ids = [one.record_id for one in other.system_records]
        if newest is not None and newest.record_id and newest.record_id not in ids:
            newest, marks = None, []
        receipts = {mark.register: mark.receipt for mark in marks}
        own = {one.entry for one in other.system_records}
        left = list[LedgerSale]()
        while self._sales:
            sale = self._sales[0]
            # An earlier system had it, or it was declared or left to the accountant before the mark.
            is_elsewhere = other.transaction_id(sale) != "" and _transaction_key(sale) not in own
            if is_elsewhere or sale.body.number <= receipts.get(sale.serial, 0):
                done.append(self.complete_first(other.transaction_id(sale), now_ms))
            else:
                left.append(self._sales.pop(0))
        self._sales = left
        if newest is None or not newest.record_id:
            return chain, other.system_records
        at = ids.index(newest.record_id)
        return restore_chain(newest, other.system_records[at].remaining), other.system_records[at + 1 :]

    def _require(self, *, is_here: bool) -> None:
        if not is_here:
            raise LedgerIncomplete(_LEDGER_INCOMPLETE.format(register=self._declared.register))


def _transaction_key(sale: LedgerSale) -> str:
    """What the API calls its transaction in our metadata."""
    return source_key(RecordSource(sale.entry.log_id, sale.entry.seq, RecordStep.TRANSACTION))
