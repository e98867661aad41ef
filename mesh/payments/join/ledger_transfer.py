"""The end of a server's join: the ledger that the office has kept so far (docs/spec/join.md, "Moving the ledger")."""

from __future__ import annotations

from contextlib import nullcontext
from pathlib import Path
from typing import Final

import trio

from mesh.limits import JOIN_STEP_S_MAX
from mesh.payments.formats.join import BadJoinMessage
from mesh.payments.join.stream import JoinStream
from mesh.shell.system.files import create_file

_SIZE_BYTES: Final = 8
_CHUNK_BYTES: Final = 64 * 1024
_STORED: Final = b"stored"
_STORE_S_MAX: Final = 600.0


async def send_ledger(stream: JoinStream, backup: Path | None) -> None:
    size = 0 if backup is None else (await trio.Path(backup).stat()).st_size
    await stream.send(size.to_bytes(_SIZE_BYTES), timeout_s=JOIN_STEP_S_MAX)
    if backup is not None:
        with backup.open("rb") as file:
            while chunk := file.read(_CHUNK_BYTES):
                await stream.send(chunk, timeout_s=_STORE_S_MAX)


async def receive_ledger(stream: JoinStream, path: Path) -> bool:
    """Store the ledger atomically, unless an earlier attempt did. Return False if the office has none."""
    remaining = int.from_bytes(await stream.receive(bytes_max=_SIZE_BYTES, timeout_s=JOIN_STEP_S_MAX))
    if not remaining:
        return False
    is_stored = await trio.Path(path).exists()
    with nullcontext() if is_stored else create_file(path, private=True) as file:
        while remaining:
            chunk = await stream.receive(bytes_max=min(remaining, _CHUNK_BYTES), timeout_s=JOIN_STEP_S_MAX)
            remaining -= len(chunk)
            if file is not None:
                file.write(chunk)
    return True


async def send_confirmation(stream: JoinStream) -> None:
    await stream.send(_STORED, timeout_s=JOIN_STEP_S_MAX)


async def receive_confirmation(stream: JoinStream) -> None:
    if await stream.receive(bytes_max=len(_STORED), timeout_s=_STORE_S_MAX) != _STORED:
        raise BadJoinMessage("expected the confirmation that the ledger was stored")
