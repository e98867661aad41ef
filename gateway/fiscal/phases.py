"""The phases of one system of the fiscal API, each with what must be remembered in it, and what may happen in each.

`chain.py` has the rules.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum
from typing import Final, TypeAlias

from gateway.fiscal.records import FiscalRecord


@dataclass(frozen=True, slots=True)
class Online:
    """A record that was made online: what the next outage begins with."""

    record_id: str
    signature: str


@dataclass(frozen=True, slots=True)
class Buffer:
    """How far the replay of one outage is. Places in it are never counted anew."""

    anchor: Online
    """The last record before the outage."""
    seed: str
    """Of the next record: the hash of the one before it, or the anchor's signature."""
    index: int = 0
    """Of the next record."""
    since_ms: int = 0
    """When its first record happened."""
    remaining: int | None = None
    """How many were to come behind the last one, as the API was told; None before the first."""


@dataclass(frozen=True, slots=True)
class New:
    """Nothing was made online yet: an EVENT gives the first signature."""


@dataclass(frozen=True, slots=True)
class Live:
    """Each sale is sent as it comes."""

    last: Online


@dataclass(frozen=True, slots=True)
class Outage:
    """The API does not answer, or a sale came late. The signed log keeps what is to be sent."""

    buffer: Buffer


@dataclass(frozen=True, slots=True)
class Replaying:
    """The API answers, and takes what was sold without it, the oldest first."""

    buffer: Buffer


@dataclass(frozen=True, slots=True)
class Closing:
    """All was replayed: an EVENT, made online, takes the anchor's place."""

    buffer: Buffer


class StopReason(Enum):
    """Why nothing more is sent."""

    REFUSED = "refused"
    """The API refused a record; once the cause is corrected, the same one is sent again."""
    TOO_OLD = "too old"
    """The oldest unsent sale is a day old: this system is at its end, and the register needs a new one."""
    UNKNOWN = "unknown"
    """An answer was lost so long ago that a repeat could be recorded twice. Look for the record in `GET /records`."""


@dataclass(frozen=True, slots=True)
class Stopped:
    """People, or the agent, must do something first. Other systems go on."""

    reason: StopReason
    previous: Phase
    message: str = ""
    """What the API said."""


Phase: TypeAlias = New | Live | Outage | Replaying | Closing | Stopped


@dataclass(frozen=True, slots=True)
class Due:
    """Something may be sent now."""

    now_ms: int
    """The agent's time of day since 1970."""
    register_ms: int
    """What the register's clock shows now: the time of its newest entry, and how long ago that arrived."""
    first: FiscalRecord | None = None
    """The oldest record that was not accepted."""
    behind: int = 0
    """How many there are behind it."""
    original_id: str = ""
    """The API's id of the record that `first` takes back; see :attr:`FiscalRecord.original_nonce`."""


@dataclass(frozen=True, slots=True)
class ApiReachable:
    """The API answers again: it gave a token, for example."""


@dataclass(frozen=True, slots=True)
class RecordAccepted:
    """The API has the record."""

    record_id: str
    signature: str
    resolved_id: str = ""
    """Of a replayed record, the id by which others name it, if that is another one."""


@dataclass(frozen=True, slots=True)
class ResponseLost:
    """None came, or one of 500 and more: whether the API has the record is not known.

    Say so too when the program starts while something was being sent.
    """


@dataclass(frozen=True, slots=True)
class NotSent:
    """There was no connection: this time, nothing left this machine."""


@dataclass(frozen=True, slots=True)
class RecordNotFound:
    """`GET /records` was read, and does not have the record whose answer was lost."""


@dataclass(frozen=True, slots=True)
class RecordRejected:
    """The API will never take the request as it is."""

    message: str


@dataclass(frozen=True, slots=True)
class RejectionCorrected:
    """The cause of a refusal is gone."""


Event: TypeAlias = (
    Due | ApiReachable | RecordAccepted | ResponseLost | NotSent | RecordNotFound | RecordRejected | RejectionCorrected
)


TRANSITIONS: Final[Mapping[type[Phase], Mapping[type[Event], frozenset[type[Phase]]]]] = {
    New: {
        Due: frozenset({New, Stopped}),
        RecordAccepted: frozenset({Live}),
        ResponseLost: frozenset({New}),
        NotSent: frozenset({New}),
        RecordRejected: frozenset({Stopped}),
    },
    Live: {
        Due: frozenset({Live, Outage, Stopped}),
        RecordAccepted: frozenset({Live}),
        ResponseLost: frozenset({Outage}),
        NotSent: frozenset({Outage}),
        RecordRejected: frozenset({Stopped}),
    },
    Outage: {
        Due: frozenset({Outage, Stopped}),
        ApiReachable: frozenset({Replaying}),
        ResponseLost: frozenset({Outage}),
    },
    Replaying: {
        Due: frozenset({Replaying, Closing, Live, Stopped}),
        RecordAccepted: frozenset({Replaying, Live}),
        ResponseLost: frozenset({Outage}),
        NotSent: frozenset({Outage}),
        RecordRejected: frozenset({Stopped}),
    },
    Closing: {
        Due: frozenset({Closing, Stopped}),
        RecordAccepted: frozenset({Live}),
        ResponseLost: frozenset({Outage}),
        NotSent: frozenset({Outage}),
        RecordRejected: frozenset({Stopped}),
    },
    Stopped: {
        Due: frozenset({Stopped}),
        RecordAccepted: frozenset({Live, Replaying}),
        ResponseLost: frozenset({Stopped}),
        RecordNotFound: frozenset({New, Live, Replaying, Closing}),
        RejectionCorrected: frozenset({New, Live, Replaying, Closing}),
    },
}
"""For each phase the events that may come, and the phases each may lead to. Anything else is `OutOfPlace`."""
