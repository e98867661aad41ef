"""What is known of one system of the fiscal API, as the agent keeps it on its disk. Pure."""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum

from gateway.fiscal.phases import New, Outage, Phase, Stopped
from gateway.fiscal.records import RecordSource
from gateway.fiscal.requests import RecordRequest
from mesh.errors import LocalError


class InvalidChainEvent(LocalError):
    """This event cannot happen in this phase, or the records do not come in their order."""


class SendMode(Enum):
    """How a request is made."""

    ONLINE = "online"
    REPLAYED = "replayed"
    EVENT = "event"


@dataclass(frozen=True, slots=True)
class InFlightRequest:
    """A request whose answer is not known."""

    request: RecordRequest
    mode: SendMode
    source: RecordSource
    at_ms: int
    """The time that the record has."""
    since_ms: int
    """When it was sent first."""
    hash: str = ""
    """Of a replayed record."""
    is_in_doubt: bool = False
    """Whether the API may have it already."""


@dataclass(frozen=True, slots=True)
class Intention:
    """One that was accepted, and whose transaction comes next."""

    record_id: str
    index: int | None
    """Its place in this outage; None where it is named by its id alone."""


@dataclass(frozen=True, slots=True)
class Chain:
    """All that must be known of one system."""

    system: str
    """Its id."""
    phase: Phase = New()  # noqa: RUF009  # frozen, and without a field
    sending: InFlightRequest | None = None
    intention: Intention | None = None
    last: RecordSource | None = None
    """Where the last accepted record comes from."""
    last_ms: int = 0
    """Its time."""
    attempt: int = 0
    """Refusals of the next record."""

    @property
    def request(self) -> RecordRequest | None:
        """What to send now: again and again, until an answer is known."""
        is_silent = self.sending is None or isinstance(self.phase, Outage | Stopped)
        return None if is_silent or self.sending is None else self.sending.request
