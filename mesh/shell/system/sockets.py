"""Socket calls that differ between systems."""

import ctypes
import errno
import os
import select
import socket
import struct
import sys
from contextlib import suppress
from typing import Final

import trio

if sys.platform == "linux":
    import fcntl

_SIOCGIFFLAGS: Final = 0x8913
_IFF_RUNNING: Final = 0x40
_IFREQ: Final = struct.Struct("16sH22x")
_SIO_UDP_CONNRESET: Final = 0x9800000C
_SOCKET_ERRORS: Final = {
    errno.EADDRINUSE: "Address already in use",
    errno.EADDRNOTAVAIL: "Cannot assign requested address",
    errno.ECONNREFUSED: "Connection refused",
    errno.EHOSTUNREACH: "No route to host",
    errno.ENETUNREACH: "Network is unreachable",
    errno.ETIMEDOUT: "Connection timed out",
}


def describe_errno(number: int) -> str:
    """Like `os.strerror`, which on Windows knows no socket errors."""
    return _SOCKET_ERRORS.get(number) or os.strerror(number)


def is_disconnected(interface_index: int) -> bool:
    """Return True if Linux says that an interface has no link. It keeps static addresses usable even then."""
    if sys.platform == "linux":
        with suppress(OSError), socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
            request = _IFREQ.pack(os.fsencode(socket.if_indextoname(interface_index)), 0)
            _, flags = _IFREQ.unpack(fcntl.ioctl(probe, _SIOCGIFFLAGS, request))
            return not flags & _IFF_RUNNING
    return False


async def receive_ready(sock: trio.socket.SocketType, bytes_max: int) -> bytes:
    """Read from a socket that is readable, if possible without a checkpoint. May raise `BlockingIOError`."""
    return await sock.recv(bytes_max) if sys.platform == "win32" else os.read(sock.fileno(), bytes_max)


async def has_peer_hung_up(sock: trio.socket.SocketType) -> bool:
    """Wait until the socket is writable, and return whether that is known to be because the peer has closed it."""
    if sys.platform == "win32":
        await sock.wait_writable()
        return False
    poll = select.poll()
    poll.register(sock, select.POLLOUT | getattr(select, "POLLRDHUP", select.POLLHUP))
    while not (ready := poll.poll(0)):
        await sock.wait_writable()
    return ready[0][1] != select.POLLOUT


def reset_on_close(sock: trio.socket.SocketType) -> None:
    """Make closing discard the unsent data."""
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("HH" if sys.platform == "win32" else "ii", 1, 0))


def allow_rebinding(sock: socket.socket) -> None:
    """Ignore old connections when binding. Windows does so anyway, and its option would also ignore a listener."""
    if sys.platform != "win32":
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)


def ignore_closed_ports(sock: socket.socket) -> None:
    """Keep a datagram to a closed port from failing the next read, as it does on Windows."""
    if sys.platform == "win32":
        handle, is_on, size = ctypes.c_size_t(sock.fileno()), ctypes.byref(ctypes.c_int(0)), ctypes.c_ulong()
        ctypes.windll.ws2_32.WSAIoctl(handle, _SIO_UDP_CONNRESET, is_on, 4, None, 0, ctypes.byref(size), None, None)
