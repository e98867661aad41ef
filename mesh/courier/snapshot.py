"""Copies of the device state that planning a phone's visit needs, so that a plan can run in another thread. No I/O."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from itertools import pairwise
from typing import TypeAlias

from mesh.courier.parcels import ChunkName
from mesh.replication.frontier import Branch, LogState
from mesh.replication.node import Node
from mesh.views.device_views import DeviceViews
from mesh.views.monitoring.priority_entries import PriorityEntry


@dataclass(frozen=True, slots=True)
class LogSnapshot:
    """One log's branches, and the facts that determine its priority."""

    state: LogState
    settled_seq: int = -1
    is_suspect: bool = False
    """True if the author is revoked or over quota."""
    priority_entries: tuple[PriorityEntry, ...] = ()
    urgent_seqs: frozenset[int] = frozenset()
    """The entries of updates that a zone still lacks (:mod:`mesh.courier.errands`)."""

    @property
    def author(self) -> int:
        return self.state.genesis.certificate.serial


Snapshot: TypeAlias = Mapping[bytes, LogSnapshot]
"""All logs of a device, by id."""


def snapshot_logs(node: Node, views: DeviceViews) -> Iterator[tuple[bytes, LogSnapshot]]:
    """Yield the items of a `Snapshot`. The node and the views may change between items."""
    suspects = {*node.revocations.serials(), *(usage.device.serial for usage in node.quotas.all() if usage.is_exceeded)}
    for log in list(node.frontier.logs.values()):
        yield log.log_id, snapshot_log(log, views, suspects)


def snapshot_log(log: LogState, views: DeviceViews, suspects: Collection[int] = ()) -> LogSnapshot:
    branches = {
        number: Branch(number, branch.from_seq, branch.prev, branch.head, branch.parent, branch.attached)
        for number, branch in log.branches.items()
    }
    with views.changing:
        views.receipts.verify(log.log_id)
        return LogSnapshot(
            LogState(log.log_id, log.genesis, branches),
            views.receipts.safe_seq(log.log_id),
            log.genesis.certificate.serial in suspects,
            views.priority_entries.of(log.log_id),
        )


def is_settled(logs: Snapshot, name: ChunkName) -> bool:
    """Return True if the settlement service has acknowledged the whole chunk."""
    return name.log_id in logs and logs[name.log_id].settled_seq >= name.last_seq


def has_rival_branches(log: LogState) -> bool:
    """Return True if two branches have an entry at the same seq, so that a seq does not identify an entry."""
    if len(log.branches) == 1:
        return False
    ranges = sorted((branch.from_seq, branch.head.seq) for branch in log.branches.values())
    return any(first <= last for (_, last), (first, _) in pairwise(ranges))
