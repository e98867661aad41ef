"""The socket through which `tapmesh status` queries a running program.

Only the owner of the device directory is served. A request is the line `status`, after the socket's token if it has
one, and the response is one line of JSON (docs/spec/status.md). Clients cannot stall the program: their number and
request size are limited, slow readers are disconnected, and responses are briefly cached.
"""

import json
import secrets
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import ExitStack, asynccontextmanager
from pathlib import Path

import trio

from mesh import limits
from mesh.errors import LocalError
from mesh.payments.service.status_client import (
    REQUEST,
    SOCKET_FILE,
    NoStatusResponse,
    NotRunning,
    connect_status,
    live_status,
)
from mesh.shell.net.connection import ConnectionGuard
from mesh.shell.system.output import Json
from mesh.shell.system.private_socket import listen_privately

__all__ = [
    "SOCKET_FILE",
    "NoStatusResponse",
    "NotRunning",
    "StatusSocketError",
    "connect_status",
    "live_status",
    "serve_status",
]


class StatusSocketError(LocalError):
    """The socket cannot be created. The program can run without it."""


StatusSource = Callable[[], Awaitable[dict[str, Json]]]


@asynccontextmanager
async def serve_status(directory: Path, report: StatusSource) -> AsyncIterator[None]:
    """Serve status requests for the duration of the block, or raise :class:`StatusSocketError` on entry.

    The caller must hold the directory lock, because an existing socket is assumed to be stale and is removed.
    """
    path = directory / SOCKET_FILE
    with ExitStack() as stack:
        try:
            sock, token = stack.enter_context(listen_privately(path, limits.STATUS_CLIENTS_MAX))
        except OSError as error:
            raise StatusSocketError(
                f"'tapmesh status' is unavailable: cannot create {path}: {error.strerror}. Everything else works, and "
                "no money is affected"
            ) from error
        listener = stack.enter_context(trio.socket.from_stdlib_socket(sock))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_accept, listener, _Responder(report, token + REQUEST))
            yield
            nursery.cancel_scope.cancel()


class _Responder:
    """The response cache and client count, shared by all connections."""

    def __init__(self, report: StatusSource, request: bytes) -> None:
        self._report = report
        self.request = request
        self._lock = trio.Lock()
        self._line = b""
        self._expires_at = -1.0
        self.clients = 0

    async def line(self) -> bytes:
        async with self._lock:
            if trio.current_time() >= self._expires_at:
                document = await self._report()
                self._line = json.dumps(document, ensure_ascii=False).encode("utf-8") + b"\n"
                self._expires_at = trio.current_time() + limits.STATUS_PAUSE_S
            return self._line


async def _accept(listener: trio.socket.SocketType, responder: _Responder) -> None:
    async with trio.open_nursery() as nursery:
        while True:
            try:
                client, _ = await listener.accept()
            except OSError:
                # Out of file descriptors, or the client disconnected. Neither is fatal.
                await trio.sleep(limits.STATUS_PAUSE_S)
                continue
            if responder.clients >= limits.STATUS_CLIENTS_MAX:
                client.close()
                continue
            responder.clients += 1
            nursery.start_soon(_serve, trio.SocketStream(client), responder)


async def _serve(stream: trio.SocketStream, responder: _Responder) -> None:
    try:
        with ConnectionGuard():
            async with stream:
                while await _receive_request(stream, responder.request):
                    line = await responder.line()
                    with trio.move_on_after(limits.STATUS_SEND_S_MAX) as timeout:
                        await stream.send_all(line)
                    if timeout.cancelled_caught:
                        return
    finally:
        responder.clients -= 1


async def _receive_request(stream: trio.SocketStream, expected: bytes) -> bool:
    """Read a line and return True if it is a valid request; False on EOF, timeout or any other input."""
    request = b""
    with trio.move_on_after(limits.STATUS_IDLE_S_MAX):
        while not request.endswith(b"\n"):
            more = await stream.receive_some(limits.STATUS_REQUEST_BYTES_MAX)
            request += more
            if not more or len(request) > limits.STATUS_REQUEST_BYTES_MAX:
                return False
    return secrets.compare_digest(request, expected)
