"""Anti-entropy: find the logs in which two nodes differ, by descending a three-level hash tree.

::

    leader                                follower
           <---------- Digest ----------            the root digests differ
           ----------- Buckets -------->            64 bucket digests
           <-------- BucketLogs --------            log digests of the buckets that differ
           -------- FrontierPart ------>            heads of the leader's differing logs
           ------- SummaryRequest ----->            log digests that the leader does not know
           <------- FrontierPart -------            heads of those logs

Each end then fetches the heads that it lacks, in the order of the summaries (:mod:`.priority`). A step that spans
several frames is answered as a whole, so that this order covers all logs. One new entry among thousands of logs costs a
few small messages.
:mod:`.digest_exchange` decides when a comparison starts.
"""

import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import batched
from typing import Final

from mesh.core.entry import Position
from mesh.core.kinds import Lane
from mesh.errors import PeerError
from mesh.limits import BUCKETS_COUNT, CHAINED_LOGS_MAX, FRONTIER_LOGS_PER_FRAME_MAX, LOGS_MAX
from mesh.replication import messages
from mesh.replication.backlog import BacklogMonitor
from mesh.replication.digest_exchange import DigestAction, DigestExchange
from mesh.replication.events import Effect, InSync, Send
from mesh.replication.fetch_scheduler import FetchScheduler, Urgency
from mesh.replication.frontier import Frontier, LogState, LogSummary
from mesh.replication.ingest import Ingester
from mesh.replication.peer import PeerState
from mesh.replication.priority import LIVE_ENTRIES_MAX, in_transfer_order
from mesh.replication.progress import ProgressTracker

QUARANTINE_PAUSE_S: Final = 5.0
"""Minimum interval between comparisons of quarantined logs on a link."""
QUARANTINE_PAUSE_S_MAX: Final = 600.0
"""While a quota prevents convergence, the interval doubles up to this. New heads are still announced."""
SUMMARIES_PER_S: Final = 500
"""In a chained mesh, large comparisons are repeated at this rate at most, so that they leave time to fetch."""
CATCH_UP_PAUSE_S: Final = 0.25
"""Polling interval for links that are catching up. They are also polled after every event."""
LOGS_PER_FRAME: Final = 1024
"""Summaries per frame."""
DIGESTS_PER_FRAME: Final = FRONTIER_LOGS_PER_FRAME_MAX
"""Target number of digests per frame. A larger bucket gets its own frames."""
NEXT_FRAME_S: Final = 0.25
"""Time to wait for the next frame after one that may not have been the last of its step."""
OVERSIZED_ENTRIES: Final = 32_768
"""A log that lacks this many entries is requested last, unless it is known to carry money. It is almost certainly a
gateway's acknowledgements, and must not delay any tap.
"""


@dataclass(slots=True)
class _Response:
    """The response to the frames of one step that have arrived so far."""

    due_at: float = 0.0
    log_ids: dict[bytes, None] = field(default_factory=dict)
    """Our logs to summarise."""
    unknown: list[bytes] = field(default_factory=list)
    """The peer's digests whose summaries we need."""


class AntiEntropy:
    """Runs comparisons on all links of a node, and passes advertised heads to the fetch scheduler."""

    def __init__(
        self,
        frontier: Frontier,
        links: Mapping[int, PeerState],
        ingester: Ingester,
        fetches: FetchScheduler,
        progress: ProgressTracker,
        backlog: BacklogMonitor,
    ) -> None:
        self._frontier = frontier
        self._links = links
        self._ingester = ingester
        self._fetches = fetches
        self._progress = progress
        self._backlog = backlog
        self._responses: dict[int, _Response] = {}
        self._exchange = DigestExchange()
        self.link_up = self._exchange.link_up
        self.link_slow = self._exchange.link_slow
        self.oldest_first = False
        self._quarantine_pauses: dict[int, tuple[int, float]] = {}
        """By link: the admission version at the last comparison of quarantined logs, and the next interval."""
        self.due_at = math.inf
        """Time at which :meth:`advance` must next be called."""

    def link_down(self, link_id: int) -> None:
        self._exchange.link_down(link_id)
        self._responses.pop(link_id, None)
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
        self._progress.on_digest(link_id, digest, quarantine_digest)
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
        if is_chained := link.peer.quota is not None:
            pause_s = max(pause_s, len(self._frontier.quarantined) / SUMMARIES_PER_S)
        if now - link.quarantine_sent_at >= pause_s:
            link.quarantine_sent_at = now
            self._quarantine_pauses[link_id] = admission.version, min(2 * pause_s, QUARANTINE_PAUSE_S_MAX)
            log_ids = dict.fromkeys(self._frontier.stored_quarantined())
            if is_chained and log_ids:  # Otherwise a revocation would queue behind thousands of its member's logs.
                log_ids |= {
                    log.log_id: None for log in self._frontier.logs.values() if log.genesis.lane is Lane.CONTROL
                }
            self._send_frontier(link_id, log_ids, effects)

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
        for link_id in [link_id for link_id, response in self._responses.items() if now >= response.due_at]:
            self._respond(link_id, effects)
        if (at_tick or not self._fetches.pending_logs()) and self._exchange.is_due(now):
            for link_id, action in self._exchange.take_actions(self._frontier.main_digest(), now):
                match action:
                    case DigestAction.SEND_DIGEST:
                        self.send_digest(link_id, now, effects)
                    case DigestAction.COMPARE:
                        self._send_buckets(link_id, effects)
                    case DigestAction.IN_SYNC:
                        effects.append(InSync(link_id))
        if not self._exchange.is_catching_up and not self._responses:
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
        now: float,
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
                response = self._collect(link_id, diff.ours, now)
                response.unknown += diff.unknown
                is_last = BUCKETS_COUNT - 1 in message.buckets or len(message.digests) < LOGS_PER_FRAME // 2
                if is_last or len(response.unknown) > LOGS_MAX:
                    self._respond(link_id, effects)
            case messages.SummaryRequest(digests):
                self._collect(link_id, self._frontier.logs_with_digests(digests), now)
                if len(digests) < DIGESTS_PER_FRAME:
                    self._respond(link_id, effects)
            case messages.FrontierPart(logs):
                for summary in logs:
                    self._on_summary(link_id, summary)

    def on_announce(self, link_id: int, message: messages.Announce) -> None:
        has = self._links[link_id].has
        for log_id, head in message.heads:
            self._record_peer_head(link_id, log_id, max(head, has.get(log_id, head)))
            if not self._is_behind(log_id, head):
                self._offer(link_id, log_id, head, is_announced=True)

    def _collect(self, link_id: int, log_ids: Iterable[bytes], now: float) -> _Response:
        response = self._responses.setdefault(link_id, _Response())
        response.due_at = now + NEXT_FRAME_S
        response.log_ids |= dict.fromkeys(log_ids)
        return response

    def _respond(self, link_id: int, effects: list[Effect]) -> None:
        response = self._responses.pop(link_id)
        differing = len(response.log_ids) + len(response.unknown)
        if differing > LOGS_PER_FRAME and self._links[link_id].peer.quota is not None:
            self._exchange.postpone(link_id, response.due_at + differing / SUMMARIES_PER_S)
        self._send_frontier(link_id, response.log_ids, effects)
        for part in batched(response.unknown, DIGESTS_PER_FRAME):
            request = messages.SummaryRequest(part)
            effects.append(Send(link_id, messages.encode_message(request)))

    def _send_frontier(self, link_id: int, log_ids: Iterable[bytes], effects: list[Effect]) -> None:
        parts = frontier_parts(self._frontier, log_ids, oldest_first=self.oldest_first)
        effects += [Send(link_id, messages.encode_message(part)) for part in parts]

    def _on_summary(self, link_id: int, summary: LogSummary) -> None:
        if summary.heads:
            self._record_peer_head(link_id, summary.log_id, max(summary.heads))
            self._progress.on_summary(link_id, summary.log_id, max(summary.heads).seq)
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

    def _offer(
        self, link_id: int, log_id: bytes, target: Position, *, allow_detached: bool = False, is_announced: bool = False
    ) -> None:
        if not self._ingester.overflows(log_id, target.seq) or self._ingester.is_below_cutoff(log_id):
            urgency = self._urgency(log_id, target, is_announced=is_announced)
            self._fetches.offer(link_id, log_id, target, allow_detached=allow_detached, urgency=urgency)

    def _urgency(self, log_id: bytes, target: Position, *, is_announced: bool) -> Urgency:
        missing, log = self._frontier.missing_entries(log_id, target.seq), self._frontier.logs.get(log_id)
        if is_announced and missing <= LIVE_ENTRIES_MAX:
            return Urgency.AT_ONCE
        keeps_place = self.oldest_first or (log is not None and log.genesis.lane is Lane.MONEY)
        return Urgency.LAST if missing >= OVERSIZED_ENTRIES and not keeps_place else Urgency.IN_ORDER

    def _record_peer_head(self, link_id: int, log_id: bytes, head: Position) -> None:
        link = self._links[link_id]
        link.has[log_id] = head
        self._backlog.on_advertised(link.peer.serial, log_id, head)
        logs_max = LOGS_MAX if link.peer.quota is None else CHAINED_LOGS_MAX
        if len(link.has) > logs_max + len(self._frontier.logs):
            raise PeerError(f"the peer advertises more than {logs_max} logs")


@dataclass(frozen=True, slots=True)
class BucketDiff:
    """The result of comparing a peer's log digests with ours."""

    same: tuple[LogState, ...]
    ours: list[bytes]
    """The ids of our logs that the peer lacks or stores differently."""
    unknown: list[bytes]
    """The peer's digests that we do not recognise."""


def bucket_logs(frontier: Frontier, theirs: Sequence[bytes]) -> Iterator[messages.BucketLogs]:
    """Yield our log digests for the buckets that differ from `theirs`."""
    ours = frontier.bucket_digests()
    return list_buckets(frontier, [index for index in range(BUCKETS_COUNT) if ours[index] != theirs[index]])


def list_buckets(frontier: Frontier, indexes: Iterable[int]) -> Iterator[messages.BucketLogs]:
    """Yield our log digests for these buckets. Only an oversized bucket spans frames."""
    buckets: set[int] = set()
    digests: list[bytes] = []
    for index in indexes:
        logs = frontier.bucket_logs(index)
        if digests and len(digests) + len(logs) > DIGESTS_PER_FRAME:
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
    return BucketDiff(
        same=tuple(frontier.logs[log_id] for digest, log_id in ours.items() if digest in theirs),
        ours=[log_id for digest, log_id in ours.items() if digest not in theirs],
        unknown=[digest for digest in message.digests if digest not in ours],
    )


def frontier_parts(
    frontier: Frontier, log_ids: Iterable[bytes], *, oldest_first: bool = False
) -> Iterator[messages.FrontierPart]:
    """Pack summaries into frames by priority, because the peer fetches logs in the order it learns of them."""
    summaries = [log.summary() for log in in_transfer_order(frontier, log_ids, oldest_first=oldest_first)]
    for part in batched(summaries, LOGS_PER_FRAME):
        yield messages.FrontierPart(part)
