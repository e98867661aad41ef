"""Finding peers on the local network: mDNS service discovery (RFC 6762, RFC 6763) through zeroconf's threads.

A node announces `NODE._tapmesh._tcp.local.`, where NODE is 16 hex digits derived from its link key, with TXT records
`v` (version), `venue` (first 16 hex digits of the venue id), `zone`, `node`, and on gateways `gateway`.
What is heard is a rumour: anyone can say anything on a network. It only tells where to try; who is there is decided by
TLS, and whether a peer still lives by the link itself, because a device that loses power says no goodbye.

Questions become rare, once an hour in the end, and what was said once is not heard on a cable that is plugged in later.
So a node says again and again that it is here, the less often the more there are; ADR 49.

A reader sells without a network. Where there is none this says so once, :class:`NoNetwork`, and tries again. Whenever
this machine has other addresses, or the same ones on another network card, everything is opened anew: multicast groups
belong to the card.

zeroconf calls back in its own thread. Only the name is handed over, through `TrioToken.run_sync_soon`, into a table
with one place a name, so that nothing is queued twice; whatever is not of use is dropped in trio's thread.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Collection, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from ipaddress import ip_address
from typing import Final, TypeAlias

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

from mesh.limits import (
    ANNOUNCED_AGAIN_S_MAX,
    ANNOUNCED_AGAIN_S_MIN,
    ANNOUNCEMENTS_PER_S_MAX,
    DISCOVERED_NAMES_MAX,
    PEER_ADDRESSES_MAX,
    ZONE_CHARS_MAX,
)
from mesh.shell.net.mdns import (
    MDNS_ERRORS,
    OwnAddress,
    close_mdns,
    nearest_first,
    no_network_reason,
    open_mdns,
    own_addresses,
    register,
)

SERVICE_TYPE: Final = "_tapmesh._tcp.local."
PROTOCOL_VERSION: Final = "1"
ADDRESS_POLL_S: Final = 10.0
RETRY_NETWORK_S: Final = 5.0
_RESOLVE_MS: Final = 2_000
_RESOLVERS: Final = 4
_NODE_DIGITS: Final = 16
_HEXADECIMAL: Final = frozenset("0123456789abcdef")


@dataclass(frozen=True, slots=True)
class NodeAnnouncement:
    """What a node says about itself. `venue` and `node` are 16 hex digits; discovery fills in where it is."""

    venue: str
    node: str
    zone: str
    port: int
    addresses: tuple[str, ...] = ()
    is_gateway: bool = False


@dataclass(frozen=True, slots=True)
class PeerFound:
    """A node of this venue says it is here, or has changed what it says. Nothing of it has been checked."""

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
    """A node said goodbye, or has not been heard for its record's lifetime (about an hour)."""

    name: str


@dataclass(frozen=True, slots=True)
class NoNetwork:
    """There is no network but loopback: said once an outage. Sales go on; this node keeps trying."""

    reason: str


@dataclass(frozen=True, slots=True)
class TooManyNames:
    """More instances are announced than are followed; those beyond the bound are not tried."""

    name: str


DiscoveryEvent: TypeAlias = PeerFound | PeerLost | NoNetwork | TooManyNames | OwnNameAnnounced


class _OwnNameListener(RecordUpdateListener):
    """Inspects each mDNS response, because the cache merges the records of two machines that have one name."""

    def __init__(self, own: NodeAnnouncement, heard: Callable[[OwnNameAnnounced], None]) -> None:
        self._own, self._heard = service_info(own), heard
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
            self._heard(OwnNameAnnounced(tuple(addresses[:PEER_ADDRESSES_MAX]), port))


@dataclass(slots=True)
class _BrowserState:
    """Names that changed and wait to be looked up; only touched in trio's thread."""

    local_addresses: Collection[OwnAddress]
    """The addresses of this machine meanwhile."""
    names: dict[str, ServiceStateChange] = field(default_factory=dict)
    known: set[str] = field(default_factory=set)
    overflowed: list[str] = field(default_factory=list)
    changed: trio.Event = field(default_factory=trio.Event)
    own_name: OwnNameAnnounced | None = None

    def record_own_name(self, notice: OwnNameAnnounced) -> None:
        self.own_name = notice
        self.changed.set()

    def record_change(self, name: str, state: ServiceStateChange) -> None:
        if name in self.names or len(self.names) < DISCOVERED_NAMES_MAX:
            self.names[name] = state
        elif not self.overflowed:
            self.overflowed.append(name)
        self.changed.set()


@asynccontextmanager
async def discovery(
    own: NodeAnnouncement, *, interfaces: Sequence[str] | None = None
) -> AsyncIterator[trio.MemoryReceiveChannel[DiscoveryEvent]]:
    """Announce `own` and yield a channel of notices about others, until the block ends.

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
    told = False
    with suppress(trio.BrokenResourceError):  # the receiver went away first
        while True:
            here = await trio.to_thread.run_sync(own_addresses, interfaces)
            lacking = no_network_reason(here, interfaces)
            if lacking and not told:
                await send.send(_no_network(lacking))
                told = True
            try:
                zeroconf = await trio.to_thread.run_sync(open_mdns, here)
            except MDNS_ERRORS as error:
                if not told:
                    await send.send(_no_network(str(error)))
                told = True
                await trio.sleep(RETRY_NETWORK_S)
                continue
            told = bool(lacking)
            at = replace(own, addresses=tuple(str(address.ip) for address in here))
            await _discover(zeroconf, here, at, interfaces, send)


def _no_network(why: str) -> NoNetwork:
    return NoNetwork(f"no network to find other devices on ({why}); sales go on here")


async def _discover(
    zeroconf: Zeroconf,
    here: Collection[OwnAddress],
    own: NodeAnnouncement,
    interfaces: Sequence[str] | None,
    send: trio.MemorySendChannel[DiscoveryEvent],
) -> None:
    """Run until cancelled, or until this machine's addresses are other ones than `here`; always closes `zeroconf`."""
    heard = _BrowserState(here)
    token = trio.lowlevel.current_trio_token()

    def on_change(zeroconf: Zeroconf, service_type: str, name: str, state_change: ServiceStateChange) -> None:
        with suppress(trio.RunFinishedError):
            token.run_sync_soon(heard.record_change, name, state_change)

    def on_own_name(notice: OwnNameAnnounced) -> None:
        with suppress(trio.RunFinishedError):
            token.run_sync_soon(heard.record_own_name, notice)

    browser = None
    try:
        zeroconf.add_listener(_OwnNameListener(own, on_own_name), None)
        browser = await trio.to_thread.run_sync(partial(ServiceBrowser, zeroconf, SERVICE_TYPE, handlers=[on_change]))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_announce, zeroconf, own, heard.known)
            nursery.start_soon(_resolve_changes, zeroconf, own, heard, send)
            await _wait_for_address_change(here, interfaces)
            nursery.cancel_scope.cancel()
    finally:
        with trio.CancelScope(shield=True):
            if browser is not None:  # Closing zeroconf does not end the browser's thread.
                with suppress(*MDNS_ERRORS):
                    await trio.to_thread.run_sync(browser.cancel)
            await trio.to_thread.run_sync(close_mdns, zeroconf)


async def _wait_for_address_change(here: Collection[OwnAddress], interfaces: Sequence[str] | None) -> None:
    """Return when this machine has other addresses, or the same ones on another network card."""
    while True:
        await trio.sleep(ADDRESS_POLL_S)
        if await trio.to_thread.run_sync(own_addresses, interfaces) != here:
            return


async def _announce(zeroconf: Zeroconf, own: NodeAnnouncement, known: Collection[str]) -> None:
    await trio.to_thread.run_sync(register, zeroconf, service_info(own))
    await keep_announcing(zeroconf, own, known)


async def keep_announcing(zeroconf: Zeroconf, own: NodeAnnouncement, known: Collection[str]) -> None:
    """Say again and again that this node is here, unasked; `known` are the others now."""
    while True:
        await trio.sleep(announcement_interval_s(own.node, len(known)))
        # As it is now: an address may have changed since.
        zeroconf.send(zeroconf.generate_service_broadcast(service_info(own), None))


def announcement_interval_s(node: str, known: int) -> float:
    """How long to say nothing, with so many others to be heard. Nodes of different names never keep in step.

    >>> pause_s("0000000000000000", 0), pause_s("ffffffffffffffff", 0)
    (7.5, 12.5)
    >>> pause_s("8000000000000000", 150), pause_s("8000000000000000", 10_000)
    (30.0, 60.0)
    """
    pause = min(ANNOUNCED_AGAIN_S_MAX, max(ANNOUNCED_AGAIN_S_MIN, known / ANNOUNCEMENTS_PER_S_MAX))
    return pause * (0.75 + 0.5 * int(node, 16) / 16**_NODE_DIGITS)


async def _resolve_changes(
    zeroconf: Zeroconf, own: NodeAnnouncement, heard: _BrowserState, send: trio.MemorySendChannel[DiscoveryEvent]
) -> None:
    # Counts and knows no names: one that is told of over IPv4 and IPv6 changes again while it is being looked up.
    resolvers = trio.Semaphore(_RESOLVERS)
    async with trio.open_nursery() as nursery:
        while True:
            await heard.changed.wait()
            heard.changed = trio.Event()
            names, heard.names = heard.names, {}
            own_name, heard.own_name = heard.own_name, None
            if own_name is not None:
                await send.send(own_name)
            while heard.overflowed:
                await send.send(TooManyNames(heard.overflowed.pop()))
            for name, state in names.items():
                if name == instance_name(own.node):
                    continue
                if state is not ServiceStateChange.Removed:
                    await resolvers.acquire()
                    nursery.start_soon(_resolve, zeroconf, own, name, heard, send, resolvers)
                elif name in heard.known:
                    heard.known.discard(name)
                    await send.send(PeerLost(name))


async def _resolve(
    zeroconf: Zeroconf,
    own: NodeAnnouncement,
    name: str,
    heard: _BrowserState,
    send: trio.MemorySendChannel[DiscoveryEvent],
    resolvers: trio.Semaphore,
) -> None:
    """Ask what a name stands for and tell, if it is a peer. Names that do not answer are heard of again by mDNS."""
    try:
        info = await trio.to_thread.run_sync(partial(_request, zeroconf, name), abandon_on_cancel=True)
    finally:
        resolvers.release()
    peer = parse_peer(info, own, heard.local_addresses) if info is not None else None
    if peer is None:
        return
    if name not in heard.known and len(heard.known) >= DISCOVERED_NAMES_MAX:
        await send.send(TooManyNames(name))
        return
    heard.known.add(name)
    await send.send(peer)


def instance_name(node: str) -> str:
    """The full service instance name of a node."""
    return f"{node}.{SERVICE_TYPE}"


def service_info(own: NodeAnnouncement) -> ServiceInfo:
    """The records that announce a node."""
    role = {"gateway": "1"} if own.is_gateway else {}
    return ServiceInfo(
        SERVICE_TYPE,
        instance_name(own.node),
        port=own.port,
        properties={"v": PROTOCOL_VERSION, "venue": own.venue, "zone": own.zone, "node": own.node, **role},
        server=f"tapmesh-{own.node}.local.",
        addresses=[ip_address(text).packed for text in own.addresses],
    )


def parse_peer(info: ServiceInfo, own: NodeAnnouncement, here: Collection[OwnAddress] = ()) -> PeerFound | None:
    """What an announcement says, if it is of this venue, not one's own, and within every bound; else None.

    `here` are this machine's addresses: those of the peer that are near them come first.
    """
    texts = {key: _decode_text(info.properties.get(key.encode())) for key in ("v", "venue", "zone", "node")}
    node, zone = texts["node"], texts["zone"]
    if texts["v"] != PROTOCOL_VERSION or texts["venue"] != own.venue or node is None or node == own.node:
        return None
    if len(node) != _NODE_DIGITS or not set(node) <= _HEXADECIMAL or info.name != instance_name(node):
        return None
    if zone is None or not 1 <= len(zone) <= ZONE_CHARS_MAX or not zone.isprintable():
        return None
    addresses = tuple(nearest_first(info.parsed_scoped_addresses(), here)[:PEER_ADDRESSES_MAX])
    if not addresses or info.port is None or not 0 < info.port < 2**16:
        return None
    return PeerFound(info.name, addresses, info.port, zone, node, info.properties.get(b"gateway") == b"1")


def _request(zeroconf: Zeroconf, name: str) -> ServiceInfo | None:
    """Look a name up, from what was heard already or by asking; None if nobody answers. Runs in a thread."""
    try:
        info = ServiceInfo(SERVICE_TYPE, name)
        return info if info.request(zeroconf, _RESOLVE_MS) else None
    except (*MDNS_ERRORS, BadTypeInNameException, ValueError):
        return None  # a name that cannot be a service's, or zeroconf was closed meanwhile


def _decode_text(value: bytes | None) -> str | None:
    try:
        return None if value is None else value.decode("utf-8")
    except UnicodeDecodeError:
        return None
