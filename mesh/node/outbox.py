"""A forwarder's saved state: its cursor, and the batch that the receiver has not confirmed.

A batch is saved before it is sent. So whatever may have arrived is behind the cursor, and is retracted if necessary::

    file = SHA-256 of the rest || [1, cursor, [retraction, ...], [entry, ...], {log id: seq retracted from}]
"""

from __future__ import annotations

import os
from dataclasses import astuple, dataclass, field
from hashlib import sha256
from pathlib import Path
from typing import Final

import cbor2

from mesh.errors import StorageError
from mesh.node.cursor import Cursor
from mesh.node.events import Entry, Retraction
from mesh.node.last_errors import LOGGER
from mesh.shell.system.files import sync_directory

_VERSION: Final = 1
_DIGEST_BYTES: Final = 32


@dataclass(slots=True)
class Outbox:
    path: Path
    cursor: Cursor = field(default_factory=Cursor)
    retractions: list[Retraction] = field(default_factory=list)
    entries: list[Entry] = field(default_factory=list)
    retracted_from: dict[bytes, int] = field(default_factory=dict)
    """For each log, where its latest retraction began."""

    @property
    def pending(self) -> list[Entry | Retraction]:
        return [*self.retractions, *self.entries]

    def add(self, event: Entry | Retraction) -> None:
        """Queue an event. A retraction takes the place of the pending entries that it covers."""
        if isinstance(event, Retraction):
            self.entries = [entry for entry in self.entries if not event.covers(entry)]
            self.retractions.append(event)
            self.retracted_from[event.log_id] = event.from_seq
        else:
            self.entries.append(event)

    def remove(self, count: int) -> None:
        """Drop the first of the `pending` events."""
        del self.entries[: max(0, count - len(self.retractions))]
        del self.retractions[:count]

    def save(self) -> None:
        retractions, entries = list(map(astuple, self.retractions)), list(map(astuple, self.entries))
        data = cbor2.dumps([_VERSION, bytes(self.cursor), retractions, entries, self.retracted_from])
        partial = self.path.with_suffix(".partial")
        try:
            with partial.open("wb") as file:
                file.write(sha256(data).digest() + data)
                file.flush()
                os.fsync(file.fileno())
            partial.replace(self.path)
            sync_directory(self.path.parent)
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
        case [version, cursor, retractions, entries, retracted_from] if version == _VERSION:
            pending = [Retraction(*fields) for fields in retractions], [Entry(*fields) for fields in entries]
            return Outbox(path, Cursor(cursor), *pending, retracted_from)
        case _:
            LOGGER.warning("%s is damaged, so everything is forwarded to %s again", path, name)
            return Outbox(path)
