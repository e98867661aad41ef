"""The entries about backends: a device's delivery progress, and a manager's request (docs/spec/backends.md).

Every device stores them, so they contain no path, credential or response body.
"""

from collections.abc import Mapping
from enum import IntFlag, StrEnum
from typing import Final, TypeGuard

from msgspec import Struct, field

from mesh.core.codec import Value, decode_array, encode
from mesh.core.kinds import Kind, Lane
from mesh.errors import PeerError
from mesh.limits import ENTRY_BODY_BYTES_MAX, TIME_MS_MAX
from mesh.payments.entries.definition import MANAGERS, DisplayValue, EntryDefinition
from mesh.payments.entries.fields import UINT32_MAX, is_bytes_of, is_int_in
from mesh.payments.entries.health import to_health_text

BACKEND_ID_BYTES: Final = 4
TAG_BYTES: Final = 6
"""Logs, entries and events are named by this much of their ids."""
HEADS_MAX: Final = 2000
REJECTED_MAX: Final = 20
REPORT_S_MAX: Final = 45 * 60
"""A running device reports each delivery within this time."""
_REPORT_S_MIN: Final = 120
_REPORT_S_PER_LOG: Final = 15


def report_interval_s(logs: int) -> int:
    """Return the longest time between a device's reports while this many logs change."""
    return min(REPORT_S_MAX, _REPORT_S_MIN + _REPORT_S_PER_LOG * logs)


class Content(IntFlag):
    """What a backend receives besides taps."""

    SALES = 1
    ACCOUNTS = 2


class Condition(IntFlag):
    QUEUED = 1
    """Events are waiting. They may be revisions, which the heads do not show."""
    SLOW = 2
    RESENDING = 4
    IN_DOUBT = 8
    """A web page has acknowledged a batch, so the receiver may not have stored it."""
    DOWN = 16


class RejectedEvent(Struct, frozen=True):
    tag: bytes
    type: str
    time_ms: int
    bar: str
    amount_minor: int

    @property
    def id(self) -> str:
        return self.tag.hex()


class BackendProgress(Struct, frozen=True):
    """How far one device has come with one backend."""

    backend: bytes
    name: str
    content: int = 0
    epoch: int = 0
    """It rises with each start and each resend. Within an epoch, heads only advance, and entries list the changes."""
    resent_ms: int = 0
    """When the device last began to resend, or 0."""
    conditions: int = 0
    failure: str = ""
    """The kind of the failure that holds events up, such as "HTTP 500"."""
    rejected_count: int = 0
    rejected: tuple[RejectedEvent, ...] = ()
    """The oldest dead letters."""
    heads: Mapping[bytes, int] = field(default_factory=dict)
    """By log tag, the seq up to which every event is delivered or a dead letter."""

    def encode(self) -> bytes:
        numbers = [int(self.content), self.epoch, self.resent_ms, int(self.conditions), self.rejected_count]
        rejected = [(event.tag, event.type, event.time_ms, event.bar, event.amount_minor) for event in self.rejected]
        tags = b"".join(self.heads)
        return encode([self.backend, self.name, self.failure, numbers, rejected, tags, [*self.heads.values()]])


def decode_backend_progress(body: bytes) -> BackendProgress:
    """Decode and validate a BACKEND_PROGRESS body, or raise `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [backend, name, failure, [_, _, _, _, _] as numbers, list(rejected), bytes(tags), list(seqs)] if (
            is_bytes_of(backend, BACKEND_ID_BYTES)
            and _is_text(name)
            and _is_text(failure)
            and len(rejected) <= REJECTED_MAX
            and len(tags) == TAG_BYTES * len(seqs)
            and len(set(_split_tags(tags))) == len(seqs)
        ):
            content, epoch, resent_ms, conditions, count = map(_parse_number, numbers)
            events = tuple(map(_parse_rejected, rejected))
            heads = dict(zip(_split_tags(tags), map(_parse_number, seqs), strict=True))
            return BackendProgress(backend, name, content, epoch, resent_ms, conditions, failure, count, events, heads)
        case _:
            raise PeerError("a BACKEND_PROGRESS body must be [backend, name, failure, numbers, rejected, logs, seqs]")


def _parse_rejected(value: Value) -> RejectedEvent:
    match value:
        case [tag, event_type, time_ms, bar, int(amount_minor)] if (
            is_bytes_of(tag, TAG_BYTES) and _is_text(event_type) and _is_text(bar)
        ):
            return RejectedEvent(tag, event_type, _parse_number(time_ms), bar, amount_minor)
        case _:
            raise PeerError("a rejected event must be [tag, type, time, bar, amount]")


def _parse_number(value: Value) -> int:
    if not is_int_in(value, 0, TIME_MS_MAX):
        raise PeerError("a number in a BACKEND_PROGRESS body is out of range")
    return value


def _split_tags(tags: bytes) -> list[bytes]:
    return [tags[start : start + TAG_BYTES] for start in range(0, len(tags), TAG_BYTES)]


def _is_text(value: Value) -> TypeGuard[str]:
    return isinstance(value, str) and to_health_text(value) == value


class BackendAction(StrEnum):
    RETRY = "retry"
    REMOVE = "remove"


class BackendRequest(Struct, frozen=True):
    backend: bytes
    action: str
    """A :class:`BackendAction`, or one of a later release."""
    number: int
    """It distinguishes a repeated request."""
    reports: tuple[bytes, ...] = ()
    """The tags of the BACKEND_PROGRESS entries that a removal covers."""

    def encode(self) -> bytes:
        return encode([self.backend, str(self.action), self.number, b"".join(self.reports)])


def decode_backend_request(body: bytes) -> BackendRequest:
    """Decode and validate a BACKEND_REQUEST body, or raise `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [backend, action, number, bytes(tags)] if (
            is_bytes_of(backend, BACKEND_ID_BYTES) and _is_text(action) and is_int_in(number, 0, UINT32_MAX)
        ):
            return BackendRequest(backend, action, number, tuple(_split_tags(tags)))
        case _:
            raise PeerError("a BACKEND_REQUEST body must be [backend, action, number, reports]")


def _show_progress(progress: BackendProgress) -> dict[str, DisplayValue]:
    return {
        "backend": progress.backend.hex(),
        "name": progress.name,
        "content": progress.content,
        "epoch": progress.epoch,
        "resent_ms": progress.resent_ms,
        "conditions": progress.conditions,
        "failure": progress.failure,
        "rejected_count": progress.rejected_count,
        "rejected": [event.id for event in progress.rejected],
        "heads": {tag.hex(): seq for tag, seq in progress.heads.items()},
    }


def _show_request(request: BackendRequest) -> dict[str, DisplayValue]:
    reports = [tag.hex() for tag in request.reports]
    return {"backend": request.backend.hex(), "action": request.action, "number": request.number, "reports": reports}


BACKEND_PROGRESS: Final = EntryDefinition(
    Kind.BACKEND_PROGRESS, Lane.TELEMETRY, decode_backend_progress, _show_progress
)
BACKEND_REQUEST: Final = EntryDefinition(
    Kind.BACKEND_REQUEST, Lane.CONTROL, decode_backend_request, _show_request, MANAGERS
)
