"""This machine's addresses on its networks, and multicast DNS on them (RFC 6762) through zeroconf's threads.

Without a DHCP server an IPv4 address ends with its lease. The IPv6 link-local address of a network card needs no
server, so it is used beside IPv4. Loopback is no network: it is used where a person asked for it, and where there is
nothing else, so that the programs of one machine meet.

A machine with containers has many networks, and an address of one cannot be reached from another. So each message has
only addresses of the network that it is sent to (section 6.2), and of a peer's addresses the nearest is tried first.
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
"""What zeroconf raises where there is no usable interface, or where this process stood still for seconds."""
_MDNS_PORT: Final = 5353
_ADDRESS_RECORDS: Final = (1, 28)
"""The types A and AAAA."""


@dataclass(frozen=True, slots=True)
class OwnAddress:
    """An address of this machine. A card that was plugged in again has the same address and another `card` number."""

    interface_index: int
    ip: IPv4Address | IPv6Address
    prefix: int

    def reaches(self, address: IPv4Address | IPv6Address) -> bool:
        """Whether that address is on the same network; an IPv6 link-local one always is, because it names the card."""
        return address.version == self.ip.version and address in ip_network((self.ip.packed, self.prefix), strict=False)


def own_addresses(wanted: Collection[str] | None = None) -> tuple[OwnAddress, ...]:
    """Every IPv4 and IPv6 link-local address; loopback only where there is nothing else. Empty without any.

    `wanted` are IPv4 addresses of this machine: then only those that are there, with the IPv6 address of the same card.
    """
    found = [
        OwnAddress(adapter.index or 0, ip, address.network_prefix)
        for adapter in ifaddr.get_adapters()
        for address in adapter.ips
        if (ip := _usable_address(address)) is not None
    ]
    found.sort(key=lambda own: (own.ip.version, own.ip.packed, own.interface_index))
    if wanted is not None:
        cards = {own.interface_index for own in found if str(own.ip) in wanted}
        return tuple(
            own for own in found if str(own.ip) in wanted or (own.ip.version == 6 and own.interface_index in cards)
        )
    return tuple(own for own in found if not own.ip.is_loopback) or tuple(found)


def no_network_reason(here: Collection[OwnAddress], wanted: Collection[str] | None = None) -> str:
    """Why other machines cannot be found from these addresses; empty if they can. `wanted` is as above."""
    if wanted is not None:
        return "" if here else f"no network interface has the address {' or '.join(wanted)}"
    return "no network interface has an address" if all(own.ip.is_loopback for own in here) else ""


def _usable_address(address: ifaddr.IP) -> IPv4Address | IPv6Address | None:
    if isinstance(address.ip, str):
        return IPv4Address(address.ip)
    host, _, scope = address.ip
    if not IPv6Address(host).is_link_local:
        return None
    # For a second after a card came up the system still checks its address, and nothing can use it.
    with suppress(OSError), socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as probe:
        probe.bind((host, 0, 0, scope))
        return IPv6Address(f"{host}%{scope}")
    return None


def nearest_first(addresses: Iterable[str], here: Collection[OwnAddress]) -> list[str]:
    """Addresses of a peer: first those on one of our networks, last our own, which every machine with Docker has too.

    >>> here = [OwnAddress(1, IPv4Address("192.0.2.7"), 24), OwnAddress(2, IPv4Address("172.17.0.1"), 16)]
    >>> nearest_first(["172.17.0.1", "10.9.9.9", "192.0.2.8"], here)
    ['192.0.2.8', '10.9.9.9', '172.17.0.1']
    """

    def distance(text: str) -> int:
        address = ip_address(text)
        if any(address == own.ip for own in here):
            return 2
        return 0 if any(own.reaches(address) for own in here) else 1

    return sorted(addresses, key=distance)


def addresses_on_same_network(address: str, here: Collection[OwnAddress]) -> set[bytes]:
    """The own addresses, packed, that can be reached where `address` can: of an IPv6 one, only itself.

    With a cable and Wi-Fi to one network, both say the same: older devices end when a name changes twice within
    milliseconds.
    """
    near = {own for own in here if own.ip.version == 4 and str(own.ip) == address}
    while True:
        more = {
            own
            for own in here
            if any(own.interface_index == other.interface_index or own.reaches(other.ip) for other in near)
        }
        more = {own for own in more if own.ip.version == 4} - near
        if not more:
            return {own.ip.packed for own in near} or {ip_address(address).packed}
        near |= more


class PerNetworkZeroconf(Zeroconf):
    """zeroconf that gives each network the addresses which this machine has there, and no others."""

    def __init__(self, here: Collection[OwnAddress]) -> None:
        self._here = here
        super().__init__(interfaces=[str(own.ip) for own in here])

    def async_send(
        self,
        out: Any,
        addr: str | None = None,
        port: int = _MDNS_PORT,
        v6_flow_scope: tuple[()] | tuple[int, int] = (),
        transport: Any = None,
    ) -> None:
        """Send a message to one asker, or by multicast from each address."""
        if out.is_query():
            super().async_send(out, addr, port, v6_flow_scope, transport)
        elif addr is not None:
            source = _source_towards(addr, v6_flow_scope)
            said = _filter_addresses(out, set() if source is None else addresses_on_same_network(source, self._here))
            super().async_send(said, addr, port, v6_flow_scope, transport)
        else:
            for sender in list(self.engine.senders):
                said = _filter_addresses(out, addresses_on_same_network(sender.interface_key[0], self._here))
                super().async_send(said, addr, port, v6_flow_scope, sender)


def _filter_addresses(out: Any, addresses: Collection[bytes]) -> Any:
    """The same message without this machine's other addresses."""
    said = type(out)(out.flags, out.multicast, out.id)
    said.questions, said.authorities = out.questions, out.authorities
    said.answers = [(record, at) for record, at in out.answers if _is_allowed(record, addresses)]
    said.additionals = [record for record in out.additionals if _is_allowed(record, addresses)]
    return said


def _is_allowed(record: Any, addresses: Collection[bytes]) -> bool:
    return record.type not in _ADDRESS_RECORDS or record.address in addresses


def _source_towards(addr: str, v6_flow_scope: tuple[()] | tuple[int, int]) -> str | None:
    """From which of its addresses this machine sends to another one; asks the system, and sends nothing."""
    family = socket.AF_INET6 if ":" in addr else socket.AF_INET
    with suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as probe:
        probe.connect((addr, _MDNS_PORT, *v6_flow_scope))
        source = ip_address(probe.getsockname()[0])
        mapped = source.ipv4_mapped if isinstance(source, IPv6Address) else None
        return str(mapped or source)
    return None


def open_mdns(here: Collection[OwnAddress]) -> Zeroconf:
    """mDNS on these addresses; raises one of :data:`MDNS_ERRORS` where that cannot be."""
    if not here:  # Asked first, because zeroconf would leak its listening socket.
        raise OSError("no network interface has an address")
    return PerNetworkZeroconf(here)


def register(zeroconf: Zeroconf, info: ServiceInfo) -> None:
    """Announce a service whose name is derived from a key, and answer questions about it.

    Who holds the name already is this program's own echo from before a restart; and a program that stood still for ten
    seconds meanwhile is registered late. Neither is an error.
    """
    with suppress(*MDNS_ERRORS):
        zeroconf.register_service(info, cooperating_responders=True)


def close_mdns(zeroconf: Zeroconf) -> None:
    """Say goodbye and end its threads. A process that stood still meanwhile says no goodbye, and goes on."""
    for _ in range(2):  # What failed while saying goodbye was closed only in part.
        with suppress(*MDNS_ERRORS):
            zeroconf.close()
            return
