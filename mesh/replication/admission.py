"""Applies the per-device quotas of :mod:`mesh.core.quota` to replication.

Replicas may store different parts of what a device wrote beyond its quota. That device's logs are quarantined, so
that the main digests still converge, and refusals are remembered, so that the surplus is not fetched again.
"""

from collections import OrderedDict

from mesh.core.chain import EntryBatch, Genesis
from mesh.core.entry import Position
from mesh.core.kinds import Lane
from mesh.core.quota import Quotas, Usage
from mesh.core.revocation import Revocations
from mesh.limits import REFUSALS_REMEMBERED_MAX
from mesh.replication.events import Effect, Note
from mesh.replication.frontier import Frontier


class Admission:
    """The quota state of one node. Keeps live references to its arguments."""

    def __init__(self, frontier: Frontier, revocations: Revocations) -> None:
        self.quotas = Quotas(revocations)
        self.version = 0
        """Rises when a device becomes limited or a revocation arrives."""
        self._frontier = frontier
        self._limited: set[int] = set()
        self._reported: set[tuple[int, Lane, bool]] = set()
        self._refused_logs: OrderedDict[bytes, Usage] = OrderedDict()
        self._refused_tips: OrderedDict[bytes, None] = OrderedDict()

    @property
    def has_surplus(self) -> bool:
        """True if quarantined logs may differ permanently between replicas."""
        return bool(self._limited or self._refused_tips)

    def admit(self, genesis: Genesis, batch: EntryBatch) -> bool:
        """Return True if a verified batch may be stored. Otherwise remember the refusal."""
        if self.quotas.admit(genesis, batch):
            return True
        self._refused_logs[batch.log_id] = self.quotas.usage(genesis.certificate, genesis.lane)
        if len(self._refused_logs) > REFUSALS_REMEMBERED_MAX:
            self._refused_logs.popitem(last=False)
        self.refuse_tip(batch)
        return False

    def refuse_tip(self, batch: EntryBatch) -> None:
        """Stop requesting the batch's last entry until a revocation arrives."""
        self._refused_tips[batch.tip_id] = None
        if len(self._refused_tips) > REFUSALS_REMEMBERED_MAX:
            self._refused_tips.popitem(last=False)

    def was_refused(self, log_id: bytes) -> bool:
        return log_id in self._refused_logs

    def would_refuse(self, log_id: bytes, target: Position) -> bool:
        """Return True if requesting the log up to `target` is known to be pointless."""
        if target.id in self._refused_tips:
            return True
        usage = self._refused_logs.get(log_id)
        if usage is None or usage.has_room(log_id, target.seq):
            return False
        return not self.quotas.cutoffs(usage.device, log_id)

    def charge(self, genesis: Genesis, log_id: bytes, size_bytes: int, effects: list[Effect]) -> None:
        """Charge stored bytes to their author. If that exceeds the quota, quarantine its logs and report it once."""
        usage = self.quotas.charge(genesis, log_id, size_bytes)
        device = usage.device
        if usage.is_limited and (report := (device.serial, usage.lane, usage.is_exceeded)) not in self._reported:
            self._reported.add(report)
            self._limited.add(device.serial)
            self.version += 1
            effects.append(Note(f"{device.name} is over its quota, so the excess is refused", usage))
            for lane in Lane:
                for other in self.quotas.usage(device, lane).logs:
                    self._frontier.quarantine(other)
        elif device.serial in self._limited:
            self._frontier.quarantine(log_id)

    def reconsider(self) -> None:
        """Allow new requests after a revocation, whose cutoff may cover refused entries."""
        self._refused_tips.clear()
        self.version += 1
