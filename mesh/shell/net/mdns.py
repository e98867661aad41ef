"""Multicast DNS (RFC 6762) on multi-homed machines.

A machine with containers has several mutually unreachable networks. Each response therefore contains only the addresses
that are valid on its network (section 6.2), and a peer's nearest address is tried first.
"""

from collections.abc import Collection
from contextlib import suppress
from ipaddress import ip_address
from typing import Any, Final

from zeroconf import Error, ServiceInfo, Zeroconf

from mesh.shell.net.interfaces import (
    MDNS_PORT,
    OwnAddress,
    source_towards,
)

MDNS_ERRORS: Final = (OSError, RuntimeError, Error)
"""Errors that zeroconf raises if no interface is usable, or if the process was suspended for several seconds."""
_ADDRESS_RECORDS: Final = (1, 28)
"""The types A and AAAA."""


def addresses_on_same_network(address: str, local_addresses: Collection[OwnAddress]) -> set[bytes]:
    """Return the packed local addresses that share a network with `address`; for IPv6, only the address itself.

    Ethernet and Wi-Fi interfaces on one network announce the same set, so that their records do not flush each other
    from a peer's cache.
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
        port: int = MDNS_PORT,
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
