"""What an application supplies to the courier: keys, priorities and the amount at risk."""

from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass
from typing import Protocol

from mesh.core.chain import Genesis
from mesh.courier.parcels import ChunkName
from mesh.courier.snapshot import LogSnapshot
from mesh.replication.events import BatchImported
from mesh.replication.frontier import Branch, LogState
from mesh.replication.node import Node


@dataclass(frozen=True, slots=True)
class Amount:
    """What would be lost with some entries, in the application's unit."""

    total: int = 0
    oldest_ms: int | None = None
    """The time of the oldest entry that matters. It may add nothing to the total."""

    def __bool__(self) -> bool:
        return self.total > 0 or self.oldest_ms is not None

    def __add__(self, other: Amount) -> Amount:
        times = (time for time in (self.oldest_ms, other.oldest_ms) if time is not None)
        return Amount(self.total + other.total, min(times, default=None))


class Keys(Protocol):
    """One device's chunk encryption keys. The functions that it returns run in a thread."""

    @property
    def can_encrypt(self) -> bool: ...

    def encryptor(
        self, name: ChunkName, genesis: Genesis, entries: Sequence[bytes], *, is_key_chunk: bool
    ) -> Callable[[], bytes] | None:
        """Return a function that encrypts the chunk, or None if there is no suitable key."""
        ...

    def decryptor(self, name: ChunkName, parcel: bytes) -> Callable[[], BatchImported]:
        """Return a function that decrypts and verifies the chunk, or raises `UnknownKey` or another `PeerError`."""
        ...

    def learn_keys(self, imported: BatchImported) -> None:
        """Keep any keys from a verified chunk that the node could not store yet."""
        ...


class Policy(Protocol):
    @property
    def keys(self) -> Keys: ...

    def classify(self, log: LogState, *, is_suspect: bool) -> LogSnapshot:
        """Return the log with its priorities. A suspect log's author is revoked or over quota."""
        ...

    def amount_at_risk(self, entries: Sequence[bytes]) -> Amount:
        """Sum up encoded entries of the application's lane. This runs in a thread."""
        ...


def snapshot_logs(
    node: Node, policy: Policy, include: Callable[[LogState], bool] = lambda log: True
) -> Iterator[tuple[bytes, LogSnapshot]]:
    """Yield the items of a `Snapshot` of the logs to `include`. The node may change between items."""
    suspects = {*node.revocations.serials(), *(usage.device.serial for usage in node.quotas.all() if usage.is_exceeded)}
    for log in list(filter(include, node.frontier.logs.values())):
        yield log.log_id, snapshot_log(log, policy, suspects)


def snapshot_log(log: LogState, policy: Policy, suspects: Collection[int] = ()) -> LogSnapshot:
    branches = {
        number: Branch(number, branch.from_seq, branch.prev, branch.head, branch.parent, branch.attached)
        for number, branch in log.branches.items()
    }
    copy = LogState(log.log_id, log.genesis, branches)
    return policy.classify(copy, is_suspect=log.genesis.certificate.serial in suspects)
