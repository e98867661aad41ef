"""Anti-entropy: find the logs in which two nodes differ, by descending a three-level hash tree.

::

    leader                                follower
           <---------- Digest ----------            the root digests differ
           ----------- Buckets -------->            64 bucket digests
           <-------- BucketLogs --------            log digests of the buckets that differ
           -------- FrontierPart ------>            heads of the leader's differing logs
           ------- SummaryRequest ----->            log digests that the leader does not know
           <------- FrontierPart -------            heads of those logs

Each end then fetches the heads that it lacks. One new entry among thousands of logs costs a few small messages.
:mod:`.digest_exchange` decides when a comparison starts.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from mesh.core.entry import Position
from mesh.errors import PeerError
from mesh.limits import BUCKETS_COUNT, FRONTIER_LOGS_PER_FRAME_MAX, LOGS_MAX
from mesh.replication import messages
from mesh.replication.digest_exchange import DigestAction, DigestExchange
from mesh.replication.events import Effect, InSync, Send
from mesh.replication.fetch_scheduler import FetchScheduler
from mesh.replication.frontier import Frontier, LogState, LogSummary
from mesh.replication.ingest import Ingester
from mesh.replication.peer import PeerState
from mesh.replication.progress import ProgressTracker

QUARANTINE_PAUSE_S: Final = 5.0
"""Minimum interval between comparisons of quarantined logs on a link."""
QUARANTINE_PAUSE_S_MAX: Final = 600.0
"""While a quota prevents convergence, the interval doubles up to this. New heads are still announced."""
CATCH_UP_PAUSE_S: Final = 0.25
"""Polling interval for links that are catching up. They are also polled after every event."""
LOGS_PER_FRAME: Final = 1024
"""Target number of digests or summaries per frame. A larger bucket gets its own frame."""


class TooManyAdvertisedLogs(PeerError):
    """The peer advertised more logs than a venue can have."""


class AntiEntropy:
    """Runs comparisons on all links of a node, and passes advertised heads to the fetch scheduler."""

    def __init__(
        self,
        frontier: Frontier,
        links: Mapping[int, PeerState],
        ingester: Ingester,
        fetches: FetchScheduler,
        progress: ProgressTracker,
    ) -> None:
        self._frontier = frontier
        self._links = links
        self._ingester = ingester
        self._fetches = fetches
        self._progress = progress
        self._exchange = DigestExchange()
        self.link_up = self._exchange.link_up
        self.link_slow = self._exchange.link_slow
        self._quarantine_pauses: dict[int, tuple[int, float]] = {}
        """By link: the admission version at the last comparison of quarantined logs, and the next interval."""
        self.due_at = math.inf
        """Time at which :meth:`advance` must next be called."""

    def link_down(self, link_id: int) -> None:
        self._exchange.link_down(link_id)
        self._quarantine_pauses.pop(link_id, None)

    # -- Digests ---------------------------------------------------------------------------------------------------

    def on_hello(
        self, link_id: int, digest: bytes, quarantine_digest: bytes, now: float, effects: list[Effect]
    ) -> None:
        self._exchange.on_hello(link_id)
        self.on_digest(link_id, digest, quarantine_digest, now, effects)

    def on_digest(
        self, link_id: int, digest: bytes, quarantine_digest: bytes, now: float, effects: list[Effect]
    ) -> None:
        """Start a comparison of the main or the quarantined logs if their digests differ and one is due."""
        self._progress.on_digest(link_id, digest)
        if self._exchange.on_received(link_id, digest, self._frontier.main_digest(), now):
            self._send_buckets(link_id, effects)
        if quarantine_digest == self._frontier.quarantine_digest():
            self._quarantine_pauses.pop(link_id, None)
        else:
            self._compare_quarantined(link_id, now, effects)

    def _compare_quarantined(self, link_id: int, now: float, effects: list[Effect]) -> None:
        link, admission = self._links[link_id], self._ingester.admission
        version, pause_s = self._quarantine_pauses.get(link_id, (admission.version, QUARANTINE_PAUSE_S))
        if version != admission.version or not admission.has_surplus:
            pause_s = QUARANTINE_PAUSE_S
        if now - link.quarantine_sent_at >= pause_s:
            link.quarantine_sent_at = now
            self._quarantine_pauses[link_id] = admission.version, min(2 * pause_s, QUARANTINE_PAUSE_S_MAX)
            self._send_frontier(link_id, self._frontier.quarantine_summaries(), effects)

    def send_digest(self, link_id: int, now: float, effects: list[Effect]) -> None:
        digest = self._frontier.main_digest()
        self._links[link_id].sent_at = now
        self._exchange.on_sent(link_id, digest, now)
        effects.append(
            Send(link_id, messages.encode_message(messages.Digest(digest, self._frontier.quarantine_digest())))
        )

    def advance(self, now: float, effects: list[Effect], *, at_tick: bool) -> None:
        """Take the due actions on links that are catching up.

        This normally waits for pending fetches. A tick does not, so that false advertisements cannot stall comparisons.
        """
        if (at_tick or not self._fetches.pending_logs()) and self._exchange.is_due(now):
            for link_id, action in self._exchange.take_actions(self._frontier.main_digest(), now):
                match action:
                    case DigestAction.SEND_DIGEST:
                        self.send_digest(link_id, now, effects)
                    case DigestAction.COMPARE:
                        self._send_buckets(link_id, effects)
                    case DigestAction.IN_SYNC:
                        effects.append(InSync(link_id))
        if not self._exchange.is_catching_up:
            self.due_at = math.inf
        elif now >= self.due_at or self.due_at == math.inf:
            self.due_at = now + CATCH_UP_PAUSE_S

    def _send_buckets(self, link_id: int, effects: list[Effect]) -> None:
        effects.append(Send(link_id, messages.encode_message(messages.Buckets(tuple(self._frontier.bucket_digests())))))

    # -- Logs ------------------------------------------------------------------------------------------------------

    def receive(
        self,
        link_id: int,
        message: messages.Buckets | messages.BucketLogs | messages.SummaryRequest | messages.FrontierPart,
        effects: list[Effect],
    ) -> None:
        """Handle one message of a comparison."""
        match message:
            case messages.Buckets(digests):
                self._progress.on_buckets(link_id, digests)
                effects += [
                    Send(link_id, messages.encode_message(response))
                    for response in bucket_logs(self._frontier, digests)
                ]
            case messages.BucketLogs():
                self._progress.on_bucket_logs(link_id, message.buckets)
                diff = diff_buckets(self._frontier, message)
                self._links[link_id].has |= {log.log_id: log.heads()[-1] for log in diff.same if log.heads()}
                self._send_frontier(link_id, diff.ours, effects)
                if diff.theirs is not None:
                    effects.append(Send(link_id, messages.encode_message(diff.theirs)))
            case messages.SummaryRequest():
                self._send_frontier(link_id, requested_summaries(self._frontier, message), effects)
            case messages.FrontierPart(logs):
                for summary in logs:
                    self._on_summary(link_id, summary)

    def on_announce(self, link_id: int, message: messages.Announce) -> None:
        has = self._links[link_id].has
        for log_id, head in message.heads:
            self._record_peer_head(link_id, log_id, max(head, has.get(log_id, head)))
            if not self._is_behind(log_id, head):
                self._offer(link_id, log_id, head)

    def _send_frontier(self, link_id: int, logs: Sequence[LogSummary], effects: list[Effect]) -> None:
        effects += [Send(link_id, messages.encode_message(part)) for part in frontier_parts(self._frontier, logs)]

    def _on_summary(self, link_id: int, summary: LogSummary) -> None:
        if summary.heads:
            self._record_peer_head(link_id, summary.log_id, max(summary.heads))
        for head in summary.heads:
            if len(summary.heads) > 1 or not self._is_behind(summary.log_id, head):
                self._offer(link_id, summary.log_id, head)
        if summary.log_id in self._frontier.logs:
            for segment in summary.detached:
                self._offer(link_id, summary.log_id, segment.tip, allow_detached=True)

    def _is_behind(self, log_id: bytes, head: Position) -> bool:
        """Return True if `head` is below our head of an unforked log, so the peer is probably just lagging.

        If it is on a fork instead, the locator in its own request will reveal that.
        """
        log = self._frontier.logs.get(log_id)
        return log is not None and len(log.branches) == 1 and head.seq < log.branches[min(log.branches)].head.seq

    def _offer(self, link_id: int, log_id: bytes, target: Position, *, allow_detached: bool = False) -> None:
        if not self._ingester.overflows(log_id, target.seq) or self._ingester.is_below_cutoff(log_id):
            self._fetches.offer(link_id, log_id, target, allow_detached=allow_detached)

    def _record_peer_head(self, link_id: int, log_id: bytes, head: Position) -> None:
        has = self._links[link_id].has
        has[log_id] = head
        if len(has) > LOGS_MAX + len(self._frontier.logs):
            raise TooManyAdvertisedLogs(f"the peer advertises more than {LOGS_MAX} logs")


@dataclass(frozen=True, slots=True)
class BucketDiff:
    """The result of comparing a peer's log digests with ours."""

    same: tuple[LogState, ...]
    ours: list[LogSummary]
    """Our summaries of logs that the peer lacks or stores differently."""
    theirs: messages.SummaryRequest | None
    """A request for the peer's logs whose digests we do not recognise."""


def bucket_logs(frontier: Frontier, theirs: Sequence[bytes]) -> Iterator[messages.BucketLogs]:
    """Yield our log digests for the buckets that differ from `theirs`. Only an oversized bucket spans frames."""
    ours = frontier.bucket_digests()
    buckets: set[int] = set()
    digests: list[bytes] = []
    for index in range(BUCKETS_COUNT):
        if ours[index] == theirs[index]:
            continue
        logs = frontier.bucket_logs(index)
        if digests and len(digests) + len(logs) > LOGS_PER_FRAME:
            yield messages.BucketLogs(frozenset(buckets), tuple(digests))
            buckets, digests = set(), []
        buckets.add(index)
        digests += logs
        while len(digests) > FRONTIER_LOGS_PER_FRAME_MAX:
            # Authors can choose their logs' bucket. A partial list only makes the peer send more summaries.
            yield messages.BucketLogs(frozenset(buckets), tuple(digests[:FRONTIER_LOGS_PER_FRAME_MAX]))
            del digests[:FRONTIER_LOGS_PER_FRAME_MAX]
    if buckets:
        yield messages.BucketLogs(frozenset(buckets), tuple(digests))


def diff_buckets(frontier: Frontier, message: messages.BucketLogs) -> BucketDiff:
    theirs = set(message.digests)
    ours: dict[bytes, bytes] = {}
    for index in sorted(message.buckets):
        ours |= frontier.bucket_logs(index)
    unknown = tuple(digest for digest in message.digests if digest not in ours)
    return BucketDiff(
        same=tuple(frontier.logs[log_id] for digest, log_id in ours.items() if digest in theirs),
        ours=[frontier.logs[log_id].summary() for digest, log_id in ours.items() if digest not in theirs],
        theirs=messages.SummaryRequest(unknown) if unknown else None,
    )


def requested_summaries(frontier: Frontier, message: messages.SummaryRequest) -> list[LogSummary]:
    """Return the requested summaries. Logs that have changed since are left to announcements or the next round."""
    requested = set(message.digests)
    all_logs = (item for index in range(BUCKETS_COUNT) for item in frontier.bucket_logs(index).items())
    return [frontier.logs[log_id].summary() for digest, log_id in all_logs if digest in requested]


def frontier_parts(frontier: Frontier, logs: Sequence[LogSummary]) -> Iterator[messages.FrontierPart]:
    """Pack summaries into frames in lane order, because the peer fetches logs in the order it learns of them."""
    by_lane = sorted(logs, key=lambda summary: frontier.logs[summary.log_id].genesis.lane)
    for start in range(0, len(by_lane), LOGS_PER_FRAME):
        yield messages.FrontierPart(tuple(by_lane[start : start + LOGS_PER_FRAME]))
