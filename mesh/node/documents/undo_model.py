"""Replays a document's operations as if the undone edits, and all undos, had never been made. No I/O.

A `Cell` is a key, list item or character as Automerge stores it. A `Place` is one in the replayed document. They differ
because an undo restores a value by writing a copy. The copy stands for its original: an edit to it, or within it,
counts as an edit to the original. So undoing edits one after another has the same result as undoing them at once.
"""

from bisect import bisect, insort
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from operator import attrgetter
from typing import Any, Final

from mesh.node.documents.changes import ORIGIN, Action, Operation, OperationId
from mesh.node.documents.defaults import Precedence
from mesh.node.documents.graph import AppliedChange, ChangeGraph
from mesh.node.documents.undo_passages import decode_steps
from mesh.node.documents.undo_plan import UndoPlan, decode_originals
from mesh.node.documents.undo_scope import Scope
from mesh.values import replace

_ID: Final = attrgetter("id")


@dataclass(frozen=True, slots=True, eq=False)
class Value:
    """What an operation wrote.

    Attributes:
        length: The number of operations, which is 1 except in a passage of a text.
        restored_by: The undos that copied it, unless they are undone.
        hidden_by: The values that had won a conflict against it, when somebody replaced both.
    """

    id: OperationId
    action: Action
    scalar: Any
    source: AppliedChange
    is_undone: bool
    is_default: bool
    length: int
    restored_by: list[AppliedChange]
    hidden_by: list[Value] = field(default_factory=list)

    @property
    def is_container(self) -> bool:
        return self.action not in (Action.SET, Action.DELETE, Action.MARK)

    @property
    def is_stand_in(self) -> bool:
        """True for a container that members may have filled only because an undone edit had removed its predecessor."""
        return self.is_undone or self.source.change.is_shared

    def looks_like(self, other: Value) -> bool:
        return self.action is other.action and type(self.scalar) is type(other.scalar) and self.scalar == other.scalar

    def follows(self, earlier: Value) -> bool:
        """Return True if a kept edit wrote this after `earlier` had reached its author."""
        if self.is_stand_in or self.id <= earlier.id or not self.source.has_seen(earlier.source):
            return False
        if self.is_default and not earlier.is_default:  # The key was free only because of a deletion.
            return False
        # An edit that was concurrent with an undo left the copy in the document, and members may rely on it by now.
        return all(self.source.has_seen(undo) or undo.has_seen(self.source) for undo in earlier.restored_by)


@dataclass(slots=True, eq=False)
class Place:
    """A key, list item or character of the replayed document, or the start of a list or text.

    Attributes:
        kept: The values that only undone operations have replaced, if any. It includes the containers that those
            created, because others may have written into them.
        writes: Its assignments and deletions, kept or not, ancestors first.
        deletions: The deletions of a key, which also apply to the maps that its map is joined with.
        cells: Where Automerge stores it, the latest last.
        inserted: The first value of an item.
        start: The start of an item's list or text.
        successors: The items that were inserted directly after it.
    """

    kept: list[Value] = field(default_factory=list)
    writes: list[Value] = field(default_factory=list)
    deletions: list[Value] = field(default_factory=list)
    cells: list[Cell] = field(default_factory=list)
    inserted: Value | None = None
    start: Place | None = None
    successors: dict[OperationId, Place] = field(default_factory=dict)


@dataclass(slots=True, eq=False)
class Cell:
    """A key, list item or character as Automerge stores it, or the start of a list or text.

    Attributes:
        current: Its values now, by id. A copy has its own id, but its original's value.
        successors: The items that were inserted directly after it.
    """

    container: OperationId
    place: Place
    precedence: Precedence
    current: dict[OperationId, Value] = field(default_factory=dict)
    successors: dict[OperationId, Cell] = field(default_factory=dict)

    @property
    def shown_id(self) -> OperationId:
        return max(self.current, key=self.precedence.rank if len(self.current) > 1 else None)

    @property
    def shown(self) -> Value | None:
        return self.current[self.shown_id] if self.current else None

    @property
    def has_duplicate(self) -> bool:
        siblings = (other for other in self.place.cells if other.container == self.container)
        return any(other.current for other in siblings if other is not self)


def items_after[Item: (Place, Cell)](start: Item) -> Iterator[Item]:
    """Yield a list's or text's items in Automerge's order, including the deleted ones."""
    stack = sorted(start.successors.items())
    while stack:
        _, item = stack.pop()
        yield item
        stack += sorted(item.successors.items())


class Replay:
    """The places and cells within a scope.

    Attributes:
        places: By container, and key. A list or text has only its start, under ORIGIN.
        cells: By container, and key or item.
    """

    def __init__(self, graph: ChangeGraph, precedence: Precedence, plan: UndoPlan, scope: Scope) -> None:
        self._precedence = precedence
        self.places = defaultdict[OperationId, defaultdict[Any, Place]](lambda: defaultdict(Place))
        self.cells = defaultdict[OperationId, dict[Any, Cell]](dict)
        self._values: dict[OperationId, tuple[Value, Place]] = {}
        """Each value and its place. A copy has those of its original."""
        self._originals: dict[OperationId, OperationId] = {}
        self._affected = plan.affected
        restored_by = defaultdict[OperationId, list[AppliedChange]](list)
        for digest, message in plan.undos.items():
            for copy, original in decode_originals(graph.applied[digest], message):
                self._originals[copy] = self._originals.get(original, original)
                if digest not in plan.undone:
                    restored_by[self._originals[copy]].append(graph.applied[digest])
        written: list[tuple[Operation, Value]] = []
        for source, counters, operation, scalar in decode_steps(
            graph, scope, {*self._originals, *self._originals.values()}
        ):
            own_id = counters.start, source.change.actor
            is_undone = source.change.hash in plan.undone or source.change.hash in plan.undos
            is_default = isinstance(operation.key, str) and precedence.is_default(own_id)
            undos = restored_by.get(own_id, [])
            value = Value(own_id, operation.action, scalar, source, is_undone, is_default, len(counters), undos)
            written.append((operation, value))
        self._winners = dict(_find_confirmations(written))
        confirmed = {winner for deletion, winner in self._winners.items() if not deletion.is_undone}
        for operation, value in written:
            if value.id in confirmed:  # That is an assignment, so it stands whoever wrote the value first.
                self._originals.pop(value.id, None)
                self._record(operation, replace(value, is_undone=False))
            else:
                self._record(operation, value)

    def cell(self, container: OperationId, key: str | OperationId) -> Cell:
        if key not in self.cells[container]:
            original = self._values[container][0].id if container in self._values else container
            self._add_cell(container, key, self.places[original][key])
        return self.cells[container][key]

    def keys(self, maps: list[Value]) -> dict[str, Place]:
        """Return the places of the map that results from joining these."""
        joined = defaultdict[str, Place](Place)
        for container in maps:
            for key, place in self.places[container.id].items():
                joined[key].kept += place.kept
                joined[key].writes += place.writes
                joined[key].deletions += place.deletions
                joined[key].cells += place.cells
        for place in joined.values():
            place.kept = [kept for kept in place.kept if not any(other.follows(kept) for other in place.deletions)]
        return joined

    def items(self, sequences: list[Value]) -> Iterator[Place]:
        """Yield the places of the list or text that results from joining these."""
        for sequence in sequences:
            yield from items_after(self.places[sequence.id][ORIGIN])

    def survivors(self, place: Place) -> list[Value]:
        """Return the kept values, except for outranked defaults and undone containers that nobody else has filled."""
        in_use = list(filter(self.is_in_use, place.kept))
        return [value for value in in_use if not value.is_default] or in_use

    def is_in_use(self, value: Value) -> bool:
        return not value.is_undone or (value.is_container and any(map(self.survivors, self._children(value))))

    def lost_containers(self, place: Place, *, is_rewritten: bool) -> Iterator[Value]:
        """Yield the containers that `conflicts()` would list here without the undone edits, but will not.

        Somebody edited each of them while another member replaced it. Writing the place again discards them all.
        """
        kept = [value.source for value in reversed(place.writes) if not value.is_undone]
        affected = [value.source for value in place.writes if value.source.change.hash in self._affected]
        for container in _containers_at(place):
            if container not in place.kept:
                edits = self._edits_within(container)
                unseen = [edit for edit in edits if not any(writer.has_seen(edit) for writer in kept)]
                if unseen and (
                    is_rewritten or all(any(writer.has_seen(edit) for writer in affected) for edit in unseen)
                ):
                    yield container

    def _edits_within(self, container: Value) -> Iterator[AppliedChange]:
        for place in self._children(container):
            yield from (value.source for value in (place.inserted, *place.writes) if value and not value.is_undone)
            for child in _containers_at(place):
                yield from self._edits_within(child)

    def _children(self, container: Value) -> Iterator[Place]:
        if container.action is Action.MAKE_MAP:
            return iter(self.places[container.id].values())
        return self.items([container])

    def _add_cell(self, container: OperationId, key: str | OperationId, place: Place) -> Cell:
        cell = self.cells[container][key] = Cell(container, place, self._precedence)
        place.cells.append(cell)
        return cell

    def _record(self, operation: Operation, value: Value) -> None:
        original, home = self._find_original(value)
        cell = self.cell(operation.container, operation.key)
        if operation.is_insert:
            cell = self._insert(cell, value, home)
        elif original is value:
            cell.place.writes.append(value)
        affected = {cell.place}
        for predecessor in operation.predecessors:
            if cell.current.pop(predecessor, None):
                affected.add(self._values[predecessor][1])  # A copy's original may be in a joined map.
        winner = self._values[self._winners[value]][0] if value in self._winners else None
        rank = self._precedence.rank if len(operation.predecessors) > 1 else None
        replaced = [self._values[predecessor][0] for predecessor in sorted(operation.predecessors, key=rank)]
        for rival in replaced:
            if rival is not (shown := winner or replaced[-1]):
                rival.hidden_by.append(shown)
        if value.action is Action.DELETE and not winner:
            # Members that undo one edit while apart each restore an item. Deleting the duplicate keeps the item.
            if cell.has_duplicate:
                return
            if isinstance(operation.key, str):
                cell.place.deletions.append(value)
        # Predecessors are not enough: whoever replaces an undone value also replaces the one that it had replaced.
        for place in affected:
            place.kept = [kept for kept in place.kept if kept is winner or not value.follows(kept)]
        if value.action not in (Action.DELETE, Action.MARK):
            cell.current[value.id] = original
            self._values[value.id] = original, home or cell.place
            if original is value and (value.is_container or not value.is_undone):
                cell.place.kept.append(value)

    def _find_original(self, value: Value) -> tuple[Value, Place | None]:
        """Return a copy's original and its place. Any other value is its own original, and has no place yet."""
        found = self._values.get(self._originals.get(value.id, ORIGIN))
        return found if found and found[0].looks_like(value) else (value, None)

    def _insert(self, previous: Cell, value: Value, place: Place | None) -> Cell:
        if place is None or place.start is None:
            place = Place(inserted=value, start=previous.place.start or previous.place)
            previous.place.successors[value.id] = place
        elif previous.place.start is None:  # The sequence now begins with a joined one.
            previous.place = place.start
        cell = previous.successors[value.id] = self._add_cell(previous.container, value.id, place)
        return cell


def _containers_at(place: Place) -> list[Value]:
    return [value for value in (place.inserted, *place.writes) if value and value.is_container]


def _find_confirmations(written: list[tuple[Operation, Value]]) -> Iterator[tuple[Value, OperationId]]:
    """Yield each deletion that spared a value which its author saw, with that value.

    Automerge stores the assignment of a conflict's winning scalar so. The winner has a higher id than its rivals.
    """
    assigned = defaultdict[tuple[OperationId, Any], list[Value]](list)
    replaced_by = defaultdict[OperationId, list[AppliedChange]](list)
    for operation, value in written:
        if operation.is_insert:
            continue
        for predecessor in operation.predecessors:
            replaced_by[predecessor].append(value.source)
        earlier = assigned[operation.container, operation.key]
        if value.action is not Action.DELETE:
            insort(earlier, value, key=_ID)
            continue
        has_seen = value.source.has_seen
        for other in earlier[bisect(earlier, max(operation.predecessors), key=_ID) :]:
            if has_seen(other.source) and not any(map(has_seen, replaced_by[other.id])):
                yield value, other.id
