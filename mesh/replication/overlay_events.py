"""The inputs (events) and outputs (effects) of :mod:`mesh.replication.overlay`.

A `link` is a connection id assigned by the caller. A `node` is a device's network name, 16 hex digits derived from its
key. A `candidate` is a discovered node name or a static address.
"""

from dataclasses import dataclass

from mesh.replication.close_reasons import Cause

# -- Events --------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class CandidateFound:
    """Discovery reported a new or changed node."""

    node: str
    zone: str
    is_gateway: bool = False
    is_announced: bool = True
    """False if its address is only saved or shared. It may then have this device as its one static peer."""


@dataclass(frozen=True, slots=True)
class CandidateLost:
    """Discovery reported that a node left."""

    node: str


@dataclass(frozen=True, slots=True)
class LinkOpened:
    """A peer was admitted. `candidate` is None for an inbound link; `bridges` is True for `BRIDGING_ROLES`."""

    link: int
    node: str
    bridges: bool
    candidate: str | None


@dataclass(frozen=True, slots=True)
class LinkReady:
    """The peer's hello was accepted."""

    link: int
    zone: str


@dataclass(frozen=True, slots=True)
class LinkInSync:
    """Both ends of a link store the same entries."""

    link: int


@dataclass(frozen=True, slots=True)
class LinkClosed:
    """A link ended. `blame_peer` marks a protocol violation, `wait_turn` a full peer, `wrong_zone` a refused zone."""

    link: int
    blame_peer: bool = False
    wait_turn: bool = False
    wrong_zone: bool = False


@dataclass(frozen=True, slots=True)
class DialFailed:
    """A dial did not produce a link. `node` is the device that responded, if any."""

    candidate: str
    node: str | None = None


@dataclass(frozen=True, slots=True)
class Tick:
    """The overlay's deadline has passed."""


type Event = CandidateFound | CandidateLost | LinkOpened | LinkReady | LinkInSync | LinkClosed | DialFailed | Tick

# -- Effects -------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Dial:
    """Connect to a candidate, then report :class:`LinkOpened` or :class:`DialFailed`."""

    candidate: str


@dataclass(frozen=True, slots=True)
class Drop:
    """Send a `Bye` and close the link, then report :class:`LinkClosed`."""

    link: int
    cause: Cause


type Effect = Dial | Drop
