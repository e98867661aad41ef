"""Peer discovery with mDNS and DNS-SD (RFC 6762, RFC 6763), using zeroconf.

A node announces `NODE._tapmesh._tcp.local.`, where NODE is 16 hex digits derived from its link key, with TXT records
`v` (version), `venue` (first 16 hex digits of the venue id), `zone`, `node`, and on gateways `gateway`. Announcements
are unauthenticated hints: TLS establishes a peer's identity, and the link detects its failure.

mDNS queries back off to one per hour, so a segment that is connected later would miss a single announcement. Nodes
therefore repeat theirs, less often the more nodes there are (ADR 49).

A missing network is reported once and retried. Multicast membership is per interface, so zeroconf is reopened whenever
addresses or interfaces change. Its callbacks run in its own thread and only pass names to trio, which deduplicates
and filters them.
"""

from collections.abc import AsyncIterator, Callable, Collection, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from ipaddress import ip_address
from typing import Final

import trio
from zeroconf import (  # type: ignore[attr-defined]  # The record classes are missing from its __all__.
    BadTypeInNameException,
    DNSAddress,
    DNSService,
    RecordUpdate,
    RecordUpdateListener,
    ServiceBrowser,
    ServiceInfo,
    ServiceStateChange,
    Zeroconf,
)

from mesh import limits
from mesh.advice import Advice
from mesh.shell.net.discovery_events import (
    DiscoveryEvent,
    NodeAnnouncement,
    NoNetwork,
    OwnNameAnnounced,
    PeerFound,
    PeerLost,
    TooManyNames,
)
from mesh.shell.net.interfaces import ADDRESS_POLL_S, OwnAddress, nearest_first, no_network_reason, own_addresses
from mesh.shell.net.mdns import MDNS_ERRORS, close_mdns, open_mdns, register
from mesh.values import replace

SERVICE_TYPE: Final = "_tapmesh._tcp.local."
PROTOCOL_VERSION: Final = "1"
RETRY_NETWORK_S: Final = 5.0
_RESOLVE_MS: Final = 2_000
_RESOLVERS: Final = 4
_NODE_DIGITS: Final = 16
_HEXADECIMAL: Final = frozenset("0123456789abcdef")


class _OwnNameListener(RecordUpdateListener):
    """Inspects each mDNS response, because the cache merges the records of two machines that have one name."""

    def __init__(self, own: NodeAnnouncement, callback: Callable[[OwnNameAnnounced], None]) -> None:
        self._own, self._callback = service_info(own), callback
        self._addresses = {ip_address(address).packed for address in own.addresses}

    def async_update_records(self, zc: Zeroconf, now: float, records: list[RecordUpdate]) -> None:
        names = (self._own.name, self._own.server)
        live = [update.new for update in records if update.new.name in names and not update.new.is_expired(now)]
        port = next((record.port for record in live if isinstance(record, DNSService)), None)
        addresses = [
            f"{ip_address(record.address)}{f'%{record.scope_id}' if record.scope_id else ''}"
            for record in live
            if isinstance(record, DNSAddress)
            and len(record.address) in {4, 16}
            and (port != self._own.port or record.address not in self._addresses)
        ]
        if port and addresses:
            self._callback(OwnNameAnnounced(tuple(addresses[: limits.PEER_ADDRESSES_MAX]), port))


@dataclass(slots=True)
class _BrowserState:
    """Service names that are known or await resolution. Used only in the trio thread."""

    local_addresses: Collection[OwnAddress]
    names: dict[str, ServiceStateChange] = field(default_factory=dict)
    known: set[str] = field(default_factory=set)
    overflowed: list[str] = field(default_factory=list)
    changed: trio.Event = field(default_factory=trio.Event)
    own_name: OwnNameAnnounced | None = None

    def record_own_name(self, event: OwnNameAnnounced) -> None:
        self.own_name = event
        self.changed.set()

    def record_change(self, name: str, change: ServiceStateChange) -> None:
        if name in self.names or len(self.names) < limits.DISCOVERED_NAMES_MAX:
            self.names[name] = change
        elif not self.overflowed:
            self.overflowed.append(name)
        self.changed.set()


@asynccontextmanager
async def discovery(
    own: NodeAnnouncement, *, interfaces: Sequence[str] | None = None
) -> AsyncIterator[trio.MemoryReceiveChannel[DiscoveryEvent]]:
    """Announce `own` and yield a channel of events about other nodes, until the block ends.

    `interfaces` are IPv4 addresses of this machine (`["127.0.0.1"]` keeps everything on it); None means all.
    """
    send, receive = trio.open_memory_channel[DiscoveryEvent](0)
    async with trio.open_nursery() as nursery, receive:
        nursery.start_soon(_keep_discovering, own, interfaces, send)
        yield receive
        nursery.cancel_scope.cancel()


async def _keep_discovering(
    own: NodeAnnouncement, interfaces: Sequence[str] | None, send: trio.MemorySendChannel[DiscoveryEvent]
) -> None:
    outage_reported = False
    with suppress(trio.BrokenResourceError):  # the receiver went away first
        while True:
            local_addresses = await trio.to_thread.run_sync(own_addresses, interfaces)
            problem = no_network_reason(local_addresses, interfaces)
            if problem and not outage_reported:
                await send.send(_no_network(problem))
                outage_reported = True
            try:
                zeroconf = await trio.to_thread.run_sync(open_mdns, local_addresses)
            except MDNS_ERRORS as error:
                if not outage_reported:
                    await send.send(_no_network(str(error)))
                outage_reported = True
                await trio.sleep(RETRY_NETWORK_S)
                continue
            outage_reported = bool(problem)
            announcement = replace(own, addresses=tuple(str(address.ip) for address in local_addresses))
            await _discover(zeroconf, local_addresses, announcement, interfaces, send)


def _no_network(reason: str) -> NoNetwork:
    return NoNetwork(f"no network available for discovery ({reason}); {Advice.NO_NETWORK.text()}")


async def _discover(
    zeroconf: Zeroconf,
    local_addresses: Collection[OwnAddress],
    own: NodeAnnouncement,
    interfaces: Sequence[str] | None,
    send: trio.MemorySendChannel[DiscoveryEvent],
) -> None:
    """Announce and browse until cancelled or until the local addresses change. Always closes `zeroconf`."""
    state = _BrowserState(local_addresses)
    token = trio.lowlevel.current_trio_token()

    def on_change(zeroconf: Zeroconf, service_type: str, name: str, state_change: ServiceStateChange) -> None:
        with suppress(trio.RunFinishedError):
            token.run_sync_soon(state.record_change, name, state_change)

    def on_own_name(event: OwnNameAnnounced) -> None:
        with suppress(trio.RunFinishedError):
            token.run_sync_soon(state.record_own_name, event)

    browser = None
    try:
        zeroconf.add_listener(_OwnNameListener(own, on_own_name), None)
        browser = await trio.to_thread.run_sync(partial(ServiceBrowser, zeroconf, SERVICE_TYPE, handlers=[on_change]))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_announce, zeroconf, own, state.known)
            nursery.start_soon(_resolve_changes, zeroconf, own, state, send)
            await _wait_for_address_change(local_addresses, interfaces)
            nursery.cancel_scope.cancel()
    finally:
        with trio.CancelScope(shield=True):
            if browser is not None:  # Closing zeroconf does not end the browser's thread.
                with suppress(*MDNS_ERRORS):
                    await trio.to_thread.run_sync(browser.cancel)
            await trio.to_thread.run_sync(close_mdns, zeroconf)


async def _wait_for_address_change(local_addresses: Collection[OwnAddress], interfaces: Sequence[str] | None) -> None:
    while True:
        await trio.sleep(ADDRESS_POLL_S)
        if await trio.to_thread.run_sync(own_addresses, interfaces) != local_addresses:
            return


async def _announce(zeroconf: Zeroconf, own: NodeAnnouncement, known: Collection[str]) -> None:
    await trio.to_thread.run_sync(register, zeroconf, service_info(own))
    await keep_announcing(zeroconf, own, known)


async def keep_announcing(zeroconf: Zeroconf, own: NodeAnnouncement, known: Collection[str]) -> None:
    """Repeat this node's announcement until cancelled. `known` is the live set of other nodes."""
    while True:
        await trio.sleep(announcement_interval_s(own.node, len(known)))
        zeroconf.send(zeroconf.generate_service_broadcast(service_info(own), None))


def announcement_interval_s(node: str, known: int) -> float:
    """Return the interval for `known` other nodes, with jitter derived from the node's name.

    >>> announcement_interval_s("0000000000000000", 0), announcement_interval_s("ffffffffffffffff", 0)
    (7.5, 12.5)
    >>> announcement_interval_s("8000000000000000", 150), announcement_interval_s("8000000000000000", 10_000)
    (30.0, 60.0)
    """
    pause = min(limits.ANNOUNCED_AGAIN_S_MAX, max(limits.ANNOUNCED_AGAIN_S_MIN, known / limits.ANNOUNCEMENTS_PER_S_MAX))
    return pause * (0.75 + 0.5 * int(node, 16) / 16**_NODE_DIGITS)


async def _resolve_changes(
    zeroconf: Zeroconf, own: NodeAnnouncement, state: _BrowserState, send: trio.MemorySendChannel[DiscoveryEvent]
) -> None:
    # A semaphore, not a per-name limiter: a name announced over IPv4 and IPv6 changes again during its lookup.
    resolvers = trio.Semaphore(_RESOLVERS)
    async with trio.open_nursery() as nursery:
        while True:
            await state.changed.wait()
            state.changed = trio.Event()
            names, state.names = state.names, {}
            own_name, state.own_name = state.own_name, None
            if own_name is not None:
                await send.send(own_name)
            while state.overflowed:
                await send.send(TooManyNames(state.overflowed.pop()))
            for name, change in names.items():
                if name == instance_name(own.node):
                    continue
                if change is not ServiceStateChange.Removed:
                    await resolvers.acquire()
                    nursery.start_soon(_resolve, zeroconf, own, name, state, send, resolvers)
                elif name in state.known:
                    state.known.discard(name)
                    await send.send(PeerLost(name))


async def _resolve(
    zeroconf: Zeroconf,
    own: NodeAnnouncement,
    name: str,
    state: _BrowserState,
    send: trio.MemorySendChannel[DiscoveryEvent],
    resolvers: trio.Semaphore,
) -> None:
    """Resolve a service name and report it if it is a peer. A failed lookup waits for the next announcement."""
    try:
        info = await trio.to_thread.run_sync(partial(request_service, zeroconf, name), abandon_on_cancel=True)
    finally:
        resolvers.release()
    peer = parse_peer(info, own, state.local_addresses) if info is not None else None
    if peer is None:
        return
    if name not in state.known and len(state.known) >= limits.DISCOVERED_NAMES_MAX:
        await send.send(TooManyNames(name))
        return
    state.known.add(name)
    await send.send(peer)


def instance_name(node: str) -> str:
    return f"{node}.{SERVICE_TYPE}"


def service_info(own: NodeAnnouncement) -> ServiceInfo:
    role = {"gateway": "1"} if own.is_gateway else {}
    return ServiceInfo(
        SERVICE_TYPE,
        instance_name(own.node),
        port=own.port,
        properties={"v": PROTOCOL_VERSION, "venue": own.venue, "zone": own.zone, "node": own.node, **role},
        server=f"tapmesh-{own.node}.local.",
        addresses=[ip_address(text).packed for text in own.addresses],
    )


def parse_peer(
    info: ServiceInfo, own: NodeAnnouncement, local_addresses: Collection[OwnAddress] = ()
) -> PeerFound | None:
    """Parse an announcement, ordering its addresses nearest first. None if invalid, foreign or this node's own."""
    texts = {key: _decode_text(info.properties.get(key.encode())) for key in ("v", "venue", "zone", "node")}
    node, zone = texts["node"], texts["zone"]
    if texts["v"] != PROTOCOL_VERSION or texts["venue"] != own.venue or node is None or node == own.node:
        return None
    if len(node) != _NODE_DIGITS or not set(node) <= _HEXADECIMAL or info.name != instance_name(node):
        return None
    if zone is None or not 1 <= len(zone) <= limits.ZONE_CHARS_MAX or not zone.isprintable():
        return None
    addresses = tuple(nearest_first(info.parsed_scoped_addresses(), local_addresses)[: limits.PEER_ADDRESSES_MAX])
    if not addresses or info.port is None or not 0 < info.port < 2**16:
        return None
    return PeerFound(info.name, addresses, info.port, zone, node, info.properties.get(b"gateway") == b"1")


def request_service(
    zeroconf: Zeroconf, name: str, service_type: str = SERVICE_TYPE, timeout_ms: int = _RESOLVE_MS
) -> ServiceInfo | None:
    """Resolve a name from the cache or by a blocking query; None if there is no response."""
    try:
        info = ServiceInfo(service_type, name)
        return info if info.request(zeroconf, timeout_ms) else None
    except (*MDNS_ERRORS, BadTypeInNameException, ValueError):
        return None  # The name is invalid, or zeroconf was closed.


def _decode_text(value: bytes | None) -> str | None:
    try:
        return None if value is None else value.decode("utf-8")
    except UnicodeDecodeError:
        return None
