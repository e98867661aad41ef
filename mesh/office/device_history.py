"""Read one device's logs from the stores of the office's manager."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, Protocol

from mesh.office.cutoff.history import DeviceHistory, LogHistory, collect_history
from mesh.payments.views.device_views import DeviceViews
from mesh.replication.frontier import Segment
from mesh.replication.node import Node

_ENTRIES_PER_READ: Final = 2048


class LogSource(Protocol):
    """An open device, real or simulated."""

    @property
    def node(self) -> Node: ...

    @property
    def views(self) -> DeviceViews: ...

    async def read_entries(self, log_id: bytes, segments: Sequence[Segment]) -> list[bytes]: ...


async def read_history(source: LogSource, serial: int) -> DeviceHistory:
    """Return the stored logs of the device with this serial number."""
    trust, stored = source.views.trust, source.node.frontier.logs
    logs = []
    for log_id in sorted(stored.keys() & trust.logs_of(serial)):
        log = LogHistory(log_id, stored[log_id].genesis, trust.contested_from(log_id))
        for branch in list(stored[log_id].branches.values()):
            for first in range(branch.from_seq, branch.head.seq + 1, _ENTRIES_PER_READ):
                last = min(branch.head.seq, first + _ENTRIES_PER_READ - 1)
                log.add(await source.read_entries(log_id, [Segment(branch.number, first, last)]))
        logs.append(log)
    return collect_history(source.views, logs)
