"""A reverse proxy that lets the festival's page frame a register or the courier page.

Those pages forbid all framing, and their programs have no option to allow it. The proxy changes that rule in the
responses. It translates only its own address in requests, so the program still refuses other hosts, origins and keys.
"""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Final
from urllib.parse import urlencode

import trio

from mesh.courier.summaries import SUMMARY_BYTES_MAX
from mesh.demo.event import LOOPBACK
from mesh.demo.relay import Route, splice
from mesh.shell.net.connection import ConnectionGuard
from mesh.web.http import ProtocolSwitch, Request, serve_connection
from mesh.web.origin import LOOPBACK_NAMES
from mesh.web.pages import error_response

_END_OF_HEAD: Final = b"\r\n\r\n"


@dataclass(frozen=True, slots=True)
class FrameProxy:
    """Forwards one request or WebSocket per connection. Only the page on `parent_port` may frame the responses."""

    parent_port: int
    choose_route: Callable[[Request], Route]

    async def serve(self, client: trio.SocketStream) -> None:
        async def take_over(request: Request) -> ProtocolSwitch:
            route = self.choose_route(request)
            return ProtocolSwitch(lambda _: route.connect(partial(self._exchange, request, client)))

        with ConnectionGuard():
            if forward := await serve_connection(client, take_over, error_response, body_bytes_max=SUMMARY_BYTES_MAX):
                await forward()

    async def _exchange(self, request: Request, client: trio.SocketStream, upstream: trio.SocketStream) -> None:
        ours, theirs = f"{LOOPBACK}:{client.socket.getsockname()[1]}", f"{LOOPBACK}:{upstream.socket.getpeername()[1]}"
        await upstream.send_all(_encode(request, {ours: theirs, f"http://{ours}": f"http://{theirs}"}))
        response = b""
        while _END_OF_HEAD not in response and (data := await upstream.receive_some()):
            response += data
        head, end, body = response.partition(_END_OF_HEAD)
        parents = " ".join(f"http://{name}:{self.parent_port}" for name in sorted(LOOPBACK_NAMES))
        head = head.replace(b"frame-ancestors 'none'", f"frame-ancestors {parents}".encode())
        # A cached page would name the parent of an earlier run.
        head = head.replace(b"cache-control: max-age", b"cache-control: no-store, max-age")
        await client.send_all(head + end + body)
        await splice(client, upstream)


def _encode(request: Request, addresses: dict[str, str]) -> bytes:
    """Serialise a request whose header values are replaced as `addresses` says."""
    headers = {name: addresses.get(value, value) for name, value in request.headers.items()}
    headers.pop("transfer-encoding", None)
    headers["content-length"] = str(len(request.body))
    headers["connection"] = "upgrade" if "upgrade" in headers else "close"
    target = request.path + (f"?{urlencode(request.query)}" if request.query else "")
    lines = [f"{request.method} {target} HTTP/1.1", *(f"{name}: {value}" for name, value in headers.items())]
    return "\r\n".join(lines).encode("latin-1") + _END_OF_HEAD + request.body
