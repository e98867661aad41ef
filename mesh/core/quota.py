"""Per-device storage quotas: the admission rule that nodes and the ledger share. See docs/spec/quota.md.

Each device has a quota of logs and bytes in each lane. A replica admits a batch unless what it already stores of that
device and lane exceeds the quota. So it stores one log or batch too many, and that surplus is the evidence: it survives
restarts, and leads every replica that receives it to the same verdict.

* A device within its quota is admitted whole, in any order, whatever other devices write.
* An *empty* log, which has only its genesis, never takes the place of a log with entries. Released readers open two
  at every start.
* Entries up to a revocation's cutoff are always admitted.
* An office opens a log for each command. It may have many, but their geneses count towards its bytes.
"""

from collections.abc import Iterable
from typing import Final

from msgspec import Struct, field

from mesh import limits
from mesh.core.certificate import DeviceCertificate
from mesh.core.chain import EntryBatch, Genesis
from mesh.core.entry import Position
from mesh.core.kinds import SELLING, Lane, Role
from mesh.core.lineage import is_office
from mesh.core.revocation import Revocations

MIB: Final = 1024 * 1024
DEFERRED_PER_LANE_MAX: Final = 16
"""Refused empty logs of one device and lane whose genesis stays in memory, in case entries follow."""
_FULL_GENESIS_BYTES: Final = 30_000


class Quota(Struct, frozen=True):
    """The storage that one device may use in one lane during an event."""

    logs: int
    size_bytes: int
    counts_geneses: bool = False


def quota_of(roles: frozenset[Role], lane: Lane) -> Quota:
    if lane is Lane.MONEY:
        return Quota(limits.QUOTA_MONEY_LOGS_MAX, limits.QUOTA_MONEY_BYTES_MAX)
    if lane is Lane.TELEMETRY:
        return Quota(limits.QUOTA_TELEMETRY_LOGS_MAX, limits.QUOTA_TELEMETRY_BYTES_MAX)
    return Quota(
        limits.QUOTA_OFFICE_LOGS_MAX if roles & {Role.MANAGER, Role.GATEWAY} else limits.QUOTA_CONTROL_LOGS_MAX,
        limits.QUOTA_FORWARDER_BYTES_MAX if roles & {Role.GATEWAY, *SELLING} else limits.QUOTA_CONTROL_BYTES_MAX,
    )


def _office_quota(unchained: Quota) -> Quota:
    """The bytes are those that `unchained` allows with the largest geneses, which earlier releases wrote."""
    size_bytes = unchained.size_bytes + unchained.logs * _FULL_GENESIS_BYTES
    return Quota(limits.QUOTA_CHAINED_LOGS_FACTOR * unchained.logs, size_bytes, counts_geneses=True)


def _device_quota(device: DeviceCertificate, lane: Lane) -> Quota:
    default, signed = quota_of(device.roles, lane), device.quota
    if signed is None:
        return _office_quota(default) if lane is Lane.CONTROL and is_office(device) else default
    if lane is Lane.MONEY:
        return Quota(signed.logs, signed.size_bytes or default.size_bytes)
    return Quota(max(signed.logs, default.logs), default.size_bytes)


class Usage(Struct):
    """The storage that one device uses in one lane at this replica. The counts only grow."""

    device: DeviceCertificate
    lane: Lane
    quota: Quota
    logs: set[bytes] = field(default_factory=set)
    used_logs: set[bytes] = field(default_factory=set)
    """The logs that are not empty."""
    size_bytes: int = 0
    """Size of the entries on all branches. Geneses are usually left out: the number of logs bounds them."""

    @property
    def share(self) -> float:
        """The fraction of the quota that is used, by logs or by bytes, whichever is larger."""
        return max(len(self.used_logs) / self.quota.logs, self.size_bytes / self.quota.size_bytes)

    @property
    def is_exceeded(self) -> bool:
        """True if entries are refused."""
        return self.share > 1

    @property
    def is_limited(self) -> bool:
        """True if anything is refused, even if only empty logs."""
        return len(self.logs) > self.quota.logs or self.size_bytes > self.quota.size_bytes

    def has_room(self, log_id: bytes, last_seq: int) -> bool:
        """Return True if the quota allows a batch that ends at `last_seq`."""
        if last_seq == 0:
            has_bytes = not self.quota.counts_geneses or self.size_bytes <= self.quota.size_bytes
            return log_id in self.logs or (len(self.logs) <= self.quota.logs and has_bytes)
        has_slot = log_id in self.used_logs or len(self.used_logs) <= self.quota.logs
        return has_slot and self.size_bytes <= self.quota.size_bytes

    def figures(self) -> str:
        """Format the usage and the quota."""
        return (
            f"{len(self.used_logs):,} of {self.quota.logs:,} {self.lane.name.lower()} logs, "
            f"{self.size_bytes // MIB:,} of {self.quota.size_bytes // MIB:,} MiB"
        )


class Quotas:
    """The usage of every device at one replica. Keeps a live reference to `revocations`."""

    def __init__(self, revocations: Revocations) -> None:
        self._revocations = revocations
        self._usage: dict[tuple[int, Lane], Usage] = {}
        self._deferred: dict[bytes, Genesis] = {}
        self._deferred_ids: dict[tuple[int, Lane], list[bytes]] = {}

    def usage(self, device: DeviceCertificate, lane: Lane) -> Usage:
        """Return the live usage record of one device and lane."""
        usage = self._usage.get((device.serial, lane))
        if usage is None:
            usage = self._usage[device.serial, lane] = Usage(device, lane, _device_quota(device, lane))
        return usage

    def charge(self, genesis: Genesis, log_id: bytes, size_bytes: int) -> Usage:
        """Count a stored log and newly stored bytes of it (:func:`charged_bytes`). Never refuses."""
        usage = self.usage(genesis.certificate, genesis.lane)
        if usage.quota.counts_geneses and log_id not in usage.logs:
            usage.size_bytes += len(genesis.entry)
        usage.logs.add(log_id)
        if size_bytes:
            usage.used_logs.add(log_id)
            usage.size_bytes += size_bytes
        return usage

    def admit(self, genesis: Genesis, batch: EntryBatch) -> bool:
        """Return True if a verified batch may be stored. A refused genesis is remembered for :meth:`deferred`."""
        if self.usage(genesis.certificate, genesis.lane).has_room(batch.log_id, batch.last_seq):
            return True
        if any(batch.first_seq <= cutoff.seq for cutoff in self.cutoffs(genesis.certificate, batch.log_id)):
            return True
        if batch.last_seq == 0 and batch.log_id not in self._deferred:
            ids = self._deferred_ids.setdefault((genesis.certificate.serial, genesis.lane), [])
            ids.append(batch.log_id)
            self._deferred[batch.log_id] = genesis
            if len(ids) > DEFERRED_PER_LANE_MAX:
                del self._deferred[ids.pop(0)]
        return False

    def deferred(self, log_id: bytes) -> Genesis | None:
        """Return the genesis of a log that was recently refused as empty: its entries may come in the next batch."""
        return self._deferred.get(log_id)

    def cutoffs(self, device: DeviceCertificate, log_id: bytes) -> list[Position]:
        """Return the entries that the revocations in force name in this log."""
        return [cutoff for cutoff in self._revocations.cuts(device.serial, log_id) if cutoff is not None]

    def all(self) -> list[Usage]:
        """Return every usage record, by device name and lane."""
        return sorted(self._usage.values(), key=lambda usage: (usage.device.name, usage.device.serial, usage.lane))

    def limited(self) -> list[Usage]:
        """Return the lanes in which something is refused."""
        return [usage for usage in self.all() if usage.is_limited]


def charged_bytes(batch: EntryBatch) -> int:
    """Return the size of a batch's entries, without a genesis."""
    return sum(map(len, batch.entries)) - (0 if batch.first_seq else len(batch.entries[0]))


def branches_allowed(batch: EntryBatch, branches: int, missing_cutoffs: Iterable[Position]) -> int:
    """Return how many branches a log may have once `batch` adds one to its `branches`.

    A stolen key must not crowd out the branch that a revocation names. A batch that contains the cutoff always gets a
    branch. A batch that ends below it may or may not lead there, so those share a second set of branches.
    """
    allowed = limits.BRANCHES_PER_LOG_MAX
    for cutoff in missing_cutoffs:
        if cutoff.id in batch.ids:
            return branches + 1
        if batch.last_seq < cutoff.seq:
            allowed = 2 * limits.BRANCHES_PER_LOG_MAX
    return allowed
