"""Background verification of the signatures that were not checked on arrival.

Only the last signature of a large batch is verified when it is received. The rest wait while a bulk sync is running,
for at most `_WAIT_S_MAX`, and are skipped if an attestation covers them (:mod:`mesh.device.attestations`). A bad
signature found here is the fault of the author, never of a relay: a verified later entry commits to it through the
hash chain.
"""

import math
from collections import deque
from collections.abc import Awaitable, Callable, Container, Mapping, Sequence
from functools import partial
from itertools import batched
from typing import Final, NamedTuple, Protocol

import trio

from mesh.core.attestation import Attestation
from mesh.core.chain import first_bad_signature, split_batch, validate_batch
from mesh.device.attestations import SkippedBatches, attested_seq
from mesh.ports import BatchSource
from mesh.replication.frontier import Segment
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


class VerifierHost(Protocol):
    """What the verifier needs to know about the stored logs."""

    def log_key(self, log_id: bytes) -> bytes: ...

    def attestation(self, log_id: bytes) -> Attestation | None: ...

    def awaits_attestations(self) -> bool: ...


class _Row(NamedTuple):
    """A stored batch."""

    number: int
    log_id: bytes
    place: Segment

    @property
    def size(self) -> int:
        return self.place.last_seq - self.place.first_seq + 1


def _read_unattested(
    rows: Sequence[_Row], attestations: Mapping[bytes, Attestation | None], store: BatchSource
) -> dict[_Row, list[bytes]]:
    """Return the entries of each row, or none if an attestation covers it. Damaged rows are left out.

    A row that is covered in part is verified whole. It can then be marked, and no restart has to verify it again.
    """
    branches = dict.fromkeys((row.log_id, row.place.branch) for row in rows)
    attested = {
        (log_id, branch): attested_seq(store, log_id, branch, attestations[log_id]) for log_id, branch in branches
    }
    found: dict[_Row, list[bytes]] = {}
    for row in rows:
        if row.place.last_seq <= attested[row.log_id, row.place.branch]:
            found[row] = []
        elif (chunk := store.read_batch(row.log_id, row.place)) is not None and chunk.count == row.size:
            found[row] = split_batch(chunk.count, chunk.blob)
    return found


class Verifier:
    """Worker that verifies stored batches. `pending`, `verified` and `skipped` count entries."""

    def __init__(
        self,
        replica: Replica,
        host: VerifierHost,
        revoked: Container[int],
        on_bad_signature: Callable[[bytes, int], None],
        yield_to_tap: Callable[[], Awaitable[None]],
        runtime: Runtime,
    ) -> None:
        self.pending = 0
        self.verified = 0
        self.skipped = 0
        self._replica = replica
        self._host = host
        self._on_bad_signature, self._yield_to_tap = on_bad_signature, yield_to_tap
        self._in_thread = runtime.in_thread
        self._limiter = trio.CapacityLimiter(runtime.cores)
        self._wake = trio.Event()
        self._bulk_at = -math.inf
        self._cursor = 0
        self._skipped_rows = SkippedBatches[_Row](revoked)
        self._reopened_rows: deque[_Row] = deque()
        """Rows before the cursor that were skipped on the word of a signer who has been revoked since."""
        self._progress = trio.Event()

    def expect(self, entries: int, *, arriving: bool = True) -> None:
        """Add unverified entries to the backlog. `arriving` is False for those that were stored before."""
        self.pending += entries
        if arriving and entries >= _BULK_ENTRIES:
            self._bulk_at = trio.current_time()
        self._wake.set()

    def apply_revocations(self) -> None:
        """Return to the backlog what was skipped on the word of a revoked signer."""
        for row in self._skipped_rows.pop_revoked():
            self._reopened_rows.append(row)
            self.expect(row.size, arriving=False)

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
        while (now := trio.current_time()) < deadline:
            if now < self._bulk_at + _QUIET_S:
                await trio.sleep_until(self._bulk_at + _QUIET_S)
            elif self._host.awaits_attestations():
                await trio.sleep(_QUIET_S)
            else:
                return

    async def _verify_next(self) -> bool:
        """Verify a few batches. Return False if there were none."""
        with explain_replica_damage(self._replica.reader.path):
            rows = await self._take_rows()
            if not rows:
                return False
            attestations = {}
            for log_id in dict.fromkeys(row.log_id for row in rows):
                await self._yield_to_tap()
                attestations[log_id] = self._host.attestation(log_id)
            unattested = await self._replica.read_committed(partial(_read_unattested, rows, attestations))
        valid_rows: list[int] = []

        async def verify(row: _Row, entries: list[bytes]) -> None:
            if not entries and (attestation := attestations[row.log_id]) is not None:
                self._skipped_rows.add(row, attestation)
                self.skipped += row.size
            elif await self._verify_entries(row.log_id, entries):
                valid_rows.append(row.number)
            self.pending -= row.size
            self.verified += len(entries)

        async with trio.open_nursery() as nursery:
            for row, entries in unattested.items():  # A damaged batch stays pending.
                nursery.start_soon(verify, row, entries)
        self.apply_revocations()  # One may have arrived since the attestations were looked up.
        self._progress.set()
        self._progress = trio.Event()
        if valid_rows:
            self._replica.put(lambda store: store.mark_verified(valid_rows), 0)
        return True

    async def _take_rows(self) -> list[_Row]:
        if self._reopened_rows:
            return [self._reopened_rows.popleft() for _ in range(min(_BATCHES_PER_READ, len(self._reopened_rows)))]
        found = await self._replica.read(lambda store: store.unverified(self._cursor, _BATCHES_PER_READ))
        if found:
            self._cursor = found[-1][0]
        return [_Row(*fields) for fields in found]

    async def _verify_entries(self, log_id: bytes, entries: Sequence[bytes]) -> bool:
        """Return True if all signatures are valid. Otherwise report the first bad one."""
        key = self._host.log_key(log_id)
        for part in batched(entries, _SLICE_ENTRIES):
            await self._yield_to_tap()
            bad_seq = await self._in_thread(partial(find_bad_signature, log_id, part, key), limiter=self._limiter)
            if bad_seq is not None:
                self._on_bad_signature(log_id, bad_seq)
                return False
        return True
