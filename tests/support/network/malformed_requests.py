"""Malformed HTTP requests, and a raw client that sends them."""

import random
import socket
import struct
from collections.abc import Callable, Iterator
from contextlib import suppress

NINE_FIELDS = "&".join(f"{name}=1" for name in "abcdefghi")
TARGETS = ("/", "/v1/status", f"/v1/status?{NINE_FIELDS}", "//[x", "http://[::1", "/%zz", "*", "/live", "/v1/runs")
Connect = Callable[[], socket.socket]


def odd_requests(rng: random.Random) -> Iterator[bytes]:
    """Yield requests that once crashed a service, then random ones."""
    yield b"HEAD /v1/status HTTP/1.1\r\nhost: x\r\n\r\n"
    yield f"GET /v1/status?{NINE_FIELDS} HTTP/1.1\r\nhost: x\r\n\r\n".encode()
    yield b"GET //[x HTTP/1.1\r\nhost: x\r\n\r\n"
    yield b"\n"
    yield b""
    while True:
        method = rng.choice(("HEAD", "GET", "POST", "OPTIONS", "status"))
        whole = f"{method} {rng.choice(TARGETS)} HTTP/1.1\r\nhost: x\r\ncontent-length: 9\r\n\r\n".encode()
        yield rng.choice((whole, whole[: rng.randrange(len(whole))], rng.randbytes(rng.randrange(1, 600))))


def send_raw(connect: Connect, request: bytes, *, resets: bool) -> None:
    """Send a request, then reset the connection or wait for the server to close it."""
    with suppress(OSError), connect() as connection:
        connection.sendall(request)
        if resets:
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            return
        connection.shutdown(socket.SHUT_WR)
        while connection.recv(65_536):
            pass
