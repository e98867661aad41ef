"""What discovery announces and reports. These types can be imported without loading zeroconf."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class NodeAnnouncement:
    """The data that a node advertises. `venue` and `node` are 16 hex digits; discovery fills in `addresses`."""

    venue: str
    node: str
    zone: str
    port: int
    addresses: tuple[str, ...] = ()
    is_gateway: bool = False


@dataclass(frozen=True, slots=True)
class PeerFound:
    """A new or changed announcement for this venue. Unauthenticated."""

    name: str
    addresses: tuple[str, ...]
    port: int
    zone: str
    node: str
    is_gateway: bool = False


@dataclass(frozen=True, slots=True)
class OwnNameAnnounced:
    """This node's name was announced at another address or port: by a copy of the device, or by a stale record."""

    addresses: tuple[str, ...]
    port: int


@dataclass(frozen=True, slots=True)
class PeerLost:
    """A node withdrew its announcement, or its record expired (after about an hour)."""

    name: str


@dataclass(frozen=True, slots=True)
class NoNetwork:
    """Only loopback is available. Sent once per outage, while discovery keeps retrying."""

    reason: str


@dataclass(frozen=True, slots=True)
class TooManyNames:
    """An announcement was ignored because `DISCOVERED_NAMES_MAX` was reached."""

    name: str


type DiscoveryEvent = PeerFound | PeerLost | NoNetwork | TooManyNames | OwnNameAnnounced
