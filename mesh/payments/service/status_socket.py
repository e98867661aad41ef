"""Server and client for the socket through which `tapmesh status` queries a running program.

Only the owner of the device directory is served. A request is the line `status`, after the socket's token if it has
one, and the response is one line of JSON (docs/spec/status.md). Clients cannot stall the program: their number and
request size are limited, slow readers are disconnected, and responses are briefly cached.
"""

from __future__ import annotations

import json
import secrets
import socket
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import ExitStack, asynccontextmanager, contextmanager, suppress
from pathlib import Path
from typing import Any, Final

import trio

from mesh import limits
from mesh.errors import LocalError
from mesh.shell.net.connection import ConnectionGuard
from mesh.shell.system.output import Json
from mesh.shell.system.private_socket import connect_privately, listen_privately

SOCKET_FILE: Final = "status.sock"
_REQUEST: Final = b"status\n"
_READ_BYTES: Final = 64 * 1024
_HUNG_UP: Final = "it exited, or has too many status clients"


class StatusSocketError(LocalError):
    """The socket cannot be created. The program can run without it."""


class NotRunning(LocalError):
    """No program runs with this device."""


class NoStatusResponse(LocalError):
    """A program has the device open but gave no valid response."""


StatusSource = Callable[[], Awaitable[dict[str, Json]]]


# -- Server --------------------------------------------------------------------------------------------------------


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
            nursery.start_soon(_accept, listener, _Responder(report, token + _REQUEST))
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


# -- Client --------------------------------------------------------------------------------------------------------


class StatusClient:
    def __init__(self, sock: socket.socket, token: bytes, directory: Path) -> None:
        self._socket = sock
        self._token = token
        self._directory = directory

    def request(self) -> dict[str, Any]:
        """Return the current status, or raise :class:`NoStatusResponse`."""
        try:
            self._socket.sendall(self._token + _REQUEST)
            line = self._read_line()
        except TimeoutError as error:
            raise self._error("the request timed out") from error
        except OSError as error:
            raise self._error(_HUNG_UP) from error
        with suppress(ValueError):
            if isinstance(document := json.loads(line), dict) and document.get("event") == "status":
                return document
        raise self._error("its response is not a status document")

    def _read_line(self) -> bytes:
        line = bytearray()
        while part := self._socket.recv(_READ_BYTES):
            line += part
            if part.endswith(b"\n"):
                return bytes(line)
            if len(line) > limits.STATUS_ANSWER_BYTES_MAX:
                raise self._error("its response is too large")
        raise self._error(_HUNG_UP)

    def _error(self, reason: str) -> NoStatusResponse:
        return NoStatusResponse(
            f"the program using {self._directory} did not report its status: {reason}. Completed transactions are "
            f"safe on its disk. Try again, or check its output"
        )


@contextmanager
def connect_status(directory: Path, timeout_s: float) -> Iterator[StatusClient]:
    """Connect to the device's running program, or raise :class:`NotRunning` or :class:`NoStatusResponse`."""
    path = directory / SOCKET_FILE
    with ExitStack() as stack:
        try:
            sock, token = stack.enter_context(connect_privately(path, timeout_s))
        except (FileNotFoundError, ConnectionRefusedError) as error:
            raise NotRunning(f"no process is using the device in {directory}") from error
        except PermissionError as error:
            raise NoStatusResponse(
                f"{path} belongs to another user; nothing was changed, and no money is affected. Run this command as "
                f"the program's user, for example with sudo -u"
            ) from error
        except OSError as error:
            raise NoStatusResponse(f"{path} cannot be queried: {error.strerror}; nothing was changed") from error
        yield StatusClient(sock, token, directory)


def live_status(directory: Path, timeout_s: float = 5.0) -> dict[str, Any] | None:
    """Return the status of the device's program, or None if it is stopped or does not answer."""
    with suppress(NotRunning, NoStatusResponse), connect_status(directory, timeout_s) as client:
        return client.request()
    return None
