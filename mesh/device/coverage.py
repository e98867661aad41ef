"""Which stored entries a checkpoint covers, so that a restart folds only the others. No I/O.

The record is kept in the same tables as the views' state, and is therefore saved atomically with it. It names each
covered range by the id of its last entry, so a checkpoint is valid for any stores that contain those entries.
"""

from collections.abc import Iterator, Sequence
from typing import Any, Final

from msgspec import Struct

from mesh.core.chain import EntryBatch, Genesis
from mesh.core.entry import Position
from mesh.core.kinds import Kind, Lane
from mesh.core.quota import charged_bytes
from mesh.core.tables import Table
from mesh.ports import Application
from mesh.replication.frontier import Branch, Frontier
from mesh.values import replace

_BULK_BYTES_PER_ENTRY: Final = 200
"""This much of a bulk entry takes about as long to fold as an ordinary entry."""


class CoveredLog(Struct, frozen=True):
    """A log's branches when the checkpoint was taken, and the bytes that they count towards the author's quota."""

    branches: Sequence[Branch] = ()
    size_bytes: int = 0


def _encode(log: CoveredLog) -> object:
    branches = [
        (part.number, part.from_seq, part.prev, part.parent, part.attached, [(tip.seq, tip.id) for tip in part.tips])
        for part in log.branches
    ]
    return branches, log.size_bytes


def _decode(data: Any) -> CoveredLog:
    branches = []
    for number, from_seq, prev, parent, attached, pairs in data[0]:
        tips = [Position(seq, identifier) for seq, identifier in pairs]
        branches.append(Branch(number, from_seq, prev, tips[-1], parent, attached, tips))
    return CoveredLog(branches, data[1])


class Coverage:
    """The record of folded entries. Report each batch to :meth:`add`, and call :meth:`update` before saving."""

    def __init__(self, application: Application) -> None:
        tables = application.tables
        self.retained_kinds = {Kind.FORK_PROOF, Kind.REVOCATION, *application.replayed_kinds}
        self._bulk_kinds = application.bulk_kinds
        self.logs: Table[CoveredLog] = tables.open("covered logs", decode=_decode, encode=_encode)
        self._retained: Table[tuple[bytes, bytes]] = tables.open("retained entries", decode=tuple)
        self._sizes: dict[bytes, int] = {}
        """The charged bytes of each log that was resumed or has grown."""
        self._changed: set[bytes] = set()
        self.uncovered = 0
        """The number of entries added since the last :meth:`update`. A bulk entry counts as several."""

    def resume(self, log_id: bytes, covered: CoveredLog) -> None:
        """Continue a log of the checkpoint. Call this before adding any of its batches."""
        self._sizes[log_id] = covered.size_bytes

    def add(self, batch: EntryBatch, genesis: Genesis) -> None:
        """Record a batch that was folded into the views. Unlike folding, this is not idempotent."""
        self._sizes[batch.log_id] = self.size_bytes(batch.log_id) + charged_bytes(batch)
        self._changed.add(batch.log_id)
        self.uncovered += len(batch.ids)
        if genesis.lane is Lane.CONTROL:
            for (*_, kind, _), identifier, entry in zip(batch.fields, batch.ids, batch.entries, strict=True):
                if kind in self.retained_kinds:
                    self._retained[identifier] = batch.log_id, entry
                elif kind in self._bulk_kinds:
                    self.uncovered += len(entry) // _BULK_BYTES_PER_ENTRY

    def size_bytes(self, log_id: bytes) -> int:
        return self._sizes.get(log_id, 0)

    @property
    def changed_logs(self) -> int:
        """The number of logs that the next :meth:`update` has to write."""
        return len(self._changed)

    def update(self, frontier: Frontier) -> None:
        """Write the changed logs to the tables. `frontier` must have exactly the entries that were folded."""
        self.prepare_update(frontier, self.changed_logs)
        self.uncovered = 0

    def prepare_update(self, frontier: Frontier, logs_max: int) -> None:
        """Do part of the next :meth:`update` in advance."""
        for log_id in sorted(self._changed)[:logs_max]:
            branches = [replace(part, tips=part.tips.copy()) for part in frontier.logs[log_id].branches.values()]
            self.logs[log_id] = CoveredLog(branches, self._sizes[log_id])
            self._changed.remove(log_id)

    def retained(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield (log id, entry) for the rare control entries that a restart applies again."""
        return (retained for _, retained in self._retained.items())
