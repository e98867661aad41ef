"""A device's mesh networking: accept connections, dial peers, and keep at most one link to each.

This module opens and closes links. :mod:`mesh.replication.link_policy` decides which connections to admit.
:mod:`mesh.replication.overlay`, driven by :mod:`mesh.shell.net.peer_manager`, decides which peers to dial and drop.
"""

import errno
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING, Final

import trio

from mesh.advice import Advice
from mesh.core.certificate import DeviceCertificate
from mesh.errors import LocalError, PeerError
from mesh.limits import DIAL_S_MAX, HANDSHAKE_S_MAX
from mesh.replication.address_book import AddressBook
from mesh.replication.close_reasons import NO_ROOM, REPLACED, Cause, CloseReason
from mesh.replication.contacts import Address, Contact
from mesh.replication.events import LinkDown, LinkUp, Serve, ZoneChanged
from mesh.replication.link_policy import Connection, LinkPolicy, Refused, create_overlay
from mesh.replication.messages import Bye, Clock, encode_message
from mesh.replication.overlay_events import Event, LinkInSync, LinkReady
from mesh.shell.devices.host import Host
from mesh.shell.net.causes import describe_dial_error
from mesh.shell.net.connection_errors import ConnectionErrors, ErrorLog
from mesh.shell.net.duplicate_identity import DuplicateDetector
from mesh.shell.net.inbound import (
    HandshakeLimiter,
    accept_connections,
    follow_link_local,
    listen_ipv6,
    listen_on_stable_port,
)
from mesh.shell.net.link import GOODBYE_S, Link
from mesh.shell.net.peer_cache import PeerCache
from mesh.shell.net.peer_manager import DialResult, PeerManager, static_candidates
from mesh.shell.net.probe import answer_probe
from mesh.shell.net.revocation_report import RevocationReport
from mesh.shell.net.routes import dialable_addresses, route_of
from mesh.shell.net.tls import (
    PROBE_PROTOCOL,
    ForeignCertificate,
    NoCommonProtocol,
    SilentDisconnect,
    exchange_instances,
    negotiated_protocol,
)
from mesh.shell.net.transport import BoundListeners, LinkTransport, TlsTransport

if TYPE_CHECKING:
    from mesh.shell.net import discovery_events

OWN_NAME_PAUSE_S: Final = 2.0
"""The pause between checks of announcements of this device's own name, which anybody can send."""


@dataclass(frozen=True, slots=True)
class Endpoint:
    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    @property
    def is_wildcard(self) -> bool:
        """True for the address that stands for all interfaces, over both IPv4 and IPv6."""
        return self.host == "0.0.0.0"


@dataclass(frozen=True, slots=True)
class NetworkSettings:
    """Addresses and discovery options. Listening on port 0 selects a free port."""

    listen: Endpoint
    peers: tuple[Endpoint, ...] = ()
    mdns: bool = True
    interfaces: tuple[str, ...] | None = None
    zone_bound: bool = False
    """Dial only within the current zone, and admit only couriers and gateways from others."""
    has_stable_port: bool = False
    """Instead of the port in `listen`, use a default one and keep it across restarts."""
    is_transient: bool = False
    """The port closes soon, as an office command's does, so peers should not remember it."""


class LinkInterrupted(PeerError):
    """The link was closed although nothing is wrong, for example by another sync that shared it."""


class _WrongDevice(Exception):
    """Another device than the dialled one has the address now."""

    def __init__(self, node: str) -> None:
        self.node = node


@dataclass(slots=True)
class Network:
    """The implementation of `mesh.ports.Links` for a device. `report` receives messages for the operator."""

    device: Host
    settings: NetworkSettings
    report: Callable[[str], None] = field(default=lambda text: None)
    transport: LinkTransport | None = None
    """Defaults to TLS over TCP."""
    links: dict[int, Link] = field(default_factory=dict)
    refused: int = 0
    port: int = 0
    on_found: Callable[[discovery_events.PeerFound], None] = field(default=lambda peer: None)
    """Called for every device that discovery reports, in any zone."""
    errors: ErrorLog | None = None
    """Keeps the last error of each peer, also if it is merely unreachable. `report` then gets no refusals."""
    outbound_handshakes: int = field(default=0, init=False)
    """The number of dialled connections that are not authenticated yet."""
    _peer_errors: ConnectionErrors = field(init=False)
    _last_link_number: int = 0
    _zone_scope: trio.CancelScope | None = None
    """The scope of all tasks for the current zone, cancelled by :meth:`move`."""
    _zone_entered: trio.Event = field(default_factory=trio.Event)
    _no_links: trio.Event = field(default_factory=trio.Event)
    _peer_manager: PeerManager | None = None
    """None while moving between zones."""
    _handshakes: HandshakeLimiter = field(default_factory=HandshakeLimiter)
    _policy: LinkPolicy = field(init=False)
    _probes: dict[int, trio.CancelScope] = field(default_factory=dict)
    """The newest link test of each device, by serial number."""
    _duplicates: DuplicateDetector = field(init=False)
    _revocation: RevocationReport = field(default_factory=RevocationReport)
    _cache: PeerCache = field(init=False)

    def __post_init__(self) -> None:
        self._cache = PeerCache(self.device.identity)
        self._peer_errors = ConnectionErrors(self.errors, self.device.node)
        self._policy = LinkPolicy(self.device.certificate, self.device.node.revocations)
        self._duplicates = DuplicateDetector(
            self.device.certificate, self.report, self.device.surroundings.random_bytes
        )
        self.device.alerts.add_source(self._duplicates.alerts)
        self.device.alerts.add_source(lambda: [] if self.device.is_revoked else self._revocation.alerts())

    # -- Links -----------------------------------------------------------------------------------------------------

    def send(self, link: int, data: bytes) -> None:
        if link in self.links and self.links[link].closing is None:
            self.links[link].send(data)

    def serve(self, effect: Serve) -> None:
        if effect.link in self.links:
            self.links[effect.link].serve(effect)

    def close(self, link: int, reason: CloseReason, *, blame_peer: bool) -> None:
        if link in self.links:
            if blame_peer:
                self.refused += 1
                self._peer_errors.report(self.links[link].peer.node, _describe_refusal(self.links[link].peer, reason))
            elif reason.is_from_peer and reason.cause is Cause.OTHER_INSTANCE:
                self._duplicates.on_reported(self.links[link].peer)
            elif reason.is_from_peer and reason.cause is Cause.REVOKED:
                self._revocation.on_reported(self.links[link].peer)
            self._policy.on_closing(link, trio.current_time(), blame_peer=blame_peer)
            self.links[link].close(reason)

    def on_ready(self, link: int) -> None:
        zone, state, peers = self.device.node.zone_of(link), self.links.get(link), self._peer_manager
        self._notify_peer_manager(LinkReady(link, zone))
        if state is not None:
            self._peer_errors.clear(state.peer.node)
        # A bye that arrived together with the hello has already removed the link, and its zone, from the node.
        if peers is not None and state is not None and state.route is not None and link in self.device.node.links:
            peers.apply(peers.book.on_ready(link, state.peer.node, state.route))

    def on_contacts(self, link: int, contacts: tuple[Contact, ...]) -> None:
        if (peers := self._peer_manager) is not None:
            peers.apply(peers.book.on_contacts(link, contacts))

    def on_in_sync(self, link: int) -> None:
        self._notify_peer_manager(LinkInSync(link))

    def share_clock(self, version: object, message: Clock) -> None:
        """Send the time to each peer that has not been sent this version of it."""
        for number in self.device.node.links.keys() & self.links.keys():
            link = self.links[number]
            if link.shared_clock != version:
                link.shared_clock = version
                self.send(number, encode_message(message))

    def _disconnect(self, number: int, cause: Cause) -> None:
        """Close a link gracefully. The node is informed first, so that it sends nothing after the `Bye`."""
        link = self.links.get(number)
        if link is not None and link.closing is None:
            self.device.post(LinkDown(number))
            link.send(encode_message(Bye(cause.text)))
            self._policy.on_closing(number, trio.current_time())
            link.close(CloseReason(cause))

    # -- Running ---------------------------------------------------------------------------------------------------

    async def run(self, *, task_status: trio.TaskStatus[int] = trio.TASK_STATUS_IGNORED) -> None:
        """Run until cancelled. `task_status` receives the listening port."""
        self.device.links = self
        self.device.node.zone_bound = self.settings.zone_bound
        transport = TlsTransport(self.device.identity, self.report) if self.transport is None else self.transport
        self.transport = transport
        try:
            while True:
                bound = await self._listen(transport)
                self.port = bound.port
                if self._zone_scope is None:
                    task_status.started(self.port)
                with trio.CancelScope() as self._zone_scope:
                    self._zone_entered.set()
                    await self._run_in_zone(transport, bound)
        finally:
            self.device.links = None
            for number in list(self.links):
                del self.links[number]
                self._policy.on_closed(number, Cause.OTHER, trio.current_time())
                self.device.link_ended(number, CloseReason(Cause.OTHER, ("this device is shutting down",)))

    async def move(self, zone: str) -> None:
        """Switch zones: close all links, listen again and announce the new zone.

        With port 0 the port changes too, so peers in the previous zone cannot reconnect.
        """
        self._peer_manager = None
        self.device.post(ZoneChanged(zone))
        with trio.move_on_after(GOODBYE_S):
            while self.links:
                self._no_links = trio.Event()
                await self._no_links.wait()
        assert self._zone_scope is not None, "the network must be running to change zones"
        self._zone_entered = trio.Event()
        self._zone_scope.cancel()
        await self._zone_entered.wait()

    async def _run_in_zone(self, transport: LinkTransport, bound: BoundListeners) -> None:
        async with trio.open_nursery() as nursery:
            peer_manager = self._peer_manager = self._create_peer_manager(transport, nursery)
            accept = partial(accept_connections, partial(self._run_link, transport, candidate=None), nursery)
            nursery.start_soon(accept, bound)
            nursery.start_soon(peer_manager.run)
            book = peer_manager.book
            peer_manager.apply(book.restore(self._cache.contacts) + book.restore_hints(self._cache.hints))
            if self.settings.interfaces == (self.settings.listen.host,):
                nursery.start_soon(
                    follow_link_local, transport, self.settings.listen.host, self.port, accept, self.report
                )
            if self.settings.mdns:
                nursery.start_soon(self._cache.run)
                nursery.start_soon(self._discover, transport, peer_manager)

    async def _listen(self, transport: LinkTransport) -> BoundListeners:
        listen = self.settings.listen
        try:
            if self.settings.has_stable_port:
                bound = await listen_on_stable_port(transport, listen.host, self._cache.port)
                await self._cache.save_port(bound.port)
            else:
                bound = await transport.listen(listen.host, listen.port)
        except OSError as error:
            if error.errno == errno.EADDRINUSE:
                raise LocalError(
                    f"{listen} is in use by another program; nothing was started. {Advice.PORT_IN_USE.text()}, or "
                    "port 0 for any free port"
                ) from error
            raise LocalError(f"cannot listen on {listen}: {error.strerror}; nothing was started") from error
        if bound.is_pending and self.errors is not None:
            self.errors.report("listener", f"this machine lacked the address {listen.host} at the start", expires=True)
        if listen.is_wildcard and (ipv6 := await listen_ipv6(transport, "::", bound.port, self.report)):
            return BoundListeners([*bound.listeners, *ipv6.listeners], bound.port)
        return bound

    # -- One link --------------------------------------------------------------------------------------------------

    @asynccontextmanager
    async def connect(self, endpoint: Endpoint) -> AsyncIterator[Link]:
        """Dial once, for a link that lasts as long as the block. An existing link to that peer is used and left open.

        Raises:
            OSError, UnicodeError, trio.TooSlowError: The peer cannot be reached.
            PeerError: One end refused the other.
        """
        assert self.transport is not None
        assert self._peer_manager is not None, "the network must be running"
        with trio.fail_after(HANDSHAKE_S_MAX):
            stream = await self.transport.dial(endpoint.host, endpoint.port)
        try:
            with trio.fail_after(HANDSHAKE_S_MAX):
                link = await self._find_or_admit(self.transport, stream, str(endpoint))
        except BaseException:
            await trio.aclose_forcefully(stream)
            raise
        if link.stream is not stream:
            await trio.aclose_forcefully(stream)
            yield link
            return
        link.route = None  # Neither end learns an address that it would dial again.
        self._peer_manager.nursery.start_soon(self._run_temporary_link, link)
        try:
            yield link
        finally:
            self._disconnect(link.number, Cause.SYNC_ENDED)

    async def _find_or_admit(self, transport: LinkTransport, stream: trio.abc.Stream, candidate: str) -> Link:
        peer = await transport.authenticate(stream)
        if peer.serial == self.device.certificate.serial:
            raise PeerError(f"that is the address of {peer.name} itself, or of a copy")
        if self._policy.link_to(peer) is None:  # Going on would replace the link.
            instance = await exchange_instances(stream, self._duplicates.instance)
            self._duplicates.connected(peer, instance)
            is_crossing = self._policy.link_to(peer) is not None
            if link := await self._admit(stream, Connection(peer, instance, candidate), trio.CancelScope()):
                return link
            if is_crossing and self._policy.link_to(peer) is None:
                raise LinkInterrupted(f"{peer.name} dialled at the same time, and has disconnected; try again")
        if (number := self._policy.link_to(peer)) is None:
            raise PeerError(f"there is no room for a link to {peer.name}, or it was refused recently; try again later")
        return self.links[number]

    async def _run_temporary_link(self, link: Link) -> None:
        try:
            with link.scope:
                await link.run(self.device)
                await _drain(link.stream)
        finally:
            self._on_link_ended(link)
            await trio.aclose_forcefully(link.stream)

    async def _run_link(
        self, transport: LinkTransport, stream: trio.abc.Stream, candidate: str | None, expected: str | None = None
    ) -> DialResult:
        """Authenticate a connection and run it until it ends.

        `candidate` is the dialled name, or None if inbound. `expected` is the only node that may answer, if any.
        """
        scope = trio.CancelScope()
        link: Link | None = None
        node: str | None = None
        try:
            with scope:
                peer, instance = await self._authenticate(
                    transport, stream, scope, dialled=candidate is not None, expected=expected
                )
                node = peer.node
                if candidate is not None and expected is None:
                    self._peer_errors.responders[candidate] = node
                if instance is None:
                    await self._answer_probe(stream, peer, scope)
                elif link := await self._admit(stream, Connection(peer, instance, candidate), scope):
                    await link.run(self.device)
                    if peer.serial in self.device.node.revocations:
                        await _drain(stream)
        except _WrongDevice as other:
            return DialResult(linked=False, node=other.node, is_misdirected=True)
        except NoCommonProtocol as error:
            node = error.peer.node
            if expected not in {None, node}:
                return DialResult(linked=False, node=node, is_misdirected=True)
            if candidate is not None and expected is None:
                self._peer_errors.responders[candidate] = node
            self.refused += 1
            self._report_failure(node, str(error))
        except SilentDisconnect:
            pass  # A port monitor.
        except (PeerError, trio.TooSlowError) as error:
            self.refused += 1
            reason = "the handshake timed out" if isinstance(error, trio.TooSlowError) else str(error)
            self._report_failure(candidate or "unknown", f"a connection was refused: {reason}")
            if isinstance(error, ForeignCertificate):
                return DialResult(linked=False, is_misdirected=True)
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
            await _reject(stream, CloseReason(Cause.REVOKED, (peer.name,)))
        else:
            node = self.device.node
            await answer_probe(stream, self.device.root.venue_id, node.zone, zone_bound=node.zone_bound)

    def _on_link_ended(self, link: Link) -> None:
        if self.links.pop(link.number, None) is None:
            return
        reason = link.closing or CloseReason(Cause.OTHER, ("this device closed the connection",))
        closed = self._policy.on_closed(link.number, reason.cause, trio.current_time())
        was_established = self.device.link_ended(link.number, reason)
        # The bye that ends the duplicate of two simultaneous dials may be lost in a reset.
        is_replaced = reason.cause in REPLACED or self._policy.link_to(link.peer) is not None
        if not was_established and not is_replaced:
            if reason.cause not in NO_ROOM:
                self._report_failure(link.peer.node, _describe_refusal(link.peer, reason))
            elif link.peer.node in self._peer_errors.responders.values():  # A configured peer may be the only one.
                self._peer_errors.report(link.peer.node, _describe_refusal(link.peer, reason))
        if (peers := self._peer_manager) is not None:
            peers.book.on_closed(link.number)
            peers.handle(closed)
            if link.peer.serial in self.device.node.revocations:
                peers.apply(peers.book.on_revoked(link.peer.node))
        if not self.links:
            self._no_links.set()

    def _report_failure(self, peer: str, text: str) -> None:
        self._peer_errors.report(peer, text)
        if self.errors is None:
            self.report(text)

    async def _authenticate(
        self,
        transport: LinkTransport,
        stream: trio.abc.Stream,
        scope: trio.CancelScope,
        *,
        dialled: bool,
        expected: str | None = None,
    ) -> tuple[DeviceCertificate, bytes | None]:
        """Perform the handshake and return the peer's certificate and instance id. A probe has no instance id."""
        if not dialled and self._handshakes.add(scope):
            self.refused += 1
            self.report("a connection was refused: too many concurrent handshakes, so the oldest was dropped")
        self.outbound_handshakes += dialled
        try:
            with trio.fail_after(HANDSHAKE_S_MAX):
                if not dialled:
                    await self._handshakes.wait_turn()
                peer = await transport.authenticate(stream)
                if expected not in {None, peer.node}:
                    raise _WrongDevice(peer.node)  # Going on would replace any link that this peer has to us.
                if negotiated_protocol(stream) == PROBE_PROTOCOL:
                    return peer, None
                instance = await exchange_instances(stream, self._duplicates.instance)
            self._duplicates.connected(peer, instance)
            return peer, instance
        finally:
            self.outbound_handshakes -= dialled
            self._handshakes.discard(scope)

    @property
    def handshakes(self) -> int:
        """The number of inbound connections that are not authenticated yet."""
        return len(self._handshakes)

    async def _admit(self, stream: trio.abc.Stream, connection: Connection, scope: trio.CancelScope) -> Link | None:
        """Execute the policy's decision on a connection, and return the new link if there is one."""
        number = self._last_link_number + 1
        overlay = None if self._peer_manager is None else self._peer_manager.overlay
        decision = self._policy.admit(number, connection, overlay, trio.current_time())
        if isinstance(decision, Refused):
            if decision.cause is not None:
                await _reject(stream, CloseReason(decision.cause))
            return None
        if decision.replaces is not None:
            self._disconnect(decision.replaces.link, decision.replaces.cause)
        self._last_link_number = number
        listen = self.settings.listen
        interfaces = self.settings.interfaces if listen.is_wildcard else (listen.host,)
        route = route_of(stream, self.port, interfaces, is_outbound=connection.candidate is not None)
        link = self.links[number] = Link(number, connection.peer, stream, scope, route)
        self._notify_peer_manager(decision.opened)
        self.device.post(LinkUp(number, connection.peer))
        return link

    # -- Finding peers ---------------------------------------------------------------------------------------------

    def _create_peer_manager(self, transport: LinkTransport, nursery: trio.Nursery) -> PeerManager:
        addresses = dict(static_candidates([(peer.host, peer.port) for peer in self.settings.peers]))
        overlay = create_overlay(
            self.device.certificate,
            self.device.node,
            self.device.surroundings.jitter,
            trio.current_time(),
            static_peers=tuple(addresses),
            discovers=self.settings.mdns,
        )

        async def dial(candidate: str, address: Address) -> DialResult:
            if (stream := await self._connect(transport, address, candidate)) is None:
                return DialResult(linked=False)
            return await self._run_link(transport, stream, candidate, None if candidate in addresses else candidate)

        own = Contact(overlay.node, overlay.zone, (), overlay.is_gateway)
        book = AddressBook(own, discovers=self.settings.mdns, is_transient=self.settings.is_transient)
        resolve = partial(dialable_addresses, self.settings.interfaces)
        return PeerManager(
            overlay, dial, self._disconnect, addresses, nursery, book, resolve, self.send, self._cache.update
        )

    def is_announced(self, node: str) -> bool:
        """Return True if mDNS currently reports a device."""
        return self._peer_manager is not None and self._peer_manager.book.is_announced(node)

    def addresses_of(self, node: str) -> list[Endpoint]:
        """Return a device's discovered, saved and shared addresses, best first."""
        peers = self._peer_manager
        return [] if peers is None else [Endpoint(*address) for address in peers.book.addresses(node, peers.resolve)]

    def _notify_peer_manager(self, event: Event) -> None:
        if self._peer_manager is not None:
            self._peer_manager.handle(event)

    async def _discover(self, transport: LinkTransport, peer_manager: PeerManager) -> None:
        from mesh.shell.net import discovery_events  # noqa: PLC0415  (unused without mDNS)

        own = discovery_events.NodeAnnouncement(
            venue=self.device.root.venue_id.hex()[:16],
            node=self.device.certificate.node,
            zone=self.device.node.zone,
            port=self.port,
            is_gateway=peer_manager.overlay.is_gateway,
        )
        suspect, suspects = trio.open_memory_channel[discovery_events.OwnNameAnnounced](1)
        peer_manager.nursery.start_soon(self._check_own_name, transport, suspects)
        async with transport.discovery(own, self.settings.interfaces) as discoveries:
            async for event in discoveries:
                match event:
                    case discovery_events.PeerFound():
                        peer_manager.on_discovered(event)
                        self.on_found(event)
                        self._peer_errors.clear("discovery")
                    case discovery_events.PeerLost(name):
                        peer_manager.on_lost(name)
                        self._peer_errors.clear(name.partition(".")[0])
                    case discovery_events.OwnNameAnnounced():
                        with suppress(trio.WouldBlock):
                            suspect.send_nowait(event)
                    case discovery_events.NoNetwork(reason):
                        self._report_failure("discovery", reason)
                    case discovery_events.TooManyNames(name):
                        self.report(f"too many devices were discovered on this network; ignoring {name}")

    async def _check_own_name(
        self, transport: LinkTransport, suspects: trio.MemoryReceiveChannel[discovery_events.OwnNameAnnounced]
    ) -> None:
        """Connect to whatever announces this device's name: only a handshake proves that it has the same key."""
        async for suspect in suspects:
            for host in suspect.addresses:
                if (stream := await self._connect(transport, (host, suspect.port))) is None:
                    continue
                try:
                    with suppress(PeerError, trio.TooSlowError):
                        await self._authenticate(transport, stream, trio.CancelScope(), dialled=True)
                finally:
                    await trio.aclose_forcefully(stream)
            await trio.sleep(OWN_NAME_PAUSE_S)

    async def _connect(self, transport: LinkTransport, address: Address, candidate: str = "") -> trio.abc.Stream | None:
        try:
            with trio.fail_after(DIAL_S_MAX):
                return await transport.dial(*address)
        except (OSError, UnicodeError, trio.TooSlowError) as error:
            # An address that was only remembered, or shared by a peer, is not expected to work.
            if self.is_announced(candidate) or candidate in static_candidates([address]):
                self._peer_errors.report(candidate, f"cannot be reached: {describe_dial_error(error)}; still trying")
            return None


def _describe_refusal(peer: DeviceCertificate, reason: CloseReason) -> str:
    return f"cannot connect to {peer.name}: {reason.describe()}"


async def _reject(stream: trio.abc.Stream, reason: CloseReason) -> None:
    with trio.move_on_after(GOODBYE_S), suppress(trio.BrokenResourceError, trio.ClosedResourceError):
        await stream.send_all(encode_message(Bye(reason.text)))
        await _drain(stream)


async def _drain(stream: trio.abc.Stream) -> None:
    """Discard input until the peer closes. Closing with unread data could reset the stream before ours is delivered."""
    with trio.move_on_after(GOODBYE_S), suppress(trio.BrokenResourceError, trio.ClosedResourceError):
        while await stream.receive_some():
            pass
