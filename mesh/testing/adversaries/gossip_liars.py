"""Adversaries that abuse the gossip protocol with false announcements, unanswered requests or floods."""

from typing import Final

from mesh.core.entry import ID_BYTES, LOG_ID_BYTES, Position
from mesh.core.kinds import Lane
from mesh.limits import BRANCHES_PER_LOG_MAX, ENTRY_BODY_BYTES_MAX, WANTS_IN_FLIGHT_PER_LINK_MAX
from mesh.replication.events import Located, Serve
from mesh.replication.frontier import LogSummary
from mesh.replication.messages import (
    Announce,
    BucketLogs,
    Digest,
    FrontierPart,
    Message,
    Missing,
    SummaryRequest,
    Want,
    decode_message,
    encode_message,
)
from mesh.testing.adversaries.base import AdversaryProcess
from mesh.testing.scenario import Adversary
from mesh.testing.virtual.network import ConnectionEnd
from mesh.values import replace

LIE_PROBABILITY: Final = 0.4
SEQ_EXCESS_MAX: Final = 1000
VOLLEY_EVERY_S: Final = (0.2, 0.6)
VOLLEYS_MAX: Final = 18
"""The limit per process. The effects of a flood show after the first few volleys."""
STORM_EVERY: Final = 6
"""Every n-th volley is a request storm, which makes the victim disconnect."""
UNKNOWN_LOGS: Final = 60
DIGESTS: Final = 50
LARGEST_ENTRIES_MAX: Final = 3
"""These entries travel as one batch. Eight (256 kB) would never fit in a courier's visit at 200 kbit/s."""
LARGEST_KIND: Final = 4711
"""An unassigned entry kind, which devices store and forward but do not interpret."""


class FrontierLiar(AdversaryProcess):
    """Announces nonexistent heads, hides real ones and sends random digests, but serves requests honestly."""

    kind = Adversary.FRONTIER_LIAR

    def _send(self, number: int, data: bytes) -> None:
        original = decode_message(data[4:])
        falsified = self._falsify(original)
        if falsified is not None:
            super()._send(number, data if falsified is original else encode_message(falsified))
        if falsified is not original:
            self.count_attack()

    def _falsify(self, message: Message) -> Message | None:
        """Return the message to send instead, or None to drop it."""
        if self.attack_rng.random() >= LIE_PROBABILITY:
            return message
        match message:
            case FrontierPart(logs):
                return replace(
                    message, logs=tuple(falsified for log in logs for falsified in self._falsify_summary(log))
                )
            case Announce(heads):
                return Announce(tuple((log_id, self._invent_head(head)) for log_id, head in heads), hops=0)
            case Digest():
                return Digest(self.attack_rng.randbytes(ID_BYTES))
            case BucketLogs(buckets, digests):
                return BucketLogs(buckets, tuple(map(self._falsify_digest, digests)))
            case SummaryRequest(digests):
                return SummaryRequest(tuple(map(self._falsify_digest, digests)))
            case Missing():
                return None
            case _:
                return message

    def _falsify_summary(self, log: LogSummary) -> list[LogSummary]:
        """Omit the log, or add a nonexistent head to it."""
        if not log.heads or self.attack_rng.random() < 0.5:
            return []
        heads = [*log.heads, self._invent_head(max(log.heads))][-BRANCHES_PER_LOG_MAX:]
        return [replace(log, heads=tuple(sorted(heads)), detached=())]

    def _falsify_digest(self, digest: bytes) -> bytes:
        return digest if self.attack_rng.random() < 0.5 else self.attack_rng.randbytes(len(digest))

    def _invent_head(self, head: Position) -> Position:
        return Position(head.seq + self.attack_rng.randint(0, SEQ_EXCESS_MAX), self.attack_rng.randbytes(ID_BYTES))


class SilentAnnouncer(AdversaryProcess):
    """Announces every log as if it were the author, and never serves a request."""

    kind = Adversary.SILENT_ANNOUNCER

    def _serve(self, number: int, effect: Serve) -> None:
        log = self.node.frontier.logs[effect.log_id]
        if effect.pushed:
            branch = log.branches[effect.segments[-1].branch]
            self._send(number, encode_message(Announce(((effect.log_id, branch.head),), hops=0)))
            return
        # Report the real position to the local node, so that it keeps fetching from peers.
        located = self.store_of(effect.log_id).locate(effect.log_id, effect.segments, effect.locator)
        self.post_soon(Located(number, effect.log_id, effect.locator, located))
        self.count_attack()


class Flooder(AdversaryProcess):
    """Floods every link until the peer disconnects, then reconnects.

    The flood consists of random digests, heads of nonexistent logs, maximum-size entries and repeated requests for a
    whole log. All messages are well-formed; only the request storm violates the protocol.
    """

    kind = Adversary.FLOODER

    def setup(self) -> None:
        self._volleys = 0
        self._large_entries = 0

    def link_up(self, end: ConnectionEnd) -> None:
        super().link_up(end)
        self._volley_later(end.number)

    def _volley_later(self, number: int) -> None:
        self.world.clock.after(self.attack_rng.uniform(*VOLLEY_EVERY_S), lambda: self._volley(number))

    def _volley(self, number: int) -> None:
        if not self.alive or number not in self.links or self._volleys >= VOLLEYS_MAX:
            return
        self._volley_later(number)
        if number not in self.node.links:
            return
        self._volleys += 1
        messages = self._storm() if self._volleys % STORM_EVERY == 0 else self._burst()
        self._send(number, b"".join(map(encode_message, messages)))
        self.count_attack(len(messages))

    def _burst(self) -> list[Message]:
        """Return messages that are legal individually but excessive in number."""
        if self._large_entries < LARGEST_ENTRIES_MAX and not self.simulation.is_healed:
            self._large_entries += 1
            self.append(Lane.TELEMETRY, LARGEST_KIND, self.attack_rng.randbytes(ENTRY_BODY_BYTES_MAX))
        digests: list[Message] = [Digest(self.attack_rng.randbytes(ID_BYTES)) for _ in range(DIGESTS)]
        heads = [(self.attack_rng.randbytes(LOG_ID_BYTES), self._random_head()) for _ in range(UNKNOWN_LOGS)]
        return [*digests, Announce(tuple(heads))]

    def _storm(self) -> list[Message]:
        """Return more requests for the longest log than a peer allows in flight."""
        log = max(self.node.frontier.logs.values(), key=lambda log: (max(log.heads()).seq, log.log_id))
        return [Want(log.log_id, max(log.heads()), ())] * (WANTS_IN_FLIGHT_PER_LINK_MAX + 1)

    def _random_head(self) -> Position:
        return Position(self.attack_rng.randint(0, SEQ_EXCESS_MAX), self.attack_rng.randbytes(ID_BYTES))
