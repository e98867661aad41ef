"""Decides which edits count as undone, from the messages that undos carry. No I/O.

An undo looks like any other change. So its message lists the edits that it undoes, and the original of each value that
it writes. docs/spec/document.md has the format.
"""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import groupby
from typing import Final

from mesh.node.documents.changes import Action, OperationId, decode_message
from mesh.node.documents.columns import require
from mesh.node.documents.graph import AppliedChange
from mesh.node.documents.history import History
from mesh.node.events import Entry

_MESSAGE_START: Final = "undo "
_EDIT: Final = re.compile(r" ([0-9a-f]{64})\b")
_RANGE: Final = re.compile(r"\n([0-9]{1,20})-([0-9]{1,20})@((?:[0-9a-f]{2})+)")


@dataclass(frozen=True, slots=True)
class UndoPlan:
    """What a new undo has to achieve.

    Attributes:
        edits: The ids of the edits that it undoes.
        undone: The hashes of all changes that count as undone afterwards.
        undos: The messages of the earlier, trusted undos, by hash.
        affected: The hashes of the changes that it undoes, or brings back.
    """

    edits: set[bytes]
    undone: set[bytes]
    undos: dict[bytes, str]
    affected: set[bytes]


def plan_undo(history: History, entries: Iterable[Entry]) -> UndoPlan:
    """Plan to undo those edits that are not undone yet, or raise ValueError if one is not in the document."""
    index, applied = history.index, history.graph.applied
    known = index.entries_of(applied)
    selected = set()
    for entry in entries:
        if not isinstance(entry, Entry):
            raise TypeError(f"an edit is given as its Entry, not as {type(entry).__name__}")
        require(entry in known, f"entry {entry.seq} of {entry.author!r} is not an edit in this document's history")
        selected.add(entry.id)
    undos = {}
    for digest, record in applied.items():
        message = decode_message(record.change)
        # Otherwise a thief could protect its edits by claiming that they are undone.
        if message.startswith(_MESSAGE_START) and index.is_trusted(digest):
            undos[digest] = message

    def find_listed(undone_now: set[bytes]) -> set[bytes]:
        """Return the edits that are listed by undos which still count. Only a later undo can cancel one."""
        listed: set[bytes] = set()
        for digest, message in reversed(undos.items()):
            if not index.sources[digest] - undone_now <= listed:
                listed.update(map(bytes.fromhex, _EDIT.findall(message)))
        return listed

    def find_changes(edits: set[bytes]) -> set[bytes]:
        """A shared change stays while any edit that has it stays."""
        return {digest for digest in applied if index.sources[digest] <= edits}

    listed = find_listed(selected)
    undone = find_changes(selected | listed)
    affected = undone ^ find_changes(find_listed(set()))
    if not any(applied[undo].has_seen(applied[digest]) for undo in undos for digest in affected):
        # No undo has copied or allowed for these edits, so what earlier ones left is simply the state to return to.
        return UndoPlan(selected - listed, affected, {}, affected)
    return UndoPlan(selected - listed, undone, undos, affected)


def encode_undo_message(edits: set[bytes], originals: list[OperationId]) -> str:
    lines = [_MESSAGE_START + " ".join(sorted(entry_id.hex() for entry_id in edits))]
    counters = ((counter - position, actor, counter) for position, (counter, actor) in enumerate(originals))
    for (_, actor), group in groupby(counters, lambda item: item[:2]):
        consecutive = [counter for _, _, counter in group]
        lines.append(f"{consecutive[0]}-{consecutive[-1]}@{actor.hex()}")
    return "\n".join(lines)


def decode_originals(undo: AppliedChange, message: str) -> Iterator[tuple[OperationId, OperationId]]:
    """Pair the id of each copy that an undo wrote with that of its original."""
    copies = (
        (counter, undo.change.actor)
        for counter, slot in enumerate(undo.slots, undo.change.start_op)
        if slot.action is not Action.DELETE
    )
    originals = (
        (counter, bytes.fromhex(actor))
        for first, last, actor in _RANGE.findall(message)
        for counter in range(int(first), int(last) + 1)
    )
    return zip(copies, originals, strict=False)
