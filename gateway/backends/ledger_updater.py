"""Keeps the local ledger up to date with the device's logs, in a worker thread that yields to taps.

A `gateway.forwarding.sender.Sender` drives it as if it were a settlement service that signs no acknowledgements.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from random import Random
from typing import Final

import trio

from gateway.backends.local_ledger import LocalLedger, discard_local_ledger, open_local_ledger
from gateway.forward import Forwarder, LocalHead
from gateway.settlement.accounting.rows import LedgerDamaged
from gateway.settlement_api import BatchResult, BatchStatus, HeadsResponse, OfferedBatch, StatementPage, UploadResponse
from mesh.core.certificate import VenueRoot
from mesh.core.chain import encode_batch, split_batch
from mesh.core.entry import find_bad_signatures
from mesh.shell.system.runtime import SYSTEM_RUNTIME, ThreadRunner

SLICE_ENTRIES: Final = 64
"""Entries posted or verified per step. A step takes a few milliseconds, which bounds the delay to a tap."""


class LedgerUpdater:
    """Async access to the open local ledger. Implements `gateway.forwarding.sender.LedgerUpstream`."""

    def __init__(
        self,
        ledger: LocalLedger,
        yield_to_tap: Callable[[], Awaitable[None]],
        in_thread: ThreadRunner,
        money_heads: Callable[[], list[LocalHead]],
    ) -> None:
        self._money_heads = money_heads
        self._ledger = ledger
        self._yield_to_tap = yield_to_tap
        self._in_thread = in_thread
        self._limiter = trio.CapacityLimiter(1)
        self._changed = trio.Event()

    async def use[Result](self, work: Callable[[LocalLedger], Result]) -> Result:
        """Run `work` in the ledger's thread, after any tap in progress has finished."""
        await self._yield_to_tap()
        return await self._in_thread(partial(work, self._ledger), limiter=self._limiter)

    async def heads(self) -> HeadsResponse:
        return HeadsResponse(self._ledger.epoch, tuple(await self.use(lambda ledger: ledger.heads())))

    async def count_unposted(self) -> int:
        """Count the device's money entries that are not posted yet. Any of them may be a tap or a sale."""
        comparison = Forwarder(Random())
        comparison.compared(await self.heads())
        return sum(missing.entries for missing in comparison.missing(self._money_heads(), trio.current_time()))

    async def post_runs(self, runs: Sequence[OfferedBatch]) -> UploadResponse:
        """Post batches of entries, `SLICE_ENTRIES` at a time."""
        results = [await self._post_batch(batch) for batch in runs]
        self._wake_tasks()
        return UploadResponse(self._ledger.epoch, tuple(results), ())

    def _wake_tasks(self) -> None:
        self._changed.set()
        self._changed = trio.Event()

    async def _post_batch(self, batch: OfferedBatch) -> BatchResult:
        entries = split_batch(batch.count, batch.blob)
        stored, known, quarantined, first, end = 0, 0, 0, 0, 0
        while first < len(entries):
            end = min(end + SLICE_ENTRIES, len(entries))
            chunk = OfferedBatch(batch.log_id, end - first, encode_batch(entries[first:end]))
            (result,) = await self.use(partial(LocalLedger.accept, runs=[chunk]))
            if result.code is BatchStatus.ACCEPTED:
                stored, known = stored + result.stored, known + result.known
                quarantined, first = quarantined + result.set_aside, end
            elif result.code is BatchStatus.NEED or end == len(entries):
                return result
            # A refused chunk may just end at a bad signature that a later entry covers. Extend it and try again.
        return BatchResult(BatchStatus.ACCEPTED, stored, known, quarantined)

    async def receipts(self, since: int) -> StatementPage:
        """Return an empty page: only a settlement service signs statements."""
        return StatementPage(self._ledger.epoch, since, more=False, receipts=())

    async def checks(self, since: int) -> StatementPage:
        return await self.receipts(since)

    async def verify_signatures(self) -> None:
        """Verify posted entries until cancelled. A bad signature makes its log untrusted and requeues its taps."""
        while True:
            changed = self._changed
            work = await self.use(lambda ledger: ledger.next_unverified(SLICE_ENTRIES))
            if work is None:
                await changed.wait()
                continue
            await self._yield_to_tap()
            bad = await self._in_thread(partial(find_bad_signatures, work.first_seq, work.entries, work.log_key))
            await self.use(partial(LocalLedger.mark_verified, work=work, bad_seqs=bad))
            if bad:
                self._wake_tasks()

    async def queue_sales(self) -> None:
        """Keep the outbox of sales up to date with the posted entries, until cancelled."""
        while True:
            changed = self._changed
            if not await self.use(lambda ledger: ledger.sales.update(SLICE_ENTRIES)):
                await changed.wait()


@asynccontextmanager
async def open_ledger_updater(
    path: Path,
    root: VenueRoot,
    yield_to_tap: Callable[[], Awaitable[None]],
    in_thread: ThreadRunner = SYSTEM_RUNTIME.in_thread,
    money_heads: Callable[[], list[LocalHead]] = list,
) -> AsyncIterator[LedgerUpdater]:
    """Open the local ledger for the duration of the block. `money_heads` returns the device's money log heads."""
    ledger = await in_thread(partial(open_local_ledger, path, root))
    is_damaged = False
    try:
        yield LedgerUpdater(ledger, yield_to_tap, in_thread, money_heads)
    except* LedgerDamaged:
        is_damaged = True
        raise
    finally:
        with trio.CancelScope(shield=True):
            await in_thread(ledger.close)
            if is_damaged:
                await in_thread(partial(discard_local_ledger, path))
