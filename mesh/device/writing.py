"""Writes batches to any :class:`mesh.ports.Store`, within the caller's transaction."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass

from mesh.core.chain import EntryBatch, PackedBatch
from mesh.core.entry import NO_PREV
from mesh.ports import Store
from mesh.replication.events import Accepted
from mesh.replication.frontier import Frontier


def write_batches(store: Store, batches: Iterable[EntryBatch]) -> None:
    """Write fully verified batches of unforked logs."""
    for batch in batches:
        if batch.first_seq == 0:
            store.add_log(batch.log_id, batch.entries[0])
            store.add_branch(batch.log_id, 0, 0, NO_PREV, parent=None, attached=True)
        store.append_batch(batch, 0, verified=True)


def deferred_write(accepted: Accepted, batch: EntryBatch | PackedBatch) -> Callable[[Store], None]:
    """Return a function that stores an accepted batch. To save memory while queued, it does not retain `accepted`."""
    genesis, is_verified = accepted.genesis.entry, accepted.signatures_verified
    return _DeferredWrite(batch, genesis, accepted.branch, accepted.parent, accepted.attached, is_verified)


@dataclass(slots=True)
class _DeferredWrite:
    """One object for the garbage collector to scan while it is queued, where a closure would be eight."""

    batch: EntryBatch | PackedBatch
    genesis: bytes
    branch: int
    parent: int | None
    attached: bool
    is_verified: bool

    def __call__(self, store: Store) -> None:
        batch, branch = self.batch, self.branch
        if batch.first_seq == 0:
            store.add_log(batch.log_id, self.genesis)
        store.add_branch(batch.log_id, branch, batch.first_seq, batch.prev, parent=self.parent, attached=self.attached)
        store.append_batch(batch, branch, verified=self.is_verified)


def heights(frontier: Frontier, log_ids: Iterable[bytes]) -> dict[bytes, int]:
    """Return the stored height of each log, omitting logs whose genesis is not stored."""
    found = {log_id: frontier.logs[log_id].height for log_id in sorted(log_ids)}
    return {log_id: height for log_id, height in found.items() if height is not None}
