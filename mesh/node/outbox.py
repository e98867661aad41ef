"""A forwarder's saved state: its cursor, and the batch that the receiver has not confirmed.

A batch is saved before it is sent. So whatever may have arrived is behind the cursor, and is retracted if necessary::

    file = SHA-256 of the rest || [1, cursor, [retraction, ...], [entry, ...], {log id: correction}]
"""

from __future__ import annotations

from dataclasses import dataclass, field
from hashlib import sha256
from pathlib import Path
from typing import Final

import cbor2

from mesh.core.row_format import RowFormat
from mesh.errors import StorageError
from mesh.node.corrections import Correction
from mesh.node.cursor import Cursor
from mesh.node.events import Entry, Retraction
from mesh.node.last_errors import LOGGER
from mesh.shell.system.files import replace_file

_VERSION: Final = 1
_DIGEST_BYTES: Final = 32
_RETRACTION_ROW: Final = RowFormat(Retraction, ("author", "log_id", "from_seq"))
_ENTRY_ROW: Final = RowFormat(Entry, ("author", "log_id", "seq", "id", "time_ms", "kind", "body"))
_CORRECTION_ROW: Final = RowFormat(Correction, ("from_seq", "resend_under"))


@dataclass(slots=True)
class Outbox:
    path: Path
    cursor: Cursor = field(default_factory=Cursor)
    retractions: dict[bytes, Retraction] = field(default_factory=dict)
    """By log."""
    entries: list[Entry] = field(default_factory=list)
    corrections: dict[bytes, Correction] = field(default_factory=dict)
    """The latest that was made to each log."""

    @property
    def pending(self) -> list[Entry | Retraction]:
        return [*self.retractions.values(), *self.entries]

    def drop_entries(self, log_id: bytes, from_seq: int) -> None:
        self.entries = [entry for entry in self.entries if entry.log_id != log_id or entry.seq < from_seq]

    def retract(self, retraction: Retraction) -> None:
        """Queue a retraction, unless a pending one covers more."""
        if retraction.from_seq <= self.retractions.get(retraction.log_id, retraction).from_seq:
            self.retractions[retraction.log_id] = retraction

    def remove(self, count: int) -> None:
        """Drop the first of the `pending` events."""
        del self.entries[: max(0, count - len(self.retractions))]
        self.retractions = dict(list(self.retractions.items())[count:])

    def save(self) -> None:
        retractions = [_RETRACTION_ROW.encode(event) for event in self.retractions.values()]
        entries = [_ENTRY_ROW.encode(entry) for entry in self.entries]
        corrections = {log_id: _CORRECTION_ROW.encode(latest) for log_id, latest in self.corrections.items()}
        data = cbor2.dumps([_VERSION, bytes(self.cursor), retractions, entries, corrections])
        try:
            replace_file(self.path, sha256(data).digest() + data)
        except OSError as error:
            raise StorageError(f"{self.path} cannot be written: {error.strerror}; check the disk") from error


def load_outbox(directory: Path, name: str) -> Outbox:
    """A missing or damaged file starts from the beginning, which is safe because the receiver ignores repeats."""
    path = directory / f"forward-{sha256(name.encode()).hexdigest()[:32]}"
    try:
        saved = path.read_bytes()
    except FileNotFoundError:
        return Outbox(path)
    except OSError as error:
        raise StorageError(f"{path} cannot be read: {error.strerror}") from error
    digest, data = saved[:_DIGEST_BYTES], saved[_DIGEST_BYTES:]
    match cbor2.loads(data) if sha256(data).digest() == digest else None:
        case [version, cursor, retractions, entries, corrections] if version == _VERSION:
            return Outbox(
                path,
                Cursor(cursor),
                {retraction.log_id: retraction for retraction in map(_RETRACTION_ROW.decode, retractions)},
                list(map(_ENTRY_ROW.decode, entries)),
                {log_id: _CORRECTION_ROW.decode(fields) for log_id, fields in corrections.items()},
            )
        case _:
            LOGGER.warning("%s is damaged, so everything is forwarded to %s again", path, name)
            return Outbox(path)
