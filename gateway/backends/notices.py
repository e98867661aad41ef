"""The progress and problems that delivery to a backend reports."""

from dataclasses import dataclass

from gateway.backends.event import BackendEvent
from gateway.backends.sale_event import SaleEvent


@dataclass(frozen=True, slots=True)
class TapsDelivered:
    """A backend committed `taps` taps, and lacks `remaining` events."""

    taps: int
    remaining: int


@dataclass(frozen=True, slots=True)
class TapRefused:
    """A tap became a dead letter."""

    event: BackendEvent
    message: str


@dataclass(frozen=True, slots=True)
class SalesDelivered:
    """A backend committed `sales` sales, and lacks `remaining` events."""

    sales: int
    remaining: int


@dataclass(frozen=True, slots=True)
class SaleRefused:
    """A sale became a dead letter."""

    event: SaleEvent
    message: str


@dataclass(frozen=True, slots=True)
class BackendUnavailable:
    message: str


@dataclass(frozen=True, slots=True)
class BackendRecovered:
    """A backend responds again after a reported failure."""


@dataclass(frozen=True, slots=True)
class BackendRolledBack:
    """A backend may have lost acknowledged events, which are queued again."""

    remaining: int


@dataclass(frozen=True, slots=True)
class BackendBackfilling:
    """Acknowledged events are queued again, because their rows can now store the venue's id."""

    remaining: int


@dataclass(frozen=True, slots=True)
class BackendWarning:
    """Delivery continues, but the operator should check something."""

    text: str


BackendNotice = (
    TapsDelivered
    | TapRefused
    | SalesDelivered
    | SaleRefused
    | BackendUnavailable
    | BackendRecovered
    | BackendRolledBack
    | BackendBackfilling
    | BackendWarning
)
