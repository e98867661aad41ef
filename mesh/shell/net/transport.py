"""The transport interface under `Network`: listen, dial, authenticate and discover.

:class:`TlsTransport` is the real implementation. The simulator's uses in-memory streams (docs/adr/0046-simulators.md).
"""

from collections.abc import Callable, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from typing import TYPE_CHECKING, Protocol

import trio

from mesh.core.certificate import DeviceCertificate
from mesh.limits import HANDSHAKES_MAX
from mesh.shell.identity.keys import Identity
from mesh.shell.net.listeners import PendingListener, open_listeners
from mesh.shell.net.tls import (
    LINK_PROTOCOL,
    PROBE_PROTOCOL,
    NoCommonProtocol,
    client_context,
    handshake,
    server_context,
)
from mesh.shell.net.tls_stream import TlsListener, TlsStream

if TYPE_CHECKING:
    from mesh.shell.net.discovery_events import DiscoveryEvent, NodeAnnouncement


@dataclass(frozen=True, slots=True)
class BoundListeners:
    listeners: Sequence[trio.abc.Listener[trio.abc.Stream]]
    port: int
    is_pending: bool = False
    """True if the machine lacks the address so far, so that the port is not bound yet."""


class LinkTransport(Protocol):
    async def listen(self, host: str, port: int) -> BoundListeners:
        """Start listening, on a free port if `port` is 0. Raises `OSError`."""
        ...

    async def dial(self, host: str, port: int) -> trio.abc.Stream:
        """Open an unauthenticated connection. Raises `OSError`."""
        ...

    async def authenticate(self, stream: trio.abc.Stream) -> DeviceCertificate:
        """Identify the peer on a new stream, or raise `PeerError`. The caller sets the deadline."""
        ...

    def discovery(
        self, own: NodeAnnouncement, interfaces: Sequence[str] | None
    ) -> AbstractAsyncContextManager[trio.MemoryReceiveChannel[DiscoveryEvent]]:
        """Announce this device and receive discovery events for the duration of the block."""
        ...


class TlsTransport:
    """Mutual TLS over TCP, with mDNS discovery."""

    def __init__(self, identity: Identity, report: Callable[[str], None] = lambda text: None) -> None:
        self._report = report
        self._root = identity.root
        self._server = server_context(identity)
        self._client = client_context(identity)
        self._server.set_alpn_protocols([LINK_PROTOCOL, PROBE_PROTOCOL])
        self._client.set_alpn_protocols([LINK_PROTOCOL])

    async def listen(self, host: str, port: int) -> BoundListeners:
        listeners, port = await open_listeners(host, port, self._report, backlog=HANDSHAKES_MAX)
        secured = [TlsListener(listener, self._server) for listener in listeners]
        return BoundListeners(secured, port, isinstance(listeners[0], PendingListener))

    async def dial(self, host: str, port: int) -> trio.abc.Stream:
        return TlsStream(await trio.open_tcp_stream(host, port), self._client, server_side=False)

    async def authenticate(self, stream: trio.abc.Stream) -> DeviceCertificate:
        assert isinstance(stream, TlsStream), "the stream must come from this transport"
        peer = await handshake(stream, self._root)
        if stream.selected_alpn_protocol() is None:
            raise NoCommonProtocol(peer)
        return peer

    def discovery(
        self, own: NodeAnnouncement, interfaces: Sequence[str] | None
    ) -> AbstractAsyncContextManager[trio.MemoryReceiveChannel[DiscoveryEvent]]:
        from mesh.shell.net.discovery import discovery  # noqa: PLC0415  (zeroconf is slow to import)

        return discovery(own, interfaces=interfaces)
