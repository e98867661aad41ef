"""Local address enumeration, and multicast DNS (RFC 6762) on multi-homed machines.

IPv6 link-local addresses are used alongside IPv4, because they survive the loss of the DHCP server. Loopback is used
only on request or when there is nothing else, so that programs on one machine still find each other.

A machine with containers has several mutually unreachable networks. Each response therefore contains only the addresses
that are valid on its network (section 6.2), and a peer's nearest address is tried first.
"""

from __future__ import annotations

import socket
from collections.abc import Collection, Iterable
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network
from typing import Any, Final

import ifaddr
from zeroconf import Error, ServiceInfo, Zeroconf

MDNS_ERRORS: Final = (OSError, RuntimeError, Error)
"""Errors that zeroconf raises if no interface is usable, or if the process was suspended for several seconds."""
_MDNS_PORT: Final = 5353
_ADDRESS_RECORDS: Final = (1, 28)
"""The types A and AAAA."""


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
        return IPv4Address(address.ip)
    host, _, scope = address.ip
    if not IPv6Address(host).is_link_local:
        return None
    # A new address cannot be bound for about a second, during duplicate address detection.
    with suppress(OSError), socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as probe:
        probe.bind((host, 0, 0, scope))
        return IPv6Address(f"{host}%{scope}")
    return None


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


def addresses_on_same_network(address: str, local_addresses: Collection[OwnAddress]) -> set[bytes]:
    """Return the packed local addresses that share a network with `address`; for IPv6, only the address itself.

    Ethernet and Wi-Fi interfaces on one network must announce the same set, because older releases crash if a record
    changes twice within milliseconds.
    """
    near = {own for own in local_addresses if own.ip.version == 4 and str(own.ip) == address}
    while True:
        more = {
            own
            for own in local_addresses
            if any(own.interface_index == other.interface_index or own.reaches(other.ip) for other in near)
        }
        more = {own for own in more if own.ip.version == 4} - near
        if not more:
            return {own.ip.packed for own in near} or {ip_address(address).packed}
        near |= more


class PerNetworkZeroconf(Zeroconf):
    """A `Zeroconf` that advertises on each network only the addresses that are valid there."""

    def __init__(self, local_addresses: Collection[OwnAddress]) -> None:
        self._here = local_addresses
        super().__init__(interfaces=[str(own.ip) for own in local_addresses])

    def async_send(
        self,
        out: Any,
        addr: str | None = None,
        port: int = _MDNS_PORT,
        v6_flow_scope: tuple[()] | tuple[int, int] = (),
        transport: Any = None,
    ) -> None:
        """Send a message by unicast to `addr`, or by multicast from every interface."""
        if out.is_query():
            super().async_send(out, addr, port, v6_flow_scope, transport)
        elif addr is not None:
            source = source_towards(addr, v6_flow_scope)
            filtered = _filter_addresses(
                out, set() if source is None else addresses_on_same_network(source, self._here)
            )
            super().async_send(filtered, addr, port, v6_flow_scope, transport)
        else:
            for sender in list(self.engine.senders):
                filtered = _filter_addresses(out, addresses_on_same_network(sender.interface_key[0], self._here))
                super().async_send(filtered, addr, port, v6_flow_scope, sender)


def _filter_addresses(out: Any, addresses: Collection[bytes]) -> Any:
    """Copy a message, keeping only the A and AAAA records for `addresses`."""
    filtered = type(out)(out.flags, out.multicast, out.id)
    filtered.questions, filtered.authorities = out.questions, out.authorities
    filtered.answers = [(record, timestamp) for record, timestamp in out.answers if _is_allowed(record, addresses)]
    filtered.additionals = [record for record in out.additionals if _is_allowed(record, addresses)]
    return filtered


def _is_allowed(record: Any, addresses: Collection[bytes]) -> bool:
    return record.type not in _ADDRESS_RECORDS or record.address in addresses


def source_towards(addr: str, v6_flow_scope: tuple[()] | tuple[int, int]) -> str | None:
    """Return the source address that the kernel would use to reach `addr`. Sends nothing."""
    family = socket.AF_INET6 if ":" in addr else socket.AF_INET
    with suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as probe:
        probe.connect((addr, _MDNS_PORT, *v6_flow_scope))
        source = ip_address(probe.getsockname()[0])
        mapped = source.ipv4_mapped if isinstance(source, IPv6Address) else None
        return str(mapped or source)
    return None


def open_mdns(local_addresses: Collection[OwnAddress]) -> Zeroconf:
    """Start zeroconf on these addresses, or raise one of :data:`MDNS_ERRORS`."""
    if not local_addresses:  # Checked first, because zeroconf would leak its listening socket.
        raise OSError("no network interface has an address")
    return PerNetworkZeroconf(local_addresses)


def register(zeroconf: Zeroconf, info: ServiceInfo) -> None:
    """Announce a service whose name is derived from a key, and respond to queries for it.

    Errors are ignored. A name conflict is this program's stale record from before a restart, and a timeout after
    the process was suspended only delays the registration.
    """
    with suppress(*MDNS_ERRORS):
        zeroconf.register_service(info, cooperating_responders=True)


def close_mdns(zeroconf: Zeroconf) -> None:
    """Withdraw the announcements, if possible, and stop zeroconf's threads."""
    for _ in range(2):  # A failed withdrawal leaves zeroconf half closed; the second call finishes it.
        with suppress(*MDNS_ERRORS):
            zeroconf.close()
            return
