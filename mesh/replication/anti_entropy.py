"""What two nodes say to find out where they differ. Pure.

Bucket digests name the buckets that differ; the digests of the logs in those name the logs; only these are summed up.
So one new entry among thousands of logs costs two small messages, not a frontier. When it is time to say something is
decided in :mod:`mesh.replication.digest_exchange`.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from mesh.core.entry import Position
from mesh.errors import PeerError
from mesh.limits import BUCKETS_COUNT, FRONTIER_LOGS_PER_FRAME_MAX, LOGS_MAX
from mesh.replication.digest_exchange import DigestAction, DigestExchange
from mesh.replication.events import Effect, InSync, Send
from mesh.replication.fetch_scheduler import FetchScheduler
from mesh.replication.frontier import Frontier, LogState, LogSummary
from mesh.replication.ingest import Ingester
from mesh.replication.messages import (
    Announce,
    BucketLogs,
    Buckets,
    Digest,
    FrontierPart,
    SummaryRequest,
    encode_message,
)
from mesh.replication.peer import PeerState
from mesh.replication.progress import ProgressTracker

QUARANTINE_PAUSE_S: Final = 5.0
"""Logs that are set aside are compared at most this often on a link."""
QUARANTINE_PAUSE_S_MAX: Final = 600.0
"""While a quota keeps replicas from holding the same logs, the pause doubles up to this. News is still announced."""
CATCH_UP_PAUSE_S: Final = 0.25
"""How often a link that is catching up is looked at, besides whenever something happens."""
LOGS_PER_FRAME: Final = 1024
"""Digests or summaries in one frame of ours; a bucket that holds more takes a frame of its own."""


class TooManyAdvertisedLogs(PeerError):
    """A peer speaks of more logs than a venue can have."""


class AntiEntropy:
    """For one node: tells its neighbours what it holds, and wants what they say they hold. `links` is watched."""

    def __init__(
        self,
        frontier: Frontier,
        links: Mapping[int, PeerState],
        intake: Ingester,
        wants: FetchScheduler,
        progress: ProgressTracker,
    ) -> None:
        self._frontier = frontier
        self._links = links
        self._ingester = intake
        self._fetches = wants
        self._progress = progress
        self._exchange = DigestExchange()
        self.link_up = self._exchange.link_up
        self.link_slow = self._exchange.link_slow
        self._quarantine_pauses: dict[int, tuple[int, float]] = {}
        """By link: the admission version at the last comparison of logs that are set aside, and the next pause."""
        self.due_at = math.inf
        """When links that are catching up are to be looked at again."""

    def link_down(self, number: int) -> None:
        self._exchange.link_down(number)
        self._quarantine_pauses.pop(number, None)

    # -- Digests ---------------------------------------------------------------------------------------------------

    def on_hello(self, number: int, digest: bytes, aside: bytes, now: float, effects: list[Effect]) -> None:
        """The peer's hello was accepted."""
        self._exchange.on_hello(number)
        self.on_digest(number, digest, aside, now, effects)

    def on_digest(self, number: int, digest: bytes, aside: bytes, now: float, effects: list[Effect]) -> None:
        """The peer told its digests: of most logs, and of those that are set aside."""
        self._progress.on_digest(number, digest)
        if self._exchange.on_received(number, digest, self._frontier.main_digest(), now):
            self._send_buckets(number, effects)
        if aside == self._frontier.quarantine_digest():
            self._quarantine_pauses.pop(number, None)
        else:
            self._compare_quarantined(number, now, effects)

    def _compare_quarantined(self, number: int, now: float, effects: list[Effect]) -> None:
        link, admission = self._links[number], self._ingester.admission
        version, pause_s = self._quarantine_pauses.get(number, (admission.version, QUARANTINE_PAUSE_S))
        if version != admission.version or not admission.has_surplus:
            pause_s = QUARANTINE_PAUSE_S
        if now - link.quarantine_sent_at >= pause_s:
            link.quarantine_sent_at = now
            self._quarantine_pauses[number] = admission.version, min(2 * pause_s, QUARANTINE_PAUSE_S_MAX)
            self._send_frontier(number, self._frontier.quarantine_summaries(), effects)

    def send_digest(self, number: int, now: float, effects: list[Effect]) -> None:
        """Send our digests."""
        digest = self._frontier.main_digest()
        self._links[number].sent_at = now
        self._exchange.on_sent(number, digest, now)
        effects.append(Send(number, encode_message(Digest(digest, self._frontier.quarantine_digest()))))

    def advance(self, now: float, effects: list[Effect], *, at_tick: bool) -> None:
        """Do what is due on links that are catching up: at ticks even while a liar's offers keep something wanted."""
        if (at_tick or not self._fetches.pending_logs()) and self._exchange.is_due(now):
            for number, step in self._exchange.take_actions(self._frontier.main_digest(), now):
                match step:
                    case DigestAction.SEND_DIGEST:
                        self.send_digest(number, now, effects)
                    case DigestAction.COMPARE:
                        self._send_buckets(number, effects)
                    case DigestAction.IN_SYNC:
                        effects.append(InSync(number))
        if not self._exchange.is_catching_up:
            self.due_at = math.inf
        elif now >= self.due_at or self.due_at == math.inf:
            self.due_at = now + CATCH_UP_PAUSE_S

    def _send_buckets(self, number: int, effects: list[Effect]) -> None:
        effects.append(Send(number, encode_message(Buckets(tuple(self._frontier.bucket_digests())))))

    # -- Logs ------------------------------------------------------------------------------------------------------

    def receive(
        self, number: int, message: Buckets | BucketLogs | SummaryRequest | FrontierPart, effects: list[Effect]
    ) -> None:
        """Answer one message of a comparison."""
        match message:
            case Buckets(digests):
                self._progress.on_buckets(number, digests)
                effects += [Send(number, encode_message(answer)) for answer in bucket_logs(self._frontier, digests)]
            case BucketLogs():
                self._progress.on_bucket_logs(number, message.buckets)
                found = diff_buckets(self._frontier, message)
                self._links[number].has |= {log.log_id: log.heads()[-1] for log in found.same if log.heads()}
                self._send_frontier(number, found.ours, effects)
                if found.theirs is not None:
                    effects.append(Send(number, encode_message(found.theirs)))
            case SummaryRequest():
                self._send_frontier(number, requested_summaries(self._frontier, message), effects)
            case FrontierPart(logs):
                for summary in logs:
                    self._on_summary(number, summary)

    def on_announce(self, number: int, message: Announce) -> None:
        """The peer has new heads."""
        has = self._links[number].has
        for log_id, head in message.heads:
            self._record_peer_head(number, log_id, max(head, has.get(log_id, head)))
            if not self._is_behind(log_id, head):
                self._offer(number, log_id, head)

    def _send_frontier(self, number: int, logs: Sequence[LogSummary], effects: list[Effect]) -> None:
        effects += [Send(number, encode_message(part)) for part in frontier_parts(self._frontier, logs)]

    def _on_summary(self, number: int, summary: LogSummary) -> None:
        if summary.heads:
            self._record_peer_head(number, summary.log_id, max(summary.heads))
        for head in summary.heads:
            if len(summary.heads) > 1 or not self._is_behind(summary.log_id, head):
                self._offer(number, summary.log_id, head)
        if summary.log_id in self._frontier.logs:
            for island in summary.detached:
                self._offer(number, summary.log_id, island.tip, piece=True)

    def _is_behind(self, log_id: bytes, head: Position) -> bool:
        """Whether a head is below ours, of a log with one branch: most likely its holder is merely behind.

        If it forked, its own want shows that: its head is not on our chain.
        """
        log = self._frontier.logs.get(log_id)
        return log is not None and len(log.branches) == 1 and head.seq < log.branches[min(log.branches)].head.seq

    def _offer(self, number: int, log_id: bytes, target: Position, *, piece: bool = False) -> None:
        if not self._ingester.overflows(log_id, target.seq) or self._ingester.is_below_cutoff(log_id):
            self._fetches.offer(number, log_id, target, piece=piece)

    def _record_peer_head(self, number: int, log_id: bytes, head: Position) -> None:
        has = self._links[number].has
        has[log_id] = head
        if len(has) > LOGS_MAX + len(self._frontier.logs):
            raise TooManyAdvertisedLogs(f"the peer speaks of more than {LOGS_MAX} logs")


@dataclass(frozen=True, slots=True)
class BucketDiff:
    """What the digests of a peer's logs show."""

    same: tuple[LogState, ...]
    ours: list[LogSummary]
    """Logs that the peer does not hold as we do."""
    theirs: SummaryRequest | None
    """What to ask about: logs that the peer holds otherwise than we do, or that we do not know."""


def bucket_logs(frontier: Frontier, theirs: Sequence[bytes]) -> Iterator[BucketLogs]:
    """The answer to a peer's bucket digests: the logs in those that differ, whole buckets in each frame."""
    ours = frontier.bucket_digests()
    buckets: set[int] = set()
    digests: list[bytes] = []
    for index in range(BUCKETS_COUNT):
        if ours[index] == theirs[index]:
            continue
        logs = frontier.bucket_logs(index)
        if digests and len(digests) + len(logs) > LOGS_PER_FRAME:
            yield BucketLogs(frozenset(buckets), tuple(digests))
            buckets, digests = set(), []
        buckets.add(index)
        digests += logs
        while len(digests) > FRONTIER_LOGS_PER_FRAME_MAX:
            # Authors can choose their logs' bucket. A partial list only makes the peer send more summaries.
            yield BucketLogs(frozenset(buckets), tuple(digests[:FRONTIER_LOGS_PER_FRAME_MAX]))
            del digests[:FRONTIER_LOGS_PER_FRAME_MAX]
    if buckets:
        yield BucketLogs(frozenset(buckets), tuple(digests))


def diff_buckets(frontier: Frontier, message: BucketLogs) -> BucketDiff:
    """Compare what a peer has in some buckets with what is held here."""
    theirs = set(message.digests)
    ours: dict[bytes, bytes] = {}
    for index in sorted(message.buckets):
        ours |= frontier.bucket_logs(index)
    unknown = tuple(digest for digest in message.digests if digest not in ours)
    return BucketDiff(
        same=tuple(frontier.logs[log_id] for digest, log_id in ours.items() if digest in theirs),
        ours=[frontier.logs[log_id].summary() for digest, log_id in ours.items() if digest not in theirs],
        theirs=SummaryRequest(unknown) if unknown else None,
    )


def requested_summaries(frontier: Frontier, message: SummaryRequest) -> list[LogSummary]:
    """What the peer asks about. What has changed meanwhile was announced, or shows when it is compared next."""
    asked = set(message.digests)
    every = (each for index in range(BUCKETS_COUNT) for each in frontier.bucket_logs(index).items())
    return [frontier.logs[log_id].summary() for digest, log_id in every if digest in asked]


def frontier_parts(frontier: Frontier, logs: Sequence[LogSummary]) -> Iterator[FrontierPart]:
    """Summaries in frames, in the order of lanes: what is told first is wanted first."""
    by_lane = sorted(logs, key=lambda summary: frontier.logs[summary.log_id].genesis.lane)
    for at in range(0, len(by_lane), LOGS_PER_FRAME):
        yield FrontierPart(tuple(by_lane[at : at + LOGS_PER_FRAME]))
