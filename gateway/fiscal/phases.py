"""Phases, events and transition table of the fiscal submission state machine. `chain.py` explains the rules.

The names of the phase classes appear in the output of `tapmesh fiscal run --json` and must not change.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum
from typing import Final

from gateway.fiscal.records import FiscalRecord


@dataclass(frozen=True, slots=True)
class Online:
    """A record that was sent online (not replayed), and can therefore anchor a replay."""

    record_id: str
    signature: str


@dataclass(frozen=True, slots=True)
class Buffer:
    """Progress of the replay of one outage. Indexes stay the same if the replay is interrupted."""

    anchor: Online
    """The last record before the outage."""
    seed: str
    """Hash seed of the next record: the previous record's hash, or initially the anchor's signature."""
    index: int = 0
    """Position of the next record in the replay."""
    since_ms: int = 0
    """Time of the first replayed record."""
    remaining: int | None = None
    """The last accepted `X-Replay-Remaining` value, or None before the first record."""


@dataclass(frozen=True, slots=True)
class New:
    """The system has no records yet. An initial EVENT will supply its first signature."""


@dataclass(frozen=True, slots=True)
class Live:
    """Sales are submitted as they arrive."""

    last: Online


@dataclass(frozen=True, slots=True)
class Outage:
    """The API is unreachable or a sale arrived late. Pending sales remain in the signed logs."""

    buffer: Buffer


@dataclass(frozen=True, slots=True)
class Replaying:
    """The API is reachable again and the backlog is being replayed, oldest first."""

    buffer: Buffer


@dataclass(frozen=True, slots=True)
class Closing:
    """The replay is complete. An online EVENT will end it and become the new anchor."""

    buffer: Buffer


class StopReason(Enum):
    """The reason why a system has stopped submitting."""

    REFUSED = "refused"
    """The API refuses the system's records. The agent keeps trying."""
    TOO_OLD = "too old"
    """The API refused a sale that is a day old. The register needs a new system."""
    UNKNOWN = "unknown"
    """A response was lost and its idempotency key may have expired. The record must be looked up, not retried."""


@dataclass(frozen=True, slots=True)
class Stopped:
    """Submission is suspended until the operator or the agent resolves `reason`."""

    reason: StopReason
    previous: Phase
    message: str = ""
    """The API's error message."""


type Phase = New | Live | Outage | Replaying | Closing | Stopped


@dataclass(frozen=True, slots=True)
class Due:
    """The agent is ready to send the next request."""

    now_ms: int
    """The agent's Unix time."""
    register_ms: int
    """Estimate of the register's clock: the time of its newest entry plus the time since that arrived."""
    first: FiscalRecord | None = None
    """The oldest pending record."""
    behind: int = 0
    """Number of pending records after `first`."""
    original_id: str = ""
    """The API's id of the record that `first` refunds or copies."""


@dataclass(frozen=True, slots=True)
class ApiReachable:
    """The API responds again, for example by issuing a token."""


@dataclass(frozen=True, slots=True)
class RecordAccepted:
    """The API has stored and signed the record."""

    record_id: str
    signature: str
    resolved_id: str = ""
    """The id for later references to a replayed record, if it differs from `record_id`."""


@dataclass(frozen=True, slots=True)
class ResponseLost:
    """The request's outcome is unknown: no response, a 5xx status, or a restart while it was in flight."""


@dataclass(frozen=True, slots=True)
class NotSent:
    """Connecting failed, so this attempt cannot have reached the API."""


@dataclass(frozen=True, slots=True)
class RecordNotFound:
    """The API did not record the request in flight, which is therefore built again with a new idempotency key."""


@dataclass(frozen=True, slots=True)
class RecordRejected:
    """The API rejected the request."""

    message: str
    stop: StopReason | None = None
    """The reason to stop the system, or None if only this record may be at fault."""


@dataclass(frozen=True, slots=True)
class RejectionCorrected:
    """A system that was stopped by a rejection tries again."""


type Event = (
    Due | ApiReachable | RecordAccepted | ResponseLost | NotSent | RecordNotFound | RecordRejected | RejectionCorrected
)


TRANSITIONS: Final[Mapping[type[Phase], Mapping[type[Event], frozenset[type[Phase]]]]] = {
    New: {
        Due: frozenset({New, Stopped}),
        RecordAccepted: frozenset({Live}),
        ResponseLost: frozenset({New}),
        NotSent: frozenset({New}),
        RecordNotFound: frozenset({New}),
        RecordRejected: frozenset({Stopped}),
    },
    Live: {
        Due: frozenset({Live, Outage, Stopped}),
        RecordAccepted: frozenset({Live}),
        ResponseLost: frozenset({Outage}),
        NotSent: frozenset({Outage}),
        RecordNotFound: frozenset({Live}),
        RecordRejected: frozenset({Live, Stopped}),
    },
    Outage: {
        Due: frozenset({Outage}),
        ApiReachable: frozenset({Replaying}),
        ResponseLost: frozenset({Outage}),
    },
    Replaying: {
        Due: frozenset({Replaying, Closing, Live, Stopped}),
        RecordAccepted: frozenset({Replaying, Live}),
        ResponseLost: frozenset({Outage}),
        NotSent: frozenset({Outage}),
        RecordNotFound: frozenset({Replaying}),
        RecordRejected: frozenset({Replaying, Stopped}),
    },
    Closing: {
        Due: frozenset({Closing, Stopped}),
        RecordAccepted: frozenset({Live}),
        ResponseLost: frozenset({Outage}),
        NotSent: frozenset({Outage}),
        RecordNotFound: frozenset({Closing}),
        RecordRejected: frozenset({Stopped}),
    },
    Stopped: {
        Due: frozenset({Stopped}),
        ResponseLost: frozenset({Stopped}),
        RecordNotFound: frozenset({New, Live, Replaying, Closing}),
        RejectionCorrected: frozenset({New, Live, Outage, Replaying, Closing, Stopped}),
    },
}
"""Phase -> allowed event -> possible next phases. Any other event raises `InvalidChainEvent`."""
