"""Simulated discovery and dialling for the production peer selection policy (:mod:`mesh.replication.overlay`).

Discovery reports every running, reachable device, and reports it again after a restart or a change of zone. It does not
report power cuts, so dialling a dead peer takes seconds to time out.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence
from typing import Final, Protocol

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Role
from mesh.core.zone import ACROSS_ZONES, accepts_zone
from mesh.limits import CROSSING_S, LINKS_MAX
from mesh.replication import overlay_events
from mesh.replication.overlay import NEWER_LINK, Overlay
from mesh.testing.venue_sim.process import SimProcess
from mesh.testing.virtual.clock import US_PER_S
from mesh.testing.virtual.network import NetworkHost

DISCOVERY_DELAY_S: Final = (0.2, 1.0)
DIAL_TIMEOUT_S: Final = (0.5, 3.0)


class SimPeer(NetworkHost, Protocol):
    """The part of `SimDevice` that peer managers use, of their own device and of others."""

    process: SimProcess | None
    peer_manager: SimPeerManager | None
    links_wanted: int
    boots: int

    @property
    def certificate(self) -> DeviceCertificate: ...


class SimPeerManager:
    """The peer manager of one process in one zone. A restart or move replaces it, which disables its timers."""

    def __init__(
        self,
        device: SimPeer,
        process: SimProcess,
        devices: Mapping[str, SimPeer],
        find_peers: Callable[[bool], Sequence[SimPeer]],
    ) -> None:
        """`find_peers(across_zones)` returns the running devices that this device can reach."""
        self._world, self._device, self._process = process.world, device, process
        self._devices, self._find_peers = devices, find_peers
        self._across_zones = is_bridge(device) and not process.node.zone_bound
        self.overlay = Overlay(
            device.certificate.node,
            device.zone_name,
            process.rng.uniform,
            process.world.clock.now,
            bridges=self._across_zones,
            wanted=device.links_wanted,
            is_transient=process.node.zone_bound,
        )
        self._discovered: dict[str, tuple[str, int]] = {}
        """The zone and boot count of each peer when it was last reported, by name."""
        self._linked_at: dict[int, float] = {}
        """The time at which each link was established, by link number."""
        self._dialled: set[int] = set()
        self._discovery_pending = False
        self._wake_at_us: int | None = None

    def schedule_discovery(self) -> None:
        """Run discovery after a short delay, unless it is already scheduled."""
        if not self._discovery_pending:
            self._discovery_pending = True
            self._world.clock.after(self._process.rng.uniform(*DISCOVERY_DELAY_S), self._on_discovery_due)

    def handle(self, event: overlay_events.Event) -> None:
        """Pass an event to the overlay and execute its effects."""
        if self._device.peer_manager is not self:
            return
        for effect in self.overlay.handle(event, self._world.clock.now):
            match effect:
                case overlay_events.Dial(candidate):
                    self._dial(candidate)
                case overlay_events.Drop(link, reason):
                    self._process.disconnect(link, reason)
        self._schedule_tick()

    def _schedule_tick(self) -> None:
        deadline = self.overlay.deadline()
        if deadline == math.inf:
            return
        # Round up, as `SimProcess._schedule_tick` does.
        moment = int(deadline * US_PER_S) + 2
        if moment != self._wake_at_us:
            self._wake_at_us = moment
            self._world.clock.at_us(moment, lambda: self._wake(moment))

    def _wake(self, moment: int) -> None:
        if self._wake_at_us == moment:
            self._wake_at_us = None
            self._discover()
            self.handle(overlay_events.Tick())

    def _on_discovery_due(self) -> None:
        self._discovery_pending = False
        self._discover()

    def _discover(self) -> None:
        """Report the peers that have appeared, restarted or moved since the last call."""
        if self._device.peer_manager is not self:
            return
        for name, (zone, _) in list(self._discovered.items()):
            peer = self._devices[name]
            if peer.zone_name != zone:
                del self._discovered[name]
                self.handle(overlay_events.CandidateLost(peer.certificate.node))
        for peer in self._find_peers(self._across_zones):
            announcement = (peer.zone_name, peer.boots)
            if self._discovered.get(peer.name) != announcement:
                self._discovered[peer.name] = announcement
                self.handle(overlay_events.CandidateFound(peer.certificate.node, peer.zone_name))

    # -- Dialling --------------------------------------------------------------------------------------------------

    def _dial(self, candidate: str) -> None:
        reachable = self._find_peers(self._across_zones)
        matching = [peer for peer in reachable if peer.certificate.node == candidate]
        if matching:
            peer = self._process.rng.choice(matching)
            pause = self._world.network.handshake_s(self._device, peer)
            self._world.clock.after(pause, lambda: self._finish_handshake(candidate, peer))
        else:
            pause = self._process.rng.uniform(*DIAL_TIMEOUT_S)
            self._world.clock.after(pause, lambda: self.handle(overlay_events.DialFailed(candidate)))

    def _finish_handshake(self, candidate: str, peer: SimPeer) -> None:
        """Establish the link if both sides admit it."""
        device, other = self._device, peer.process
        if device.peer_manager is not self:
            return
        if other is None or peer.peer_manager is None or not self._world.network.can_reach(device, peer):
            self.handle(overlay_events.DialFailed(candidate))
            return
        if not (may_link(device, peer) and self._admits(candidate, peer) and peer.peer_manager.admits_inbound(device)):
            self.handle(overlay_events.DialFailed(candidate, peer.certificate.node))
            return
        if not (self._resolve_duplicate(peer, dialled=True) and peer.peer_manager.resolve_inbound_duplicate(device)):
            self.handle(overlay_events.DialFailed(candidate, peer.certificate.node))
            return
        near, far = self._world.network.open(
            (device, self._process, device.certificate), (peer, other, peer.certificate)
        )
        self.record_link(near.number, dialled=True)
        peer.peer_manager.record_link(far.number, dialled=False)
        self.handle(overlay_events.LinkOpened(near.number, peer.certificate.node, is_bridge(peer), candidate))
        peer.peer_manager.handle(
            overlay_events.LinkOpened(far.number, device.certificate.node, is_bridge(device), None)
        )
        self._process.link_up(near)
        other.link_up(far)

    def admits_inbound(self, peer: SimPeer) -> bool:
        return self._admits(None, peer)

    def record_link(self, number: int, *, dialled: bool) -> None:
        self._linked_at[number] = self._world.clock.now
        if dialled:
            self._dialled.add(number)

    def resolve_inbound_duplicate(self, peer: SimPeer) -> bool:
        return self._resolve_duplicate(peer, dialled=False)

    def _resolve_duplicate(self, peer: SimPeer, *, dialled: bool) -> bool:
        """Close any existing link to the peer, or return False if that link wins.

        As in production, the newer link wins, except that after simultaneous dials both sides keep the link dialled by
        the smaller serial number.
        """
        serial, now = peer.certificate.serial, self._world.clock.now
        is_smaller = self._device.certificate.serial < serial
        for number, link in list(self._process.links.items()):
            if link.end.peer.serial == serial:
                is_crossing = now - self._linked_at.get(number, now) < CROSSING_S
                if is_crossing and (number in self._dialled) == is_smaller and dialled != is_smaller:
                    return False
                self._process.disconnect(number, NEWER_LINK)
        return True

    def _admits(self, candidate: str | None, peer: SimPeer) -> bool:
        links, serial, now = self._process.links, peer.certificate.serial, self._world.clock.now
        is_refused = self._process.refused_until.get(serial, 0.0) > now
        has_room = self.overlay.has_room(peer.certificate.node, now, bridges=is_bridge(peer), candidate=candidate)
        return has_room and not is_refused and len(links) < LINKS_MAX


def may_link(device: SimPeer, other: SimPeer) -> bool:
    """Return True if the devices' zones and roles permit a link between them."""
    return accepts_zone(device.zone_name, _roles(device), other.zone_name, _roles(other))


def is_bridge(device: SimPeer) -> bool:
    """Return True if the device has a role that may link across zones."""
    return bool(device.certificate.roles & ACROSS_ZONES)


def _roles(device: SimPeer) -> frozenset[Role]:
    bound = device.process is not None and device.process.node.zone_bound
    return device.certificate.roles - {Role.COURIER} if bound else device.certificate.roles
