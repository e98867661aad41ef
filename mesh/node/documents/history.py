"""Decides which changes a document consists of, and applies them. No I/O.

They are the trusted changes and all that those depend on. New ones are applied incrementally. Automerge cannot remove
a change, so anything else rebuilds the document.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from hashlib import sha256

from automerge import core

from mesh.node.documents.changes import Change
from mesh.node.documents.columns import encode_bytes, encode_list, require
from mesh.node.documents.entries import decode_edit, decode_part, new_actor
from mesh.node.documents.graph import ChangeGraph
from mesh.node.events import Entry


class History:
    """One document's entries, and the Automerge document that they add up to."""

    def __init__(self, author: str) -> None:
        self._author = author
        self._trusted: set[bytes] = set()
        self._parts: dict[tuple[bytes, int, bytes], bytes] = {}
        self._incomplete: set[Entry] = set()
        self._malformed: set[Entry] = set()
        self._changes: dict[bytes, Change] = {}
        self._sources = defaultdict[bytes, set[Entry]](set)
        """The last entry of each edit that contains a change."""
        self._unreadable: set[bytes] = set()
        self.pending: list[Change] = []
        """The changes of the local edit that is not stored yet."""
        self.changed_keys: set[str] = set()
        self._reset()

    def _reset(self) -> None:
        self.automerge = core.Document(new_actor(self._author))
        self.graph = ChangeGraph()
        self._wanted: set[bytes] = set()
        self._claims = defaultdict[tuple[bytes, int], set[bytes]](set)
        """The wanted changes by actor and sequence number. Automerge can apply only one of each."""
        self._blocked = defaultdict[bytes, list[Change]](list)
        self._rejected = dict.fromkeys(self._unreadable, "Automerge cannot apply the change")

    def update(self, entries: Iterable[Entry], trust: dict[bytes, bool]) -> None:
        """Add entries, and change the trust in those with the given ids. An entry starts untrusted."""
        retracted = {entry_id for entry_id, is_trusted in trust.items() if not is_trusted}
        self._trusted.update(trust)
        self._trusted -= retracted
        arrived = self._assemble(entries)
        wanted = self._want([digest for digest in arrived if digest in self._wanted or self._is_trusted(digest)])
        if retracted or any(len(self._claims[change.actor, change.seq]) > 1 for change in wanted):
            self.rebuild()
        else:
            self._apply(self._admit(wanted))

    def add_pending(self, change: Change) -> None:
        """Add a change of the local edit, or raise ValueError if peers would reject it."""
        self.pending.append(change)
        self._changes[change.hash] = change
        admitted = self._admit(self._want([change.hash]))
        if change.is_shared:  # The binding made the others itself.
            self._apply(admitted)
        require(change.hash in self.graph.applied, self._rejected.get(change.hash, "the edit cannot be applied"))

    def end_edit(self) -> None:
        """Undo the local edit unless its entries have arrived."""
        unstored = [change for change in self.pending if not self._is_trusted(change.hash)]
        self.pending = []
        for change in unstored:
            if not self._sources[change.hash]:
                del self._changes[change.hash], self._sources[change.hash]
        if unstored:
            self.rebuild()

    def to_review(self) -> list[Entry]:
        return _sort(self._find_entries(lambda digest: digest in self.graph.applied and not self._is_trusted(digest)))

    def waiting(self) -> list[Entry]:
        entries = self._find_entries(lambda digest: digest not in self.graph.applied) | self._incomplete
        return _sort(entry for entry in entries.difference(self.rejected()) if entry.id in self._trusted)

    def rejected(self) -> list[Entry]:
        entries = self._find_entries(lambda digest: digest in self._rejected) | self._malformed
        return _sort(entry for entry in entries if entry.id in self._trusted)

    def _find_entries(self, matches: Callable[[bytes], bool]) -> set[Entry]:
        return {entry for digest in filter(matches, self._changes) for entry in self._sources[digest]}

    def _is_trusted(self, digest: bytes) -> bool:
        return any(entry.id in self._trusted for entry in self._sources[digest])

    def _assemble(self, entries: Iterable[Entry]) -> list[bytes]:
        """Return the hashes of the changes whose edits these entries complete."""
        for entry in entries:
            if (part := decode_part(entry)).earlier is None:
                self._parts[entry.log_id, entry.seq, sha256(part.data).digest()] = part.data
            else:
                self._incomplete.add(entry)
        return [change.hash for entry in list(self._incomplete) for change in self._complete(entry)]

    def _complete(self, last: Entry) -> list[Change]:
        _, earlier, data = decode_part(last)
        assert earlier is not None
        keys = [(last.log_id, seq, digest) for seq, digest in enumerate(earlier, last.seq - len(earlier))]
        if not all(key in self._parts for key in keys):
            return []
        self._incomplete.remove(last)
        try:
            changes = decode_edit(last, b"".join(self._parts[key] for key in keys) + data)
        except ValueError:
            self._malformed.add(last)
            return []
        for change in changes:
            self._changes.setdefault(change.hash, change)
            self._sources[change.hash].add(last)
        return changes

    def _want(self, hashes: list[bytes]) -> list[Change]:
        """Return these changes, and those of their ancestors that were not wanted before."""
        self._wanted.update(hashes)
        found = []
        while hashes:
            if change := self._changes.get(hashes.pop()):
                found.append(change)
                self._claims[change.actor, change.seq].add(change.hash)
                hashes += set(change.dependencies) - self._wanted
                self._wanted.update(change.dependencies)
        return found

    def _admit(self, changes: list[Change]) -> list[Change]:
        """Add to the graph what is valid and has its dependencies, and return that with ancestors first."""
        admitted = []
        changes.sort(key=lambda change: (change.start_op, change.hash), reverse=True)
        while changes:
            change = changes.pop()
            if change.hash in self.graph.applied or change.hash in self._rejected:
                continue
            if missing := [digest for digest in change.dependencies if digest not in self.graph.applied]:
                self._blocked[missing[0]].append(change)
                continue
            try:
                self.changed_keys |= self.graph.add(change).root_keys
            except ValueError as error:
                self._rejected[change.hash] = str(error)
            else:
                admitted.append(change)
                changes += self._blocked.pop(change.hash, ())
        return admitted

    def _apply(self, changes: Sequence[Change]) -> None:
        if changes and not _try_to_apply(self.automerge, changes):
            self.rebuild()

    def rebuild(self) -> None:
        before = self.graph.applied
        changed_keys = self.changed_keys.copy()
        while True:
            self._reset()
            changes = self._admit(self._select())
            if _try_to_apply(self.automerge, changes):
                break
            self._unreadable.add(_find_unreadable(changes).hash)
        either = before | self.graph.applied
        differing = before.keys() ^ self.graph.applied.keys()
        self.changed_keys = changed_keys.union(*(either[digest].root_keys for digest in differing))

    def _select(self) -> list[Change]:
        wanted = self._want([*filter(self._is_trusted, self._changes), *(change.hash for change in self.pending)])
        for rivals in self._claims.values():
            for digest in sorted(rivals, key=self._rank)[1:]:
                self._rejected[digest] = "another change has the same sequence number"
        return wanted

    def _rank(self, digest: bytes) -> tuple[bool, int, bytes]:
        times = [entry.time_ms for entry in self._sources[digest] if entry.id in self._trusted]
        return not times, min(times, default=0), digest


def _sort(entries: Iterable[Entry]) -> list[Entry]:
    return sorted(entries, key=lambda entry: (entry.time_ms, entry.log_id, entry.seq, entry.id))


def _try_to_apply(automerge: core.Document, changes: Sequence[Change]) -> bool:
    """Return False if the binding failed, which leaves its document unusable. It takes changes only as a message."""
    message = b"\x42\0\0\0" + encode_list([encode_bytes(b"".join(change.raw for change in changes))])
    try:
        automerge.receive_sync_message(core.SyncState(), core.Message.decode(message))
    except (KeyboardInterrupt, SystemExit):
        raise
    except BaseException:  # noqa: BLE001  A panic is not an Exception, and its class cannot be imported.
        return False
    return True


def _find_unreadable(changes: Sequence[Change]) -> Change:
    def fails_with(index: int) -> bool:
        return not _try_to_apply(core.Document(), changes[: index + 1])

    return changes[bisect_left(range(len(changes) - 1), True, key=fails_with)]
