"""A socket that serves only the owner of a directory.

On Linux it is a Unix socket with mode 0600. Windows has none, and macOS allows it only short paths. There it is a
loopback port, to which any user can connect, so each request must begin with a token. The port and the token are in a
private file, which counts only while the server holds its lock: after a crash, a stranger may have the port.
"""

import os
import secrets
import socket
import stat
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from mesh.shell.system.lock import hold_note, read_note

_USES_PORT = sys.platform != "linux"
_LOOPBACK: Final = "127.0.0.1"
_ADDRESS_BYTES_MAX: Final = 107
"""The length of `sun_path` without its terminating NUL (unix(7))."""


@contextmanager
def listen_privately(path: Path, backlog: int) -> Iterator[tuple[socket.socket, bytes]]:
    """Yield a listener and the token, which may be empty, or raise `OSError`. An existing socket counts as stale."""
    with _new_socket() as sock:
        if _USES_PORT:
            sock.bind((_LOOPBACK, 0))
            sock.listen(backlog)
            token = secrets.token_hex(16)
            with hold_note(_note_file(path), f"{sock.getsockname()[1]} {token}"):
                yield sock, token.encode()
            return
        _remove_stale_socket(path)
        with _address(path) as address:
            sock.bind(address)
        try:
            sock.listen(backlog)
            yield sock, b""
        finally:
            with suppress(OSError):
                path.unlink()


@contextmanager
def connect_privately(path: Path, timeout_s: float) -> Iterator[tuple[socket.socket, bytes]]:
    """Yield a connection and its token. Without a server, raise `FileNotFoundError` or `ConnectionRefusedError`."""
    with _new_socket() as sock:
        sock.settimeout(timeout_s)
        token = ""
        if _USES_PORT:
            port, _, token = (read_note(_note_file(path)) or "").partition(" ")
            if not port.isdecimal():
                raise ConnectionRefusedError
            sock.connect((_LOOPBACK, int(port)))
        else:
            with _address(path) as address:
                sock.connect(address)
        yield sock, token.encode()


def _new_socket() -> socket.socket:
    if sys.platform != "linux" or _USES_PORT:
        return socket.socket()
    sock = socket.socket(socket.AF_UNIX)
    os.fchmod(sock.fileno(), 0o600)  # Before binding, so that other users never have access, whatever the umask.
    return sock


def _note_file(path: Path) -> Path:
    return path.with_name(f"lock.{path.stem}")  # Backups omit locks.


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
    if sys.platform != "linux" or len(os.fsencode(path)) <= _ADDRESS_BYTES_MAX:
        yield str(path)
        return
    directory = os.open(path.parent, os.O_PATH | os.O_DIRECTORY)
    try:
        yield f"/proc/self/fd/{directory}/{path.name}"
    finally:
        os.close(directory)
