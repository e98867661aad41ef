"""Keeps a device's books for backends in step with its logs. One thread has the books; a tap goes before all of this.

To the sender that forwards the logs (`gateway.forwarding.sender`) the books are a settlement service that gives no
receipts.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from random import Random
from typing import Final, TypeVar

import trio

from gateway.backends.local_ledger import LocalLedger, open_local_ledger
from gateway.forward import Forwarder, LocalHead
from gateway.settlement.service import find_bad_signatures
from gateway.settlement_api import BatchResult, BatchStatus, HeadsResponse, OfferedBatch, StatementPage, UploadResponse
from mesh.core.certificate import VenueRoot
from mesh.core.chain import encode_batch, split_batch
from mesh.shell.system.runtime import SYSTEM_RUNTIME, ThreadRunner

_Result = TypeVar("_Result")
SLICE_ENTRIES: Final = 64
"""Booked or verified in one go, in some milliseconds: a tap waits for no more than that."""


class LedgerUpdater:
    """The books while they are open; made by :func:`open_ledger_updater`. Implements
    `gateway.forwarding.sender.LedgerUpstream`."""

    def __init__(
        self,
        books: LocalLedger,
        give_way: Callable[[], Awaitable[None]],
        in_thread: ThreadRunner,
        money_heads: Callable[[], list[LocalHead]],
    ) -> None:
        self._money_heads = money_heads
        self._books = books
        self._give_way = give_way
        self._in_thread = in_thread
        self._one_thread = trio.CapacityLimiter(1)
        self._new_entries = trio.Event()

    async def use(self, work: Callable[[LocalLedger], _Result]) -> _Result:
        """Do something with the books in their thread, once no wristband is at the reader."""
        await self._give_way()
        return await self._in_thread(partial(work, self._books), limiter=self._one_thread)

    async def heads(self) -> HeadsResponse:
        """What the books hold, log by log."""
        return HeadsResponse(self._books.epoch, tuple(await self.use(lambda books: books.heads())))

    async def count_unposted(self) -> int:
        """Count the device's money entries that are not in the books yet. Any of them may be a tap."""
        comparison = Forwarder(Random())
        comparison.compared(await self.heads())
        return sum(missing.entries for missing in comparison.missing(self._money_heads(), trio.current_time()))

    async def post_runs(self, runs: Sequence[OfferedBatch]) -> UploadResponse:
        """Book a batch, a few entries at a time."""
        outcomes = [await self._post_batch(run) for run in runs]
        self._new_entries.set()
        return UploadResponse(self._books.epoch, tuple(outcomes), ())

    async def _post_batch(self, run: OfferedBatch) -> BatchResult:
        entries = split_batch(run.count, run.blob)
        stored, known, set_aside, first, end = 0, 0, 0, 0, 0
        while first < len(entries):
            end = min(end + SLICE_ENTRIES, len(entries))
            piece = OfferedBatch(run.log_id, end - first, encode_batch(entries[first:end]))
            (outcome,) = await self.use(partial(LocalLedger.accept, runs=[piece]))
            if outcome.code is BatchStatus.ACCEPTED:
                stored, known = stored + outcome.stored, known + outcome.known
                set_aside, first = set_aside + outcome.set_aside, end
            elif outcome.code is BatchStatus.NEED or end == len(entries):
                return outcome
            # Else it may end with the one bad signature for which a later entry vouches: then it is taken with that.
        return BatchResult(BatchStatus.ACCEPTED, stored, known, set_aside)

    async def receipts(self, since: int) -> StatementPage:
        """None: only a settlement service vouches for what it has."""
        return StatementPage(self._books.epoch, since, more=False, receipts=())

    async def checks(self, since: int) -> StatementPage:
        """None, as :meth:`receipts`."""
        return await self.receipts(since)

    async def verify_signatures(self) -> None:
        """Check every signature behind the booking; what is bad is contested, and told anew."""
        while True:
            self._new_entries = trio.Event()
            work = await self.use(lambda books: books.next_unverified(SLICE_ENTRIES))
            if work is None:
                await self._new_entries.wait()
                continue
            await self._give_way()
            bad = await self._in_thread(partial(find_bad_signatures, work.first_seq, work.entries, work.log_key))
            await self.use(partial(LocalLedger.mark_verified, work=work, bad_seqs=bad))


@asynccontextmanager
async def open_ledger_updater(
    path: Path,
    root: VenueRoot,
    give_way: Callable[[], Awaitable[None]],
    in_thread: ThreadRunner = SYSTEM_RUNTIME.in_thread,
    money_heads: Callable[[], list[LocalHead]] = list,
) -> AsyncIterator[LedgerUpdater]:
    """Open the books for as long as the block lasts. `money_heads` returns the heads of the device's money logs."""
    books = await in_thread(partial(open_local_ledger, path, root))
    try:
        yield LedgerUpdater(books, give_way, in_thread, money_heads)
    finally:
        with trio.CancelScope(shield=True):
            await in_thread(books.close)
