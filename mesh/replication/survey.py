"""A survey finds out what a peer stores now, in at most two round trips, however busy the link is.

Anti-entropy cannot: a comparison has no final message, and it skips logs that grow while it runs. A survey sends two of
its messages, each followed by a *ping*: a `Want` for a log that cannot exist. Frames are answered in order, so the
`Missing` marks the end of the response.

1. `Buckets` yields the buckets that differ.
2. `BucketLogs` for those yields the peer's heads that differ, and the digests of ours that it does not recognise.

Buckets omit quarantined logs, although a revoked author's may have trusted entries. If those matter, the first ping
carries the quarantine digest. Where it differs, both ends summarise these logs.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final

from mesh.core.entry import LOG_ID_BYTES, NO_PREV, Position
from mesh.limits import BUCKETS_COUNT
from mesh.replication import messages
from mesh.replication.anti_entropy import frontier_parts, list_buckets
from mesh.replication.events import Send
from mesh.replication.fetch_scheduler import FetchScheduler
from mesh.replication.frontier import Frontier
from mesh.replication.peer import PeerState

PING: Final = messages.Want(bytes(LOG_ID_BYTES), Position(0, NO_PREV), ())
_IDLE: Final = 1
_FETCHING: Final = 2
"""The seqs with which a peer whose quarantine digest differs answers a ping."""


class Survey:
    """The differences from one peer. If the link closes first, it is never done."""

    def __init__(self, peer: PeerState) -> None:
        self.peer, self.is_done = peer, False
        self.theirs: dict[bytes, Position] = {}
        """The peer's heads that may not be stored here."""
        self.ours: dict[bytes, int] = {}
        """The heights of our logs that the peer lacks, or stores differently."""
        self.our_quarantine = b""
        self.their_quarantine: Position | None = None
        """The peer's state and quarantine digest, if that differs from the one that we sent."""
        self.buckets: set[int] = set()
        self.listed: dict[bytes, tuple[bytes, int]] | None = None
        """The id and height of each log that was listed in the second step, by digest."""


class Surveyor:
    """Runs one survey at a time on each link."""

    def __init__(
        self,
        frontier: Frontier,
        links: Mapping[int, PeerState],
        fetches: FetchScheduler,
        would_store: Callable[[bytes, Position], bool],
    ) -> None:
        self.frontier, self.links, self.would_store = frontier, links, would_store
        self.fetches, self.covers_quarantine = fetches, False
        self._outgoing: list[Send] = []
        self._starting: set[int] = set()
        self._queues: dict[int, list[Survey]] = {}
        """By link that was ever surveyed: the survey in progress, and the next one."""

    def live_links(self) -> dict[int, PeerState]:
        return {link: peer for link, peer in self.links.items() if peer.live}

    def lacks(self, log_id: bytes, head: Position) -> bool:
        """Return True if entries up to `head` are missing here, and would be accepted."""
        return bool(self.frontier.missing_entries(log_id, head.seq)) and self.would_store(log_id, head)

    def send(self, link: int, *frames: messages.Message) -> None:
        self._outgoing += [Send(link, messages.encode_message(message)) for message in frames]

    def request(self, link: int) -> Survey:
        """Return a survey that starts after this call. Callers share it until then."""
        queue = self._queues.setdefault(link, [])
        if not queue:
            self._starting.add(link)
        if len(queue) < (1 if link in self._starting else 2):
            queue.append(Survey(self.links[link]))
        return queue[-1]

    def link_down(self, link: int) -> None:
        self._queues.pop(link, None)

    def on_message(self, link: int, message: messages.Message) -> None:
        """Observe a message. Those of a concurrent comparison can only add differences."""
        if (queue := self._queues.get(link)) is None:
            return
        peer, logs = self.links[link], self.frontier.logs
        if queue and isinstance(message, messages.Missing) and message.log_id == PING.log_id and message.target.seq:
            queue[0].their_quarantine = message.target
            self.send(link, *self._quarantine_summaries())
        if isinstance(message, messages.Digest):
            peer.digest = message
        match message, queue:
            case messages.FrontierPart(summaries), _:
                peer.confirmed |= {s.log_id: max(s.heads).seq for s in summaries if s.heads and s.log_id in logs}
            case messages.DurableAck(heights), _:
                peer.confirmed |= {log_id: seq for log_id, seq in heights if log_id in logs}
            case messages.Digest(digest), _ if digest == self.frontier.main_digest():
                peer.matched_version = self.frontier.version
                if queue and queue[0].listed is not None:  # Sent after the first ping. The peer may be about to exit.
                    self._finish(queue[0])
            case messages.BucketLogs(buckets), [survey, *_]:
                survey.buckets |= buckets
            case messages.SummaryRequest(digests), [survey, *_] if survey.listed:
                survey.ours.update(survey.listed[digest] for digest in digests if digest in survey.listed)
            case messages.Missing(PING.log_id), [survey, *_] if survey.buckets and survey.listed is None:
                self._list_logs(link, survey)
            case messages.Missing(PING.log_id), [_, *_]:
                self._finish(queue.pop(0))
                if queue:
                    self._starting.add(link)
            case _:
                pass

    def answer_ping(self, link: int, ping: messages.Want) -> list[Send]:
        frames: list[messages.Message] = [messages.Missing(ping.log_id, ping.target)]
        if self.covers_quarantine and ping.target.id not in (NO_PREV, digest := self._quarantine_digest()):
            state = _FETCHING if self._is_fetching_quarantined() else _IDLE
            frames = [*self._quarantine_summaries(), messages.Missing(ping.log_id, Position(state, digest))]
        return [Send(link, messages.encode_message(frame)) for frame in frames]

    def is_quarantine_settled(self, surveys: Sequence[Survey]) -> bool:
        """Return True if the last of one link's surveys leave nothing to exchange.

        Each end accepts only so many untrusted entries, so the digests may stop changing without becoming equal.
        """
        *earlier, last = [(one.our_quarantine, one.their_quarantine) for one in surveys if one.is_done]
        ours, theirs = last
        if ours != self._quarantine_digest():
            return False
        return theirs is None or (theirs.seq == _IDLE and last in earlier and not self._is_fetching_quarantined())

    def _is_fetching_quarantined(self) -> bool:
        """The author of a log that is not stored yet may be revoked too."""
        logs, quarantined = self.frontier.logs, self.frontier.quarantined
        return any(log_id in quarantined or log_id not in logs for log_id, _, _ in self.fetches.offers())

    def _quarantine_digest(self) -> bytes:
        return self.frontier.quarantine_digest().ljust(len(NO_PREV), b"\0") if self.covers_quarantine else NO_PREV

    def _quarantine_summaries(self) -> Iterator[messages.FrontierPart]:
        return frontier_parts(self.frontier, self.frontier.stored_quarantined(), oldest_first=True)

    @property
    def has_frames(self) -> bool:
        return bool(self._starting or self._outgoing)

    def take_frames(self) -> list[Send]:
        for link in sorted(self._starting & self._queues.keys()):
            digest = self._queues[link][0].our_quarantine = self._quarantine_digest()
            ping = messages.Want(PING.log_id, Position(0, digest), ())
            self.send(link, messages.Buckets(tuple(self.frontier.bucket_digests())), ping)
        frames, self._outgoing, self._starting = self._outgoing, [], set()
        return [frame for frame in frames if frame.link in self.links]

    def _list_logs(self, link: int, survey: Survey) -> None:
        buckets = sorted({*survey.buckets, BUCKETS_COUNT - 1})  # Without the last bucket, the peer may wait for more.
        survey.listed = {
            digest: (log_id, self.frontier.logs[log_id].highest_seq)
            for index in buckets
            for digest, log_id in self.frontier.bucket_logs(index).items()
        }
        self.send(link, *list_buckets(self.frontier, buckets), PING)

    def _finish(self, survey: Survey) -> None:
        heads, holds = survey.peer.has.items(), self.frontier.holds
        survey.theirs = {log_id: head for log_id, head in heads if not holds(log_id, head, False)}
        survey.is_done = True
