"""Simulated discovery, dialling and handshakes for the production link policy (:mod:`mesh.replication.link_policy`).

Discovery reports the running, reachable devices, and reports them again after a restart or a change of zone. It does
not report power cuts, so dialling a dead peer takes seconds to time out.

The dialling end finishes its handshake first, and the listening end when the dialler's first bytes arrive. Each decides
alone whether to admit the other, so the two ends of crossing dials can see them in a different order.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, Protocol

from mesh.core.certificate import DeviceCertificate
from mesh.replication import overlay_events
from mesh.replication.link_policy import Connection, Refused, create_overlay
from mesh.replication.messages import Bye, encode_message
from mesh.testing.venue_sim.process import SimProcess
from mesh.testing.virtual.clock import US_PER_S
from mesh.testing.virtual.network import ConnectionEnd, NetworkHost

DISCOVERY_DELAY_S: Final = (0.2, 1.0)
DIAL_TIMEOUT_S: Final = (0.5, 3.0)


class SimPeer(NetworkHost, Protocol):
    """The part of `SimDevice` that peer managers use, of their own device and of others."""

    peer_manager: SimPeerManager | None
    links_wanted: int
    boots: int

    @property
    def certificate(self) -> DeviceCertificate: ...


@dataclass(slots=True)
class _Handshake:
    """The handler of a connection end that no process has admitted."""

    finish: Callable[[bytes], None] | None = None
    """Called once, with the first bytes that arrive."""
    bye: bytes | None = None

    def receive(self, number: int, data: bytes) -> None:
        finish, self.finish = self.finish, None
        if finish is not None:
            finish(data)

    def on_disconnected(self, number: int) -> None:
        pass

    def next_packet(self, number: int) -> bytes | None:
        bye, self.bye = self.bye, None
        return bye


class SimPeerManager:
    """The peer manager of one process in one zone. A restart or move replaces it, which disables its timers."""

    def __init__(
        self,
        device: SimPeer,
        process: SimProcess,
        devices: Mapping[str, SimPeer],
        find_peers: Callable[[bool], Sequence[SimPeer]],
    ) -> None:
        """`find_peers(across_zones)` returns the running devices that this device can discover."""
        self._world, self._device, self._process = process.world, device, process
        self._devices, self._find_peers = devices, find_peers
        self.overlay = create_overlay(
            device.certificate, process.node, process.rng.uniform, process.world.clock.now, wanted=device.links_wanted
        )
        self.instance = f"{device.name} {device.boots}".encode()
        self._discovered: dict[str, tuple[str, int]] = {}
        """The zone and boot count of each peer when it was last reported, by name."""
        self._discovery_pending = False
        self._wake_at_us: int | None = None

    @property
    def _is_current(self) -> bool:
        return self._device.peer_manager is self

    def schedule_discovery(self) -> None:
        """Run discovery after a short delay, unless it is already scheduled."""
        if not self._discovery_pending:
            self._discovery_pending = True
            self._world.clock.after(self._process.rng.uniform(*DISCOVERY_DELAY_S), self._on_discovery_due)

    def handle(self, event: overlay_events.Event) -> None:
        """Pass an event to the overlay and execute its effects."""
        if not self._is_current:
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
        if not self._is_current:
            return
        for name, (zone, _) in list(self._discovered.items()):
            peer = self._devices[name]
            if peer.zone_name != zone:
                del self._discovered[name]
                self.handle(overlay_events.CandidateLost(peer.certificate.node))
        for peer in self._find_peers(self.overlay.bridges):
            announcement = (peer.zone_name, peer.boots)
            if self._discovered.get(peer.name) != announcement and peer.peer_manager is not None:
                self._discovered[peer.name] = announcement
                is_gateway = peer.peer_manager.overlay.is_gateway
                self.handle(overlay_events.CandidateFound(peer.certificate.node, peer.zone_name, is_gateway))

    # -- Dialling --------------------------------------------------------------------------------------------------

    def _dial(self, candidate: str) -> None:
        # A device listens on a new port after a change of zone, so its earlier address no longer works.
        matching = [
            peer
            for peer in self._find_peers(self.overlay.bridges)
            if peer.name in self._discovered
            and self._discovered[peer.name][0] == peer.zone_name
            and peer.certificate.node == candidate
        ]
        if matching:
            self.connect(self._process.rng.choice(matching))
        else:
            pause = self._process.rng.uniform(*DIAL_TIMEOUT_S)
            self._world.clock.after(pause, lambda: self.handle(overlay_events.DialFailed(candidate)))

    def connect(self, peer: SimPeer) -> None:
        """Start a handshake with a peer, whether or not there is a link to it."""
        listener = peer.peer_manager
        pause = self._world.network.handshake_s(self._device, peer)
        self._world.clock.after(pause, lambda: self._finish_dial(peer, listener))

    def _finish_dial(self, peer: SimPeer, listener: SimPeerManager | None) -> None:
        device, network, candidate = self._device, self._world.network, peer.certificate.node
        if not self._is_current:
            return
        if listener is None or peer.peer_manager is not listener or not network.can_reach(device, peer):
            self.handle(overlay_events.DialFailed(candidate))
            return
        inbound = _Handshake()
        near, far = network.open((device, _Handshake(), device.certificate), (peer, inbound, peer.certificate))
        inbound.finish = lambda data: listener.accept(far, self.instance, data)
        if not self._admit(near, Connection(peer.certificate, listener.instance, candidate)):
            self.handle(overlay_events.DialFailed(candidate, candidate))

    def accept(self, end: ConnectionEnd, instance: bytes, data: bytes) -> None:
        """Finish an inbound handshake with the process `instance`, whose first bytes are `data`."""
        if not self._is_current:
            self._world.network.reset(end.connection)
        elif self._admit(end, Connection(end.peer, instance, None)):
            self._process.receive(end.number, data)

    def _admit(self, end: ConnectionEnd, connection: Connection) -> bool:
        """Execute the policy's decision on a connection, and return True if it became a link."""
        network, process = self._world.network, self._process
        decision = process.link_policy.admit(end.number, connection, self.overlay, self._world.clock.now)
        if isinstance(decision, Refused):
            network.stats.refused += 1
            event, reason = f"refuses {end.peer.name}", decision.reason or "banned"
            self._world.trace.note(self._world.clock.now_us, self._device.name, event, detail=reason)
            if decision.reason is not None:
                end.handler = _Handshake(bye=encode_message(Bye(decision.reason)))
                network.pump(end)
            network.close(end)
            return False
        if decision.replaces is not None:
            process.disconnect(decision.replaces.link, decision.replaces.reason)
        end.handler = process
        process.link_up(end)
        self.handle(decision.opened)
        return True
