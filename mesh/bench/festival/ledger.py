"""Posts generated commits to the settlement service's real ledger, as a gateway's uploads would."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from itertools import batched
from pathlib import Path

from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement.storage.database import DATABASE_FILE
from gateway.settlement_api import BatchStatus, OfferedBatch
from mesh.bench.authors import Commit, OpenLog
from mesh.core.certificate import VenueRoot
from mesh.core.chain import encode_batch
from mesh.errors import LocalError
from mesh.limits import BATCH_BYTES_MAX, BATCH_ENTRIES_MAX, ENTRY_SEQ_MAX
from mesh.shell.storage.store import BatchStore


class LedgerWriter:
    def __init__(self, directory: Path, root: VenueRoot) -> None:
        self.ledger = SqliteLedger(directory / DATABASE_FILE, root)
        self._pending: defaultdict[bytes, list[bytes]] = defaultdict(list)
        self.epoch = self.ledger.epoch
        self.close = self.ledger.close

    def add(self, commit: Commit) -> None:
        self._pending[commit.log_id] += commit.entries

    def add_store(self, store: BatchStore) -> None:
        for log in store.logs():
            for entries in store.runs(log.log_id):
                self._pending[log.log_id] += entries

    def flush(self) -> None:
        """Post the added entries. Raise `LocalError` if the ledger refuses or quarantines any."""
        batches = [
            OfferedBatch(log_id, len(part), encode_batch(part))
            for log_id, entries in self._pending.items()
            for part in _split(entries)
        ]
        self._pending.clear()
        for result in self.ledger.accept(batches):
            if result.code is not BatchStatus.ACCEPTED or result.set_aside:
                raise LocalError(f"the ledger rejects generated entries ({result}); please report this bug")

    def finish(self, acknowledged: Iterable[OpenLog]) -> None:
        """Post the rest, and raise `LocalError` unless the ledger agrees with the acknowledgements of these logs."""
        self.flush()
        while work := self.ledger.next_unverified(ENTRY_SEQ_MAX):
            self.ledger.mark_verified(work, bad_seqs=())  # This process has just made the signatures.
        for log in acknowledged:
            (state,) = self.ledger.head_states([log.log_id])
            if (state.head.id, state.sum_minor) != (log.tip_id, log.sales_minor):
                raise LocalError(f"the ledger has {state}, but {log} was acknowledged; please report this bug")


def _split(entries: list[bytes]) -> Iterator[Sequence[bytes]]:
    """Split a log's entries into batches that are within the protocol's limits."""
    count = min(BATCH_ENTRIES_MAX, BATCH_BYTES_MAX // len(encode_batch([max(entries, key=len)])))
    return batched(entries, count)
