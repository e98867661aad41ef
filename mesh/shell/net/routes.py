"""Translation between this machine's sockets and the addresses that the address book saves and shares.

An IPv6 scope names an interface of one machine during one boot. It is removed on the way in, and added on the way out.
"""

from collections.abc import Collection
from ipaddress import IPv6Address, ip_address

import trio

from mesh.replication.address_book import Route
from mesh.replication.contacts import Address
from mesh.shell.net.interfaces import own_addresses, source_towards
from mesh.shell.net.tls_stream import TlsStream


def without_scope(host: str) -> str:
    return host.partition("%")[0]


def route_of(
    stream: trio.abc.Stream, port: int, interfaces: Collection[str] | None, *, is_outbound: bool
) -> Route | None:
    """Describe a connection of a device that listens on `port` of `interfaces`. None if it has no connected socket."""
    if not isinstance(stream, TlsStream) or not isinstance(tcp := stream.transport_stream, trio.SocketStream):
        return None
    try:
        near, far = tcp.socket.getsockname(), tcp.socket.getpeername()
    except OSError:
        return None
    source, listening = without_scope(near[0]), own_addresses(interfaces)
    # Other interfaces, such as Docker's bridge, are of no use to the peer. One on this machine passes on all of them.
    used = {own.interface_index for own in listening if without_scope(str(own.ip)) == source}
    hosts = [without_scope(str(own.ip)) for own in listening if own.interface_index in used or not used]
    own = tuple((host, port) for host in hosts or [source])
    return Route(without_scope(far[0]), far[1] if is_outbound else None, own)


def dialable_addresses(interfaces: Collection[str] | None, address: Address) -> list[Address]:
    """Return the ways to dial a saved or shared address through `interfaces`, or through any if that is None."""
    ip, port = ip_address(address[0]), address[1]
    if ip.is_multicast or ip.is_unspecified or (isinstance(ip, IPv6Address) and ip.ipv4_mapped):
        return []
    if ip.version == 6 and ip.is_link_local:
        return [(f"{ip}%{own.interface_index}", port) for own in own_addresses(interfaces) if own.ip.version == 6]
    if interfaces is None or any(own.reaches(ip) for own in own_addresses(interfaces)):
        return [address]
    return [address] if source_towards(address[0], ()) in interfaces else []
