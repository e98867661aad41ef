"""What a network needs from below: a door to listen at, a way to dial, news of who is there, and who somebody is.

:class:`TlsTransport` is TLS over TCP with mDNS, as everywhere; the simulator has one whose streams are in memory
(docs/adr/0046-simulators.md).
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from typing import Protocol

import trio

from mesh.core.certificate import DeviceCertificate
from mesh.limits import HANDSHAKES_MAX
from mesh.shell.identity.keys import Identity
from mesh.shell.net.discovery import DiscoveryEvent, NodeAnnouncement, discovery
from mesh.shell.net.listeners import open_listeners
from mesh.shell.net.tls import LINK_PROTOCOL, PROBE_PROTOCOL, client_context, handshake, server_context, with_full_reads


@dataclass(frozen=True, slots=True)
class BoundListeners:
    """Where others can reach this device now."""

    listeners: Sequence[trio.abc.Listener[trio.abc.Stream]]
    port: int


class LinkTransport(Protocol):
    """Carries the links of one device."""

    async def listen(self, host: str, port: int) -> BoundListeners:
        """Listen, at any port where 0 is asked for; `OSError` where that cannot be."""
        ...

    async def dial(self, host: str, port: int) -> trio.abc.Stream:
        """Connect to whoever is there; `OSError` where nobody is."""
        ...

    async def authenticate(self, stream: trio.abc.Stream) -> DeviceCertificate:
        """Find out who is at the other end of a new stream, or raise a `PeerError`; the caller sets a deadline."""
        ...

    def discovery(
        self, own: NodeAnnouncement, interfaces: Sequence[str] | None
    ) -> AbstractAsyncContextManager[trio.MemoryReceiveChannel[DiscoveryEvent]]:
        """Announce this device, and hear of others, while the block lasts."""
        ...


class TlsTransport:
    """Implements :class:`LinkTransport` on this machine's network."""

    def __init__(self, identity: Identity, report: Callable[[str], None] = lambda text: None) -> None:
        self._report = report
        self._root = identity.root
        self._server = with_full_reads(server_context(identity))
        self._client = with_full_reads(client_context(identity))
        self._server.set_alpn_protocols([LINK_PROTOCOL, PROBE_PROTOCOL])
        self._client.set_alpn_protocols([LINK_PROTOCOL])

    async def listen(self, host: str, port: int) -> BoundListeners:
        listeners, port = await open_listeners(host, port, self._report, backlog=HANDSHAKES_MAX)
        secured = [trio.SSLListener(listener, self._server) for listener in listeners]
        return BoundListeners(secured, port)

    async def dial(self, host: str, port: int) -> trio.abc.Stream:
        return trio.SSLStream(await trio.open_tcp_stream(host, port), self._client)

    async def authenticate(self, stream: trio.abc.Stream) -> DeviceCertificate:
        assert isinstance(stream, trio.SSLStream), "a stream that this carrier did not make"
        return await handshake(stream, self._root)

    def discovery(
        self, own: NodeAnnouncement, interfaces: Sequence[str] | None
    ) -> AbstractAsyncContextManager[trio.MemoryReceiveChannel[DiscoveryEvent]]:
        return discovery(own, interfaces=interfaces)
