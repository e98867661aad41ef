"""Measure a link's throughput, latency and liveness from the kernel's TCP statistics.

Only the kernel sees segments that are not readable yet. :mod:`mesh.replication.slow_links` interprets the figures.
"""

import math
import socket
import struct
import sys
from typing import Final, NamedTuple

import trio

from mesh.replication.slow_links import LinkTiming
from mesh.shell.net.tls_stream import TlsStream

WRITE_BYTES_MIN: Final = 2048
WRITE_S: Final = 0.5
"""Writes are sized to cross the link in about this time."""
_RECENT_S: Final = 1.0
_TCP_INFO: Final = struct.Struct("=52xI12xII44xQ")
"""Linux's `struct tcp_info`: tcpi_last_data_recv (ms), tcpi_rtt and tcpi_rttvar (us), tcpi_bytes_acked."""


class _Sample(NamedTuple):
    timing: LinkTiming
    acknowledged_bytes: int


class TcpMonitor:
    """Statistics of the TCP connection under a stream. A stream without them counts as fast."""

    def __init__(self, stream: trio.abc.Stream) -> None:
        self._transport = stream.transport_stream if isinstance(stream, TlsStream) else stream
        self._bytes_per_s = 0.0
        self._acknowledged_bytes = 0
        self._measured_at = trio.current_time()

    def timing(self) -> LinkTiming | None:
        """Return the connection's current timing, or None if the stream has no statistics."""
        sample = self._sample()
        return None if sample is None else sample.timing

    def write_bytes(self) -> int:
        """Return how much to write at once, from a moving average of the acknowledged bytes per second."""
        sample, now = self._sample(), trio.current_time()
        if sample is None:
            return sys.maxsize
        if (elapsed_s := now - self._measured_at) > 0:
            rate = (sample.acknowledged_bytes - self._acknowledged_bytes) / elapsed_s
            self._bytes_per_s += (rate - self._bytes_per_s) * (1 - math.exp(-elapsed_s / _RECENT_S))
            self._acknowledged_bytes, self._measured_at = sample.acknowledged_bytes, now
        return max(WRITE_BYTES_MIN, int(self._bytes_per_s * WRITE_S))

    def _sample(self) -> _Sample | None:
        if sys.platform != "linux" or not isinstance(self._transport, trio.SocketStream):
            return None
        try:
            info = self._transport.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
            silent_ms, mean_us, deviation_us, acknowledged = _TCP_INFO.unpack(info)
        except OSError, struct.error:
            return None
        return _Sample(LinkTiming(silent_ms / 1e3, (mean_us + 4 * deviation_us) / 1e6), acknowledged)
