"""What two nodes say to each other: one frozen dataclass and one CBOR shape per message (docs/spec/wire.md).

A frame is a 4-byte big-endian length and that many bytes of strict CBOR: an array whose first item is the type.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import IntEnum
from typing import Final, TypeAlias

from mesh.core.codec import Value, decode_array, encode
from mesh.core.entry import ID_BYTES, LOG_ID_BYTES, Position
from mesh.errors import PeerError
from mesh.limits import (
    ACK_LOGS_PER_FRAME_MAX,
    ANNOUNCE_LOGS_PER_FRAME_MAX,
    BRANCHES_PER_LOG_MAX,
    BUCKETS_COUNT,
    ENTRY_SEQ_MAX,
    FRAME_BYTES_MAX,
    FRONTIER_LOGS_PER_FRAME_MAX,
    HOPS_MAX,
    LOCATOR_IDS_MAX,
    ZONE_CHARS_MAX,
)
from mesh.replication.frontier import DIGEST_BYTES, EMPTY_QUARANTINE_DIGEST, DetachedSegment, LogSummary

WIRE_VERSION: Final = 3
BUCKET_SET_BYTES: Final = BUCKETS_COUNT // 8


class BadMessage(PeerError):
    """A frame is canonical CBOR but not a message of this protocol."""


class WrongVersion(PeerError):
    """The peer speaks a version of the protocol that this program does not."""


class MessageType(IntEnum):
    """First item of every frame."""

    HELLO = 0
    BUCKETS = 1
    FRONTIER = 2
    WANT = 3
    PLAN = 4
    RUN = 5
    MISSING = 6
    ANNOUNCE = 7
    DIGEST = 8
    BYE = 9
    QUIET = 10
    KEPT = 11
    BUCKET_LOGS = 12
    TELL = 13


@dataclass(frozen=True, slots=True)
class Hello:
    """First frame each way: who we are talking about, and digests of everything held."""

    venue_id: bytes
    zone: str
    digest: bytes
    version: int = WIRE_VERSION
    quarantine_digest: bytes = EMPTY_QUARANTINE_DIGEST


@dataclass(frozen=True, slots=True)
class Buckets:
    """Digests of the 64 buckets, sent when the digests of everything differ."""

    digests: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class BucketLogs:
    """Answers buckets: the digest of every log in these of one's own, which differ."""

    buckets: frozenset[int]
    digests: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class SummaryRequest:
    """Answers the digests of logs: these are not ours; say what they stand for."""

    digests: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class FrontierPart:
    """Summaries of logs that the peer seems not to hold as we do, or asked about."""

    logs: tuple[LogSummary, ...]


@dataclass(frozen=True, slots=True)
class Want:
    """Send me the log up to `target`, starting after the highest of `locator` that is on its chain.

    And from then on, unasked, whatever follows.
    """

    log_id: bytes
    target: Position
    locator: tuple[Position, ...]


@dataclass(frozen=True, slots=True)
class TransferPlan:
    """Answers a want: this many entries and bytes are coming."""

    log_id: bytes
    entries: int
    bytes: int


@dataclass(frozen=True, slots=True)
class BatchMessage:
    """A contiguous piece of a log: `count` entries as a CBOR sequence of byte strings.

    `hops`: over how many links the log comes from its author to the sender; 0 where that is the author.
    """

    log_id: bytes
    count: int
    blob: bytes
    hops: int = HOPS_MAX


@dataclass(frozen=True, slots=True)
class Missing:
    """Answers a want that cannot be served: the target is not held here."""

    log_id: bytes
    target: Position


@dataclass(frozen=True, slots=True)
class Announce:
    """Heads that are new here, of logs that come over so many `hops` from their authors."""

    heads: tuple[tuple[bytes, Position], ...]
    hops: int = HOPS_MAX


@dataclass(frozen=True, slots=True)
class Digest:
    """Keepalive and anti-entropy in one: the digests of everything held."""

    digest: bytes
    quarantine_digest: bytes = EMPTY_QUARANTINE_DIGEST


@dataclass(frozen=True, slots=True)
class Prune:
    """Do not send what is new of this log unasked: it comes from somebody else. A want takes that back."""

    log_id: bytes


@dataclass(frozen=True, slots=True)
class Bye:
    """The link is closed on purpose; `reason` is for people."""

    reason: str


@dataclass(frozen=True, slots=True)
class DurableAck:
    """To the author of these logs: everything up to this seq of each is on the sender's disk for good."""

    logs: tuple[tuple[bytes, int], ...]


Message: TypeAlias = (
    Hello
    | Buckets
    | BucketLogs
    | SummaryRequest
    | FrontierPart
    | Want
    | TransferPlan
    | BatchMessage
    | Missing
    | Announce
    | Digest
    | Prune
    | Bye
    | DurableAck
)

BYE_CHARS_MAX: Final = 200


def encode_message(message: Message) -> bytes:
    """One frame, length included."""
    body = encode(_shape(message))
    assert len(body) <= FRAME_BYTES_MAX, "a frame of ours is over its bound"
    return len(body).to_bytes(4, "big") + body


def _shape(message: Message) -> Sequence[Value]:
    shape: Sequence[Value]
    match message:
        case Hello():
            shape = [
                int(MessageType.HELLO),
                message.version,
                message.venue_id,
                message.zone,
                message.digest,
                message.quarantine_digest,
            ]
        case Buckets():
            shape = [int(MessageType.BUCKETS), list(message.digests)]
        case BucketLogs(buckets, digests):
            bits = sum(1 << index for index in buckets)
            shape = [int(MessageType.BUCKET_LOGS), bits.to_bytes(BUCKET_SET_BYTES, "big"), list(digests)]
        case SummaryRequest(digests):
            shape = [int(MessageType.TELL), list(digests)]
        case FrontierPart(logs):
            shape = [int(MessageType.FRONTIER), [_summary_shape(log) for log in logs]]
        case Want(log_id, target, locator):
            shape = [int(MessageType.WANT), log_id, [target.seq, target.id], [[p.seq, p.id] for p in locator]]
        case TransferPlan():
            shape = [int(MessageType.PLAN), message.log_id, message.entries, message.bytes]
        case BatchMessage():
            shape = [int(MessageType.RUN), message.log_id, message.hops, message.count, message.blob]
        case Missing(log_id, target):
            shape = [int(MessageType.MISSING), log_id, [target.seq, target.id]]
        case Announce(heads, hops):
            shape = [int(MessageType.ANNOUNCE), hops, [[log_id, head.seq, head.id] for log_id, head in heads]]
        case Digest(digest, aside):
            shape = [int(MessageType.DIGEST), digest, aside]
        case Prune(log_id):
            shape = [int(MessageType.QUIET), log_id]
        case Bye(reason):
            shape = [int(MessageType.BYE), reason[:BYE_CHARS_MAX]]
        case DurableAck(kept):
            shape = [int(MessageType.KEPT), [[log_id, seq] for log_id, seq in kept]]
    return shape


def _summary_shape(log: LogSummary) -> list[Value]:
    heads: Value = [[head.seq, head.id] for head in log.heads]
    islands: Value = [[island.from_seq, island.tip.seq, island.tip.id] for island in log.detached]
    return [log.log_id, heads, islands]


def decode_message(frame: bytes) -> Message:
    """Parse one frame without its length, or raise a `PeerError`."""
    shape = decode_array(frame, bytes_max=FRAME_BYTES_MAX)
    if not shape or type(shape[0]) is not int:
        raise BadMessage("a message names its type first")
    message: Message
    match shape:
        case [MessageType.RUN, bytes(log_id), int(hops), int(count), bytes(blob)]:
            message = BatchMessage(_log_id(log_id), _count(count), blob, _hops(hops))
        case [MessageType.HELLO, *fields]:
            message = _hello(fields)
        case [MessageType.BUCKETS | MessageType.BUCKET_LOGS | MessageType.TELL | MessageType.FRONTIER, *_]:
            message = _anti_entropy_message(shape)
        case [MessageType.WANT, bytes(log_id), target, list(locator)] if len(locator) <= LOCATOR_IDS_MAX:
            message = Want(_log_id(log_id), _position(target), tuple(map(_position, locator)))
        case [MessageType.PLAN, bytes(log_id), int(entries), int(size)]:
            message = TransferPlan(_log_id(log_id), _count(entries), _count(size))
        case [MessageType.MISSING, bytes(log_id), target]:
            message = Missing(_log_id(log_id), _position(target))
        case [MessageType.ANNOUNCE, int(hops), list(heads)] if len(heads) <= ANNOUNCE_LOGS_PER_FRAME_MAX:
            message = Announce(tuple(map(_announced, heads)), _hops(hops))
        case [MessageType.DIGEST, bytes(digest), bytes(aside)]:
            message = Digest(_id(digest), _short_digest(aside))
        case [MessageType.QUIET, bytes(log_id)]:
            message = Prune(_log_id(log_id))
        case [MessageType.KEPT, list(kept)] if len(kept) <= ACK_LOGS_PER_FRAME_MAX:
            message = DurableAck(tuple(map(_height, kept)))
        case [MessageType.BYE, str(reason)] if len(reason) <= BYE_CHARS_MAX:
            message = Bye(reason)
        case _:
            raise BadMessage(f"a message of type {shape[0]} does not have this shape")
    return message


def _anti_entropy_message(shape: Sequence[object]) -> Message:
    match shape:
        case [MessageType.BUCKETS, list(digests)] if len(digests) == BUCKETS_COUNT:
            return Buckets(tuple(map(_short_digest, digests)))
        case [MessageType.BUCKET_LOGS, bytes(buckets), list(digests)] if len(digests) <= FRONTIER_LOGS_PER_FRAME_MAX:
            return BucketLogs(_bucket_set(buckets), tuple(map(_short_digest, digests)))
        case [MessageType.TELL, list(digests)] if len(digests) <= FRONTIER_LOGS_PER_FRAME_MAX:
            return SummaryRequest(tuple(map(_short_digest, digests)))
        case [MessageType.FRONTIER, list(logs)] if len(logs) <= FRONTIER_LOGS_PER_FRAME_MAX:
            return FrontierPart(tuple(map(_summary, logs)))
        case _:
            raise BadMessage(f"a message of type {shape[0]} does not have this shape")


def _hello(fields: Sequence[object]) -> Hello:
    match fields:
        case [version, *_] if type(version) is int and version != WIRE_VERSION:
            raise WrongVersion(f"the peer speaks version {version} of the protocol, we speak {WIRE_VERSION}")
        case [int(version), bytes(venue_id), str(zone), bytes(digest), bytes(aside)] if len(zone) <= ZONE_CHARS_MAX:
            return Hello(_id(venue_id), zone, _id(digest), _count(version), _short_digest(aside))
        case _:
            raise BadMessage("a hello is [0, version, venue id, zone, digest, digest of what is set aside]")


def _bytes(value: object, length: int) -> bytes:
    if type(value) is not bytes or len(value) != length:
        raise BadMessage(f"{length} bytes are required here")
    return value


def _id(value: object) -> bytes:
    return _bytes(value, ID_BYTES)


def _log_id(value: object) -> bytes:
    return _bytes(value, LOG_ID_BYTES)


def _short_digest(value: object) -> bytes:
    return _bytes(value, DIGEST_BYTES)


def _bucket_set(value: bytes) -> frozenset[int]:
    bits = int.from_bytes(_bytes(value, BUCKET_SET_BYTES), "big")
    return frozenset(index for index in range(BUCKETS_COUNT) if bits >> index & 1)


def _count(value: object) -> int:
    if type(value) is not int or not 0 <= value < 2**63:
        raise BadMessage("a count is an unsigned integer")
    return value


def _hops(value: object) -> int:
    if type(value) is not int or not 0 <= value <= HOPS_MAX:
        raise BadMessage(f"a distance is 0 to {HOPS_MAX} hops")
    return value


def _seq(value: object) -> int:
    if type(value) is not int or not 0 <= value <= ENTRY_SEQ_MAX:
        raise BadMessage("a seq is an unsigned 32-bit integer")
    return value


def _position(value: object) -> Position:
    match value:
        case [seq, identifier]:
            return Position(_seq(seq), _id(identifier))
        case _:
            raise BadMessage("a position is [seq, id(32)]")


def _announced(value: object) -> tuple[bytes, Position]:
    match value:
        case [log_id, seq, identifier]:
            return _log_id(log_id), Position(_seq(seq), _id(identifier))
        case _:
            raise BadMessage("an announced head is [log_id(16), seq, id(32)]")


def _height(value: object) -> tuple[bytes, int]:
    match value:
        case [log_id, seq]:
            return _log_id(log_id), _seq(seq)
        case _:
            raise BadMessage("what is kept of a log is [log_id(16), seq]")


def _summary(value: object) -> LogSummary:
    match value:
        case [log_id, list(heads), list(islands)] if len(heads) + len(islands) <= BRANCHES_PER_LOG_MAX:
            return LogSummary(_log_id(log_id), tuple(map(_position, heads)), tuple(map(_detached_segment, islands)))
        case _:
            raise BadMessage("a log's summary is [log_id(16), heads, islands]")


def _detached_segment(value: object) -> DetachedSegment:
    match value:
        case [from_seq, seq, identifier] if _seq(from_seq) <= _seq(seq):
            return DetachedSegment(_seq(from_seq), Position(_seq(seq), _id(identifier)))
        case _:
            raise BadMessage("an island is [from_seq, seq, id(32)]")
