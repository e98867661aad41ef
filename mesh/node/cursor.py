"""An application's place in the stream of events.

::

    cursor = [1, mesh id, {log id: [seq, entry id, author's serial, author's name]}, {log id: seq of a fork},
              {serial: revocation number}] || CRC-32
"""

from collections.abc import Sequence
from typing import Any, Final, NamedTuple
from zlib import crc32

import cbor2

from mesh.errors import LocalError

_VERSION: Final = 1
_CHECKSUM_BYTES: Final = 4


class Bookmark(NamedTuple):
    """The last entry that was read from a log. It names the author, because a node may not have that log."""

    seq: int
    id: bytes
    serial: int
    author: str

    def as_value(self) -> tuple[int, bytes, int, str]:
        return self.seq, self.id, self.serial, self.author

    @classmethod
    def from_value(cls, value: Sequence[Any]) -> Bookmark:
        seq, entry_id, serial, author = value
        return cls(seq=seq, id=entry_id, serial=serial, author=author)


class Cursor:
    """A record of the events that were delivered. `Node.read` and `Node.follow` advance it with each event.

    Save ``bytes(cursor)`` atomically with the state that those events produced, and each event takes effect exactly
    once. A cursor names entries by their hashes, so it is valid on every node of the mesh, also after a restore. It
    takes about 100 bytes per log. Iterators that share it divide the events. Its attributes are private.

    Args:
        saved: An earlier ``bytes(cursor)``. The default starts at the beginning.

    Raises:
        LocalError: `saved` is damaged or not a cursor.
    """

    def __init__(self, saved: bytes = b"") -> None:
        self.mesh_id = b""
        self.bookmarks: dict[bytes, Bookmark] = {}
        self.unsaved_logs: set[bytes] = set()
        """The logs whose rows are out of date, for a store that has a row per log."""
        self.forks: dict[bytes, int] = {}
        self.revocations: dict[int, int] = {}
        if saved == b"":
            return
        match _decode(saved):
            case [int(version), bytes(mesh), dict(logs), dict(forks), dict(revocations)] if version == _VERSION:
                self.bookmarks = {log_id: Bookmark.from_value(fields) for log_id, fields in logs.items()}
                self.mesh_id, self.forks, self.revocations = mesh, forks, revocations
            case _:
                raise LocalError(
                    "the saved cursor is damaged, or a newer version wrote it. Discard the state that was saved with "
                    "it, and read again from Cursor()"
                )

    def __bytes__(self) -> bytes:
        bookmarks = {log_id: bookmark.as_value() for log_id, bookmark in self.bookmarks.items()}
        data = cbor2.dumps([_VERSION, self.mesh_id, bookmarks, self.forks, self.revocations])
        return data + _checksum(data)


def _checksum(data: bytes) -> bytes:
    return crc32(data).to_bytes(_CHECKSUM_BYTES, "big")


def _decode(saved: object) -> object:
    if not isinstance(saved, bytes | bytearray | memoryview):
        raise TypeError(f"a saved cursor must be bytes, not {type(saved).__name__}")
    saved = bytes(saved)
    data = saved[:-_CHECKSUM_BYTES]
    try:
        return cbor2.loads(data) if saved[-_CHECKSUM_BYTES:] == _checksum(data) else None
    except cbor2.CBORDecodeError:
        return None
