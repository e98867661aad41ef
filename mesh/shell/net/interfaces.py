"""This machine's addresses, and which of a peer's addresses are nearest.

IPv6 link-local addresses are used alongside IPv4, because they survive the loss of the DHCP server. Loopback is used
only on request or when there is nothing else, so that programs on one machine still find each other.
"""

import socket
from collections.abc import Collection, Iterable
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network
from typing import Final

import ifaddr

from mesh.shell.system.sockets import is_disconnected

ADDRESS_POLL_S: Final = 3.0
MDNS_PORT: Final = 5353


@dataclass(frozen=True, slots=True)
class OwnAddress:
    """An address of this machine. A replugged adapter keeps its address but gets a new `interface_index`."""

    interface_index: int
    ip: IPv4Address | IPv6Address
    prefix: int

    def reaches(self, address: IPv4Address | IPv6Address) -> bool:
        """Return True if `address` is in the same subnet. All IPv6 link-local addresses share one."""
        return address.version == self.ip.version and address in ip_network((self.ip.packed, self.prefix), strict=False)


def own_addresses(wanted: Collection[str] | None = None) -> tuple[OwnAddress, ...]:
    """Return the IPv4 and link-local IPv6 addresses, falling back to loopback if there are no others.

    `wanted` restricts the result to these IPv4 addresses and the IPv6 addresses of the same interfaces.
    """
    found = [
        OwnAddress(adapter.index or 0, ip, address.network_prefix)
        for adapter in ifaddr.get_adapters()
        for address in adapter.ips
        if (ip := _usable_address(address)) is not None
    ]
    found.sort(key=lambda own: (own.ip.version, own.ip.packed, own.interface_index))
    if wanted is not None:
        interfaces = {own.interface_index for own in found if str(own.ip) in wanted}
        return tuple(
            own for own in found if str(own.ip) in wanted or (own.ip.version == 6 and own.interface_index in interfaces)
        )
    return tuple(own for own in found if not own.ip.is_loopback) or tuple(found)


def offered_addresses(wanted: Collection[str] | None = None) -> list[str]:
    """Return the IPv4 addresses that a person can open on another machine, with self-assigned ones last."""
    addresses = own_addresses(wanted)
    if no_network_reason(addresses, wanted):
        return []
    connected = [own.ip for own in addresses if own.ip.version == 4 and not is_disconnected(own.interface_index)]
    return [str(ip) for ip in sorted(connected, key=lambda ip: ip.is_link_local)]


def served_addresses(hosts: Iterable[str], local_addresses: Iterable[OwnAddress]) -> list[OwnAddress]:
    """Return the addresses that reach a server bound to the IP addresses `hosts`, which may be wildcards."""
    bound = {ip_address(host).packed for host in hosts}
    return [own for own in local_addresses if own.ip.packed in bound or bytes(len(own.ip.packed)) in bound]


def no_network_reason(local_addresses: Collection[OwnAddress], wanted: Collection[str] | None = None) -> str:
    """Return why the result of `own_addresses(wanted)` reaches no other machine, or "" if it does."""
    if wanted is not None:
        return "" if local_addresses else f"no network interface has the address {' or '.join(wanted)}"
    return "no network interface has an address" if all(own.ip.is_loopback for own in local_addresses) else ""


def _usable_address(address: ifaddr.IP) -> IPv4Address | IPv6Address | None:
    if isinstance(address.ip, str):
        # Windows lists the addresses of disconnected adapters, but refuses to bind them.
        return IPv4Address(address.ip) if _can_bind(socket.AF_INET, (address.ip, 0)) else None
    host, _, scope = address.ip
    if not IPv6Address(host).is_link_local:
        return None
    # A new address cannot be bound for about a second, during duplicate address detection.
    return IPv6Address(f"{host}%{scope}") if _can_bind(socket.AF_INET6, (host, 0, 0, scope)) else None


def _can_bind(family: socket.AddressFamily, address: tuple[str | int, ...]) -> bool:
    with suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as probe:
        probe.bind(address)
        return True
    return False


def nearest_first(addresses: Iterable[str], local_addresses: Collection[OwnAddress]) -> list[str]:
    """Sort a peer's addresses: local subnets first, and last those that we have too, such as Docker's bridge.

    >>> here = [OwnAddress(1, IPv4Address("192.0.2.7"), 24), OwnAddress(2, IPv4Address("172.17.0.1"), 16)]
    >>> nearest_first(["172.17.0.1", "10.9.9.9", "192.0.2.8"], here)
    ['192.0.2.8', '10.9.9.9', '172.17.0.1']
    """

    def distance(text: str) -> int:
        address = ip_address(text)
        if any(address == own.ip for own in local_addresses):
            return 2
        return 0 if any(own.reaches(address) for own in local_addresses) else 1

    return sorted(addresses, key=distance)


def source_towards(addr: str, v6_flow_scope: tuple[()] | tuple[int, int]) -> str | None:
    """Return the source address that the kernel would use to reach `addr`. Sends nothing."""
    family = socket.AF_INET6 if ":" in addr else socket.AF_INET
    with suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as probe:
        probe.connect((addr, MDNS_PORT, *v6_flow_scope))
        source = ip_address(probe.getsockname()[0])
        mapped = source.ipv4_mapped if isinstance(source, IPv6Address) else None
        return str(mapped or source)
    return None
