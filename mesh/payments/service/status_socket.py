"""Server and client for the Unix socket through which `tapmesh status` queries a running program.

The socket is in the device directory and has mode 0600. A request is the line `status`, and the response is one line of
JSON (docs/spec/status.md). Clients cannot stall the program: their number and request size are limited, slow readers
are disconnected, and responses are briefly cached.
"""

from __future__ import annotations

import json
import os
import socket
import stat
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import trio

from mesh import limits
from mesh.errors import LocalError
from mesh.shell.net.connection import ConnectionGuard
from mesh.shell.system.output import Json

SOCKET_FILE: Final = "status.sock"
_REQUEST: Final = b"status\n"
_MODE: Final = 0o600
_ADDRESS_BYTES_MAX: Final = 107
"""The length of `sun_path` without its terminating NUL (unix(7))."""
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
    listener = _listen(directory)
    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_accept, listener, _Responder(report))
            yield
            nursery.cancel_scope.cancel()
    finally:
        listener.close()
        with suppress(OSError):
            (directory / SOCKET_FILE).unlink()


def _listen(directory: Path) -> trio.socket.SocketType:
    path = directory / SOCKET_FILE
    try:
        _remove_stale_socket(path)
        sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_CLOEXEC)
        try:
            # Set the mode before binding, so that other users never have access, whatever the umask.
            os.fchmod(sock.fileno(), _MODE)
            with _address(path) as address:
                sock.bind(address)
            sock.listen(limits.STATUS_CLIENTS_MAX)
            return trio.socket.from_stdlib_socket(sock)
        except BaseException:
            sock.close()
            raise
    except OSError as error:
        raise StatusSocketError(
            f"'tapmesh status' is unavailable: cannot create {path}: {error.strerror}. Everything else works, and no "
            "money is affected"
        ) from error


def _remove_stale_socket(path: Path) -> None:
    try:
        mode = path.lstat().st_mode
    except FileNotFoundError:
        return
    if not stat.S_ISSOCK(mode):
        raise FileExistsError(None, "the path exists and is not a socket")
    path.unlink()


@contextmanager
def _address(path: Path) -> Iterator[str]:
    """Yield `path`, or an equivalent under /proc if it is too long for a socket address."""
    if len(os.fsencode(path)) <= _ADDRESS_BYTES_MAX:
        yield str(path)
        return
    directory = os.open(path.parent, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        yield f"/proc/self/fd/{directory}/{path.name}"
    finally:
        os.close(directory)


class _Responder:
    """The response cache and client count, shared by all connections."""

    def __init__(self, report: StatusSource) -> None:
        self._report = report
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
                while await _receive_request(stream):
                    line = await responder.line()
                    with trio.move_on_after(limits.STATUS_SEND_S_MAX) as timeout:
                        await stream.send_all(line)
                    if timeout.cancelled_caught:
                        return
    finally:
        responder.clients -= 1


async def _receive_request(stream: trio.SocketStream) -> bool:
    """Read a line and return True if it is a valid request; False on EOF, timeout or any other input."""
    request = b""
    with trio.move_on_after(limits.STATUS_IDLE_S_MAX):
        while not request.endswith(b"\n"):
            more = await stream.receive_some(limits.STATUS_REQUEST_BYTES_MAX)
            request += more
            if not more or len(request) > limits.STATUS_REQUEST_BYTES_MAX:
                return False
    return request == _REQUEST


# -- Client --------------------------------------------------------------------------------------------------------


@dataclass(slots=True)
class StatusClient:
    _socket: socket.socket
    _directory: Path

    def request(self) -> dict[str, Any]:
        """Return the current status, or raise :class:`NoStatusResponse`."""
        try:
            self._socket.sendall(_REQUEST)
            line = self._read_line()
        except TimeoutError as error:
            raise self._error("the request timed out") from error
        except OSError as error:
            raise self._error(_HUNG_UP) from error
        try:
            document = json.loads(line)
        except ValueError as error:
            raise self._error("its response is not a status document") from error
        if not isinstance(document, dict) or document.get("event") != "status":
            raise self._error("its response is not a status document")
        return document

    def _read_line(self) -> bytes:
        parts, size = [], 0
        while True:
            part = self._socket.recv(_READ_BYTES)
            parts.append(part)
            size += len(part)
            if not part:
                raise self._error(_HUNG_UP)
            if part.endswith(b"\n"):
                return b"".join(parts)
            if size > limits.STATUS_ANSWER_BYTES_MAX:
                raise self._error("its response is too large")

    def _error(self, reason: str) -> NoStatusResponse:
        return NoStatusResponse(
            f"the program using {self._directory} did not report its status: {reason}. Completed transactions are "
            f"safe on its disk. Try again, or check its output"
        )


@contextmanager
def connect_status(directory: Path, timeout_s: float) -> Iterator[StatusClient]:
    """Connect to the device's running program, or raise :class:`NotRunning` or :class:`NoStatusResponse`."""
    path = directory / SOCKET_FILE
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_CLOEXEC) as sock:
        sock.settimeout(timeout_s)
        try:
            with _address(path) as address:
                sock.connect(address)
        except (FileNotFoundError, ConnectionRefusedError) as error:
            raise NotRunning(f"no process is using the device in {directory}") from error
        except PermissionError as error:
            raise NoStatusResponse(
                f"{path} belongs to another user; nothing was changed, and no money is affected. Run this command as "
                f"the program's user, for example with sudo -u"
            ) from error
        except OSError as error:
            raise NoStatusResponse(f"{path} cannot be queried: {error.strerror}; nothing was changed") from error
        yield StatusClient(sock, directory)


def live_status(directory: Path, timeout_s: float = 5.0) -> dict[str, Any] | None:
    """Return the status of the device's program, or None if it is stopped or does not answer."""
    with suppress(NotRunning, NoStatusResponse), connect_status(directory, timeout_s) as client:
        return client.request()
    return None
