"""The queue of one register's sales and receipt copies that await submission to the fiscal API."""

from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Protocol

import trio

from gateway.fiscal.lookup import History, RemoteRecord
from gateway.fiscal.ordering import ReceiptCopy
from gateway.fiscal.outbox import ProcessedSale
from gateway.fiscal.phases import Due
from gateway.fiscal.records import Declared, FiscalRecord, copy_record, records_of
from gateway.fiscal.sales_source import LedgerSale, PendingSales
from gateway.fiscal.state import Chain
from gateway.fiscal.takeover import LedgerIncomplete, find_processed, find_resubmitted, restore_chain, sale_keys
from mesh.core.entry import Entry
from mesh.payments.entries.catalogue import Catalogue
from mesh.payments.entries.sale import SaleBody


class SalesSource(Protocol):
    """Read access to signed sales. See :class:`gateway.fiscal.sales_source.LedgerSalesSource`."""

    def has_new_entries(self, register: str) -> bool: ...

    def register_ms(self, register: str) -> int: ...

    def waiting(self, register: str, sent: Mapping[bytes, ProcessedSale]) -> PendingSales: ...

    def sale(self, sent: ProcessedSale) -> SaleBody | None: ...

    def prices(self, entry: Entry, sale: SaleBody) -> Catalogue | None: ...


@dataclass(frozen=True, slots=True)
class Worker:
    """Runs blocking calls in a thread, one at a time. Cancellation does not wait for the thread."""

    _limiter: trio.CapacityLimiter = field(default_factory=lambda: trio.CapacityLimiter(1))

    async def run[*Arguments, Result](self, call: Callable[[*Arguments], Result], *arguments: *Arguments) -> Result:
        return await trio.to_thread.run_sync(call, *arguments, abandon_on_cancel=True, limiter=self._limiter)


class SalesQueue:
    """A register's pending sales. `sent` maps nonces to processed sales, and is shared and updated by all queues."""

    def __init__(
        self, config: Declared, system: str, ledger: SalesSource, sent: dict[bytes, ProcessedSale], worker: Worker
    ) -> None:
        self._config, self._system, self._ledger, self._sent = config, system, ledger, sent
        self._worker = worker
        self._sales = deque[LedgerSale]()
        self._records = 0
        """Number of records that the queued sales need."""

    def __len__(self) -> int:
        return len(self._sales)

    async def due(self, chain: Chain, clock_ms: Callable[[], int]) -> Due:
        """Build the chain's next `Due` event. Raise `NoPriceList` or `LedgerIncomplete` if it is blocked."""
        if not self._sales and self._ledger.has_new_entries(self._config.register):
            self._load(await self._waiting(), chain)
        now_ms, register_ms = clock_ms(), self._ledger.register_ms(self._config.register)
        if chain.in_progress is not None and not (self._sales and _is_in_progress(self._sales[0], chain)):
            self._sales.clear()
            raise LedgerIncomplete("a partly declared sale is missing from the ledger: connect a gateway to resend it")
        if not self._sales:
            return Due(now_ms, register_ms)
        has_intention = chain.intention is not None
        first = (await self._first_records())[has_intention]
        original_id = self._sent[first.original_nonce].record if first.original_nonce else ""
        return Due(now_ms, register_ms, first, self._records - 1 - has_intention, original_id)

    def complete_first(self, record_id: str, now_ms: int, rejection: str) -> ProcessedSale:
        """Dequeue the first sale as declared or rejected."""
        sale = self._sales.popleft()
        self._records -= _count_records(sale)
        sent = self._sent[sale.body.nonce] = sale.processed(self._system, record_id, now_ms, rejection)
        return sent

    async def is_behind(self, chain: Chain, records: Sequence[RemoteRecord]) -> bool:
        """True if the system has `records` that `chain` does not account for."""
        if not self._sales:
            self._load(await self._waiting(), chain)
        keys = sale_keys(self._sales[0], self._config.register) if self._sales else set()
        return any(
            record.position > chain.length if record.position else record.completes_sale and record.key in keys
            for record in records
        )

    async def take_over(self, history: History, now_ms: int) -> tuple[Chain, list[ProcessedSale]]:
        """Dequeue the sales that `history` accounts for, and return them with the chain that continues it.

        Raises `LedgerIncomplete`, leaving no sale marked as processed, if the ledger lacks one of those sales.
        """
        chain, register = restore_chain(self._system, history, self._config), self._config.register
        pending = await self._waiting()
        processed = find_processed(pending, self._sent, chain, history, register, now_ms)
        processed = [*find_resubmitted(self._sent, history), *processed]
        self._sent.update((sale.nonce, sale) for sale in processed)
        self._load((sale for sale in pending if sale.body.nonce not in self._sent), chain)
        return chain, processed

    async def _waiting(self) -> Sequence[LedgerSale]:
        return (await self._worker.run(self._ledger.waiting, self._config.register, self._sent)).sales

    def _load(self, sales: Iterable[LedgerSale], chain: Chain) -> None:
        # A partly submitted sale stays first, even if older sales have arrived since.
        self._sales = deque(sorted(sales, key=lambda sale: not _is_in_progress(sale, chain)))
        self._records = sum(map(_count_records, self._sales))

    async def _first_records(self) -> tuple[FiscalRecord, ...]:
        entry, body = self._sales[0].entry, self._sales[0].body
        declared = self._sent.get(body.about)
        if declared is not None and not (declared.record and declared.system == self._system):
            declared = None
        if isinstance(body, ReceiptCopy):
            return (copy_record(entry, body, self._config, None if declared is None else declared.log_id),)
        original = None if declared is None else await self._worker.run(self._ledger.sale, declared)
        # A refund is not a RECEIPT record, so its own reversal cannot reference it.
        original = None if original is None or original.about else original
        return records_of(entry, body, self._config, self._ledger.prices(entry, body), original)


def _is_in_progress(sale: LedgerSale, chain: Chain) -> bool:
    source = chain.in_progress
    return source is not None and (sale.entry.log_id, sale.entry.seq) == (source.log_id, source.seq)


def _count_records(sale: LedgerSale) -> int:
    return 1 if isinstance(sale.body, ReceiptCopy) else 2
