"""mDNS discovery of the join server, as `NAME._tapmesh-join._tcp.local.` (RFC 6762, RFC 6763).

Announcements are unauthenticated hints. The certificate pin in the join code authenticates the server.
"""

import hashlib
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import Final

import trio
from zeroconf import (  # type: ignore[attr-defined]  # Its __all__ omits the resolver.
    AddressResolverIPv4,
    IPVersion,
    ServiceBrowser,
    ServiceInfo,
    ServiceStateChange,
    Zeroconf,
)

from mesh.errors import LocalError
from mesh.limits import JOIN_OFFICES_MAX, PEER_ADDRESSES_MAX
from mesh.shell.net.discovery import request_service
from mesh.shell.net.interfaces import OwnAddress, nearest_first, own_addresses, served_addresses
from mesh.shell.net.mdns import MDNS_ERRORS, close_mdns, open_mdns, register
from mesh.shell.net.network import Endpoint

JOIN_SERVICE_TYPE: Final = "_tapmesh-join._tcp.local."
_NAME_DIGITS: Final = 16
_SECOND_RESPONSE_S: Final = 0.3
"""IPv4 and IPv6 addresses arrive in separate responses, and only one kind may be reachable."""
_IPV4_QUERY_MS: Final = 2_000
"""A responder repeats a record at most once a second (RFC 6762, section 6)."""


class NoNetworkInterface(LocalError):
    """No network interface is usable for discovery."""


@asynccontextmanager
async def announce_server(
    welcome: bytes, listeners: Sequence[trio.SocketListener], interface: str | None
) -> AsyncIterator[str | None]:
    """Announce a server under a name derived from its certificate. Yields None, or an error."""
    hosts = [listener.socket.getsockname()[0] for listener in listeners]
    addresses = served_addresses(hosts, _addresses(interface))
    name = hashlib.sha256(welcome).hexdigest()[:_NAME_DIGITS]
    info = ServiceInfo(
        JOIN_SERVICE_TYPE,
        f"{name}.{JOIN_SERVICE_TYPE}",
        port=listeners[0].socket.getsockname()[1],
        properties={"v": "1"},
        server=f"tapmesh-join-{name}.local.",
        addresses=[own.ip.packed for own in addresses],
    )
    try:
        zeroconf = await trio.to_thread.run_sync(_open, addresses, interface or hosts[0])
    except MDNS_ERRORS as error:
        yield str(error)
        return
    try:
        await trio.to_thread.run_sync(register, zeroconf, info)
        yield None
    finally:
        with trio.CancelScope(shield=True):
            await trio.to_thread.run_sync(close_mdns, zeroconf)


@asynccontextmanager
async def discover_servers(interface: str | None) -> AsyncIterator[trio.MemoryReceiveChannel[list[Endpoint]]]:
    """Yield a channel that delivers the addresses of each announced server. Raises :class:`NoNetworkInterface`."""
    send, receive = trio.open_memory_channel[list[Endpoint]](JOIN_OFFICES_MAX)
    token = trio.lowlevel.current_trio_token()
    seen: set[str] = set()
    try:
        zeroconf = await trio.to_thread.run_sync(_open, _addresses(interface), interface)
    except MDNS_ERRORS as error:
        raise NoNetworkInterface(f"no network available for discovery ({error}); nothing was sent") from error
    try:
        async with trio.open_nursery() as nursery:

            def follow(name: str) -> None:
                if name not in seen and len(seen) < JOIN_OFFICES_MAX:
                    seen.add(name)
                    nursery.start_soon(_resolve, zeroconf, name, send)

            def on_change(zeroconf: Zeroconf, service_type: str, name: str, state_change: ServiceStateChange) -> None:
                if state_change is not ServiceStateChange.Removed:
                    with suppress(trio.RunFinishedError):
                        token.run_sync_soon(follow, name)

            browse = partial(ServiceBrowser, zeroconf, JOIN_SERVICE_TYPE, handlers=[on_change])
            await trio.to_thread.run_sync(browse)
            yield receive
            nursery.cancel_scope.cancel()
    finally:
        with trio.CancelScope(shield=True):
            await trio.to_thread.run_sync(close_mdns, zeroconf)


async def _resolve(zeroconf: Zeroconf, name: str, send: trio.MemorySendChannel[list[Endpoint]]) -> None:
    await trio.sleep(_SECOND_RESPONSE_S)
    info = await trio.to_thread.run_sync(request_service, zeroconf, name, JOIN_SERVICE_TYPE, abandon_on_cancel=True)
    if info is None or info.port is None or not 0 < info.port < 2**16:
        return
    found = info.parsed_scoped_addresses()
    if info.server and not info.parsed_addresses(IPVersion.V4Only):
        found = await trio.to_thread.run_sync(_request_ipv4, zeroconf, info.server, abandon_on_cancel=True) + found
    addresses = nearest_first(found, own_addresses())[:PEER_ADDRESSES_MAX]
    with suppress(trio.BrokenResourceError):
        await send.send([Endpoint(address, info.port) for address in addresses])


def _request_ipv4(zeroconf: Zeroconf, host: str) -> list[str]:
    """Ask for the addresses that people recognise. zeroconf stops asking once it has an address of either kind."""
    with suppress(*MDNS_ERRORS):
        resolver = AddressResolverIPv4(host)
        if resolver.request(zeroconf, _IPV4_QUERY_MS):
            return resolver.parsed_addresses(IPVersion.V4Only)
    return []


def _addresses(interface: str | None) -> Sequence[OwnAddress]:
    return own_addresses(None if interface is None else [interface])


def _open(addresses: Sequence[OwnAddress], wanted: str | None) -> Zeroconf:
    if not addresses and wanted is not None:
        raise OSError(f"no network interface has the address {wanted}")
    return open_mdns(addresses)
