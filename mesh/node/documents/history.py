"""Decides which changes a document consists of, and applies them. No I/O.

They are the trusted changes and all that those depend on. New ones are applied incrementally. Automerge cannot remove
a change, so anything else rebuilds the document.
"""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Sequence
from copy import copy
from itertools import batched, filterfalse
from typing import Any, Final, NamedTuple

from automerge import core

from mesh.node.documents.changes import Change, count_rows
from mesh.node.documents.columns import encode_bytes, encode_list, require
from mesh.node.documents.contents import Contents
from mesh.node.documents.defaults import WriteIndex
from mesh.node.documents.edit_index import EditIndex
from mesh.node.documents.entries import new_actor
from mesh.node.documents.graph import AppliedChange, ChangeGraph
from mesh.node.documents.listings import Listings, discard_outdated, list_new_maps
from mesh.node.events import Entry

_QUICK_CHANGES_MAX: Final = 128
_QUICK_ACTORS_MAX: Final = 32
"""The binding holds the GIL, and rewrites a document for each new actor."""
_QUICK_ROWS_MAX: Final = 20_000
_BATCH_CHANGES_MIN: Final = 1000
_BATCHES: Final = 10
"""Each batch also costs time in proportion to the whole document."""
_INCOMPLETE: Final = "the edit, or one that it depends on, is missing or malformed"


class EditRecord(NamedTuple):
    """An edit's last entry, the heads that it depends on, and its own."""

    entry: Entry
    before: list[bytes]
    after: list[bytes]


class History:
    """One document's entries, and the Automerge document that they add up to."""

    def __init__(self, author: str) -> None:
        self._author = author
        self.index = EditIndex()
        self._unreadable: set[bytes] = set()
        self._validated: dict[bytes, AppliedChange] = {}
        self._pinned: list[bytes] = []
        """The heads of an old version, which are wanted whatever their trust."""
        self.pending: list[Change] = []
        """The changes of the local edit that is not stored yet."""
        self.changed_keys: set[str] = set()
        self._reset()

    def _reset(self) -> None:
        self.automerge = core.Document(new_actor(self._author))
        self._use_graph(ChangeGraph())
        self._needs_rebuild = False
        self._unmerged: list[Change] = []
        self._wanted: set[bytes] = set()
        self._claims: dict[tuple[bytes, int], bytes] = {}
        """The first wanted change with each actor and sequence number."""
        self._rivals = defaultdict[tuple[bytes, int], set[bytes]](set)
        """All of them, where there are several. Automerge can apply only one."""
        self._blocked = defaultdict[bytes, list[Change]](list)
        self._rejected = dict.fromkeys(self._unreadable, "Automerge cannot apply the change")
        self.cached_changes = 0
        """How many of the applied changes, from the first, a snapshot has."""

    def _use_graph(self, graph: ChangeGraph) -> None:
        self.graph = graph
        self._writes = WriteIndex(graph)
        self._listings: Listings = {}

    @classmethod
    def resume(cls, author: str, index: EditIndex, graph: ChangeGraph, automerge: core.Document) -> History:
        """Continue from a snapshot, whose changes are all applied."""
        history = cls(author)
        history.index = index
        history._use_graph(graph)
        history.automerge = automerge
        automerge.set_actor(new_actor(author))  # Peers reject the binding's default.
        history._wanted = set(graph.applied)
        history._claims = {(change.actor, change.seq): digest for digest, change in index.changes.items()}
        history.cached_changes = len(graph.applied)
        return history

    def contents(self, transaction: Any = None, heads: list[bytes] | None = None) -> Contents:
        """Return a reader of the current state, of an open transaction of the binding, or of applied `heads`."""
        # The binding is ahead of the listings while it has an edit that is not merged yet, or was discarded.
        is_ahead = self._needs_rebuild or (self.pending and self.pending[-1].hash not in self.graph.applied)
        listings = self._listings if not is_ahead and transaction is None and heads is None else {}
        return Contents(self.automerge if transaction is None else transaction, self._writes, listings, heads)

    def receive(self, entries: Iterable[Entry], trust: dict[bytes, bool]) -> None:
        """Add entries, and change the trust in those with the given ids. An entry starts untrusted."""
        retracted = {entry_id for entry_id, is_trusted in trust.items() if not is_trusted}
        self.index.trusted.update(trust)
        self.index.trusted -= retracted
        arrived = self.index.add(entries)
        wanted = self._want([digest for digest in arrived if digest in self._wanted or self.index.is_trusted(digest)])
        self._unmerged += wanted
        if retracted or any((change.actor, change.seq) in self._rivals for change in wanted):
            self._needs_rebuild = True

    def add_pending(self, change: Change) -> None:
        self.pending.append(change)
        self.index.changes[change.hash] = change
        self._unmerged += self._want([change.hash])

    def check_pending(self) -> None:
        """Raise ValueError if peers would reject the latest pending change, once it is merged."""
        for change in self.pending[-1:]:
            require(change.hash in self.graph.applied, self._rejected.get(change.hash, "the edit cannot be applied"))

    def end_edit(self) -> None:
        """Discard the local edit unless its entries have arrived."""
        unstored = [change for change in self.pending if not self.index.is_trusted(change.hash)]
        self.pending = []
        for change in unstored:
            if change.hash not in self.index.sources:
                del self.index.changes[change.hash]
        if unstored:
            self._needs_rebuild = True

    def can_merge_quickly(self) -> bool:
        changes = [change for change in self._unmerged if change.hash not in self.graph.applied]
        for change in changes:
            changes.extend(self._blocked.get(change.hash, ()))
            if len(changes) > _QUICK_CHANGES_MAX:
                return False
        if self._needs_rebuild or _has_many_new_actors(changes):
            return False
        return sum(map(count_rows, changes)) <= _QUICK_ROWS_MAX

    def is_at_rest(self) -> bool:
        """Return True if the document reflects exactly the entries that were received."""
        return not (self.pending or self._unmerged or self._needs_rebuild)

    def merge(self) -> None:
        """Bring the document up to date with what was received, added or discarded."""
        if self._needs_rebuild or not self._apply(self._admit(self._unmerged)):
            self._rebuild()

    def fork(self) -> History:
        """Return a copy that another thread can change while this one is read."""
        forked: History = _copy_containers(self)
        forked._writes = WriteIndex(forked.graph)
        forked.automerge = self.automerge.fork()
        forked.automerge.set_actor(self.automerge.get_actor())
        return forked

    def branch(self) -> History:
        """Return a history in which to write one change on top of this one, without copying it.

        The two share their graph, so neither may merge until the branch is discarded.
        """
        branch = History(self._author)
        branch._use_graph(self.graph)
        branch.automerge = self.automerge.fork()
        branch.automerge.set_actor(new_actor(self._author))
        return branch

    def at(self, heads: Iterable[bytes]) -> History:
        """Return a separate history of these changes and their ancestors, trusted or not, or raise ValueError.

        Another thread may change this history meanwhile. The binding's `fork(heads)` panics on concurrent changes.
        """
        past = History(self._author)
        past.index.changes = self.index.changes.copy()
        past._validated = self.graph.applied.copy()
        past._pinned = list(heads)
        past._unmerged = past._select()
        past.merge()
        require(not past.omits_edits(), _INCOMPLETE)
        return past

    def hashes_of(self, entry: Entry) -> list[bytes]:
        """Return the changes of the edit that ends with this entry, or raise ValueError if it has none."""
        hashes = self.index.changes_of({entry.id}).get(entry.id, ())
        require(hashes, _INCOMPLETE)
        return sorted(hashes)

    def edits(self) -> list[EditRecord]:
        """Return the applied edits in the order of their times, but none before one that it depends on."""
        contents = defaultdict[Entry, set[bytes]](set)
        times: dict[bytes, int] = {}
        for digest, applied in self.graph.applied.items():
            stored = self.index.entries_of([digest])
            sources = self.index.trusted_among(stored) or list(stored)
            for entry in sources:
                contents[entry].add(digest)
            written = min((entry.time_ms for entry in sources), default=0)
            times[digest] = max([written, *(times[parent] for parent in applied.change.dependencies)])

        def position(edit: EditRecord) -> tuple[int, int]:
            time_ms = max(edit.entry.time_ms, *(times[head] for head in edit.after))
            return time_ms, max(self.graph.applied[head].next_op for head in edit.after)

        return sorted((self._describe(entry, contents[entry]) for entry in _sort(contents)), key=position)

    def _describe(self, entry: Entry, hashes: set[bytes]) -> EditRecord:
        parents = {parent for digest in hashes for parent in self.index.changes[digest].dependencies}
        return EditRecord(entry, self.graph.heads_of(parents - hashes), self.graph.heads_of(hashes))

    def omits_edits(self) -> bool:
        """Return True if any edit is waiting or rejected."""
        index = self.index
        undecoded = index.incomplete.keys() & index.trusted or index.malformed.keys() & index.trusted
        return bool(undecoded) or len(self._wanted) > len(self.graph.applied)

    def lacks_dependencies(self) -> bool:
        return not self._blocked.keys() <= self.index.changes.keys()

    def to_review(self) -> list[Entry]:
        return _sort(self.index.entries_of(filterfalse(self.index.is_trusted, self.graph.applied)))

    def waiting(self) -> list[Entry]:
        blocked = self.index.entries_of(change.hash for changes in self._blocked.values() for change in changes)
        entries = blocked.union(self.index.incomplete.values()).difference(self.rejected())
        return _sort(self.index.trusted_among(entries))

    def rejected(self) -> list[Entry]:
        entries = self.index.entries_of(self._rejected).union(self.index.malformed.values())
        return _sort(self.index.trusted_among(entries))

    def _want(self, hashes: list[bytes]) -> list[Change]:
        """Return these changes, and those of their ancestors that were not wanted before."""
        self._wanted.update(hashes)
        found = []
        while hashes:
            if change := self.index.changes.get(hashes.pop()):
                found.append(change)
                if (first := self._claims.setdefault((change.actor, change.seq), change.hash)) != change.hash:
                    self._rivals[change.actor, change.seq] |= {first, change.hash}
                hashes += set(change.dependencies) - self._wanted
                self._wanted.update(change.dependencies)
        return found

    def _admit(self, changes: list[Change]) -> list[Change]:
        """Empty the list. Add to the graph what is valid and has its dependencies, and return it, ancestors first."""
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
                applied = self.graph.add(change, self._validated.get(change.hash))
            except ValueError as error:
                self._rejected[change.hash] = str(error)
            else:
                self.changed_keys.update(applied.root_keys)
                discard_outdated(self._listings, applied)
                if not self._pinned:  # An old version is read only in part, and only once.
                    self._listings |= list_new_maps(applied)
                admitted.append(change)
                changes += self._blocked.pop(change.hash, ())
        return admitted

    def _apply(self, changes: Sequence[Change]) -> bool:
        if _has_many_new_actors(changes):
            self.automerge = core.Document(self.automerge.get_actor())
            return _try_to_apply(self.automerge, [applied.change for applied in self.graph.applied.values()])
        committed = [change for change in self.pending[-1:] if not change.is_shared]
        unknown = [change for change in changes if change not in committed]
        return not unknown or _try_to_apply(self.automerge, unknown)

    def _rebuild(self) -> None:
        before = self._validated = self.graph.applied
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
        pending = [change.hash for change in self.pending]
        wanted = self._want([*filter(self.index.is_trusted, self.index.changes), *pending, *self._pinned])
        for rivals in self._rivals.values():
            for digest in sorted(rivals, key=self._rank)[1:]:
                self._rejected[digest] = "another change has the same sequence number"
        return wanted

    def _rank(self, digest: bytes) -> tuple[bool, int, bytes]:
        ranks = ((entry.id not in self.index.trusted, entry.time_ms) for entry in self.index.entries_of([digest]))
        return *min(ranks, default=(True, 0)), digest


def _has_many_new_actors(changes: Iterable[Change]) -> bool:
    return sum(change.seq == 1 for change in changes) > _QUICK_ACTORS_MAX


def _copy_containers(value: Any) -> Any:
    """Unlike `deepcopy`, share the entries and changes, which are never modified."""
    if not isinstance(value, (dict, list, set, History, EditIndex, ChangeGraph)):
        return value
    copied = copy(value)
    if not isinstance(copied, (list, set)):
        contents = copied if isinstance(copied, dict) else vars(copied)
        for key, item in contents.items():
            contents[key] = _copy_containers(item)
    return copied


def _sort(entries: Iterable[Entry]) -> list[Entry]:
    return sorted(entries, key=lambda entry: (entry.time_ms, entry.log_id, entry.seq, entry.id))


def _try_to_apply(automerge: core.Document, changes: Sequence[Change]) -> bool:
    """Return False if the binding failed, which leaves its document unusable. It takes changes only as a message."""
    try:
        for batch in _split_into_batches(changes):
            message = b"\x42\0\0\0" + encode_list([encode_bytes(b"".join(change.raw for change in batch))])
            automerge.receive_sync_message(core.SyncState(), core.Message.decode(message))
    except KeyboardInterrupt, SystemExit:
        raise
    except BaseException:  # noqa: BLE001  A panic is not an Exception, and its class cannot be imported.
        return False
    return True


def _split_into_batches(changes: Sequence[Change]) -> list[Sequence[Change]]:
    """Let the event loop run between batches, unless new actors would make the binding rewrite the document often."""
    if _has_many_new_actors(changes):
        return [changes]
    size = max(_BATCH_CHANGES_MIN, len(changes) // _BATCHES)
    return list(batched(changes, size))


def _find_unreadable(changes: Sequence[Change]) -> Change:
    def fails_with(index: int) -> bool:
        return not _try_to_apply(core.Document(), changes[: index + 1])

    return changes[bisect_left(range(len(changes) - 1), True, key=fails_with)]
