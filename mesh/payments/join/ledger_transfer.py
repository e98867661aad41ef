"""The end of a server's join: the ledger that the office has kept so far (docs/spec/join.md, "Moving the ledger")."""

from contextlib import nullcontext
from pathlib import Path
from typing import Final

import trio

from mesh.shell.join.stream import STORE_S_MAX, JoinStream
from mesh.shell.system.files import create_file

_SIZE_BYTES: Final = 8
_CHUNK_BYTES: Final = 64 * 1024


async def send_ledger(stream: JoinStream, backup: Path | None) -> None:
    size = 0 if backup is None else (await trio.Path(backup).stat()).st_size
    await stream.send(size.to_bytes(_SIZE_BYTES))
    if backup is not None:
        with backup.open("rb") as file:
            while chunk := file.read(_CHUNK_BYTES):
                await stream.send(chunk, timeout_s=STORE_S_MAX)


async def receive_ledger(stream: JoinStream, path: Path) -> bool:
    """Store the ledger atomically, unless an earlier attempt did. Return False if the office has none."""
    remaining = int.from_bytes(await stream.receive(bytes_max=_SIZE_BYTES))
    if not remaining:
        return False
    is_stored = await trio.Path(path).exists()
    with nullcontext() if is_stored else create_file(path, private=True) as file:
        while remaining:
            chunk = await stream.receive(bytes_max=min(remaining, _CHUNK_BYTES))
            remaining -= len(chunk)
            if file is not None:
                file.write(chunk)
    return True
