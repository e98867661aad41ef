"""Publication of fiscal acknowledgements, which are replicated through the mesh.

An acknowledgement tells a register which of its sales have been processed. It is built only between sales, never
between a sale's two records.
"""

from collections.abc import Callable, Iterable
from typing import Final, NoReturn

import trio

from gateway.fiscal.agent import AgentProgress
from gateway.fiscal.outbox import ProcessedSale
from gateway.fiscal.phases import Closing, Live, New, Outage, Phase, RecordAccepted, Replaying, Stopped
from gateway.fiscal.state import Chain
from gateway.settlement.fiscal_marks import FiscalAckStore
from mesh.payments.formats.fiscal_mark import FiscalMark, FiscalState, OutageUnderWay
from mesh.shell.system.runtime import SYSTEM_RUNTIME

INTERVAL_S: Final = 10.0
"""Minimum interval between a register's acknowledgements while it has a backlog. Each costs a disk write."""


class AcknowledgementWriter:
    """Stores acknowledgements in batches, off the event loop. Progress is reported after those that precede it."""

    def __init__(self, store: FiscalAckStore, on_progress: Callable[[AgentProgress], None]) -> None:
        self._store, self._on_progress = store, on_progress
        self._queue: list[FiscalMark | AgentProgress] = []
        self._has_items = trio.Event()

    def add(self, item: FiscalMark | AgentProgress) -> None:
        self._queue.append(item)
        self._has_items.set()

    async def run(self) -> NoReturn:
        while True:
            await self._has_items.wait()
            batch, self._queue, self._has_items = self._queue, [], trio.Event()
            if acks := [item for item in batch if isinstance(item, FiscalMark)]:
                await trio.to_thread.run_sync(self._store.put_all, acks, abandon_on_cancel=True)
            for item in batch:
                if isinstance(item, AgentProgress):
                    self._on_progress(item)


class AcknowledgementPublisher:
    """Stores an acknowledgement for each progress notification that calls for one, then forwards the notification."""

    def __init__(
        self,
        put: Callable[[FiscalMark], None],
        sent: Iterable[ProcessedSale],
        on_progress: Callable[[AgentProgress], None],
    ) -> None:
        self._put, self._on_progress = put, on_progress
        self._last_sales: dict[str, ProcessedSale] = {}
        self._records: dict[str, RecordAccepted] = {}
        self._next_publish_at: dict[str, float] = {}
        for sale in sent:
            self._note(sale.system, sale)

    def on_progress(self, progress: AgentProgress) -> None:
        chain, system = progress.chain, progress.chain.system
        if progress.sale is not None:
            self._note(system, progress.sale)
        if progress.record is not None:
            self._records[system] = progress.record
        is_due = not progress.waiting or trio.current_time() >= self._next_publish_at.get(system, 0.0)
        if isinstance(chain.phase, Stopped) or (is_due and (progress.record or progress.sale)):
            self.publish(chain)
        self._on_progress(progress)

    def publish(self, chain: Chain) -> None:
        """Acknowledge the system's processed sales, unless one is partly submitted."""
        record, sale = self._records.get(chain.system), self._last_sales.get(chain.system)
        if isinstance(chain.phase, Live):
            record = RecordAccepted(chain.phase.last.record_id, chain.phase.last.signature)
        if chain.intention is None and sale is not None and record is not None:
            self._next_publish_at[chain.system] = trio.current_time() + INTERVAL_S
            self._put(build_acknowledgement(chain, sale, record, SYSTEM_RUNTIME.unix_ms()))

    def _note(self, system: str, sale: ProcessedSale) -> None:
        """Remember the newest sale. A copy or a resubmitted sale has an older receipt number."""
        last = self._last_sales.get(system)
        if not sale.copy and (last is None or last.serial != sale.serial or last.receipt <= sale.receipt):
            self._last_sales[system] = sale


def build_acknowledgement(chain: Chain, sale: ProcessedSale, record: RecordAccepted, now_ms: int) -> FiscalMark:
    """Acknowledge all sales up to `sale`. `record` is the last record that the API accepted."""
    active_phase = chain.phase.previous if isinstance(chain.phase, Stopped) else chain.phase
    return FiscalMark(
        register=sale.serial,
        receipt=sale.receipt,
        system=chain.system,
        log_id=sale.log_id,
        seq=sale.seq,
        record_id=record.record_id,
        signature=record.signature,
        state=_state(chain.phase),
        acknowledged_ms=now_ms,
        recorded_ms=chain.last_ms,
        outage=_outage_progress(active_phase),
    )


def _state(phase: Phase) -> FiscalState:
    match phase:
        case Stopped():
            return FiscalState.STOPPED
        case Outage() | Replaying() | Closing():
            return FiscalState.OUTAGE
        case New() | Live():
            return FiscalState.LIVE


def _outage_progress(phase: Phase) -> OutageUnderWay | None:
    if not isinstance(phase, Outage | Replaying | Closing):
        return None
    buffer = phase.buffer
    return OutageUnderWay(buffer.anchor.record_id, buffer.anchor.signature, buffer.seed, buffer.index, buffer.since_ms)


def build_reset_acknowledgement(last: ProcessedSale, system: str, now_ms: int) -> FiscalMark:
    """Announce a register's new `system`. Sales up to `last` will no longer be submitted."""
    return FiscalMark(
        register=last.serial,
        receipt=last.receipt,
        system=system,
        log_id=last.log_id,
        seq=last.seq,
        record_id="",
        signature="",
        state=FiscalState.LIVE,
        acknowledged_ms=now_ms,
    )
