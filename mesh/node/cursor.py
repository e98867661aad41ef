"""An application's place in the stream of events.

::

    cursor = [1, {log id: [seq, entry id]}, {log id: seq of a fork}, {serial: revocation number}] || CRC-32
"""

from __future__ import annotations

from typing import Final
from zlib import crc32

import cbor2

from mesh.core.entry import Position
from mesh.errors import LocalError

_VERSION: Final = 1
_CHECKSUM_BYTES: Final = 4


class Cursor:
    """A record of the events that were delivered. `Node.read` and `Node.follow` advance it with each event.

    Save ``bytes(cursor)`` atomically with the state that those events produced, and each event takes effect exactly
    once. A cursor names entries by their hashes, so it is valid on every node of the mesh, also after a restore. It
    takes about 60 bytes per log, and serves one iteration at a time. Its attributes are private.

    Args:
        saved: An earlier ``bytes(cursor)``. The default starts at the beginning.

    Raises:
        LocalError: `saved` is damaged or not a cursor.
    """

    def __init__(self, saved: bytes = b"") -> None:
        self.positions: dict[bytes, Position] = {}
        self.forks: dict[bytes, int] = {}
        self.revocations: dict[int, int] = {}
        if saved == b"":
            return
        match _decode(saved):
            case [int(version), dict(positions), dict(forks), dict(revocations)] if version == _VERSION:
                self.positions = {log_id: Position(*pair) for log_id, pair in positions.items()}
                self.forks, self.revocations = forks, revocations
            case _:
                raise LocalError(
                    "the saved cursor is damaged, or a newer version wrote it. Discard the state that was saved with "
                    "it, and read again from Cursor()"
                )

    def __bytes__(self) -> bytes:
        positions = {log_id: [position.seq, position.id] for log_id, position in self.positions.items()}
        data = cbor2.dumps([_VERSION, positions, self.forks, self.revocations])
        return data + _checksum(data)


def _checksum(data: bytes) -> bytes:
    return crc32(data).to_bytes(_CHECKSUM_BYTES, "big")


def _decode(saved: bytes) -> object:
    data = saved[:-_CHECKSUM_BYTES]
    try:
        return cbor2.loads(data) if saved[-_CHECKSUM_BYTES:] == _checksum(data) else None
    except cbor2.CBORDecodeError:
        return None
