"""Finds a venue's settlement services on the local network, and verifies each announcement with a TLS handshake."""

import socket
import ssl
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

import trio

from gateway.upstreams.announcements import browse_ledgers
from gateway.upstreams.settlement import SettlementAddress
from mesh.core.certificate import VenueRoot, parse_device_certificate
from mesh.core.kinds import Role
from mesh.errors import PeerError
from mesh.limits import HANDSHAKE_S_MAX
from mesh.shell.identity.keys import Identity
from mesh.shell.net.tls import LINK_PROTOCOL, client_context
from mesh.web.connection_limit import ConnectionLimit

PROBES_MAX: Final = 32
"""Concurrent probes. One more evicts the oldest, so addresses that never respond cannot block a real service."""
_IPV6_DELAY_S: Final = 0.3
"""A head start for IPv4 addresses, which operators recognise."""


async def discover_ledgers(
    identity: Identity,
    interface: str | None,
    on_verified: Callable[[SettlementAddress, int], Awaitable[None]],
    *,
    is_revoked: Callable[[int], bool],
    is_known: Callable[[SettlementAddress], bool] = lambda address: False,
) -> None:
    """Pass the address and serial of each active, unrevoked service to `on_verified`, repeatedly, until cancelled."""
    probing: set[SettlementAddress] = set()
    limit, context = ConnectionLimit(PROBES_MAX), client_context(identity)
    context.set_alpn_protocols([LINK_PROTOCOL])  # A gateway with its own ledger accepts this on its mesh port only.

    async def probe(address: SettlementAddress) -> None:
        try:
            with limit.slot(HANDSHAKE_S_MAX):
                await trio.sleep(_IPV6_DELAY_S if ":" in address.host else 0)
                serial = await _identify(address, context, identity.root)
        except PeerError, OSError, trio.BrokenResourceError, trio.TooSlowError:
            return
        finally:
            probing.discard(address)
        if serial is not None and not is_revoked(serial):
            await on_verified(address, serial)

    def on_announced(hint: SettlementAddress) -> None:
        address = with_interface_name(hint)
        if address is not None and address not in probing and not is_known(address):
            probing.add(address)
            nursery.start_soon(probe, address)

    async with trio.open_nursery() as nursery:
        await browse_ledgers(identity.root.venue_id, interface, on_announced)


def with_interface_name(address: SettlementAddress) -> SettlementAddress | None:
    """Replace an IPv6 scope's index, which may change at a reboot, by its interface's name. None if that is gone."""
    host, _, scope = address.host.partition("%")
    try:
        return SettlementAddress(f"{host}%{socket.if_indextoname(int(scope))}", address.port)
    except ValueError:
        return address
    except OSError, OverflowError:
        return None


async def _identify(address: SettlementAddress, context: ssl.SSLContext, root: VenueRoot) -> int | None:
    """Return the serial of the settlement service at `address`, or None for another device of the venue.

    Only a settlement service gets the end of the handshake, which has our certificate. A mesh node would take that
    for a new link from a copy of this device, and drop the real one.
    """
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    tls = context.wrap_bio(incoming, outgoing)
    async with await trio.open_tcp_stream(address.host, address.port) as stream:
        while not _shake_hands(tls):
            await stream.send_all(outgoing.read())
            if not (data := await stream.receive_some()):
                return None
            incoming.write(data)
        peer = parse_device_certificate(tls.getpeercert(binary_form=True) or b"", root)
        if Role.SETTLEMENT not in peer.roles or tls.selected_alpn_protocol() is not None:
            return None
        with suppress(ssl.SSLWantReadError):
            tls.unwrap()
        await stream.send_all(outgoing.read())
        return peer.serial


def _shake_hands(tls: ssl.SSLObject) -> bool:
    try:
        tls.do_handshake()
    except ssl.SSLWantReadError:
        return False
    return True
