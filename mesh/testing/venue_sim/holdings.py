"""A running simulated device as the night report sees it."""

from collections.abc import Iterator

from mesh.core.chain import EntryBatch, Genesis, validate_batch
from mesh.core.entry import decode_entry
from mesh.testing.venue_sim.process import SimProcess


class ProcessHoldings:
    """Implements `Holdings`."""

    def __init__(self, process: SimProcess) -> None:
        self.views, self.certificate = process.views, process.certificate
        self._process, self._logs = process, process.node.frontier.logs

    @property
    def geneses(self) -> dict[bytes, Genesis]:
        return {log_id: log.genesis for log_id, log in self._logs.items()}

    @property
    def last_ms(self) -> dict[bytes, int]:
        newest = {log_id: self._read(log_id, self.held_seq(log_id)) for log_id in self._logs}
        return {log_id: decode_entry(entries[0]).time_ms for log_id, entries in newest.items() if entries}

    def held_seq(self, log_id: bytes) -> int:
        return self._logs[log_id].highest_seq if log_id in self._logs else -1

    def settled_seq(self, log_id: bytes) -> int:
        self.views.receipts.verify(log_id)
        return self.views.receipts.safe_seq(log_id)

    def batches(self, log_id: bytes, first_seq: int, last_seq: int) -> Iterator[EntryBatch]:
        newest_seq = max(branch.head.seq for branch in self._logs[log_id].branches.values())  # It may be detached.
        for seq in range(first_seq, min(last_seq, newest_seq) + 1):
            for entry in self._read(log_id, seq):
                yield validate_batch(log_id, [entry])

    def _read(self, log_id: bytes, seq: int) -> list[bytes]:
        return self._process.store_of(log_id).read_at(log_id, seq)
