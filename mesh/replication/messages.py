"""The messages of the replication protocol and their encoding (docs/spec/wire.md).

A frame is a 4-byte big-endian length and that many bytes of strict CBOR: an array whose first item is the type.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import IntEnum
from typing import Final

from mesh import limits
from mesh.core.codec import Value, decode_array, encode
from mesh.core.entry import ID_BYTES, LOG_ID_BYTES, Position
from mesh.errors import PeerError
from mesh.replication.contacts import Contact, contact_shape, parse_contact
from mesh.replication.frontier import DIGEST_BYTES, EMPTY_QUARANTINE_DIGEST, DetachedSegment, LogSummary

WIRE_VERSION: Final = 3
BUCKET_SET_BYTES: Final = limits.BUCKETS_COUNT // 8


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
    CONTACTS = 14
    REVOKED = 15
    CLOCK = 16


@dataclass(frozen=True, slots=True)
class Hello:
    """The first frame in each direction: the sender's venue, zone and digests."""

    venue_id: bytes
    zone: str
    digest: bytes
    version: int = WIRE_VERSION
    quarantine_digest: bytes = EMPTY_QUARANTINE_DIGEST


@dataclass(frozen=True, slots=True)
class Buckets:
    """Starts an anti-entropy comparison with the digests of all 64 buckets."""

    digests: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class BucketLogs:
    """Response to `Buckets`: the buckets that differ, and the digests of the sender's logs in them."""

    buckets: frozenset[int]
    digests: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class SummaryRequest:
    """Response to `BucketLogs`: requests summaries of the logs with these unrecognised digests."""

    digests: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class FrontierPart:
    """Summaries of logs that differ between the peers or were requested."""

    logs: tuple[LogSummary, ...]


@dataclass(frozen=True, slots=True)
class Want:
    """Requests a log up to `target`, and subscribes to its later entries (Plumtree's GRAFT).

    `locator` lists positions that the sender has. The response starts after the newest one on the target's chain.
    """

    log_id: bytes
    target: Position
    locator: tuple[Position, ...]


@dataclass(frozen=True, slots=True)
class TransferPlan:
    """Starts the response to a `Want` with the size of the transfer."""

    log_id: bytes
    entries: int
    bytes: int


@dataclass(frozen=True, slots=True)
class BatchMessage:
    """A batch of `count` consecutive entries. `hops` is the sender's distance from the author."""

    log_id: bytes
    count: int
    blob: bytes
    hops: int = limits.HOPS_MAX


@dataclass(frozen=True, slots=True)
class Missing:
    """Response to a `Want` whose target the sender does not have."""

    log_id: bytes
    target: Position


@dataclass(frozen=True, slots=True)
class Announce:
    """Advertises new (log id, head) pairs (Plumtree's IHAVE). `hops` is the sender's distance from their authors."""

    heads: tuple[tuple[bytes, Position], ...]
    hops: int = limits.HOPS_MAX


@dataclass(frozen=True, slots=True)
class Digest:
    """The sender's current digests. Doubles as a keepalive."""

    digest: bytes
    quarantine_digest: bytes = EMPTY_QUARANTINE_DIGEST


@dataclass(frozen=True, slots=True)
class Prune:
    """Unsubscribes from a log until the next `Want` (Plumtree's PRUNE)."""

    log_id: bytes


@dataclass(frozen=True, slots=True)
class Bye:
    """Closes the link, with a reason that :mod:`.close_reasons` interprets."""

    reason: str


@dataclass(frozen=True, slots=True)
class DurableAck:
    """Tells an author that the sender has fsynced these (log id, seq) prefixes of its logs."""

    logs: tuple[tuple[bytes, int], ...]


@dataclass(frozen=True, slots=True)
class Contacts:
    """The addresses of the sender and of devices that it has linked to."""

    contacts: tuple[Contact, ...]


@dataclass(frozen=True, slots=True)
class RevocationNotice:
    """The root-signed revocation of the receiver, sent before the `Bye`."""

    statement: bytes


@dataclass(frozen=True, slots=True)
class Clock:
    """The best time that the sender knows, and its rank (docs/spec/time.md). Only on links that negotiated it."""

    source: int
    revision: int
    unix_ms: int


type Message = (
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
    | Contacts
    | RevocationNotice
    | Clock
)

BYE_CHARS_MAX: Final = 200


def encode_message(message: Message) -> bytes:
    """Return a frame, including its length prefix."""
    body = encode(_shape(message))
    assert len(body) <= limits.FRAME_BYTES_MAX, "outgoing frame is too large"
    return len(body).to_bytes(4, "big") + body


def _shape(message: Message) -> Sequence[Value]:  # noqa: C901, PLR0912 - one case per message type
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
        case Digest(digest, quarantine_digest):
            shape = [int(MessageType.DIGEST), digest, quarantine_digest]
        case Prune(log_id):
            shape = [int(MessageType.QUIET), log_id]
        case Bye(reason):
            shape = [int(MessageType.BYE), reason[:BYE_CHARS_MAX]]
        case DurableAck(heights):
            shape = [int(MessageType.KEPT), [[log_id, seq] for log_id, seq in heights]]
        case Contacts(contacts):
            shape = [int(MessageType.CONTACTS), [contact_shape(contact) for contact in contacts]]
        case RevocationNotice(statement):
            shape = [int(MessageType.REVOKED), statement]
        case Clock(source, revision, unix_ms):
            shape = [int(MessageType.CLOCK), source, revision, unix_ms]
    return shape


def _summary_shape(log: LogSummary) -> list[Value]:
    heads: Value = [[head.seq, head.id] for head in log.heads]
    detached: Value = [[segment.from_seq, segment.tip.seq, segment.tip.id] for segment in log.detached]
    return [log.log_id, heads, detached]


def decode_message(frame: bytes) -> Message:
    """Parse a frame without its length prefix, or raise `PeerError`."""
    shape = decode_array(frame, bytes_max=limits.FRAME_BYTES_MAX)
    if not shape or type(shape[0]) is not int:
        raise BadMessage("a message must start with its type")
    message: Message
    match shape:
        case [MessageType.RUN, bytes(log_id), int(hops), int(count), bytes(blob)]:
            message = BatchMessage(_log_id(log_id), _count(count), blob, _hops(hops))
        case [MessageType.HELLO, *fields]:
            message = _hello(fields)
        case [MessageType.BUCKETS | MessageType.BUCKET_LOGS | MessageType.TELL | MessageType.FRONTIER, *_]:
            message = _anti_entropy_message(shape)
        case [MessageType.WANT, bytes(log_id), target, list(locator)] if len(locator) <= limits.LOCATOR_IDS_MAX:
            message = Want(_log_id(log_id), _position(target), tuple(map(_position, locator)))
        case [MessageType.PLAN, bytes(log_id), int(entries), int(size)]:
            message = TransferPlan(_log_id(log_id), _count(entries), _count(size))
        case [MessageType.MISSING, bytes(log_id), target]:
            message = Missing(_log_id(log_id), _position(target))
        case [MessageType.ANNOUNCE, int(hops), list(heads)] if len(heads) <= limits.ANNOUNCE_LOGS_PER_FRAME_MAX:
            message = Announce(tuple(map(_announced, heads)), _hops(hops))
        case [MessageType.DIGEST, bytes(digest), bytes(quarantine_digest)]:
            message = Digest(_id(digest), _short_digest(quarantine_digest))
        case [MessageType.QUIET, bytes(log_id)]:
            message = Prune(_log_id(log_id))
        case [MessageType.KEPT, list(heights)] if len(heights) <= limits.ACK_LOGS_PER_FRAME_MAX:
            message = DurableAck(tuple(map(_height, heights)))
        case [MessageType.BYE, str(reason)] if len(reason) <= BYE_CHARS_MAX:
            message = Bye(reason)
        case _:
            message = _extension_message(shape)
    return message


def _extension_message(shape: Sequence[object]) -> Message:
    match shape:
        case [MessageType.CONTACTS, list(contacts)] if len(contacts) <= limits.SHARED_CONTACTS_MAX:
            return Contacts(tuple(map(parse_contact, contacts)))
        case [MessageType.REVOKED, bytes(statement)] if len(statement) <= limits.ENTRY_BODY_BYTES_MAX:
            return RevocationNotice(statement)
        case [MessageType.CLOCK, source, revision, unix_ms]:
            return Clock(_count(source), _count(revision), _count(unix_ms))
        case _:
            raise BadMessage(f"a message of type {shape[0]} does not have this shape")


def _anti_entropy_message(shape: Sequence[object]) -> Message:
    match shape:
        case [MessageType.BUCKETS, list(digests)] if len(digests) == limits.BUCKETS_COUNT:
            return Buckets(tuple(map(_short_digest, digests)))
        case [MessageType.BUCKET_LOGS, bytes(buckets), list(digests)] if (
            len(digests) <= limits.FRONTIER_LOGS_PER_FRAME_MAX
        ):
            return BucketLogs(_bucket_set(buckets), tuple(map(_short_digest, digests)))
        case [MessageType.TELL, list(digests)] if len(digests) <= limits.FRONTIER_LOGS_PER_FRAME_MAX:
            return SummaryRequest(tuple(map(_short_digest, digests)))
        case [MessageType.FRONTIER, list(logs)] if len(logs) <= limits.FRONTIER_LOGS_PER_FRAME_MAX:
            return FrontierPart(tuple(map(_summary, logs)))
        case _:
            raise BadMessage(f"a message of type {shape[0]} does not have this shape")


def _hello(fields: Sequence[object]) -> Hello:
    match fields:
        case [version, *_] if type(version) is int and version != WIRE_VERSION:
            raise WrongVersion(f"the peer speaks version {version} of the protocol, we speak {WIRE_VERSION}")
        case [int(version), bytes(venue_id), str(zone), bytes(digest), bytes(quarantine_digest)] if (
            len(zone) <= limits.ZONE_CHARS_MAX
        ):
            return Hello(_id(venue_id), zone, _id(digest), _count(version), _short_digest(quarantine_digest))
        case _:
            raise BadMessage("a hello must be [0, version, mesh id, zone, digest, quarantine digest]")


def _bytes(value: object, length: int) -> bytes:
    if type(value) is not bytes or len(value) != length:
        raise BadMessage(f"expected a byte string of length {length}")
    return value


def _id(value: object) -> bytes:
    return _bytes(value, ID_BYTES)


def _log_id(value: object) -> bytes:
    return _bytes(value, LOG_ID_BYTES)


def _short_digest(value: object) -> bytes:
    return _bytes(value, DIGEST_BYTES)


def _bucket_set(value: bytes) -> frozenset[int]:
    bits = int.from_bytes(_bytes(value, BUCKET_SET_BYTES), "big")
    return frozenset(index for index in range(limits.BUCKETS_COUNT) if bits >> index & 1)


def _count(value: object) -> int:
    if type(value) is not int or not 0 <= value < 2**63:
        raise BadMessage("a count must be an unsigned integer")
    return value


def _hops(value: object) -> int:
    if type(value) is not int or not 0 <= value <= limits.HOPS_MAX:
        raise BadMessage(f"a hop count must be 0 to {limits.HOPS_MAX}")
    return value


def _seq(value: object) -> int:
    if type(value) is not int or not 0 <= value <= limits.ENTRY_SEQ_MAX:
        raise BadMessage("a seq must be an unsigned 32-bit integer")
    return value


def _position(value: object) -> Position:
    match value:
        case [seq, identifier]:
            return Position(_seq(seq), _id(identifier))
        case _:
            raise BadMessage("a position must be [seq, id(32)]")


def _announced(value: object) -> tuple[bytes, Position]:
    match value:
        case [log_id, seq, identifier]:
            return _log_id(log_id), Position(_seq(seq), _id(identifier))
        case _:
            raise BadMessage("an announced head must be [log_id(16), seq, id(32)]")


def _height(value: object) -> tuple[bytes, int]:
    match value:
        case [log_id, seq]:
            return _log_id(log_id), _seq(seq)
        case _:
            raise BadMessage("an acknowledged log must be [log_id(16), seq]")


def _summary(value: object) -> LogSummary:
    match value:
        case [log_id, list(heads), list(detached)] if len(heads) + len(detached) <= limits.BRANCHES_PER_LOG_MAX:
            return LogSummary(_log_id(log_id), tuple(map(_position, heads)), tuple(map(_detached_segment, detached)))
        case _:
            raise BadMessage("a log's summary must be [log_id(16), heads, detached segments]")


def _detached_segment(value: object) -> DetachedSegment:
    match value:
        case [from_seq, seq, identifier] if _seq(from_seq) <= _seq(seq):
            return DetachedSegment(_seq(from_seq), Position(_seq(seq), _id(identifier)))
        case _:
            raise BadMessage("a detached segment must be [from_seq, seq, id(32)]")
