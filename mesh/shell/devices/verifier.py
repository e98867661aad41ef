"""Background verification of the signatures that were skipped on arrival.

Only the last signature of a large batch is verified when it is received. The rest wait while a bulk sync is running,
for at most `_WAIT_S_MAX`. A bad signature found here is the fault of the author, never of a relay: a verified later
entry commits to it through the hash chain.
"""

import math
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from itertools import batched
from typing import Final

import trio

from mesh.core.chain import first_bad_signature, validate_batch
from mesh.shell.storage.damage import explain_replica_damage
from mesh.shell.storage.replica import Replica
from mesh.shell.system.runtime import Runtime

_BULK_ENTRIES: Final = 64
_QUIET_S: Final = 0.2
_WAIT_S_MAX: Final = 30.0
_BATCHES_PER_READ: Final = 16
_SLICE_ENTRIES: Final = 64
"""Entries verified without yielding. This bounds the delay of a tap to a few milliseconds."""


def find_bad_signature(log_id: bytes, entries: Sequence[bytes], log_key: bytes) -> int | None:
    """Return the seq of the first entry with an invalid signature, if any."""
    return first_bad_signature(validate_batch(log_id, entries), log_key)


class Verifier:
    """Worker that verifies stored batches. `pending` and `verified` count entries."""

    def __init__(
        self,
        replica: Replica,
        log_key: Callable[[bytes], bytes],
        on_bad_signature: Callable[[bytes, int], None],
        yield_to_tap: Callable[[], Awaitable[None]],
        runtime: Runtime,
    ) -> None:
        self.pending = 0
        self.verified = 0
        self._replica = replica
        self._log_key = log_key
        self._on_bad_signature, self._yield_to_tap = on_bad_signature, yield_to_tap
        self._in_thread = runtime.in_thread
        self._limiter = trio.CapacityLimiter(runtime.cores)
        self._wake = trio.Event()
        self._bulk_at = -math.inf
        self._cursor = 0
        self._progress = trio.Event()

    def expect(self, entries: int, *, arriving: bool = True) -> None:
        """Add unverified entries to the backlog. `arriving` is False for those found at startup."""
        self.pending += entries
        if arriving and entries >= _BULK_ENTRIES:
            self._bulk_at = trio.current_time()
        self._wake.set()

    async def wait_idle(self) -> None:
        while self.pending:
            await self._progress.wait()

    async def run(self) -> None:
        """Verify until cancelled. A batch with a bad signature stays unverified, so a restart finds it again."""
        while True:
            await self._wake.wait()
            await self._wait_for_lull()
            self._wake = trio.Event()
            while await self._verify_next():
                await self._wait_for_lull()

    async def _wait_for_lull(self) -> None:
        deadline = trio.current_time() + _WAIT_S_MAX
        while trio.current_time() < min(self._bulk_at + _QUIET_S, deadline):  # noqa: ASYNC110 - time itself is awaited
            await trio.sleep_until(self._bulk_at + _QUIET_S)

    async def _verify_next(self) -> bool:
        with explain_replica_damage(self._replica.reader.path):
            batches = await self._replica.read(lambda store: store.unverified(self._cursor, _BATCHES_PER_READ))
        valid_rows: list[int] = []

        async def verify(number: int, log_id: bytes, entries: list[bytes]) -> None:
            key = self._log_key(log_id)
            for part in batched(entries, _SLICE_ENTRIES):
                await self._yield_to_tap()
                check = partial(find_bad_signature, log_id, part, key)
                bad_seq = await self._in_thread(check, limiter=self._limiter)
                if bad_seq is not None:
                    self._on_bad_signature(log_id, bad_seq)
                    break
            else:
                valid_rows.append(number)
            self.pending -= len(entries)
            self.verified += len(entries)

        async with trio.open_nursery() as nursery:
            for number, log_id, entries in batches:
                if entries:  # A damaged batch stays unverified.
                    nursery.start_soon(verify, number, log_id, entries)
        self._progress.set()
        self._progress = trio.Event()
        if batches:
            self._cursor = batches[-1][0]
        if valid_rows:
            self._replica.put(lambda store: store.mark_verified(valid_rows), 0)
        return bool(batches)
