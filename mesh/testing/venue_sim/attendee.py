"""The state of a simulated guest, and of one visit to a checkout."""

from dataclasses import dataclass, field

from mesh.core.kinds import Operation
from mesh.testing.venue_sim.device import SimDevice
from mesh.testing.venue_sim.wristband import SimWristband


@dataclass(slots=True, eq=False)
class Attendee:
    """A guest, or a thief with a cloned or found wristband."""

    name: str
    band: SimWristband
    zone: str
    balance_minor: int = 0
    """The balance last seen on a screen."""
    is_busy: bool = False
    is_thief: bool = False
    is_probe: bool = False
    """Buys for the liveness check; staff never voids these sales."""
    unfinished_at: list[SimDevice] = field(default_factory=list)
    """Devices at which this guest left a tap unfinished."""
    planned_tears: list[tuple[int, int]] = field(default_factory=list)
    """Byte ranges in which to tear the guest's next writes, each at a different bar."""


@dataclass(slots=True, eq=False)
class CheckoutVisit:
    """A guest's order at a checkout, paid with a single tap."""

    attendee: Attendee
    device: SimDevice
    operation: Operation
    amount_minor: int
    lost_record: bytes = b""
    """For a reissue, the last record of the lost wristband."""
    tap_id: bytes = b""
    is_over: bool = False
    attempts: int = 0
    waits_for_check: bool = False
    """True if an online check is pending, which extends the guest's timeout."""
