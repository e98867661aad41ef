"""mDNS announcements of settlement services, as `VENUE-RANDOM._tapmesh-ledger._tcp.local.` (RFC 6762, RFC 6763).

They are unauthenticated hints. Each response is read on its own instead of through zeroconf's cache, so a false record
cannot replace or withdraw a true one.
"""

import secrets
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import suppress
from ipaddress import ip_address
from typing import Final, NoReturn

import trio
from zeroconf import (  # type: ignore[attr-defined]  # The record classes are missing from its __all__.
    DNSAddress,
    DNSOutgoing,
    DNSQuestion,
    DNSRecord,
    DNSService,
    RecordUpdate,
    RecordUpdateListener,
    ServiceInfo,
    Zeroconf,
)

from gateway.upstreams.settlement import SettlementAddress
from mesh.limits import ANNOUNCED_AGAIN_S_MIN, PEER_ADDRESSES_MAX
from mesh.shell.net.discovery import RETRY_NETWORK_S
from mesh.shell.net.interfaces import ADDRESS_POLL_S, OwnAddress, own_addresses, served_addresses
from mesh.shell.net.mdns import MDNS_ERRORS, close_mdns, open_mdns, register

LEDGER_SERVICE_TYPE: Final = "_tapmesh-ledger._tcp.local."
_VENUE_DIGITS: Final = 16
_QUERY_PAUSES_S: Final = (1.0, 2.0, 4.0)
_QUERY_FLAGS: Final = 0
_TYPE_PTR: Final = 12
_CLASS_IN: Final = 1


async def announce_ledger(venue_id: bytes, hosts: Sequence[str], port: int, interface: str | None) -> None:
    """Announce a service that is bound to the IP addresses `hosts`, until cancelled.

    A service on loopback is announced only if `interface` names that address.
    """
    hosts = [host for host in hosts if host == interface or not ip_address(host).is_loopback]
    if not hosts:
        return
    name = f"{_name_prefix(venue_id)}{secrets.token_hex(4)}"  # A standby has the same certificate.

    async def announce(zeroconf: Zeroconf, addresses: Sequence[OwnAddress]) -> NoReturn:
        info = ledger_service_info(name, [own.ip.packed for own in addresses], port)
        await trio.to_thread.run_sync(register, zeroconf, info)
        while True:
            await trio.sleep(ANNOUNCED_AGAIN_S_MIN)
            zeroconf.send(zeroconf.generate_service_broadcast(info, None))

    await _run_mdns(lambda: served_addresses(hosts, _mdns_addresses(interface)), announce)


def ledger_service_info(name: str, addresses: list[bytes], port: int) -> ServiceInfo:
    return ServiceInfo(
        LEDGER_SERVICE_TYPE,
        f"{name}.{LEDGER_SERVICE_TYPE}",
        port=port,
        properties={"v": "1"},
        server=f"tapmesh-ledger-{name}.local.",
        addresses=addresses,
    )


async def browse_ledgers(
    venue_id: bytes, interface: str | None, on_announced: Callable[[SettlementAddress], None]
) -> NoReturn:
    """Report each announced address of this venue until cancelled. Services repeat their announcements."""
    token, is_browsing = trio.lowlevel.current_trio_token(), True

    def report(address: SettlementAddress) -> None:
        if is_browsing:
            on_announced(address)

    class Listener(RecordUpdateListener):
        def async_update_records(self, zc: Zeroconf, now: float, records: list[RecordUpdate]) -> None:
            live = [update.new for update in records if not update.new.is_expired(now)]
            for address in _announced_addresses(venue_id, live):
                with suppress(trio.RunFinishedError):
                    token.run_sync_soon(report, address, idempotent=True)

    async def browse(zeroconf: Zeroconf, addresses: Sequence[OwnAddress]) -> None:
        zeroconf.add_listener(Listener(), None)
        for pause_s in _QUERY_PAUSES_S:
            query = DNSOutgoing(_QUERY_FLAGS)
            query.add_question(DNSQuestion(LEDGER_SERVICE_TYPE, _TYPE_PTR, _CLASS_IN))
            zeroconf.send(query)
            await trio.sleep(pause_s)

    try:
        await _run_mdns(lambda: _mdns_addresses(interface), browse)
    finally:
        is_browsing = False


def _announced_addresses(venue_id: bytes, records: Sequence[DNSRecord]) -> Iterator[SettlementAddress]:
    prefix = _name_prefix(venue_id)
    services = (one for one in records if isinstance(one, DNSService) and one.name.endswith(LEDGER_SERVICE_TYPE))
    ports = {service.server: service.port for service in services if service.name.startswith(prefix) and service.port}
    hosts = [one for one in records if isinstance(one, DNSAddress) and one.name in ports]
    for host in hosts[:PEER_ADDRESSES_MAX]:
        with suppress(ValueError):
            ip = ip_address(host.address)
            scope = f"%{host.scope_id or 0}" if ip.version == 6 and ip.is_link_local else ""
            yield SettlementAddress(f"{ip}{scope}", ports[host.name])


def _name_prefix(venue_id: bytes) -> str:
    return f"{venue_id.hex()[:_VENUE_DIGITS]}-"


def _mdns_addresses(interface: str | None) -> list[OwnAddress]:
    """Include loopback if there is no other IPv4 address, for programs on this machine that know only IPv4."""
    found = list(own_addresses(None if interface is None else [interface]))
    return found if interface or any(own.ip.version == 4 for own in found) else [*own_addresses(["127.0.0.1"]), *found]


async def _run_mdns(
    get_addresses: Callable[[], list[OwnAddress]], work: Callable[[Zeroconf, Sequence[OwnAddress]], Awaitable[None]]
) -> NoReturn:
    """Start `work` with a new zeroconf whenever the addresses change, and wait while there are none."""
    while True:
        addresses = await trio.to_thread.run_sync(get_addresses)
        try:
            zeroconf = await trio.to_thread.run_sync(open_mdns, addresses)
        except MDNS_ERRORS:
            await trio.sleep(RETRY_NETWORK_S)
            continue
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(work, zeroconf, addresses)
                current = addresses
                while current == addresses:
                    await trio.sleep(ADDRESS_POLL_S)
                    current = await trio.to_thread.run_sync(get_addresses)
                nursery.cancel_scope.cancel()
        finally:
            with trio.CancelScope(shield=True):
                await trio.to_thread.run_sync(close_mdns, zeroconf)
