"""Simulated discovery, dialling and handshakes for the production link policy (:mod:`mesh.replication.link_policy`).

While multicast works, discovery reports the running, reachable devices, and reports them again after a restart or a
move. It does not report power cuts, so dialling a dead peer takes seconds to time out. Dials go to the addresses in the
production address book.

The dialling end finishes its handshake first, and the listening end when the dialler's first bytes arrive. Each decides
alone whether to admit the other, so the two ends of crossing dials can see them in a different order.
"""

import hashlib
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from ipaddress import IPv6Address
from typing import Final, Protocol

from mesh.core.certificate import DeviceCertificate
from mesh.replication import overlay_events
from mesh.replication.address_book import AddressBook, Effect, Route, Share
from mesh.replication.contacts import Address, Contact
from mesh.replication.events import ContactsReceived
from mesh.replication.link_policy import Connection, Refused, create_overlay
from mesh.replication.messages import Bye, encode_message
from mesh.testing.venue_sim.process import SimProcess
from mesh.testing.virtual.clock import US_PER_S
from mesh.testing.virtual.network import ConnectionEnd, NetworkHost

DISCOVERY_DELAY_S: Final = (0.2, 1.0)
DIAL_TIMEOUT_S: Final = (0.5, 3.0)


def address_of(name: str, zone: str) -> Address:
    """Return the listening address that a zone's network gives a device."""
    return str(IPv6Address(b"\xfd" + hashlib.sha256(f"{name} {zone}".encode()).digest()[:15])), 7400


class SimPeer(NetworkHost, Protocol):
    """The part of `SimDevice` that peer managers use, of their own device and of others."""

    peer_manager: SimPeerManager | None
    links_wanted: int
    boots: int
    is_honest: bool
    address: Address
    static_peers: tuple[Address, ...]
    saved_contacts: tuple[Contact, ...]
    saved_hints: tuple[Contact, ...]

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

    def __init__(self, device: SimPeer, process: SimProcess, devices: Mapping[str, SimPeer]) -> None:
        self._world, self._device, self._process, self._devices = process.world, device, process, devices
        self._static = {f"{host}:{port}": [(host, port)] for host, port in device.static_peers}
        self.overlay = create_overlay(
            device.certificate,
            process.node,
            process.rng.uniform,
            process.world.clock.now,
            static_peers=tuple(self._static),
            wanted=device.links_wanted,
        )
        self._book = AddressBook(Contact(self.overlay.node, device.zone_name, (), self.overlay.is_gateway))
        self._routes: dict[int, Route] = {}
        self.instance = f"{device.name} {device.boots}".encode()
        self._discovered: dict[str, tuple[Address, int]] = {}
        """The address and boot count of each peer when it was last reported, by name."""
        self._discovery_pending = False
        self._wake_at_us: int | None = None

    @property
    def _is_current(self) -> bool:
        return self._device.peer_manager is self

    def start(self) -> None:
        book, device = self._book, self._device
        self._apply(book.restore(device.saved_contacts) + book.restore_hints(device.saved_hints))
        self._schedule_tick()
        self.schedule_discovery()

    def on_link_event(self, event: overlay_events.Event | ContactsReceived) -> None:
        """Pass the process's report about a link to the overlay and the address book."""
        if isinstance(event, ContactsReceived):
            self._apply(self._book.on_contacts(event.link, event.contacts))
            return
        self.handle(event)
        match event:
            case overlay_events.LinkReady(link) if link in self._process.links:
                self._apply(self._book.on_ready(link, self._process.links[link].end.peer.node, self._routes[link]))
            case overlay_events.LinkClosed(link):
                self._routes.pop(link, None)
                self._book.on_closed(link)
            case _:
                pass

    def _apply(self, effects: list[Effect]) -> None:
        for effect in effects:
            if isinstance(effect, Share):
                self._process.send_message(effect.link, effect.message)
            else:
                self.handle(effect)
        self._device.saved_contacts, self._device.saved_hints = self._book.confirmed(), self._book.hints()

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
                    self._dial(candidate, self._static.get(candidate) or self._book.addresses(candidate))
                case overlay_events.Drop(link, cause):
                    self._process.disconnect(link, cause)
        self._schedule_tick()

    def _schedule_tick(self) -> None:
        deadline = max(self.overlay.deadline(), self._world.clock.now)
        # Round up, as `SimProcess._schedule_tick` does.
        moment = int(deadline * US_PER_S) + 2
        if moment != self._wake_at_us:
            self._wake_at_us = moment
            self._world.clock.at_us(moment, lambda: self._wake(moment))

    def _wake(self, moment: int) -> None:
        if self._wake_at_us == moment:
            self._wake_at_us = None
            self.handle(overlay_events.Tick())

    def _on_discovery_due(self) -> None:
        self._discovery_pending = False
        self._discover()

    def _discover(self) -> None:
        """Report the peers that have appeared, restarted or moved since the last call."""
        if not self._is_current or not self._world.network.has_multicast:
            return
        for peer in self._devices.values():
            announcement = peer.address, peer.boots
            if self._discovered.get(peer.name) != announcement and self._answers(peer):
                assert peer.peer_manager is not None
                self._discovered[peer.name], overlay = announcement, peer.peer_manager.overlay
                contact = Contact(overlay.node, peer.zone_name, (peer.address,), overlay.is_gateway)
                self._apply(self._book.on_discovered(contact))

    def _answers(self, peer: SimPeer) -> bool:
        is_other = peer.certificate.serial != self._device.certificate.serial  # Also excludes clones.
        return is_other and peer.peer_manager is not None and self._world.network.can_reach(self._device, peer)

    # -- Dialling --------------------------------------------------------------------------------------------------

    def _dial(self, candidate: str, addresses: list[Address]) -> None:
        """Try each address in turn."""
        if not addresses or not self._is_current:
            self._world.clock.after(0, lambda: self.handle(overlay_events.DialFailed(candidate)))
            return
        address, *others = addresses
        peer = next((peer for peer in self._devices.values() if peer.address == address), None)
        if peer is not None and self._answers(peer):
            self.connect(peer, candidate)
        else:
            self._world.clock.after(self._process.rng.uniform(*DIAL_TIMEOUT_S), lambda: self._dial(candidate, others))

    def connect(self, peer: SimPeer, candidate: str) -> None:
        """Start a handshake with a peer, whether or not there is a link to it."""
        listener = peer.peer_manager
        pause = self._world.network.handshake_s(self._device, peer)
        self._world.clock.after(pause, lambda: self._finish_dial(peer, listener, candidate))

    def _finish_dial(self, peer: SimPeer, listener: SimPeerManager | None, candidate: str) -> None:
        device, network = self._device, self._world.network
        if not self._is_current:
            return
        if listener is None or peer.peer_manager is not listener or not network.can_reach(device, peer):
            self.handle(overlay_events.DialFailed(candidate))
            return
        inbound = _Handshake()
        near, far = network.open((device, _Handshake(), device.certificate), (peer, inbound, peer.certificate))
        near.connection.has_thief = not (device.is_honest and peer.is_honest)
        inbound.finish = lambda data: listener.accept(far, self.instance, data)
        if not self._admit(near, Connection(peer.certificate, listener.instance, candidate)):
            self.handle(overlay_events.DialFailed(candidate, peer.certificate.node))
        elif not near.in_flight:  # The office waits for the listener's hello.
            self._world.clock.after(network.handshake_s(device, peer), lambda: inbound.receive(far.number, b""))

    def accept(self, end: ConnectionEnd, instance: bytes, data: bytes) -> None:
        """Finish an inbound handshake with the process `instance`, whose first bytes are `data`."""
        if not self._is_current or not end.up:
            self._world.network.reset(end.connection)
        elif self._admit(end, Connection(end.peer, instance, None)):
            self._process.receive(end.number, data)

    def _admit(self, end: ConnectionEnd, connection: Connection) -> bool:
        """Execute the policy's decision on a connection, and return True if it became a link."""
        network, process = self._world.network, self._process
        decision = process.link_policy.admit(end.number, connection, self.overlay, self._world.clock.now)
        if isinstance(decision, Refused):
            network.stats.refused += 1
            event, reason = f"refuses {end.peer.name}", "banned" if decision.cause is None else decision.cause.text
            self._world.trace.note(self._world.clock.now_us, self._device.name, event, detail=reason)
            if decision.cause is not None:
                end.handler = _Handshake(bye=encode_message(Bye(reason)))
                network.pump(end)
            network.close(end)
            return False
        if decision.replaces is not None:
            process.disconnect(decision.replaces.link, decision.replaces.cause)
        host, port = self._devices[end.other.owner].address
        self._routes[end.number] = Route(host, None if connection.candidate is None else port, (self._device.address,))
        end.handler = process
        process.link_up(end)
        self.handle(decision.opened)
        return True
