"""Decides which of a key's concurrent values is shown, so that a default never hides a real one. No I/O.

Automerge shows the value with the greatest id. A member that has made five edits and then calls
``setdefault("lead", None)`` would so hide the lead that a member with one edit has named. Only a change of its own
could give a default a low id, and each such change is an actor, which slows the whole document down.

So a default is an ordinary assignment that follows a *marker*: an unsigned integer under the same key, which an
application cannot write. Reads order a key's values by their `Standing` first, and only then by their ids.
"""

from collections import defaultdict
from collections.abc import Iterator
from enum import IntEnum
from functools import cache
from itertools import islice, pairwise

from mesh.node.documents.changes import Action, OperationId, ValueType
from mesh.node.documents.graph import AppliedChange, ChangeGraph
from mesh.node.documents.operations import Operations


class Standing(IntEnum):
    """A container of any origin is REAL once something other than a default has been written within it."""

    DEFAULT = 0
    EMPTY = 1
    """A shared container. Its creation is the same for `setdefault` as for an assignment."""
    REAL = 2


class WriteIndex:
    """The operations and markers of a graph. It is filled on demand, for conflicts and old versions."""

    def __init__(self, graph: ChangeGraph) -> None:
        self.graph = graph
        self._writes = defaultdict[OperationId, defaultdict[object, list[OperationId]]](lambda: defaultdict(list))
        self._indexed = 0
        self._defaults: dict[int, dict[int, range]] = {}

    def writes_in(self, container: OperationId) -> dict[object, list[OperationId]]:
        """Return the operations by their key, ancestors first. Insertions are under None."""
        if unindexed := len(self.graph.applied) - self._indexed:
            for applied in reversed(list(islice(reversed(self.graph.applied.values()), unindexed))):
                for counter, slot in enumerate(applied.slots, applied.change.start_op):
                    self._writes[slot.container][slot.key].append((counter, applied.change.actor))
                self._indexed += 1
        return self._writes.get(container, {})

    def defaults_in(self, applied: AppliedChange) -> dict[int, range]:
        """Return the counters of each default that a change wrote, with its marker and contents, by the marker's."""
        if applied.index not in self._defaults:
            self._defaults[applied.index] = dict(_find_defaults(applied))
        return self._defaults[applied.index]


def _find_defaults(applied: AppliedChange) -> Iterator[tuple[int, range]]:
    operations = cache(lambda: Operations(applied.change))
    for counter, (slot, following) in enumerate(pairwise(applied.slots), applied.change.start_op):
        is_replaced = isinstance(slot.key, str) and (slot.container, slot.key) == (following.container, following.key)
        if is_replaced and operations().value_type(counter) == ValueType.UNSIGNED:
            yield counter, range(counter, counter + 1 + operations().scalar(counter))


class Precedence:
    """The order of values, now or at `heads`."""

    def __init__(self, index: WriteIndex, heads: list[bytes] | None = None) -> None:
        self._index = index
        self._graph = index.graph
        self._heads = None if heads is None else [index.graph.applied[head] for head in heads]

    def contested_keys(self, container: OperationId) -> list[str]:
        """Return the keys of a map that may have several values."""
        by_key = self._graph.versions.get(container, {}) if self._heads is None else self._index.writes_in(container)
        return [key for key, values in by_key.items() if len(values) > 1 and isinstance(key, str)]

    def choose(self, container: OperationId, key: str, greatest: OperationId) -> OperationId:
        """Return the value to show, given the one that Automerge shows."""
        if self.standing(greatest) is Standing.REAL:
            return greatest
        return max([greatest, *self._current_values(container, key)], key=self.rank)

    def rank(self, value: OperationId) -> tuple[Standing, OperationId]:
        return self.standing(value), value

    def is_default(self, value: OperationId) -> bool:
        return self._is_marked(value) and self.standing(value) is Standing.DEFAULT

    def _is_marked(self, value: OperationId) -> bool:
        markers = self._index.defaults_in(self._graph.change_of(value))
        return value[0] in markers or value[0] - 1 in markers

    def standing(self, value: OperationId) -> Standing:
        if self._is_marked(value):
            standing = Standing.DEFAULT
        elif self._graph.change_of(value).change.is_shared:
            standing = Standing.EMPTY
        else:
            return Standing.REAL
        is_filled = self._graph.slot_of(value).is_container and self._is_filled(value)
        return Standing.REAL if is_filled else standing

    def _is_filled(self, container: OperationId, initial: range | None = None) -> bool:
        """`initial` has the counters of the default to which the container belongs, if it is within one."""
        creator = self._graph.change_of(container)
        initial = initial or self._index.defaults_in(creator).get(container[0] - 1, range(0))
        for writes in self._index.writes_in(container).values():
            for write in filter(self._has_happened, writes):
                if write[1] == container[1] and write[0] in initial:
                    if self._graph.slot_of(write).is_container and self._is_filled(write, initial):
                        return True
                elif self.standing(write) is Standing.REAL:
                    return True
        return False

    def _current_values(self, container: OperationId, key: str) -> list[OperationId]:
        current: dict[OperationId, AppliedChange] = {}
        for write in filter(self._has_happened, self._index.writes_in(container)[key]):
            source = self._graph.change_of(write)
            if self._graph.slot_of(write).action is Action.DELETE:  # It spares a conflict's winner if it confirms that.
                deleted = Operations(source.change).predecessors(write[0])
                current = {value: writer for value, writer in current.items() if value not in deleted}
            else:
                current = {value: writer for value, writer in current.items() if not source.has_seen(writer)}
                current[write] = source
        return list(current)

    def _has_happened(self, write: OperationId) -> bool:
        if self._heads is None:
            return True
        source = self._graph.change_of(write)
        return any(head.has_seen(source) for head in self._heads)
