"""Joins a document's entries into edits, and records which changes they contain. No I/O."""

from collections import defaultdict
from collections.abc import Iterable
from hashlib import sha256

from mesh.node.documents.changes import Change
from mesh.node.documents.entries import decode_edit, decode_part
from mesh.node.events import Entry

type _PartId = tuple[bytes, int, bytes]
"""A log, a seq and the hash of the data."""


class EditIndex:
    """An edit is represented by its last entry.

    Attributes:
        received: All entries, by id.
        trusted: The ids of the trusted ones.
        incomplete: The edits that lack a part, by id.
        malformed: The edits that cannot be decoded, by id.
        changes: The changes of the other edits, by hash.
        sources: The ids of the edits that contain a change. Only a shared change normally has several.
    """

    def __init__(self) -> None:
        self.received: dict[bytes, Entry] = {}
        self.trusted: set[bytes] = set()
        self.incomplete: dict[bytes, Entry] = {}
        self.malformed: dict[bytes, Entry] = {}
        self.changes: dict[bytes, Change] = {}
        self.sources: dict[bytes, set[bytes]] = {}
        self._parts: dict[_PartId, bytes] = {}
        self._awaited = defaultdict[_PartId, set[Entry]](set)
        """The incomplete edits, by a part that they lack."""

    def add(self, entries: Iterable[Entry]) -> list[bytes]:
        """Return the hashes of the changes whose edits these entries complete."""
        candidates: list[Entry] = []
        for entry in entries:
            self.received[entry.id] = entry
            if (part := decode_part(entry)).earlier is None:
                key = entry.log_id, entry.seq, sha256(part.data).digest()
                self._parts[key] = part.data
                candidates += self._awaited.pop(key, ())
            else:
                candidates.append(entry)
        return [change.hash for entry in candidates for change in self._complete(entry)]

    def _complete(self, last: Entry) -> list[Change]:
        _, earlier, data = decode_part(last)
        assert earlier is not None
        keys = [(last.log_id, seq, digest) for seq, digest in enumerate(earlier, last.seq - len(earlier))]
        if missing := [key for key in keys if key not in self._parts]:
            self._awaited[missing[-1]].add(last)
            self.incomplete[last.id] = last
            return []
        self.incomplete.pop(last.id, None)
        try:
            changes = decode_edit(last, b"".join(self._parts[key] for key in keys) + data)
        except ValueError:
            self.malformed[last.id] = last
            return []
        for change in changes:
            self.changes.setdefault(change.hash, change)
            self.sources.setdefault(change.hash, set()).add(last.id)
        return changes

    def is_trusted(self, digest: bytes) -> bool:
        """Return True if a trusted edit contains this change."""
        return not self.trusted.isdisjoint(self.sources.get(digest, ()))

    def changes_of(self, entry_ids: set[bytes]) -> dict[bytes, set[bytes]]:
        """Return the hashes in each of these edits that is stored."""
        found = defaultdict[bytes, set[bytes]](set)
        if entry_ids:
            for digest, sources in self.sources.items():
                for entry_id in sources & entry_ids:
                    found[entry_id].add(digest)
        return found

    def entries_of(self, hashes: Iterable[bytes]) -> set[Entry]:
        return {self.received[entry_id] for digest in hashes for entry_id in self.sources.get(digest, ())}

    def trusted_among(self, entries: Iterable[Entry]) -> list[Entry]:
        return [entry for entry in entries if entry.id in self.trusted]
