"""Copies of the device state that planning a phone's visit needs, so that a plan can run in another thread. No I/O."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import IntEnum, auto
from itertools import pairwise
from typing import Final

from mesh.courier.parcels import ChunkName
from mesh.replication.frontier import LogState, Segment


class Tier(IntEnum):
    """The priority classes of a phone's load, most urgent first."""

    URGENT = auto()
    """Revocations, key rotations, proofs, decisions, and the taps that block a wristband."""
    CHECKS = auto()
    """The requests and responses of online checks that are in progress."""
    STANDINGS = auto()
    """The ledger's newest standing updates, up to a share of the budget."""
    NEWEST_TAPS = auto()
    """The last few entries of each register's money, whether settled or not."""
    UNSETTLED = auto()
    """Unsettled money, oldest first, up to a share of the room."""
    RECENT = auto()
    """The remaining unsettled money, newest first."""
    BACKLOG = auto()
    """Entries that no ledger acknowledges, and that must arrive in the order written."""
    CONFIGURATION = auto()
    """Managers' control logs."""
    OLDER_STANDINGS = auto()
    TAPS = auto()
    """Settled money."""
    ACKNOWLEDGEMENTS = auto()
    CONTROL = auto()
    TELEMETRY = auto()
    SUSPECT = auto()
    """All logs of revoked and over-quota authors."""


UNSETTLED_TIERS: Final = (Tier.NEWEST_TAPS, Tier.UNSETTLED, Tier.RECENT)
"""The tiers in which unsettled money travels, unless it is urgent or suspect."""


@dataclass(frozen=True, slots=True)
class KeyChunk:
    """A range that also travels on its own, because a device can decrypt it without the current key."""

    segment: Segment
    is_urgent: bool


@dataclass(frozen=True, slots=True)
class Check:
    """The newest online check that a log requests."""

    request_seq: int
    response: tuple[bytes, int] | None
    """The log id and seq of the response, if this device has one."""


@dataclass(frozen=True, slots=True)
class LogSnapshot:
    """One log's branches, and the facts that determine its priority."""

    state: LogState
    tier: Tier = Tier.BACKLOG
    settled_seq: int = -1
    is_suspect: bool = False
    """True if the author is revoked or over quota."""
    key_chunks: Sequence[KeyChunk] = ()
    urgent_seqs: frozenset[int] = frozenset()
    """The entries that overtake the rest of the log."""
    order: tuple[int, ...] = ()
    """The sort key among its author's logs, if they must arrive oldest first."""
    check: Check | None = None

    @property
    def author(self) -> int:
        return self.state.genesis.certificate.serial


type Snapshot = Mapping[bytes, LogSnapshot]
"""All logs of a device, by id."""


def is_key_range(chunks: Iterable[KeyChunk], first_seq: int, last_seq: int) -> bool:
    """Return True if the range is one of these key chunks, or an earlier version of one."""
    return any(chunk.segment.first_seq == first_seq and last_seq <= chunk.segment.last_seq for chunk in chunks)


def is_settled(logs: Snapshot, name: ChunkName) -> bool:
    """Return True if the settlement service has acknowledged the whole chunk."""
    return name.log_id in logs and logs[name.log_id].settled_seq >= name.last_seq


def has_rival_branches(log: LogState) -> bool:
    """Return True if two branches have an entry at the same seq, so that a seq does not identify an entry."""
    if len(log.branches) == 1:
        return False
    ranges = sorted((branch.from_seq, branch.head.seq) for branch in log.branches.values())
    return any(first <= last for (_, last), (first, _) in pairwise(ranges))
