"""How long ago registers wrote their entries, without comparing the clocks of two devices. No I/O.

An entry's *age* counts back from its author's newest entry in any lane. Heartbeats keep that current while a register
runs. For one that is switched off or far away, the time since it was last heard is added.
"""

from collections import defaultdict
from collections.abc import Mapping
from functools import cached_property

from mesh.core.kinds import Lane
from mesh.core.lineage import log_order
from mesh.courier.chunk_index import ChunkIndex, Stores
from mesh.courier.snapshot import LogSnapshot, Snapshot
from mesh.replication.frontier import LogState, Segment


class EntryAges:
    """The ages in one snapshot. Timestamps are read only when they are needed."""

    def __init__(self, logs: Snapshot, index: ChunkIndex, stores: Stores, silence_ms: Mapping[int, int]) -> None:
        self._silence_ms = silence_ms
        self._logs, self._index, self._stores = logs, index, stores
        self._newest_ms: dict[int, int] = {}
        """The time of each author's newest entry."""

    def age_s(self, log: LogSnapshot, segment: Segment) -> float:
        """Return the age of a segment's last entry. It is negative if the clock has been set back since."""
        if log.author not in self._newest_ms:
            self._newest_ms[log.author] = max(map(self._head_time_ms, self._newest_logs[log.author].values()))
        time_ms = self._index.time_at(self._stores, log.state, segment.branch, segment.last_seq)
        return (self._newest_ms[log.author] - time_ms + self._silence_ms.get(log.author, 0)) / 1000

    @cached_property
    def _newest_logs(self) -> dict[int, dict[Lane, LogState]]:
        """Each author's newest log in each lane."""
        newest: defaultdict[int, dict[Lane, LogState]] = defaultdict(dict)
        for log in sorted(self._logs.values(), key=lambda log: log_order(log.state.genesis)):
            newest[log.author][log.state.genesis.lane] = log.state
        return newest

    def _head_time_ms(self, log: LogState) -> int:
        heads = ((branch.number, branch.head.seq) for branch in log.branches.values())
        return max((self._index.time_at(self._stores, log, *head) for head in heads), default=log.genesis.time_ms)
