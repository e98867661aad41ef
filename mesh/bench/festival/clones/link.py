"""A slow network link on loopback: a TCP proxy that throttles, delays and counts.

TLS passes through, so its bytes are measured. TCP and IPv4 are modelled: each segment has a header, and is acknowledged
on its own. Nothing is lost, so a real link adds retransmissions.
"""

import math
from dataclasses import dataclass
from typing import Final, NamedTuple

import trio

from mesh.demo.event import LOOPBACK

SEGMENT_BYTES: Final = 1448
HEADER_BYTES: Final = 52
"""IPv4, and TCP with timestamps."""
_CONNECTION_BYTES: Final = 3 * 60 + 4 * HEADER_BYTES
"""The packets that open and close a connection."""
_SLICE_S: Final = 0.02
"""A fast link forwards this much of its time at once, rather than waking for every segment."""
_SOCKS_GREETING_BYTES: Final = 3
_SOCKS_REQUEST_BYTES: Final = 5 + len(LOOPBACK) + 2
"""Chromium sends even an IP address as a host name."""


class Speed(NamedTuple):
    """The rate applies to each direction, and is shared by all connections."""

    kbit_per_s: int
    round_trip_s: float

    @property
    def bytes_per_s(self) -> float:
        return 1000 * self.kbit_per_s / 8


@dataclass(slots=True)
class _Direction:
    free_at_s: float = 0.0


class Link:
    """Forwards every connection to one port on loopback. `ip_bytes` is the total of both directions."""

    def __init__(self, target_port: int, speed: Speed, *, is_socks: bool = False) -> None:
        """With `is_socks`, clients use the link as a SOCKS5 proxy, which ignores the destination that they name."""
        self.speed = speed
        self.ip_bytes = 0
        self._target_port, self._is_socks = target_port, is_socks
        self._is_up = False
        self._up, self._down = _Direction(), _Direction()
        self._connections: set[trio.CancelScope] = set()

    async def listen(self, nursery: trio.Nursery) -> int:
        """Serve until the nursery is cancelled, and return the port."""
        (listener,) = await trio.open_tcp_listeners(0, host=LOOPBACK)
        nursery.start_soon(trio.serve_listeners, self._forward, [listener])
        return int(listener.socket.getsockname()[1])

    def bring_up(self) -> None:
        """Start forwarding. Until then, connections are closed at once."""
        self._is_up = True

    def switch_to(self, target_port: int) -> None:
        """Drop all connections, as when a phone joins another access point."""
        self._target_port = target_port
        for scope in self._connections:
            scope.cancel()

    async def _forward(self, client: trio.SocketStream) -> None:
        if not self._is_up:
            return
        scope = trio.CancelScope()
        self._connections.add(scope)
        try:
            with scope:
                if self._is_socks:
                    await _accept_socks(client)
                self.ip_bytes += _CONNECTION_BYTES
                await trio.sleep(self.speed.round_trip_s)
                async with (
                    await trio.open_tcp_stream(LOOPBACK, self._target_port) as server,
                    trio.open_nursery() as both,
                ):
                    both.start_soon(self._transmit, client, server, self._up)
                    both.start_soon(self._transmit, server, client, self._down)
        except* OSError, trio.BrokenResourceError:
            pass  # One side has gone. Closing the other passes that on.
        finally:
            self._connections.remove(scope)

    async def _transmit(self, source: trio.SocketStream, sink: trio.SocketStream, direction: _Direction) -> None:
        in_flight, arrivals = trio.open_memory_channel[tuple[float, bytes]](math.inf)
        async with trio.open_nursery() as nursery, in_flight:
            nursery.start_soon(_deliver, arrivals, sink)
            while data := await source.receive_some(self._slice_bytes()):
                headers = HEADER_BYTES * math.ceil(len(data) / SEGMENT_BYTES)
                self.ip_bytes += len(data) + 2 * headers
                start_s = max(direction.free_at_s, trio.current_time())
                sent_s = direction.free_at_s = start_s + (len(data) + headers) / self.speed.bytes_per_s
                in_flight.send_nowait((sent_s + self.speed.round_trip_s / 2, bytes(data)))
                await trio.sleep_until(sent_s)

    def _slice_bytes(self) -> int:
        return SEGMENT_BYTES * math.ceil(_SLICE_S * self.speed.bytes_per_s / SEGMENT_BYTES)


async def _deliver(arrivals: trio.MemoryReceiveChannel[tuple[float, bytes]], sink: trio.SocketStream) -> None:
    async for arrival_s, data in arrivals:
        await trio.sleep_until(arrival_s)
        await sink.send_all(data)
    await sink.send_eof()


async def _accept_socks(client: trio.SocketStream) -> None:
    """Grant a request without authentication (RFC 1928). On loopback, each message arrives whole."""
    await client.receive_some(_SOCKS_GREETING_BYTES)
    await client.send_all(b"\x05\x00")
    await client.receive_some(_SOCKS_REQUEST_BYTES)
    await client.send_all(b"\x05\x00\x00\x01" + bytes(6))
