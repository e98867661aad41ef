"""Detects a dead connection during a request, within seconds (docs/spec/settlement.md, "Outages").

Progress is any data segment that arrives or is acknowledged, as counted by the kernel: on a slow link, a whole TLS
record can take longer than the timeout. `TCP_USER_TIMEOUT` would not see past a proxy, and ends a busy server's zero
window.
"""

import socket
import struct
import sys
from contextlib import suppress
from typing import Final, NamedTuple

import trio

SILENCE_S_MIN: Final = 5.0
"""The timeout on a fast link."""
POLL_S: Final = 0.5
_DECAY_PER_RESPONSE: Final = 0.8
_TCP_KEEPALIVE_S: Final = 2
_TCP_KEEPALIVES_MAX: Final = 60
_TCP_INFO: Final = struct.Struct("=3xB20xI40xII76xI36xI")
"""Linux's `struct tcp_info`: probes, unacked, rtt and rttvar (us), data_segs_in, delivered."""


class TcpProgress(NamedTuple):
    segments: int
    """Data segments received, plus those acknowledged."""
    awaits_ack: bool
    round_trip_s: float


class Watchdog:
    """Decides, without I/O, when a server has been silent for too long. It adapts across requests and connections."""

    def __init__(self) -> None:
        self._expects_keepalives = False
        self._segments: int | None = None
        self._silent_s = 0.0
        self._longest_silence_s = 0.0

    def on_request(self) -> None:
        self._on_progress(None)

    def on_response(self, *, sends_keepalives: bool) -> None:
        self._expects_keepalives = sends_keepalives
        self._longest_silence_s *= _DECAY_PER_RESPONSE

    def is_dead(self, progress: TcpProgress) -> bool:
        """Call every `POLL_S` during a request. A server without keepalives may be silent while TCP is answered."""
        if progress.segments != self._segments or not (self._expects_keepalives or progress.awaits_ack):
            self._on_progress(progress.segments)
            return False
        self._silent_s += POLL_S
        return self._silent_s >= SILENCE_S_MIN + 2 * max(progress.round_trip_s, self._longest_silence_s)

    def _on_progress(self, segments: int | None) -> None:
        # A silence that timed out counts too, so that the retry succeeds if the link was only slow.
        self._longest_silence_s = max(self._longest_silence_s, self._silent_s)
        self._segments, self._silent_s = segments, 0.0


def measure_progress(connection: trio.socket.SocketType) -> TcpProgress | None:
    """Return None if the connection is closed, or the system has no such statistics."""
    if sys.platform == "linux":
        with suppress(OSError, struct.error):
            info = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
            probes, unacked, mean_us, deviation_us, received, delivered = _TCP_INFO.unpack(info)
            return TcpProgress(received + delivered, bool(probes or unacked), (mean_us + 4 * deviation_us) / 1e6)
    return None


def tcp_keepalive_options() -> list[tuple[int, int, int]]:
    """Return socket options by which `SO_KEEPALIVE` probes a silent server, but leaves the verdict to the watchdog."""
    if sys.platform != "linux":
        return []
    return [
        (socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, _TCP_KEEPALIVE_S),
        (socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, _TCP_KEEPALIVE_S),
        (socket.IPPROTO_TCP, socket.TCP_KEEPCNT, _TCP_KEEPALIVES_MAX),
    ]
