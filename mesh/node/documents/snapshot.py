"""A disposable cache of a document's applied changes, so that opening it does not check them again. Functions block.

The entries remain the only source of truth. A snapshot names those from which it was made, and is used only if all of
them are still there. `History.receive` then gets the difference, as if the node had stayed open: the new entries, and
every change in trust. So it does not matter what happened meanwhile, or which release was running.

A snapshot has only what is applied. Edits that wait or are rejected are decoded again at each opening.
"""

from collections.abc import Iterable, Mapping
from collections.abc import Set as AbstractSet
from contextlib import suppress
from hashlib import sha256
from itertools import islice
from pathlib import Path
from typing import Any, Final

import cbor2
from automerge import core

from mesh.node.documents.changes import HASH_BYTES, Action, Change
from mesh.node.documents.columns import require
from mesh.node.documents.edit_index import EditIndex
from mesh.node.documents.graph import ChangeGraph, Slot
from mesh.node.documents.history import History
from mesh.node.events import Entry
from mesh.node.last_errors import LOGGER
from mesh.shell.system.files import replace_file
from mesh.shell.system.garbage_collector import collection_paused

DIRECTORY: Final = "documents.cache"
_HEADER: Final = b"tapmesh document snapshot 2\n"
"""Raise the number whenever a field, its meaning or a rule about valid changes is altered."""
_FIRST_HEADER: Final = b"tapmesh document snapshot 1\n"
"""Its `versions` lack the values that were confirmed as a conflict's winner, so they are computed again."""
_UNCACHED_CHANGES_MAX: Final = 200
_UNCACHED_OPERATIONS_MAX: Final = 10_000


def path_of(member_directory: Path, name: str) -> Path:
    return member_directory / DIRECTORY / sha256(name.encode()).hexdigest()


def restore(path: Path, author: str, entries: Iterable[Entry], trusted: AbstractSet[bytes]) -> History:
    """Return the merged history of all these entries, with the help of the file if it is usable. Then update it."""
    by_id = {entry.id: entry for entry in entries}
    history, unsettled = _try_to_load(path, author, by_id) or (History(author), set())
    index = history.index
    unread = [entry for entry in by_id.values() if entry.id in unsettled or entry.id not in index.received]
    history.receive(unread, {entry_id: entry_id in trusted for entry_id in index.trusted ^ trusted})
    history.merge()
    history.changed_keys.clear()
    if not history.cached_changes:
        with suppress(OSError):
            path.unlink()
    save(path, history)
    return history


def save(path: Path, history: History) -> None:
    """Write a snapshot if it would save enough work. A failure only makes the next opening slower."""
    if not history.is_at_rest() or not _is_due(history):
        return
    contents = _encode(history)
    try:
        path.parent.mkdir(mode=0o700, exist_ok=True)
        replace_file(path, _HEADER + sha256(contents).digest() + contents, mode=0o600)
    except OSError as error:
        LOGGER.info("cannot write %s: %s", path, error)
    else:
        history.cached_changes = len(history.graph.applied)


def _is_due(history: History) -> bool:
    uncached = list(islice(history.graph.applied.values(), history.cached_changes, None))
    operations = sum(len(applied.slots) for applied in uncached)
    return len(uncached) > _UNCACHED_CHANGES_MAX or operations > _UNCACHED_OPERATIONS_MAX


def _try_to_load(path: Path, author: str, entries: Mapping[bytes, Entry]) -> tuple[History, set[bytes]] | None:
    try:
        with path.open("rb") as file:
            header, checksum, contents = file.read(len(_HEADER)), file.read(HASH_BYTES), file.read()
        require(header in {_HEADER, _FIRST_HEADER}, "it is damaged, or from another release")
        require(checksum == sha256(contents).digest(), "it is damaged")
        with collection_paused():
            return _decode(contents, author, entries, has_versions=header == _HEADER)
    except FileNotFoundError:
        return None
    except KeyboardInterrupt, SystemExit:
        raise
    except BaseException as error:  # noqa: BLE001  The binding's panic is not an Exception.
        LOGGER.info("ignoring %s: %s", path, error)
        return None


def _encode(history: History) -> bytes:
    index = history.index
    graph = history.graph
    slot_numbers: dict[Slot, int] = {}
    changes = []
    for applied in graph.applied.values():
        change = applied.change
        header = change.hash, change.dependencies, change.actor, change.seq, change.start_op, change.other_actors
        slots = [slot_numbers.setdefault(slot, len(slot_numbers)) for slot in applied.slots]
        sources = sorted(index.sources[change.hash])
        changes.append((change.raw, *header, change.columns_at, change.is_shared, slots, applied.root_keys, sources))
    versions = [
        (container, key, value, [edit.index for edit in edits])
        for container, keys in graph.versions.items()
        for key, values in keys.items()
        for value, edits in values.items()
    ]
    settled = index.entries_of(graph.applied) - index.entries_of(index.changes.keys() - graph.applied.keys())
    return cbor2.dumps(
        {
            "entries": sorted(index.received),
            "untrusted": sorted(index.received.keys() - index.trusted),
            "unsettled": sorted(index.received.keys() - {entry.id for entry in settled}),
            "slots": [(slot.container, slot.key, slot.action.value, slot.depth) for slot in slot_numbers],
            "changes": changes,
            "versions": versions,
            "automerge": history.automerge.save(),
        }
    )


def _decode(
    contents: bytes, author: str, present: Mapping[bytes, Entry], *, has_versions: bool
) -> tuple[History, set[bytes]]:
    """Also return the ids of the entries that are not just applied changes, and that the history must receive again."""
    saved: Any = cbor2.loads(contents, immutable=True)
    index = EditIndex()
    known = set(saved["entries"])
    require(known <= present.keys(), "it was made from entries that this member lacks")
    index.received = {entry_id: entry for entry_id, entry in present.items() if entry_id in known}
    index.trusted = known.difference(saved["untrusted"])
    slots = [Slot(container, key, Action(action), depth) for container, key, action, depth in saved["slots"]]
    graph = ChangeGraph()
    for row in saved["changes"]:
        raw, digest, parents, actor, seq, start_op, others, columns_at, is_shared, numbers, root_keys, sources = row
        change = Change(raw, digest, parents, actor, seq, start_op, others, columns_at, is_shared)
        graph.restore(change, [slots[number] for number in numbers], root_keys)
        index.changes[digest] = change
        index.sources[digest] = set(sources)
    applied = list(graph.applied.values())
    history = History.resume(author, index, graph, core.Document.load(saved["automerge"]))
    if has_versions:
        for container, key, value, edits in saved["versions"]:
            graph.versions[container].setdefault(key, {})[value] = [applied[number] for number in edits]
    else:
        for record in applied:
            graph.record_versions(record)
        history.cached_changes = 0
    return history, set(saved["unsettled"])
