"""Undoes some of a document's edits, and keeps all others, whether earlier, concurrent or later. No I/O.

Automerge cannot remove a change, so an undo is a new one. It is worked out from operations, because contents do not
tell who wrote what. Each key, list item and character has the values that it shows now, and the *kept* values, which it
would have without the undone operations. Where those differ, the undo deletes a value or writes a copy of one. It edits
containers in place, so that edits which arrive later still merge into them.

A copy looks like any other insertion. So the change's message lists the undone edits, and they are never undone again.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any, Final

from mesh.node.documents.changes import (
    ORIGIN,
    Action,
    Change,
    Operation,
    OperationId,
    decode_message,
    decode_operations,
    decode_values,
    with_message,
)
from mesh.node.documents.columns import require
from mesh.node.documents.drafts import MapDraft, TextDraft
from mesh.node.documents.graph import AppliedChange, ChangeGraph
from mesh.node.documents.history import History
from mesh.node.documents.values import Path, Text, Whole
from mesh.node.events import Entry

_MESSAGE_START: Final = "undo "


def select_edits(history: History, entries: Iterable[Entry]) -> set[bytes]:
    """Return the ids of those edits that are not undone yet, or raise ValueError if one is not in the document."""
    index = history.index
    selected = set()
    applied = index.entries_of(history.graph.applied)
    for entry in entries:
        if not isinstance(entry, Entry):
            raise TypeError(f"an edit is given as its Entry, not as {type(entry).__name__}")
        require(entry in applied, f"entry {entry.seq} of {entry.author!r} is not an edit in this document's history")
        selected.add(entry.id)
    undone = set()
    for digest, record in history.graph.applied.items():
        message = decode_message(record.change)
        # Otherwise a thief could protect its edits by claiming that they are undone.
        if message.startswith(_MESSAGE_START) and index.is_trusted(digest) and not index.sources[digest] <= selected:
            undone.update(message.split())
    return {entry_id for entry_id in selected if entry_id.hex() not in undone}


def select_changes(history: History, edits: set[bytes]) -> set[bytes]:
    """Return the hashes of these edits' changes, except for the shared ones that another edit has too."""
    return {digest for digest in history.graph.applied if history.index.sources[digest] <= edits}


def mark_as_undo(change: Change, edits: set[bytes]) -> Change:
    return with_message(change, _MESSAGE_START + " ".join(sorted(entry_id.hex() for entry_id in edits)))


@dataclass(frozen=True, slots=True, eq=False)
class _Value:
    id: OperationId
    action: Action
    scalar: Any
    source: AppliedChange
    is_undone: bool

    @property
    def is_container(self) -> bool:
        return self.action is not Action.SET

    @property
    def is_stand_in(self) -> bool:
        """True for a container that members may have filled only because an undone edit had removed its predecessor."""
        return self.is_undone or self.source.change.is_shared

    def follows(self, earlier: _Value) -> bool:
        """Return True if a kept edit wrote this after `earlier` had reached its author."""
        return not self.is_stand_in and self.id > earlier.id and self.source.has_seen(earlier.source)


@dataclass(slots=True)
class _Place:
    """A key, list item or character.

    Attributes:
        current: Its values now, of which the one with the highest id is shown.
        kept: The values that only undone operations have replaced, if any. It includes the containers that those
            created, because others may have written into them.
    """

    current: dict[OperationId, _Value] = field(default_factory=dict)
    kept: list[_Value] = field(default_factory=list)

    @property
    def shown(self) -> _Value | None:
        return self.current[max(self.current)] if self.current else None


class Undo:
    """Works out and writes the undoing of the changes with the given hashes.

    Attributes:
        displaced: By path, the kept values for which there is no room, because their key has another kept value.
    """

    def __init__(self, graph: ChangeGraph, undone: set[bytes]) -> None:
        self.displaced: dict[Path, list[Any]] = {}
        self._root_keys = {key for digest in undone for key in graph.applied[digest].root_keys}
        self._places = defaultdict[OperationId, dict[Any, _Place]](dict)
        """By container, and key or item."""
        self._successors = defaultdict[tuple[OperationId, Any], list[OperationId]](list)
        """By container and item, the items that were inserted directly after it."""
        for digest, source in graph.applied.items():
            if self._root_keys.isdisjoint(source.root_keys):
                continue
            change = source.change
            operations = zip(decode_operations(change), decode_values(change), strict=True)
            for counter, (operation, scalar) in enumerate(operations, change.start_op):
                value = _Value((counter, change.actor), operation.action, scalar, source, is_undone=digest in undone)
                self._record(operation, value)

    def write(self, root: MapDraft) -> None:
        for key in sorted(self._root_keys):
            place = self._places[ORIGIN][key]
            self._repair_key(root, key, place, place.shown, (key,))

    def _record(self, operation: Operation, value: _Value) -> None:
        key = operation.key
        if operation.is_insert:
            self._successors[operation.container, key].append(value.id)
            key = value.id
        place = self._places[operation.container].setdefault(key, _Place())
        for predecessor in operation.predecessors:
            place.current.pop(predecessor, None)
        # Predecessors are not enough: whoever replaces an undone value also replaces the one that it had replaced.
        place.kept = [earlier for earlier in place.kept if not value.follows(earlier)]
        if operation.action not in (Action.DELETE, Action.MARK):
            place.current[value.id] = value
            if value.is_container or not value.is_undone:
                place.kept.append(value)

    def _survivors(self, place: _Place) -> list[_Value]:
        return [
            value
            for value in place.kept
            if not value.is_undone or any(map(self._survivors, self._places[value.id].values()))
        ]

    def _choose(self, place: _Place, shown: _Value | None, path: Path) -> list[_Value]:
        """Return what belongs in a place: nothing, a scalar, or the containers to join, of which the last is the base.

        `shown` is the value that the document has there, and that needs no copy.
        """
        survivors = self._survivors(place)
        if not survivors:
            return []
        # Values from joined maps have never replaced each other, and the order of those maps means nothing.
        latest = [value for value in survivors if not any(other.follows(value) for other in survivors)]
        if place.shown in latest:
            winner = place.shown
        elif stand_ins := [value for value in latest if value.is_stand_in]:
            winner = stand_ins[-1]
        else:
            winner = max(latest, key=lambda value: value.id)
        joined = []
        for rival in survivors:
            is_current = rival.id in place.current
            if rival is winner or (is_current and winner is shown):  # The latter stays among the conflicts.
                continue
            if winner.is_stand_in and rival.action is winner.action and not is_current:
                joined.append(rival)
            else:
                self.displaced.setdefault(path, []).append(self._copy([rival], path))
        return [*joined, winner]

    def _keys(self, maps: list[_Value]) -> dict[str, _Place]:
        joined: dict[str, _Place] = {}
        for container in maps:
            for key, place in self._places[container.id].items():
                earlier = joined[key].kept if key in joined else []
                joined[key] = _Place(place.current, earlier + place.kept)
        return joined

    def _items(self, sequence: _Value) -> Iterator[_Place]:
        """Yield a list's or text's items in Automerge's order, including the deleted ones."""
        stack = sorted(self._successors.get((sequence.id, ORIGIN), ()))
        while stack:
            item = stack.pop()
            yield self._places[sequence.id][item]
            stack += sorted(self._successors.get((sequence.id, item), ()))

    def _copy(self, chosen: list[_Value], path: Path) -> Any:
        base = chosen[-1]
        if not base.is_container:
            return base.scalar
        if base.action is Action.MAKE_MAP:
            children = {key: self._choose(place, None, (*path, key)) for key, place in self._keys(chosen).items()}
            return {key: self._copy(child, (*path, key)) for key, child in children.items() if child}
        items: list[Any] = []
        for sequence in chosen:
            for place in self._items(sequence):
                if child := self._choose(place, None, (*path, len(items))):
                    items.append(self._copy(child, (*path, len(items))))
        return Text("".join(items)) if base.action is Action.MAKE_TEXT else items

    def _repair_key(self, draft: MapDraft, key: str, place: _Place, shown: _Value | None, path: Path) -> None:
        chosen = self._choose(place, shown, path)
        if not chosen:
            if shown:
                del draft[key]
        elif chosen[-1] is not shown:
            draft[key] = Whole(self._copy(chosen, path))
        elif shown.is_container:
            self._repair(draft[key], chosen, path)

    def _repair(self, draft: Any, chosen: list[_Value], path: Path) -> None:
        *joined, base = chosen
        if base.action is Action.MAKE_MAP:
            own = self._places[base.id]
            for key, place in self._keys(chosen).items():
                self._repair_key(draft, key, place, own[key].shown if key in own else None, (*path, key))
            return
        is_text = isinstance(draft, TextDraft)
        position = 0
        if joined:
            earlier = self._copy(joined, path)
            draft[:0] = earlier
            position = len(earlier)
        for place in self._items(base):
            position += (self._repair_character if is_text else self._repair_item)(draft, position, place, path)

    def _repair_character(self, text: TextDraft, position: int, place: _Place, path: Path) -> int:
        """Return its length afterwards. Other programs can store several characters as one."""
        shown = place.shown
        chosen = self._choose(place, shown, path)
        old = shown.scalar if shown else ""
        new = chosen[-1].scalar if chosen else ""
        if new != old:
            text[position : position + len(old)] = new
        return len(new)

    def _repair_item(self, items: Any, position: int, place: _Place, path: Path) -> int:
        """Return 1 if the list has this item afterwards, and otherwise 0."""
        path = *path, position
        shown = place.shown
        chosen = self._choose(place, shown, path)
        if not chosen:
            if shown:
                del items[position]
            return 0
        if shown is None:
            items.insert(position, self._copy(chosen, path))
        elif chosen[-1] is not shown:
            items[position] = Whole(self._copy(chosen, path))
        elif shown.is_container:
            self._repair(items[position], chosen, path)
        return 1
