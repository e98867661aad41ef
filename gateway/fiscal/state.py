"""State of the fiscal submission state machine in `chain.py`, and its on-disk format.

A chain is stored as deterministic CBOR, with each object encoded as `[tag, field, ...]`. Fields are positional: to
store another, give it a default and append it to its class's names in `_FORMATS`.
"""

from dataclasses import dataclass
from enum import Enum
from typing import Any, Final

from gateway.fiscal.phases import Buffer, Closing, Live, New, Online, Outage, Phase, Replaying, Stopped, StopReason
from gateway.fiscal.protocol import RecordRequest
from gateway.fiscal.records import RecordSource, RecordStep
from mesh.core.codec import Value, decode, encode
from mesh.core.row_format import RowFormat
from mesh.errors import LocalError, StorageError, TapmeshError


class InvalidChainEvent(LocalError):
    """The event is not allowed in the current phase, or records were supplied out of order."""


class SendMode(Enum):
    """The kind of request: an online record, a replayed record, or an EVENT that is not a sale."""

    ONLINE = "online"
    REPLAYED = "replayed"
    EVENT = "event"


@dataclass(frozen=True, slots=True)
class InFlightRequest:
    """A request whose outcome is not yet known."""

    request: RecordRequest
    mode: SendMode
    source: RecordSource
    at_ms: int
    """The record's timestamp."""
    since_ms: int
    """Time of the first attempt."""
    hash: str = ""
    """The replay hash, for replayed records only."""
    is_in_doubt: bool = False
    """True if an earlier attempt may have reached the API."""


@dataclass(frozen=True, slots=True)
class Intention:
    """An accepted INTENTION record that awaits its TRANSACTION."""

    record_id: str
    """Empty if the intention was rejected and an EVENT took its place."""
    index: int | None
    """Position in the current replay, or None if the intention is referenced by id alone."""


@dataclass(frozen=True, slots=True)
class Rejection:
    """A rejected record. An EVENT takes its place, and that of any later record of the same sale."""

    source: RecordSource
    reason: str


@dataclass(frozen=True, slots=True)
class Chain:
    """Submission state of one system (a register's record chain at the API)."""

    system: str
    """The API's system id."""
    phase: Phase = New()  # noqa: RUF009  # frozen, and without a field
    sending: InFlightRequest | None = None
    intention: Intention | None = None
    last: RecordSource | None = None
    """Source of the last accepted record of a sale or copy."""
    last_ms: int = 0
    """Timestamp of the last accepted record."""
    attempt: int = 0
    """Varies the next record's idempotency key. It is 0 until a request for that record is abandoned."""
    length: int = 0
    """Number of accepted records."""
    rejection: Rejection | None = None

    @property
    def in_progress(self) -> RecordSource | None:
        """The source of a partly submitted sale, which must be completed before any other."""
        if self.rejection is not None:
            return self.rejection.source
        if self.sending is not None and self.sending.source.step is not RecordStep.EVENT:
            return self.sending.source
        return None if self.intention is None else self.last

    @property
    def request(self) -> RecordRequest | None:
        """The request to send or retry now, if any."""
        return None if self.sending is None or isinstance(self.phase, Outage | Stopped) else self.sending.request


CHAIN_BYTES_MAX: Final = 1024 * 1024
"""A chain includes its request in flight, which takes 70 kB for a receipt of 128 lines."""
# Existing databases contain these tags, so they must not change.
_FORMATS: Final[dict[str, RowFormat[Any]]] = {
    "Chain": RowFormat(
        Chain, ("system", "phase", "sending", "intention", "last", "last_ms", "attempt", "length", "rejection")
    ),
    "Sending": RowFormat(InFlightRequest, ("request", "mode", "source", "at_ms", "since_ms", "hash", "is_in_doubt")),
    "Request": RowFormat(RecordRequest, ("headers", "body")),
    "Intention": RowFormat(Intention, ("record_id", "index")),
    "Rejection": RowFormat(Rejection, ("source", "reason")),
    "Place": RowFormat(RecordSource, ("log_id", "seq", "step")),
    "New": RowFormat(New, ()),
    "Live": RowFormat(Live, ("last",)),
    "Outage": RowFormat(Outage, ("buffer",)),
    "Replaying": RowFormat(Replaying, ("buffer",)),
    "Closing": RowFormat(Closing, ("buffer",)),
    "Stopped": RowFormat(Stopped, ("reason", "previous", "message")),
    "Buffer": RowFormat(Buffer, ("anchor", "seed", "index", "since_ms", "remaining")),
    "Online": RowFormat(Online, ("record_id", "signature")),
}
_ENUMS: Final[dict[str, type[Enum]]] = {"How": SendMode, "Step": RecordStep, "Why": StopReason}
_FORMAT_TAGS: Final = {row_format.cls: tag for tag, row_format in _FORMATS.items()}
_ENUM_TAGS: Final = {cls: tag for tag, cls in _ENUMS.items()}
_DICT_TAG: Final = "headers"


def encode_chain(chain: Chain) -> bytes:
    return encode(_to_cbor(chain))


def decode_chain(data: bytes) -> Chain:
    """Decode the output of :func:`encode_chain`, or raise `StorageError`."""
    try:
        chain = _from_cbor(decode(data, bytes_max=CHAIN_BYTES_MAX))
    except (TapmeshError, LookupError, TypeError, ValueError) as error:
        raise StorageError(f"the stored state of a fiscal system cannot be read: {error}") from error
    if not isinstance(chain, Chain):
        raise StorageError("the stored state of a fiscal system has the wrong type")
    return chain


def _to_cbor(value: Any) -> Value:
    if isinstance(value, Enum):
        return [_ENUM_TAGS[type(value)], value.value]
    if isinstance(value, dict):
        return [_DICT_TAG, *(text for pair in value.items() for text in pair)]
    if tag := _FORMAT_TAGS.get(type(value)):
        return [tag, *map(_to_cbor, _FORMATS[tag].encode(value))]
    plain: Value = value
    return plain


def _from_cbor(value: Value) -> object:
    match value:
        case [str(tag), *parts] if tag == _DICT_TAG:
            return dict(zip(parts[::2], parts[1::2], strict=True))
        case [str(tag), member] if tag in _ENUMS:
            return _ENUMS[tag](member)
        case [str(tag), *parts]:
            current = _FORMATS[tag]
            stored = RowFormat(current.cls, current.names[: len(parts)])  # Earlier versions stored fewer fields.
            return stored.decode(map(_from_cbor, parts))
        case _:
            return value
