"""Persistent state of the fiscal submission state machine in `chain.py`."""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum

from gateway.fiscal.phases import New, Outage, Phase, Stopped
from gateway.fiscal.protocol import RecordRequest
from gateway.fiscal.records import RecordSource
from mesh.errors import LocalError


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
    index: int | None
    """Position in the current replay, or None if the intention is referenced by id alone."""


@dataclass(frozen=True, slots=True)
class Chain:
    """Submission state of one system (a register's record chain at the API)."""

    system: str
    """The API's system id."""
    phase: Phase = New()  # noqa: RUF009  # frozen, and without a field
    sending: InFlightRequest | None = None
    intention: Intention | None = None
    last: RecordSource | None = None
    """Source of the last accepted INTENTION or TRANSACTION of a sale."""
    last_ms: int = 0
    """Timestamp of the last accepted record."""
    attempt: int = 0
    """Number of times that the next record was rejected."""

    @property
    def request(self) -> RecordRequest | None:
        """The request to send or retry now, if any."""
        return None if self.sending is None or isinstance(self.phase, Outage | Stopped) else self.sending.request
