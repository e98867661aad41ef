"""Undoes some of a document's edits, and keeps all others, whether earlier, concurrent or later. No I/O.

Automerge cannot remove a change, so an undo is a new one. It is worked out from operations, because contents do not
tell who wrote what. Each key, list item and character has the values that it shows now, and the *kept* values, which it
would have without the undone operations. Where those differ, the undo deletes a value or writes a copy of one. It edits
containers in place, so that edits which arrive later still merge into them.
"""

from collections import defaultdict
from collections.abc import Iterator
from contextlib import closing
from typing import Any

from automerge.core import ROOT

from mesh.node.documents.changes import ORIGIN, Action, Change, OperationId, with_message
from mesh.node.documents.drafts import MapDraft, TextDraft, Transaction
from mesh.node.documents.history import History
from mesh.node.documents.listings import ROOT_MAP, Container
from mesh.node.documents.undo_model import Cell, Place, Replay, Value, items_after
from mesh.node.documents.undo_plan import UndoPlan, encode_undo_message
from mesh.node.documents.undo_scope import Scope
from mesh.node.documents.values import Path, Text, Whole
from mesh.shell.system.garbage_collector import collection_paused


def write_undo(history: History, plan: UndoPlan) -> tuple[Change, dict[Path, list[Any]]]:
    """Write the undo in a history's branch. Return the change to store, and the values for which there is no room."""
    scope = Scope(history.graph, plan)
    with collection_paused(), closing(Transaction(history)) as transaction:
        writer = _Writer(transaction, Replay(history.graph, history.contents().precedence, plan, scope), scope)
        root = MapDraft(transaction, ROOT)
        writer.repair(root, ROOT_MAP, ())
        transaction.commit()
        if not history.pending:  # Later undos still need the message, and a change cannot be empty.
            unused = "undo"
            while unused in root:
                unused += "_"
            root[unused] = None
            del root[unused]
            transaction.commit()
    (change,) = history.pending  # An undo creates no shared container.
    history.graph.check(change)
    return with_message(change, encode_undo_message(plan.edits, writer.originals)), writer.displaced


class _Writer:
    """Makes the document equal to the replayed one.

    Attributes:
        displaced: By path, the kept values for which there is no room, because their key has another kept value.
        originals: The id of each value that was copied into the document, in the order of writing.
    """

    def __init__(self, transaction: Transaction, replay: Replay, scope: Scope) -> None:
        self._transaction = transaction
        self._replay = replay
        self._scope = scope
        self.displaced: dict[Path, list[Any]] = {}
        self.originals: list[OperationId] = []

    def repair(self, draft: Any, container: Container, path: Path) -> None:
        """Repair the scope's keys within a container that is shown."""
        _, container_id, _ = container
        for key in sorted(self._scope.keys[container_id]):
            cell = self._replay.cell(container_id, key)
            self._repair_key(draft, key, cell.place, cell, (*path, key))
        for step, child in self._transaction.contents.list_container(container).children.items():
            if child[1] in self._scope.ancestors:
                self.repair(draft[step], child, (*path, step))

    def _choose(self, place: Place, cell: Cell | None, path: Path, *, is_copied: bool = False) -> list[Value]:
        """Return what belongs in a place: nothing, a scalar, or the containers to join, of which the last is the base.

        `cell` is where the document shows the place now, and `is_copied` is for the contents of a container's copy.
        """
        chosen = self._choose_among_kept(place, cell, path)
        if place.writes:
            is_overwritten = cell is not None and (not _shows(cell, chosen[-1]) if chosen else cell.shown is not None)
            lost_at = path if chosen or isinstance(path[-1], str) else (*path[:-1], None)  # As in `conflicts()`.
            for lost in self._replay.lost_containers(place, is_rewritten=is_copied or is_overwritten):
                self._displace(lost, lost_at)
        return chosen

    def _choose_among_kept(self, place: Place, cell: Cell | None, path: Path) -> list[Value]:
        survivors = self._replay.survivors(place)
        if len(survivors) <= 1:
            return survivors
        stored = cell or place.cells[-1]
        # Values from joined maps have never replaced each other, and the order of those maps means nothing.
        latest = [value for value in survivors if not any(other.follows(value) for other in survivors)]
        hidden = [value for value in survivors if any(other in survivors for other in value.hidden_by)]
        if stored.shown and stored.shown in latest:
            winner = stored.shown
        else:
            candidates = [value for value in latest if value not in hidden] or latest
            stand_ins = [value for value in candidates if value.is_stand_in]
            winner = stand_ins[-1] if stand_ins else max(candidates, key=lambda value: value.id)
        joined = []
        for rival in survivors:
            is_current = rival in stored.current.values()
            if rival is winner or (is_current and cell and winner is cell.shown):  # That stays among the conflicts.
                continue
            if rival.action is winner.action and not is_current and rival not in hidden and self._can_extend(winner):
                joined.append(rival)
            else:
                self._displace(rival, path)
        return [*joined, winner]

    def _displace(self, value: Value, path: Path) -> None:
        self.displaced.setdefault(path, []).append(self._copy([value], path, []))

    def _can_extend(self, container: Value) -> bool:
        """Return True if members only added to a stand-in. If they corrected its items, it is the whole new value."""
        if container.action is Action.MAKE_LIST:
            for place in self._replay.items([container]):
                if place.inserted and place.inserted.is_undone and any(not value.is_undone for value in place.kept):
                    return False
        return container.is_stand_in

    def _copy(self, chosen: list[Value], path: Path, originals: list[OperationId]) -> Any:
        """Return a plain value, and append the originals of its parts in the order in which drafts write them."""
        base = chosen[-1]
        originals.append(base.id)
        if not base.is_container:
            return base.scalar
        if base.action is Action.MAKE_MAP:
            places = self._replay.keys(chosen)
            children = {key: self._choose(place, None, (*path, key), is_copied=True) for key, place in places.items()}
            return {key: self._copy(child, (*path, key), originals) for key, child in children.items() if child}
        copy_item = _copy_character if base.action is Action.MAKE_TEXT else self._copy
        items: list[Any] = []
        for place in self._replay.items(chosen):
            if child := self._choose(place, None, (*path, len(items)), is_copied=True):
                items.append(copy_item(child, (*path, len(items)), originals))
        return Text("".join(items)) if base.action is Action.MAKE_TEXT else items

    def _repair_key(self, draft: MapDraft, key: str, place: Place, cell: Cell, path: Path) -> None:
        shown = cell.shown
        is_written = self._scope.is_written(path)
        if not is_written and not (shown and shown.action is Action.MAKE_MAP and self._scope.leads_to_written(path)):
            return
        chosen = self._choose(place, cell, path)
        if not is_written and shown and shown not in chosen[-1:] and self._replay.is_in_use(shown):
            chosen = [shown]  # Edits that crossed an earlier undo are no reason to replace a whole map now.
        if chosen:
            self._repair_value(draft, key, chosen, cell, path)
        elif shown:
            del draft[key]

    def _repair_value(self, parent: Any, key: str | int, chosen: list[Value], cell: Cell, path: Path) -> None:
        if not _shows(cell, chosen[-1]):
            parent[key] = Whole(self._copy(chosen, path, self.originals))
        elif chosen[-1].action is Action.MAKE_MAP:
            draft = parent[key]
            container = cell.shown_id
            places = dict.fromkeys(self._replay.cells[container], Place()) | self._replay.keys(chosen)
            for name, place in places.items():
                self._repair_key(draft, name, place, self._replay.cell(container, name), (*path, name))
        elif chosen[-1].is_container:
            self._repair_sequence(parent[key], chosen, cell.shown_id, path)

    def _repair_sequence(self, draft: Any, chosen: list[Value], container: OperationId, path: Path) -> None:
        is_text = isinstance(draft, TextDraft)
        copy_item = _copy_character if is_text else self._copy
        splice = _Splice(draft, self.originals)
        for place, cell in self._align(chosen, container):
            item_path = *path, splice.position + len(splice.inserted)
            item = self._choose(place, cell, item_path)
            width = 0
            if cell and cell.shown:  # Other programs can store several characters as one.
                width = len(cell.shown.scalar) if is_text else 1
            if item and cell and (not is_text or _shows(cell, item[-1])):
                splice.apply()
                self._repair_value(draft, splice.position, item, cell, item_path)
                splice.position += width
            else:
                splice.deleted += width
                if item:
                    originals: list[OperationId] = []
                    splice.inserted.append((copy_item(item, item_path, originals), originals))
        splice.apply()

    def _align(self, chosen: list[Value], container: OperationId) -> Iterator[tuple[Place, Cell | None]]:
        """Yield the items that a sequence shows, in their order, and each missing one after its predecessor."""
        cells = [cell for cell in items_after(self._replay.cell(container, ORIGIN)) if cell.current]
        shown = {cell.place for cell in cells}
        missing: dict[Place | None, list[Place]] = defaultdict(list)
        previous = None
        for place in self._replay.items(chosen):
            if place in shown:
                previous = place
                missing[place] = []
            else:
                missing[previous].append(place)
        yield from ((place, None) for place in missing[None])
        for cell in cells:
            if cell.place in missing:
                yield cell.place, cell
                yield from ((place, None) for place in missing.pop(cell.place))
            else:  # A duplicate, or an item of a sequence that is no longer joined with this one.
                yield Place(), cell


class _Splice:
    """Collects adjacent deletions and insertions, because the cost of a call to a draft grows with its length."""

    def __init__(self, draft: Any, originals: list[OperationId]) -> None:
        self._draft = draft
        self._originals = originals
        self.position = 0
        self.deleted = 0
        self.inserted: list[tuple[Any, list[OperationId]]] = []
        """Each item with the originals of its parts."""

    def apply(self) -> None:
        if self.deleted:
            del self._draft[self.position : self.position + self.deleted]
        # The last goes first. Otherwise Automerge would scan all following deleted items for each insertion.
        self.position += self._insert(self.inserted[-1:]) + self._insert(self.inserted[:-1])
        self.deleted, self.inserted = 0, []

    def _insert(self, items: list[tuple[Any, list[OperationId]]]) -> int:
        """Return the number of items or characters."""
        values = [value for value, _ in items]
        contents = "".join(values) if isinstance(self._draft, TextDraft) else values
        if contents:
            self._draft[self.position : self.position] = contents
        self._originals += (original for _, originals in items for original in originals)
        return len(contents)


def _shows(cell: Cell, value: Value) -> bool:
    """An equal scalar counts too, because Automerge writes no operation for assigning one."""
    shown = cell.shown
    return shown is value or (shown is not None and not value.is_container and shown.looks_like(value))


def _copy_character(chosen: list[Value], _path: Path, originals: list[OperationId]) -> Any:
    character = chosen[-1]
    counter, actor = character.id
    if character.length > 1:
        originals += ((counter + offset, actor) for offset in range(character.length))
    else:
        originals += [character.id] * len(character.scalar)
    return character.scalar
