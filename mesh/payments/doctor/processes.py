"""Facts about other processes, from /proc. Processes of other users may be hidden."""

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

_PROC: Final = Path("/proc")
_TCP_LISTEN: Final = "0A"


def command_line(process: str) -> list[str]:
    """Return a process's arguments, or none if they are unknown."""
    try:
        return os.fsdecode((_PROC / process / "cmdline").read_bytes()).removesuffix("\0").split("\0")
    except OSError:
        return []


def working_directory(process: str) -> Path | None:
    with suppress(OSError):
        return (_PROC / process / "cwd").resolve(strict=True)
    return None


def listening_processes(port: int) -> list[str]:
    """Return the ids of the visible processes that listen on a TCP port."""
    sockets = set(_listening_sockets(port))
    processes = (path.name for path in _PROC.glob("[0-9]*"))
    return [process for process in processes if not sockets.isdisjoint(open_files(process))]


def open_files(process: str) -> list[str]:
    """Return the targets of a process's file descriptors, or none if they are hidden."""
    targets = []
    with suppress(OSError):
        for descriptor in (_PROC / process / "fd").iterdir():
            with suppress(OSError):  # It was closed meanwhile.
                targets.append(str(descriptor.readlink()))
    return targets


def _listening_sockets(port: int) -> Iterator[str]:
    for table in ("tcp", "tcp6"):
        with suppress(OSError):
            for line in (_PROC / "net" / table).read_text(encoding="ascii").splitlines()[1:]:
                _, local, _, state, *_rest = columns = line.split()
                if state == _TCP_LISTEN and local.endswith(f":{port:04X}"):
                    yield f"socket:[{columns[9]}]"
