"""The client of a running program's status socket (:mod:`.status_socket`).

Keep its imports light, and without trio: they are most of the time that `tapmesh status` takes.
"""

import json
import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any, Final

from mesh import limits
from mesh.errors import LocalError
from mesh.shell.system.private_socket import connect_privately

SOCKET_FILE: Final = "status.sock"
REQUEST: Final = b"status\n"
_READ_BYTES: Final = 64 * 1024
_HUNG_UP: Final = "it exited, or has too many status clients"


class NotRunning(LocalError):
    """No program runs with this device."""


class NoStatusResponse(LocalError):
    """A program has the device open but gave no valid response."""


class StatusClient:
    def __init__(self, sock: socket.socket, token: bytes, directory: Path) -> None:
        self._socket = sock
        self._token = token
        self._directory = directory

    def request(self) -> dict[str, Any]:
        """Return the current status, or raise :class:`NoStatusResponse`."""
        try:
            self._socket.sendall(self._token + REQUEST)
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
