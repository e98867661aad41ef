"""Sync progress for status displays. Nothing here affects replication.

A peer's contents are inferred from its messages. A matching digest shows that it had our entries at that moment, and
its advertised heads and batches add to that. It may have more, so the reported deficit is an upper bound.

Telemetry does not count as a difference between peers, because heartbeats would never let an idle link rest in step.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, field
from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.core.entry import Position
from mesh.core.kinds import Lane
from mesh.limits import BUCKETS_COUNT, LINK_SILENCE_S_MAX
from mesh.replication.frontier import Frontier, LogState
from mesh.replication.own_log_replicas import OwnLogReplicas
from mesh.replication.peer import PeerState

PLAN_TIMEOUT_S: Final = LINK_SILENCE_S_MAX
"""A peer's planned transfers are ignored after this much silence. By then they were requested elsewhere."""


@dataclass(frozen=True, slots=True)
class EntryDeficit:
    """A number of missing entries, and of the logs they belong to."""

    logs: int
    entries: int


@dataclass(frozen=True, slots=True)
class InboundTransfer:
    """The part of the announced transfers that has not arrived yet."""

    entries: int
    bytes: int


@dataclass(frozen=True, slots=True)
class PeerProgress:
    """The sync progress of one link."""

    link: int
    peer: DeviceCertificate
    zone: str
    met_at: float
    """Monotonic time of the peer's hello."""
    in_step: bool
    """True if the peer's latest digest equals ours, or did so until telemetry was added."""
    they_lack: EntryDeficit
    we_lack: EntryDeficit
    coming: InboundTransfer
    unconfirmed_quarantined: tuple[tuple[bytes, range], ...] = ()
    """Quarantined logs, each with the seqs that the peer has not confirmed. `in_step` and `they_lack` omit them."""


@dataclass(frozen=True, slots=True)
class IncompleteLog:
    """A log that is known to have entries that we lack."""

    log_id: bytes
    held_seq: int
    """The highest stored seq, ignoring detached segments; -1 for none."""
    known_seq: int
    offered_by: tuple[int, ...]
    """Link ids, in the order in which they will be tried."""

    @property
    def entries(self) -> int:
        """The number of missing entries. At least 1, because a missing fork need not be longer than our branch."""
        return max(1, self.known_seq - self.held_seq)


@dataclass(frozen=True, slots=True)
class NodeStatus:
    """A snapshot of a node's replication state."""

    entries: int
    logs: int
    peers: tuple[PeerProgress, ...]
    missing: tuple[IncompleteLog, ...]
    own_logs: tuple[OwnLogReplicas, ...]

    @property
    def coming(self) -> InboundTransfer:
        return InboundTransfer(
            sum(peer.coming.entries for peer in self.peers), sum(peer.coming.bytes for peer in self.peers)
        )


@dataclass(frozen=True, slots=True)
class PeerOffer:
    """A position that a peer advertised and that we lack."""

    log_id: bytes
    link: int
    target: Position


@dataclass(slots=True)
class _Plan:
    entries: int
    bytes: int


@dataclass(frozen=True, slots=True)
class _BucketSnapshot:
    """The entry count of each log in a bucket, at the time when the bucket had this digest."""

    digest: bytes
    entries: Mapping[bytes, int]


@dataclass(slots=True)
class _Link:
    met_at: float
    digest: bytes = b""
    has_matched: bool = False
    """True if `digest` equalled ours when it arrived."""
    snapshots: list[_BucketSnapshot | None] = field(default_factory=lambda: [None] * BUCKETS_COUNT)
    """By bucket: the latest local state that the peer is known to have matched."""
    quarantine_digest: bytes = b""
    quarantined_seqs: dict[bytes, int] = field(default_factory=dict)
    """The heights of quarantined logs in the peer's latest summaries."""
    plans: dict[bytes, _Plan] = field(default_factory=dict)
    received_at: float = 0.0


class ProgressTracker:
    """Observes a node's incoming messages and summarises them in :meth:`status`."""

    def __init__(self, frontier: Frontier) -> None:
        self._frontier = frontier
        self._links: dict[int, _Link] = {}
        self._snapshots: list[_BucketSnapshot | None] = [None] * BUCKETS_COUNT
        self._all: tuple[bytes, list[_BucketSnapshot | None]] | None = None
        """Cached snapshots of all buckets, with the main digest for which they are valid."""

    # -- Incoming messages -------------------------------------------------------------------------------------------

    def on_hello(self, link: int, now: float) -> None:
        self._links[link] = _Link(now)

    def link_down(self, link: int) -> None:
        self._links.pop(link, None)

    def on_digest(self, link: int, digest: bytes, quarantine_digest: bytes) -> None:
        state = self._links[link]
        state.quarantine_digest = quarantine_digest
        state.digest, state.has_matched = digest, digest == self._frontier.main_digest()
        if state.has_matched:
            if self._all is None or self._all[0] != digest:
                buckets = enumerate(self._frontier.bucket_digests())
                self._all = digest, [self._snapshot(index, bucket) for index, bucket in buckets]
            state.snapshots = self._all[1].copy()

    def on_summary(self, link: int, log_id: bytes, seq: int) -> None:
        if log_id in self._frontier.quarantined:
            self._links[link].quarantined_seqs[log_id] = seq

    def on_buckets(self, link: int, digests: Sequence[bytes]) -> None:
        state = self._links[link]
        for index, (ours, theirs) in enumerate(zip(self._frontier.bucket_digests(), digests, strict=True)):
            if ours == theirs:
                state.snapshots[index] = self._snapshot(index, ours)

    def on_bucket_logs(self, link: int, differing: AbstractSet[int]) -> None:
        """Assume that buckets outside `differing` match, until a later frame lists them."""
        state = self._links[link]
        for index, ours in enumerate(self._frontier.bucket_digests()):
            current = self._snapshot(index, ours)
            if index not in differing:
                state.snapshots[index] = current
            elif state.snapshots[index] is current:
                state.snapshots[index] = None

    def on_plan(self, link: int, log_id: bytes, entries: int, size: int, now: float) -> None:
        state = self._links[link]
        state.plans[log_id] = _Plan(entries, size)
        state.received_at = now

    def on_batch(self, link: int, log_id: bytes, entries: int, size: int, now: float) -> None:
        state = self._links[link]
        state.received_at = now
        plan = state.plans.get(log_id)
        if plan is not None:
            plan.entries -= entries
            plan.bytes = max(0, plan.bytes - size)
            if plan.entries <= 0:
                del state.plans[log_id]

    # -- Status ------------------------------------------------------------------------------------------------------

    def status(
        self,
        links: Mapping[int, PeerState],
        offers: Iterable[PeerOffer],
        own_logs: Iterable[OwnLogReplicas],
        now: float,
    ) -> NodeStatus:
        """Build a status. The cost per peer depends on how much differs, not on how much is stored."""
        missing = tuple(self._missing(offers))
        peers = tuple(self._peer(link_id, link, missing, now) for link_id, link in links.items() if link.live)
        return NodeStatus(self._frontier.count_entries(), len(self._frontier.logs), peers, missing, tuple(own_logs))

    def peers_in_step(self, links: Mapping[int, PeerState], offers: Iterable[PeerOffer]) -> list[DeviceCertificate]:
        ahead = {offer.link for offer in offers if not self._is_telemetry(offer.log_id)}
        return [
            link.peer
            for link_id, link in links.items()
            if link.live and self._is_in_step(self._links[link_id], is_ahead=link_id in ahead)
        ]

    def _is_in_step(self, state: _Link, *, is_ahead: bool) -> bool:
        if state.digest == self._frontier.main_digest():
            return True
        return state.has_matched and not is_ahead and not any(self._grown_logs(state))

    def _missing(self, offers: Iterable[PeerOffer]) -> Iterator[IncompleteLog]:
        by_log: dict[bytes, list[PeerOffer]] = {}
        for offer in offers:
            by_log.setdefault(offer.log_id, []).append(offer)
        for log_id, offered in by_log.items():
            links = tuple(dict.fromkeys(offer.link for offer in offered))
            yield IncompleteLog(log_id, self._held_seq(log_id), max(offer.target.seq for offer in offered), links)
        # Entries beyond a gap prove that the gap exists, even if no peer offers it: a courier skipped a chunk.
        for log_id, log in self._frontier.logs.items():
            if len(log.branches) > 1 and log_id not in by_log and log_id not in self._frontier.quarantined:
                gap_end = max((segment.from_seq - 1 for segment in log.detached()), default=-1)
                if gap_end > (stored_seq := self._held_seq(log_id)):
                    yield IncompleteLog(log_id, stored_seq, gap_end, ())

    def _held_seq(self, log_id: bytes) -> int:
        log = self._frontier.logs.get(log_id)
        return -1 if log is None else log.highest_seq

    def _peer(self, link_id: int, link: PeerState, missing: Sequence[IncompleteLog], now: float) -> PeerProgress:
        state = self._links[link_id]
        ahead = [log for log in missing if link_id in log.offered_by and not self._is_telemetry(log.log_id)]
        grown = self._grown_logs(state)
        lacking = [count for log, growth in grown if (count := _lacking(log, growth, link.has.get(log.log_id)))]
        plans = () if now - state.received_at > PLAN_TIMEOUT_S else state.plans.values()
        return PeerProgress(
            link=link_id,
            peer=link.peer,
            zone=link.zone,
            met_at=state.met_at,
            in_step=self._is_in_step(state, is_ahead=bool(ahead)),
            they_lack=EntryDeficit(len(lacking), sum(lacking)),
            we_lack=EntryDeficit(len(ahead), sum(log.entries for log in ahead)),
            coming=InboundTransfer(sum(plan.entries for plan in plans), sum(plan.bytes for plan in plans)),
            unconfirmed_quarantined=tuple(self._unconfirmed_quarantined(state)),
        )

    def _unconfirmed_quarantined(self, state: _Link) -> Iterator[tuple[bytes, range]]:
        if state.quarantine_digest != self._frontier.quarantine_digest():
            for log_id in self._frontier.stored_quarantined():
                seqs = range(state.quarantined_seqs.get(log_id, 0) + 1, self._held_seq(log_id) + 1)
                if seqs and not self._is_telemetry(log_id):
                    yield log_id, seqs

    def _grown_logs(self, state: _Link) -> Iterator[tuple[LogState, int]]:
        """Yield the logs that have grown since the peer last matched their bucket, and by how many entries."""
        counts = self._frontier.entry_counts()
        for index, (digest, snapshot) in enumerate(zip(self._frontier.bucket_digests(), state.snapshots, strict=True)):
            if snapshot is not None and snapshot.digest == digest:
                continue
            confirmed = {} if snapshot is None else snapshot.entries
            for log_id in self._frontier.bucket_ids(index):
                if (growth := counts[log_id] - confirmed.get(log_id, 0)) and not self._is_telemetry(log_id):
                    yield self._frontier.logs[log_id], growth

    def _is_telemetry(self, log_id: bytes) -> bool:
        log = self._frontier.logs.get(log_id)
        return log is not None and log.genesis.lane is Lane.TELEMETRY

    def _snapshot(self, index: int, digest: bytes) -> _BucketSnapshot:
        snapshot = self._snapshots[index]
        if snapshot is None or snapshot.digest != digest:
            stored = self._frontier.entry_counts()
            counts = {log_id: stored[log_id] for log_id in self._frontier.bucket_ids(index)}
            snapshot = self._snapshots[index] = _BucketSnapshot(digest, counts)
        return snapshot


def _lacking(log: LogState, lacking: int, has: Position | None) -> int:
    """Count those of a log's `lacking` unconfirmed entries that the peer is not known to have."""
    if has is None:
        return lacking
    if len(log.branches) == 1:
        # Without forks, a peer that has an entry has all earlier ones.
        return max(0, min(lacking, log.branches[min(log.branches)].head.seq - has.seq))
    return 0 if [has] == log.heads() else lacking
