"""The mesh around a device: accept links, dial peers, and keep at most one link to each.

Whom to dial, whom to let in and which link to give up is decided by :mod:`mesh.replication.overlay`;
`mesh.shell.net.peer_manager` has
the tasks for it. Here links begin and end.
"""

from __future__ import annotations

import errno
import math
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Final

import trio

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Role
from mesh.core.zone import ACROSS_ZONES
from mesh.errors import LocalError, PeerError
from mesh.limits import (
    ACCEPT_PAUSE_S,
    CROSSING_S,
    DIAL_S_MAX,
    HANDSHAKE_PAUSE_S,
    HANDSHAKE_S_MAX,
    HANDSHAKES_MAX,
    LINKS_MAX,
    REFUSED_PEER_S,
)
from mesh.replication.events import LinkDown, LinkUp, Serve, ZoneChanged
from mesh.replication.messages import Bye, encode_message
from mesh.replication.overlay import ENOUGH_LINKS, NEWER_LINK, TAKE_TURNS, Overlay
from mesh.replication.overlay_events import Event, LinkClosed, LinkInSync, LinkOpened, LinkReady
from mesh.replication.overlay_gateway import GatewayOverlay, entries_by_node
from mesh.shell.devices.device import Device
from mesh.shell.net import discovery
from mesh.shell.net.duplicate_identity import OTHER_INSTANCE, DuplicateDetector
from mesh.shell.net.link import GOODBYE_S, Link
from mesh.shell.net.mdns import own_addresses
from mesh.shell.net.peer_manager import Address, DialResult, PeerManager, static_candidates
from mesh.shell.net.probe import answer_probe
from mesh.shell.net.tls import PROBE_PROTOCOL, SilentDisconnect, exchange_instances, negotiated_protocol
from mesh.shell.net.transport import BoundListeners, LinkTransport, TlsTransport

OWN_NAME_PAUSE_S: Final = 2.0
"""The pause between checks of announcements of this device's own name, which anybody can send."""


@dataclass(frozen=True, slots=True)
class Endpoint:
    """Where a node listens, or a peer is dialled."""

    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    @property
    def is_wildcard(self) -> bool:
        """Whether this means all networks of the machine, over IPv4 and IPv6."""
        return self.host == "0.0.0.0"


@dataclass(frozen=True, slots=True)
class NetworkSettings:
    """How a device takes part in the mesh. Port 0 lets the system choose."""

    listen: Endpoint
    peers: tuple[Endpoint, ...] = ()
    mdns: bool = True
    interfaces: tuple[str, ...] | None = None
    zone_bound: bool = False
    """Dial only nodes of the own zone, also where the role would allow others: a courier is in one place at a time."""


class _RateLimitedListener(trio.abc.Listener[trio.abc.Stream]):
    """Accepts connections no faster than one each `ACCEPT_PAUSE_S`; a lone one waits for nothing."""

    def __init__(self, listener: trio.abc.Listener[trio.abc.Stream]) -> None:
        self._listener = listener
        self._opens_at = -math.inf

    async def accept(self) -> trio.abc.Stream:
        await trio.sleep_until(self._opens_at)
        stream = await self._listener.accept()
        self._opens_at = trio.current_time() + ACCEPT_PAUSE_S
        return stream

    async def aclose(self) -> None:
        await self._listener.aclose()


@dataclass(slots=True)
class Network:
    """Carries a device's effects out over TLS links; `report` tells people what happens to links."""

    device: Device
    settings: NetworkSettings
    report: Callable[[str], None] = field(default=lambda text: None)
    transport: LinkTransport | None = None
    """What carries the links; TLS over TCP unless something else was given."""
    links: dict[int, Link] = field(default_factory=dict)
    refused: int = 0
    port: int = 0
    on_found: Callable[[discovery.PeerFound], None] = field(default=lambda peer: None)
    """Called for every device that discovery reports, in any zone."""
    _last_link_number: int = 0
    _zone_scope: trio.CancelScope | None = None
    """Everything that happens where the device is now; cancelled when it is carried to another place."""
    _zone_entered: trio.Event = field(default_factory=trio.Event)
    _no_links: trio.Event = field(default_factory=trio.Event)
    _peer_manager: PeerManager | None = None
    """Of the place where the device is."""
    _handshaking: deque[trio.CancelScope] = field(default_factory=deque)
    """Accepted connections before their certificates, the oldest first."""
    _door: trio.Lock = field(default_factory=trio.Lock)
    _door_opens_at: float = -math.inf
    _refused_until: dict[int, float] = field(default_factory=dict)
    """Until when a device that broke a rule is not listened to, by serial number: at most every enrolled device."""
    _probes: dict[int, trio.CancelScope] = field(default_factory=dict)
    """The newest link test of each device, by serial number."""
    _duplicates: DuplicateDetector = field(init=False)

    def __post_init__(self) -> None:
        self._duplicates = DuplicateDetector(self.device.certificate, self.report)
        self.device.alerts.add_source(self._duplicates.alerts)

    # -- Links -----------------------------------------------------------------------------------------------------

    def send(self, link: int, data: bytes) -> None:
        if link in self.links and self.links[link].closing is None:
            self.links[link].send(data)

    def serve(self, effect: Serve) -> None:
        if effect.link in self.links:
            self.links[effect.link].serve(effect)

    def close(self, link: int, reason: str, *, blame_peer: bool) -> None:
        if link in self.links:
            if blame_peer:
                self.refused += 1
                self._refused_until[self.links[link].peer.serial] = trio.current_time() + REFUSED_PEER_S
            else:
                self._duplicates.closed_by(self.links[link].peer, reason)
            self.links[link].close(reason)

    def on_ready(self, link: int) -> None:
        self._notify_peer_manager(LinkReady(link, self.device.node.zone_of(link)))

    def on_in_sync(self, link: int) -> None:
        self._notify_peer_manager(LinkInSync(link))

    def _disconnect(self, number: int, reason: str) -> None:
        """End a link by choice. The node forgets it first: behind a bye nothing may be said."""
        link = self.links.get(number)
        if link is not None and link.closing is None:
            self.device.post(LinkDown(number))
            link.send(encode_message(Bye(reason)))
            link.close(reason)

    # -- Running ---------------------------------------------------------------------------------------------------

    async def run(self, *, task_status: trio.TaskStatus[int] = trio.TASK_STATUS_IGNORED) -> None:
        """Take part in the mesh until cancelled; reports the port that is listened on when ready."""
        self.device.links = self
        self.device.node.zone_bound = self.settings.zone_bound
        carrier = TlsTransport(self.device.identity, self.report) if self.transport is None else self.transport
        try:
            while True:
                listening = await self._listen(carrier)
                self.port = listening.port
                if self._zone_scope is None:
                    task_status.started(self.port)
                with trio.CancelScope() as self._zone_scope:
                    self._zone_entered.set()
                    await self._run_in_zone(carrier, listening)
        finally:
            self.device.links = None
            for number in list(self.links):
                del self.links[number]
                self.device.link_ended(number, "this program ends")

    async def move(self, zone: str) -> None:
        """Take part in another zone from now on: say goodbye to everyone here, listen anew, announce the new zone.

        With port 0 the port is another one afterwards: what knew the old address belongs to the place that was left.
        """
        self._peer_manager = None
        self.device.post(ZoneChanged(zone))
        with trio.move_on_after(GOODBYE_S):
            while self.links:
                self._no_links = trio.Event()
                await self._no_links.wait()
        assert self._zone_scope is not None, "a network that does not run cannot be moved"
        self._zone_entered = trio.Event()
        self._zone_scope.cancel()
        await self._zone_entered.wait()

    async def _run_in_zone(self, carrier: LinkTransport, listening: BoundListeners) -> None:
        async with trio.open_nursery() as nursery:
            company = self._peer_manager = self._create_peer_manager(carrier, nursery)
            nursery.start_soon(self._accept, carrier, listening, nursery)
            nursery.start_soon(company.run)
            if self.settings.interfaces == (self.settings.listen.host,):
                nursery.start_soon(self._follow_link_local, carrier, nursery)
            if self.settings.mdns:
                nursery.start_soon(self._discover, carrier, company)

    async def _accept(self, carrier: LinkTransport, listening: BoundListeners, links: trio.Nursery) -> None:
        listeners = [_RateLimitedListener(listener) for listener in listening.listeners]
        await trio.serve_listeners(partial(self._run_link, carrier, candidate=None), listeners, handler_nursery=links)

    async def _listen(self, carrier: LinkTransport) -> BoundListeners:
        listen = self.settings.listen
        try:
            listening = await carrier.listen(listen.host, listen.port)
        except OSError as error:
            if error.errno == errno.EADDRINUSE:
                raise LocalError(
                    f"{listen} is taken by another program; nothing was started. Choose another --listen, or port 0 "
                    f"for any that is free"
                ) from error
            raise LocalError(f"cannot listen on {listen}: {error.strerror}; nothing was started") from error
        if listen.is_wildcard and (also := await self._listen_ipv6(carrier, "::", listening.port)):
            return BoundListeners([*listening.listeners, *also.listeners], listening.port)
        return listening

    async def _follow_link_local(self, carrier: LinkTransport, links: trio.Nursery) -> None:
        """Listen on the IPv6 address of the configured interface, which may appear late or change with the adapter."""

        async def look_up() -> str | None:
            addresses = await trio.to_thread.run_sync(own_addresses, [self.settings.listen.host])
            return next((str(own.ip) for own in addresses if own.ip.version == 6), None)

        host = await look_up()
        while True:
            async with trio.open_nursery() as nursery:
                if host is not None and (listening := await self._listen_ipv6(carrier, host, self.port)):
                    nursery.start_soon(self._accept, carrier, listening, links)
                previous = host
                while host == previous:
                    await trio.sleep(discovery.ADDRESS_POLL_S)
                    host = await look_up() or previous
                nursery.cancel_scope.cancel()

    async def _listen_ipv6(self, carrier: LinkTransport, host: str, port: int) -> BoundListeners | None:
        """Listen over IPv6 too, if possible: it keeps working when DHCP leases expire."""
        try:
            return await carrier.listen(host, port)
        except OSError as error:
            if error.errno == errno.EADDRINUSE:
                self.report(
                    f"port {port} is taken by another program over IPv6: a device that has no IPv4 address "
                    f"cannot reach this one. Choose another --listen"
                )
            return None

    # -- One link --------------------------------------------------------------------------------------------------

    async def _run_link(self, carrier: LinkTransport, stream: trio.abc.Stream, candidate: str | None) -> DialResult:
        """Authenticate and run one link to its end; `candidate` is what was dialled, None for a peer that came."""
        scope = trio.CancelScope()
        link: Link | None = None
        node: str | None = None
        try:
            with scope:
                peer, instance = await self._authenticate(carrier, stream, scope, dialled=candidate is not None)
                node = peer.node
                if negotiated_protocol(stream) == PROBE_PROTOCOL:
                    await self._answer_probe(stream, peer, scope)
                elif link := await self._admit(stream, peer, instance, scope, candidate):
                    await link.run(self.device)
        except SilentDisconnect:
            pass  # A port monitor.
        except (PeerError, trio.TooSlowError) as error:
            self.refused += 1
            reason = "the handshake took too long" if isinstance(error, trio.TooSlowError) else str(error)
            self.report(f"a connection was refused: {reason}")
        finally:
            if link is not None:
                self._on_link_ended(link)
            with trio.CancelScope(shield=True):
                await trio.aclose_forcefully(stream)
        return DialResult(link is not None, node)

    async def _answer_probe(self, stream: trio.abc.Stream, peer: DeviceCertificate, scope: trio.CancelScope) -> None:
        if peer.serial in self._probes:
            self._probes[peer.serial].cancel()
        self._probes[peer.serial] = scope
        if peer.serial in self.device.node.revocations:
            await _reject(stream, f"{peer.name} was revoked by the venue's authority")
        else:
            await answer_probe(stream, self.device.root.venue_id, self.device.node.zone)

    def _on_link_ended(self, link: Link) -> None:
        if self.links.pop(link.number, None) is None:
            return
        reason = link.closing or "this end was stopped"
        met = self.device.link_ended(link.number, reason)
        # Earlier releases close the duplicate of two simultaneous dials without a bye.
        if not met and self._link_to(link.peer) is None and ENOUGH_LINKS not in reason and NEWER_LINK not in reason:
            self.report(f"a link to {link.peer.name} did not come about: {reason}")
        self._notify_peer_manager(LinkClosed(link.number, self._is_refused(link.peer), wait_turn=TAKE_TURNS in reason))
        if not self.links:
            self._no_links.set()

    async def _authenticate(
        self, carrier: LinkTransport, stream: trio.abc.Stream, scope: trio.CancelScope, *, dialled: bool
    ) -> tuple[DeviceCertificate, bytes | None]:
        """Return the peer's certificate and instance id. Of too many handshakes at once, the oldest is cancelled.

        An honest handshake takes milliseconds, so it is never the one.
        """
        if not dialled:
            self._handshaking.append(scope)
            if len(self._handshaking) > HANDSHAKES_MAX:
                self._handshaking.popleft().cancel()
                self.refused += 1
                self.report("a connection was refused: too many handshakes at once, and this one took longest")
        try:
            with trio.fail_after(HANDSHAKE_S_MAX):
                if not dialled:
                    async with self._door:
                        await trio.sleep_until(self._door_opens_at)
                        self._door_opens_at = trio.current_time() + HANDSHAKE_PAUSE_S
                peer = await carrier.authenticate(stream)
                instance = await exchange_instances(stream, self._duplicates.instance)
            self._duplicates.connected(peer, instance)
            return peer, instance
        finally:
            if scope in self._handshaking:
                self._handshaking.remove(scope)

    @property
    def handshakes(self) -> int:
        """Accepted connections whose other end has not shown yet who it is."""
        return len(self._handshaking)

    async def _admit(
        self,
        stream: trio.abc.Stream,
        peer: DeviceCertificate,
        instance: bytes | None,
        scope: trio.CancelScope,
        candidate: str | None,
    ) -> Link | None:
        """Let an authenticated peer in, unless it is ourselves, one link too many, or a second link that should go."""
        revoked = peer.serial in self.device.node.revocations  # It is told why, each time.
        if self._is_refused(peer) and not revoked:
            return None
        if peer.serial == self.device.certificate.serial:
            return None
        if len(self.links) >= LINKS_MAX or not (revoked or self._has_room(peer, candidate)):
            await _reject(stream, ENOUGH_LINKS if self._peer_manager is None else self._peer_manager.overlay.refusal)
            return None
        if (other := self._link_to(peer)) is not None:
            is_same_process = other.instance == instance
            is_crossing = is_same_process and trio.current_time() - other.since < CROSSING_S
            if is_crossing and self._preferred(other) and not self._is_preferred(peer, dialled=candidate is not None):
                await _reject(stream, NEWER_LINK)
                return None
            self._disconnect(other.number, NEWER_LINK if is_same_process else OTHER_INSTANCE)
        self._last_link_number += 1
        link = self.links[self._last_link_number] = Link(
            self._last_link_number, peer, candidate is not None, stream, scope, instance=instance
        )
        self._notify_peer_manager(LinkOpened(link.number, peer.node, _bridges_zones(peer), candidate))
        self.device.post(LinkUp(link.number, peer))
        return link

    def _link_to(self, peer: DeviceCertificate) -> Link | None:
        return next((one for one in self.links.values() if one.peer.serial == peer.serial and not one.closing), None)

    def _is_refused(self, peer: DeviceCertificate) -> bool:
        return trio.current_time() < self._refused_until.get(peer.serial, -math.inf)

    def _has_room(self, peer: DeviceCertificate, candidate: str | None) -> bool:
        if self._peer_manager is None:
            return False  # On the way to another place.
        overlay = self._peer_manager.overlay
        return overlay.has_room(peer.node, trio.current_time(), bridges=_bridges_zones(peer), candidate=candidate)

    def _preferred(self, link: Link) -> bool:
        return self._is_preferred(link.peer, dialled=link.dialled)

    def _is_preferred(self, peer: DeviceCertificate, *, dialled: bool) -> bool:
        """Both ends keep the link that the smaller serial number dialled."""
        return dialled == (self.device.certificate.serial < peer.serial)

    # -- Finding peers ---------------------------------------------------------------------------------------------

    @property
    def _is_gateway(self) -> bool:
        return Role.GATEWAY in self.device.certificate.roles and not self.settings.zone_bound

    def _create_peer_manager(self, carrier: LinkTransport, nursery: trio.Nursery) -> PeerManager:
        """A policy that knows nobody yet but the addresses that a person gave."""
        certificate, settings = self.device.certificate, self.settings
        addresses = dict(static_candidates([(peer.host, peer.port) for peer in settings.peers]))
        policy: Callable[..., Overlay] = Overlay
        if self._is_gateway:
            policy = partial(GatewayOverlay, count_entries=partial(entries_by_node, self.device.node.frontier))
        overlay = policy(
            certificate.node,
            self.device.node.zone,
            self.device.surroundings.jitter,
            trio.current_time(),
            bridges=_bridges_zones(certificate) and not settings.zone_bound,
            static_peers=tuple(addresses),
            is_transient=settings.zone_bound and Role.COURIER in certificate.roles,
            discovers=settings.mdns,
        )

        async def dial(candidate: str, address: Address) -> DialResult:
            stream = await _connect(carrier, address)
            return DialResult(linked=False) if stream is None else await self._run_link(carrier, stream, candidate)

        return PeerManager(overlay, dial, self._disconnect, addresses, nursery)

    def _notify_peer_manager(self, event: Event) -> None:
        if self._peer_manager is not None:
            self._peer_manager.handle(event)

    async def _discover(self, carrier: LinkTransport, company: PeerManager) -> None:
        own = discovery.NodeAnnouncement(
            venue=self.device.root.venue_id.hex()[:16],
            node=self.device.certificate.node,
            zone=self.device.node.zone,
            port=self.port,
            is_gateway=self._is_gateway,
        )
        suspect, suspects = trio.open_memory_channel[discovery.OwnNameAnnounced](1)
        company.nursery.start_soon(self._check_own_name, carrier, suspects)
        async with carrier.discovery(own, self.settings.interfaces) as notices:
            async for notice in notices:
                match notice:
                    case discovery.PeerFound():
                        company.on_discovered(notice)
                        self.on_found(notice)
                    case discovery.PeerLost(name):
                        company.on_lost(name)
                    case discovery.OwnNameAnnounced():
                        with suppress(trio.WouldBlock):
                            suspect.send_nowait(notice)
                    case discovery.NoNetwork(reason):
                        self.report(reason)
                    case discovery.TooManyNames(name):
                        self.report(f"more devices announce themselves than are followed; {name} is not tried")

    async def _check_own_name(
        self, carrier: LinkTransport, suspects: trio.MemoryReceiveChannel[discovery.OwnNameAnnounced]
    ) -> None:
        """Connect to whatever announces this device's name: only a handshake proves that it has the same key."""
        async for suspect in suspects:
            for host in suspect.addresses:
                if (stream := await _connect(carrier, (host, suspect.port))) is None:
                    continue
                try:
                    with suppress(PeerError, trio.TooSlowError):
                        await self._authenticate(carrier, stream, trio.CancelScope(), dialled=True)
                finally:
                    await trio.aclose_forcefully(stream)
            await trio.sleep(OWN_NAME_PAUSE_S)


async def _connect(carrier: LinkTransport, address: Address) -> trio.abc.Stream | None:
    with trio.move_on_after(DIAL_S_MAX), suppress(OSError, UnicodeError):  # UnicodeError: an invalid host name.
        return await carrier.dial(*address)
    return None


def _bridges_zones(certificate: DeviceCertificate) -> bool:
    return bool(certificate.roles & ACROSS_ZONES)


async def _reject(stream: trio.abc.Stream, reason: str) -> None:
    """Say why there will be no link, and wait until that was heard: what is unread would end the stream before it."""
    with trio.move_on_after(GOODBYE_S), suppress(trio.BrokenResourceError, trio.ClosedResourceError):
        await stream.send_all(encode_message(Bye(reason)))
        while await stream.receive_some():
            pass
