"""Writes batches to any :class:`mesh.ports.Store`, within the caller's transaction."""

from __future__ import annotations

from collections.abc import Callable, Iterable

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
    genesis, branch, parent = accepted.genesis.entry, accepted.branch, accepted.parent
    attached, verified = accepted.attached, accepted.signatures_verified

    def write(store: Store) -> None:
        if batch.first_seq == 0:
            store.add_log(batch.log_id, genesis)
        store.add_branch(batch.log_id, branch, batch.first_seq, batch.prev, parent=parent, attached=attached)
        store.append_batch(batch, branch, verified=verified)

    return write


def heights(frontier: Frontier, log_ids: Iterable[bytes]) -> dict[bytes, int]:
    """Return the stored height of each log, omitting logs whose genesis is not stored."""
    found = {log_id: frontier.logs[log_id].height for log_id in sorted(log_ids)}
    return {log_id: height for log_id, height in found.items() if height is not None}
