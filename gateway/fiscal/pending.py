"""The queue of one register's sales that await submission to the fiscal API."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final, Protocol

from gateway.fiscal.acknowledgements import restore_chain
from gateway.fiscal.outbox import ProcessedSale
from gateway.fiscal.phases import Due
from gateway.fiscal.protocol import source_key
from gateway.fiscal.records import Declared, FiscalRecord, RecordSource, RecordStep, records_of
from gateway.fiscal.sales_source import LedgerSale, PendingSales
from gateway.fiscal.state import Chain
from gateway.fiscal.takeover import RemoteRecord, apply_remote_record
from mesh.core.fiscal_mark import FiscalMark
from mesh.entries.catalogue import Catalogue
from mesh.entries.sale import SaleBody
from mesh.errors import LocalError

_LEDGER_INCOMPLETE: Final = (
    "the fiscal API has sales of {register} that are missing from this ledger. Let a gateway forward everything "
    "first, or some would be sent twice. Nothing was changed"
)


class LedgerIncomplete(LocalError):
    """The API has sales that the local ledger lacks, so a takeover would submit duplicates."""


class SalesSource(Protocol):
    """Read access to signed sales. See :class:`gateway.fiscal.sales_source.LedgerSalesSource`."""

    def has_new_entries(self, register: str) -> bool: ...

    def register_ms(self, register: str) -> int: ...

    def waiting(self, register: str, sent: Mapping[bytes, ProcessedSale]) -> PendingSales: ...

    def sale(self, sent: ProcessedSale) -> SaleBody | None: ...

    def prices(self, sale: LedgerSale) -> Catalogue | None: ...


@dataclass(frozen=True, slots=True)
class TakeoverState:
    """The progress of an agent on another machine, recovered from the API and the mesh."""

    system_records: Sequence[RemoteRecord]
    """This system's records, in chain order."""
    records: Mapping[str, RemoteRecord]
    """The records of all systems, by :func:`source_key`."""
    acknowledgements: Mapping[int, FiscalMark]
    """The latest acknowledgement per register, by certificate serial number."""

    def transaction_id(self, sale: LedgerSale) -> str:
        """Return the API's id of the sale's transaction, or "" if it was never submitted."""
        record = self.records.get(_transaction_key(sale))
        return "" if record is None else record.record_id


class SalesQueue:
    """A register's pending sales. `sent` maps nonces to processed sales, and is shared and updated by all queues."""

    def __init__(self, config: Declared, system: str, ledger: SalesSource, sent: dict[bytes, ProcessedSale]) -> None:
        self._config, self._system, self._ledger, self._sent = config, system, ledger, sent
        self._sales: list[LedgerSale] = []
        self.missing: frozenset[bytes] = frozenset()
        """Ids of incomplete logs that block further sales."""

    def __len__(self) -> int:
        return len(self._sales)

    def due(self, chain: Chain, now_ms: int) -> Due:
        """Build the chain's next `Due` event. Raise `NoPriceList` or `NoVatCode` if the first sale is blocked."""
        register_ms = self._ledger.register_ms(self._config.register)
        if not self._sales and self._ledger.has_new_entries(self._config.register):
            self.refresh(chain)
        if not self._sales:
            return Due(now_ms, register_ms)
        has_intention = chain.intention is not None
        first = self._first_records()[has_intention]
        original_id = self._sent[first.original_nonce].record if first.original_nonce else ""
        return Due(now_ms, register_ms, first, 2 * len(self._sales) - 1 - has_intention, original_id)

    def refresh(self, chain: Chain) -> None:
        """Reload the queue from the ledger."""
        waiting = self._ledger.waiting(self._config.register, self._sent)
        self._sales, self.missing = list(waiting.sales), waiting.missing
        in_progress = (
            chain.sending.source if chain.sending is not None else chain.last if chain.intention is not None else None
        )
        if in_progress is not None and in_progress.step is not RecordStep.EVENT:
            # A partly submitted sale stays first, even if older sales have arrived since.
            self._sales.sort(
                key=lambda sale: (sale.entry.log_id, sale.entry.seq) != (in_progress.log_id, in_progress.seq)
            )

    def current_document_number(self, chain: Chain) -> str:
        if not self._sales:
            self.refresh(chain)
        return self._first_records()[1].number

    def complete_first(self, record_id: str, now_ms: int) -> ProcessedSale:
        """Dequeue the first sale as processed. `record_id` is empty if it will never be submitted."""
        sale = self._sales.pop(0)
        position = (sale.entry.log_id, sale.entry.seq, sale.body.number)
        sent = ProcessedSale(sale.body.nonce, sale.serial, *position, self._system, record_id, now_ms)
        self._sent[sent.nonce] = sent
        return sent

    def _first_records(self) -> tuple[FiscalRecord, FiscalRecord]:
        sale = self._sales[0]
        refunded = self._sent.get(sale.body.about) if sale.body.about else None
        original = None
        if refunded is not None and refunded.record and refunded.system == self._system:
            original = self._ledger.sale(refunded)
            # A refund is not a RECEIPT record, so its own reversal cannot reference it.
            original = None if original is None or original.about else original
        return records_of(sale.entry, sale.body, self._config, self._ledger.prices(sale), original)

    def take_over(self, chain: Chain, takeover: TakeoverState, now_ms: int) -> tuple[Chain, list[ProcessedSale]]:
        """Fast-forward past another agent's records without sending. Return the new chain and the processed sales.

        Raises :class:`LedgerIncomplete`, leaving no sale marked as processed, if the ledger lacks one of those sales.
        """
        processed = list[ProcessedSale]()
        self.refresh(chain)
        try:
            chain, remote_records = self._skip_acknowledged(chain, takeover, processed, now_ms)
            first = next((record for record in remote_records if not record.is_event), None)
            while first is not None and not (self._sales and first.matches(self._first_records()[0])):
                # These sales predate the system: they went to an earlier one or were left to the accountant.
                self._require(is_in_ledger=bool(self._sales))
                processed.append(self.complete_first(takeover.transaction_id(self._sales[0]), now_ms))
            for record in remote_records:
                due = self.due(chain, now_ms)
                self._require(is_in_ledger=record.is_event or (due.first is not None and record.matches(due.first)))
                due = Due(now_ms, due.register_ms) if record.is_event else due
                chain = apply_remote_record(chain, due, record, self._config)
                if due.first is not None and due.first.source.step is RecordStep.TRANSACTION:
                    processed.append(self.complete_first(record.record_id, now_ms))
        except LedgerIncomplete:
            for sent in processed:
                del self._sent[sent.nonce]
            self._sales = []
            raise
        return chain, processed

    def _skip_acknowledged(
        self, chain: Chain, takeover: TakeoverState, processed: list[ProcessedSale], now_ms: int
    ) -> tuple[Chain, Sequence[RemoteRecord]]:
        """Restore the chain from the latest acknowledgement, if any. Return it with the API's subsequent records."""
        acks = [ack for ack in takeover.acknowledgements.values() if ack.system == self._system]
        newest = max(acks, key=lambda ack: ack.acknowledged_ms, default=None)
        ids = [record.record_id for record in takeover.system_records]
        if newest is not None and newest.record_id and newest.record_id not in ids:
            newest, acks = None, []
        receipts = {ack.register: ack.receipt for ack in acks}
        own_keys = {record.entry for record in takeover.system_records}
        pending = list[LedgerSale]()
        while self._sales:
            sale = self._sales[0]
            # Skip sales that an earlier system received or that an acknowledgement covers.
            is_elsewhere = takeover.transaction_id(sale) != "" and _transaction_key(sale) not in own_keys
            if is_elsewhere or sale.body.number <= receipts.get(sale.serial, 0):
                processed.append(self.complete_first(takeover.transaction_id(sale), now_ms))
            else:
                pending.append(self._sales.pop(0))
        self._sales = pending
        if newest is None or not newest.record_id:
            return chain, takeover.system_records
        index = ids.index(newest.record_id)
        return restore_chain(newest, takeover.system_records[index].remaining), takeover.system_records[index + 1 :]

    def _require(self, *, is_in_ledger: bool) -> None:
        if not is_in_ledger:
            raise LedgerIncomplete(_LEDGER_INCOMPLETE.format(register=self._config.register))


def _transaction_key(sale: LedgerSale) -> str:
    return source_key(RecordSource(sale.entry.log_id, sale.entry.seq, RecordStep.TRANSACTION))
