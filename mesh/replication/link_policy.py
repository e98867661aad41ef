"""Link admission and the choice of overlay, without I/O. Real devices and the simulator both run this code.

Each end decides alone whether an authenticated connection becomes a link. The rules, in order (docs/spec/overlay.md):

1. A peer that has this device's certificate, or is banned for a protocol violation, is refused without a `Bye`.
2. A peer is refused above `LINKS_MAX`, or if the overlay has no room for it.
3. A new link to a peer replaces the old one, which may be dead. The exception is *crossing dials*: if both devices dial
   at once, each may see the two connections in a different order, so both keep the one that the smaller serial dialled.

Neither a ban nor the overlay's capacity applies to a revoked peer, so that the node can tell it of its revocation.
"""

import math
from collections.abc import Container
from dataclasses import dataclass
from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Role
from mesh.core.zone import ACROSS_ZONES
from mesh.limits import CROSSING_S, LINKS_MAX, REFUSED_PEER_S
from mesh.replication.close_reasons import Cause
from mesh.replication.node import Node
from mesh.replication.overlay import LINKS_WANTED, Overlay
from mesh.replication.overlay_events import Drop, LinkClosed, LinkOpened
from mesh.replication.overlay_polling import PollingOverlay
from mesh.replication.overlay_state import Jitter

BRIDGING_ROLES: Final = ACROSS_ZONES | {Role.MANAGER}
"""The roles that keep links into every zone, and that no peer refuses for lack of capacity."""


def create_overlay(
    own: DeviceCertificate,
    node: Node,
    jitter: Jitter,
    now: float,
    *,
    static_peers: tuple[str, ...] = (),
    discovers: bool = True,
    wanted: int = LINKS_WANTED,
) -> Overlay:
    """Return the peer selection for a device's roles, for one stay in the node's current zone."""
    return PollingOverlay(
        own.node,
        node.zone,
        jitter,
        now,
        bridges=_bridges_zones(own) and not node.zone_bound,
        static_peers=static_peers,
        wanted=wanted,
        is_transient=Role.COURIER in own.roles,
        discovers=discovers,
        is_gateway=Role.GATEWAY in own.roles,
        zone_bound=node.zone_bound,
        heard_at=node.heard_at,
    )


@dataclass(frozen=True, slots=True)
class Connection:
    """An authenticated connection that is not a link yet."""

    peer: DeviceCertificate
    instance: bytes
    """The instance id of the peer's process."""
    candidate: str | None
    """The name that this device dialled, or None for an inbound connection."""


@dataclass(frozen=True, slots=True)
class Admitted:
    """Close the link in `replaces`, if any. Then start the new link and pass `opened` to the overlay."""

    opened: LinkOpened
    replaces: Drop | None = None


@dataclass(frozen=True, slots=True)
class Refused:
    """Close the connection, after a `Bye` if there is a `cause`."""

    cause: Cause | None = None


@dataclass(slots=True)
class _Link:
    connection: Connection
    since: float
    is_closing: bool = False


class LinkPolicy:
    """The links and bans of one process. Unlike an overlay, it outlives a move to another zone."""

    def __init__(self, own: DeviceCertificate, revoked: Container[int]) -> None:
        """`revoked` is a live view of the revoked serial numbers."""
        self._own, self._revoked = own, revoked
        self._links: dict[int, _Link] = {}
        self._banned_until: dict[int, float] = {}
        """By serial number, so it is bounded by the number of enrolled devices."""

    def admit(self, link: int, connection: Connection, overlay: Overlay | None, now: float) -> Admitted | Refused:
        """Decide whether a connection becomes the link numbered `link`. `overlay` is None between two zones."""
        peer, candidate = connection.peer, connection.candidate
        is_revoked, bridges = peer.serial in self._revoked, _bridges_zones(peer)
        if peer.serial == self._own.serial or (self._is_banned(peer, now) and not is_revoked):
            return Refused()
        has_room = overlay is not None and overlay.has_room(peer.node, now, bridges=bridges, candidate=candidate)
        if len(self._links) >= LINKS_MAX or not (has_room or is_revoked):
            return Refused(Cause.ENOUGH_LINKS if overlay is None else overlay.refusal)
        replaces = None
        if (number := self.link_to(peer)) is not None:
            old = self._links[number]
            is_same_process = old.connection.instance == connection.instance
            is_crossing = is_same_process and now - old.since < CROSSING_S
            if is_crossing and self._is_preferred(old.connection) and not self._is_preferred(connection):
                return Refused(Cause.NEWER_LINK)
            old.is_closing = True
            replaces = Drop(number, Cause.NEWER_LINK if is_same_process else Cause.OTHER_INSTANCE)
        self._links[link] = _Link(connection, now)
        return Admitted(LinkOpened(link, peer.node, bridges, candidate), replaces)

    def on_closing(self, link: int, now: float, *, blame_peer: bool = False) -> None:
        """Record that a link carries no more messages, and ban its peer if it violated the protocol."""
        self._links[link].is_closing = True
        if blame_peer:
            self._banned_until[self._links[link].connection.peer.serial] = now + REFUSED_PEER_S

    def on_closed(self, link: int, cause: Cause, now: float) -> LinkClosed:
        """Forget a link, and return the event for the overlay."""
        peer = self._links.pop(link).connection.peer
        return LinkClosed(link, self._is_banned(peer, now), cause is Cause.TAKE_TURNS, cause is Cause.WRONG_ZONE)

    def link_to(self, peer: DeviceCertificate) -> int | None:
        """Return the number of the link to a peer, ignoring links that are closing."""
        for number, link in self._links.items():
            if link.connection.peer.serial == peer.serial and not link.is_closing:
                return number
        return None

    def _is_banned(self, peer: DeviceCertificate, now: float) -> bool:
        return now < self._banned_until.get(peer.serial, -math.inf)

    def _is_preferred(self, connection: Connection) -> bool:
        """Return True if the device with the smaller serial number dialled. Both ends get the same result."""
        return (connection.candidate is not None) == (self._own.serial < connection.peer.serial)


def _bridges_zones(certificate: DeviceCertificate) -> bool:
    return bool(certificate.roles & BRIDGING_ROLES)
