"""The applied changes of a document, and the rules for another one. No I/O.

A change may refer only to operations in its causal past. Whether it is valid is then the same on every node, whatever
else has arrived there.
"""

from bisect import bisect_right
from collections import Counter, defaultdict
from collections.abc import Iterable
from dataclasses import dataclass
from functools import cache, partial
from typing import Any, Final, NamedTuple

from mesh.node.documents.changes import (
    ORIGIN,
    Action,
    Change,
    Operation,
    OperationId,
    decode_operations,
    encode_creation,
)
from mesh.node.documents.columns import require

DEPTH_MAX: Final = 64
_BLOCK: Final = 512
_MAKES: Final = frozenset({Action.MAKE_MAP, Action.MAKE_LIST, Action.MAKE_TEXT})


class Slot(NamedTuple):
    """Where an operation wrote. An insertion has no key, so that a paste's operations can share one instance."""

    container: OperationId
    key: str | OperationId | None
    action: Action
    depth: int

    @property
    def is_container(self) -> bool:
        return self.action in _MAKES


_ROOT: Final = Slot(ORIGIN, None, Action.MAKE_MAP, 0)


@dataclass(slots=True)
class AppliedChange:
    """A change and its place in the graph.

    Its ancestors are a bit set, which unlike a vector clock does not grow with the number of actors. One set for each
    change would take 600 MB at 100,000 changes. So changes are numbered in blocks, and those of one block share what
    they have seen of earlier blocks, which is nearly always the same.

    Attributes:
        index: The number of changes that were applied before it.
        older: Bit n is set if the change with index n is an ancestor from an earlier block.
        recent: Bit n is set if change n of its own block is an ancestor, or itself.
        slots: Where each of its operations wrote.
        root_keys: The top-level keys under which they wrote.
    """

    change: Change
    index: int
    older: int
    recent: int
    slots: list[Slot]
    root_keys: tuple[str, ...] = ()

    @property
    def next_op(self) -> int:
        return self.change.start_op + len(self.slots)

    @property
    def block_start(self) -> int:
        return self.index - self.index % _BLOCK

    def has_seen(self, earlier: AppliedChange) -> bool:
        offset = earlier.index - self.block_start
        return bool((self.recent >> offset if offset >= 0 else self.older >> earlier.index) & 1)


class ChangeGraph:
    def __init__(self) -> None:
        self.applied: dict[bytes, AppliedChange] = {}
        self.versions = defaultdict[OperationId, dict[Any, dict[OperationId, list[AppliedChange]]]](dict)
        """By container and key or item, the values that nobody has knowingly replaced, each with its latest edits."""
        self._by_actor = defaultdict[bytes, list[AppliedChange]](list)
        self._generations = Counter[tuple[object, ...]]()
        self._bit_sets: dict[int, int] = {}

    def add(self, change: Change, validated: AppliedChange | None) -> AppliedChange:
        """Record a change whose dependencies are applied, or raise ValueError and record nothing.

        `validated` is its record in an earlier graph, if any, which saves decoding its operations.
        """
        added = self.check(change, validated)
        self._insert(added)
        self.record_versions(added)
        return added

    def check(self, change: Change, validated: AppliedChange | None = None) -> AppliedChange:
        """Return what `add` would record, or raise ValueError."""
        added = self._place(change, [])
        own = self._by_actor.get(change.actor, [])
        require(change.seq == len(own) + 1 and all(map(added.has_seen, own[-1:])), "the sequence number is wrong")
        start_op = max((self.applied[parent].next_op for parent in change.dependencies), default=1)
        require(change.start_op == start_op, "the counter is wrong")
        if validated:
            added.slots = validated.slots
        else:
            distinct: dict[Slot, Slot] = {}
            for operation in decode_operations(change):
                slot = self._check(operation, added)
                added.slots.append(distinct.setdefault(slot, slot))
        return added

    def restore(self, change: Change, slots: list[Slot], root_keys: tuple[str, ...]) -> None:
        """Record a change from a snapshot, without any check. The caller restores `versions`."""
        added = self._place(change, slots)
        added.root_keys = root_keys
        self._insert(added)

    def _place(self, change: Change, slots: list[Slot]) -> AppliedChange:
        index = len(self.applied)
        offset = index % _BLOCK
        older = 0
        recent = 1 << offset
        for digest in change.dependencies:
            parent = self.applied[digest]
            if parent.index >= index - offset:
                recent |= parent.recent
                inherited = parent.older
            else:
                inherited = self._intern(parent.older | parent.recent << parent.block_start)
            if inherited is not older:
                older = self._intern(older | inherited) if older else inherited
        return AppliedChange(change, index, older, recent, slots)

    def _intern(self, bits: int) -> int:
        return self._bit_sets.setdefault(bits, bits)

    def _insert(self, added: AppliedChange) -> None:
        change = added.change
        self.applied[change.hash] = added
        self._by_actor[change.actor].append(added)
        if change.is_shared:
            created = added.slots[0]
            self._generations[created.container, created.key, created.action] += 1

    def creation(self, parent: OperationId, key: str, action: Action) -> Change:
        """Return the shared change that creates a container. A deleted one cannot return, so generations differ."""
        parents = [] if parent == ORIGIN else [self.change_of(parent)]
        hashes = [applied.change.hash for applied in parents]
        start_op = parents[0].next_op if parents else 1
        generation = self._generations[parent, key, action]
        while True:
            change = encode_creation(parent, key, action, generation=generation, dependencies=hashes, start_op=start_op)
            if change.hash not in self.applied:
                return change
            generation += 1

    def heads_of(self, hashes: Iterable[bytes]) -> list[bytes]:
        """Return those of these applied changes that are not an ancestor of another, sorted."""
        heads: list[AppliedChange] = []
        for applied in sorted((self.applied[digest] for digest in hashes), key=lambda applied: -applied.index):
            if not any(head.has_seen(applied) for head in heads):
                heads.append(applied)
        return sorted(head.change.hash for head in heads)

    def has_operation(self, operation: OperationId) -> bool:
        """For an operation that the binding has, return False if it belongs to a change that is still open."""
        counter, actor = operation
        return any(counter < latest.next_op for latest in self._by_actor.get(actor, [])[-1:])

    def change_of(self, operation: OperationId) -> AppliedChange:
        counter, actor = operation
        changes = self._by_actor.get(actor, [])
        position = bisect_right(changes, counter, key=lambda applied: applied.change.start_op)
        require(position and counter < changes[position - 1].next_op, "an operation is unknown")
        return changes[position - 1]

    def slot_of(self, operation: OperationId) -> Slot:
        source = self.change_of(operation)
        return source.slots[operation[0] - source.change.start_op]

    def _find(self, operation: OperationId, seen_by: AppliedChange) -> Slot:
        if operation == ORIGIN:
            return _ROOT
        counter, actor = operation
        if actor == seen_by.change.actor and seen_by.change.start_op <= counter < seen_by.next_op:
            return seen_by.slots[counter - seen_by.change.start_op]
        source = self.change_of(operation)
        require(seen_by.has_seen(source), "a dependency is missing")
        return source.slots[counter - source.change.start_op]

    def _check(self, operation: Operation, added: AppliedChange) -> Slot:
        container, key, is_insert, action, _, predecessors = operation
        parent = self._find(container, added)
        require(_suits(operation, parent.action), "an operation does not suit its container")
        require(parent.depth <= DEPTH_MAX, "the value is nested too deeply")
        if not isinstance(key, str) and key != ORIGIN:
            item = self._find(key, added)
            require(item.container == container and item.key is None, "an item is not in its list")
        for predecessor in predecessors:
            replaced = self._find(predecessor, added)
            require(replaced.container == container and key in (replaced.key, predecessor), "a predecessor is wrong")
            require(replaced.action not in (Action.DELETE, Action.MARK), "a predecessor has no value")
        return Slot(container, None if is_insert else key, action, parent.depth + 1)

    def record_versions(self, added: AppliedChange) -> None:
        """Update `versions` with a change, after doing so for its ancestors."""
        edited = ORIGIN
        root_keys = set()
        predecessors = cache(partial(_decode_predecessors, added.change))
        for counter, slot in enumerate(added.slots, added.change.start_op):
            if slot.container != edited:
                edited = ancestor = slot.container
                while ancestor != ORIGIN:
                    place = self._find(ancestor, added)
                    self._record_version(place, ancestor, added, replaced=[ancestor])
                    ancestor = place.container
                    if ancestor == ORIGIN:
                        root_keys.add(str(place.key))
            if slot.container == ORIGIN:
                root_keys.add(str(slot.key))
            if slot.key is None:  # Nobody can replace an insertion without having seen it.
                continue
            replaced = list(self.versions[slot.container].get(slot.key, ()))
            if slot.action is Action.DELETE:
                # Automerge stores the assignment of a conflict's winning scalar as a deletion of its rivals only.
                replaced = [value for value in replaced if self.slot_of(value).is_container or value in predecessors()]
            self._record_version(slot, (counter, added.change.actor), added, replaced)
        added.root_keys = tuple(sorted(root_keys))

    def _record_version(
        self, slot: Slot, value: OperationId, added: AppliedChange, replaced: list[OperationId]
    ) -> None:
        key = value if slot.key is None else slot.key
        versions = self.versions[slot.container].setdefault(key, {})
        for version in replaced:
            if unseen := [edit for edit in versions.pop(version, ()) if not added.has_seen(edit)]:
                versions[version] = unseen
        if slot.action is not Action.DELETE:
            versions.setdefault(value, []).append(added)
        if not versions:
            del self.versions[slot.container][key]


def _decode_predecessors(change: Change) -> set[OperationId]:
    return {predecessor for operation in decode_operations(change) for predecessor in operation.predecessors}


def _suits(operation: Operation, container: Action) -> bool:
    _, key, is_insert, action, is_text, predecessors = operation
    if container not in _MAKES or isinstance(key, str) != (container is Action.MAKE_MAP):
        return False
    if action is Action.DELETE:
        return bool(predecessors) and not is_insert
    if action is Action.MARK:
        return container is Action.MAKE_TEXT and is_insert and not predecessors
    if container is Action.MAKE_MAP:
        return not is_insert
    if container is Action.MAKE_TEXT and not is_text:
        return False
    return is_insert != bool(predecessors)
