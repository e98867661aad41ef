"""How runs are written down, in the transaction under way, whichever store holds their log."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from mesh.core.chain import EntryBatch, PackedBatch
from mesh.core.entry import NO_PREV
from mesh.ports import Store
from mesh.replication.events import Accepted
from mesh.replication.frontier import Frontier


def write_batches(store: Store, runs: Iterable[EntryBatch]) -> None:
    """Write down runs of logs that have one branch and good signatures, in the transaction under way."""
    for run in runs:
        if run.first_seq == 0:
            store.add_log(run.log_id, run.entries[0])
            store.add_branch(run.log_id, 0, 0, NO_PREV, parent=None, attached=True)
        store.append_batch(run, 0, verified=True)


def deferred_write(accepted: Accepted, run: EntryBatch | PackedBatch) -> Callable[[Store], None]:
    """What writes an accepted run down. It may wait for a while, so it holds on to nothing of it but `run`."""
    genesis, branch, parent = accepted.genesis.entry, accepted.branch, accepted.parent
    attached, verified = accepted.attached, accepted.signatures_verified

    def write(store: Store) -> None:
        if run.first_seq == 0:
            store.add_log(run.log_id, genesis)
        store.add_branch(run.log_id, branch, run.first_seq, run.prev, parent=parent, attached=attached)
        store.append_batch(run, branch, verified=verified)

    return write


def heights(frontier: Frontier, log_ids: Iterable[bytes]) -> dict[bytes, int]:
    """How far these logs are held, each from its genesis. Those without a beginning are left out."""
    found = {log_id: frontier.logs[log_id].height for log_id in sorted(log_ids)}
    return {log_id: height for log_id, height in found.items() if height is not None}
