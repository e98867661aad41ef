"""Finds the part of a document that an undo has to replay, so that its cost follows the undone edits. No I/O.

An operation's effect normally ends at the key that it wrote, or that holds its list or text. But if an undo or an
undone edit has written a key further up, its containers may be copies, or joined, and only a replay of all of it tells.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from itertools import takewhile

from mesh.node.documents.changes import ORIGIN, OperationId
from mesh.node.documents.graph import AppliedChange, ChangeGraph, Slot
from mesh.node.documents.undo_plan import UndoPlan
from mesh.node.documents.values import Path


class Scope:
    """Some keys, of which none is within another, and all that was ever written under them.

    Attributes:
        keys: By map.
        ancestors: Those maps, and the containers that lead to them.
    """

    def __init__(self, graph: ChangeGraph, plan: UndoPlan) -> None:
        self._graph = graph
        self.keys = defaultdict[OperationId, set[str]](set)
        self.ancestors: set[OperationId] = set()
        self._written: set[Path] = set()
        """Where the affected edits wrote, up to the first list or text. Unlike ids, that is the same in a copy."""
        rewritten = {_keys_among(route)[-1] for route in self._routes({*plan.undone, *plan.undos, *plan.affected})}
        for route in self._routes(plan.affected):
            container, key = next(key for key in _keys_among(route) if key in rewritten)
            self.keys[container].add(key)
            containers = [slot.container for slot in route]
            self.ancestors.update(containers[: containers.index(container) + 1])
            self._written.add(_leading_keys(slot.key for slot in route))
        self._above_written = {path[:length] for path in self._written for length in range(len(path))}

    def _routes(self, hashes: Iterable[bytes]) -> Iterator[list[Slot]]:
        """Yield the slots that lead from the root to each one that these changes wrote."""
        for slot in {slot for digest in hashes for slot in self._graph.applied[digest].slots}:
            route = [slot]
            while route[0].container != ORIGIN:
                route.insert(0, self._graph.slot_of(route[0].container))
            yield route

    def select(self) -> Iterator[tuple[AppliedChange, list[int]]]:
        """Yield the changes that wrote within the scope, ancestors first, with the counters of those operations."""
        containers: set[OperationId] = set()
        for applied in self._graph.applied.values():
            counters = []
            for counter, slot in enumerate(applied.slots, applied.change.start_op):
                if slot.container in containers or slot.key in self.keys.get(slot.container, ()):
                    counters.append(counter)
                    if slot.is_container:
                        containers.add((counter, applied.change.actor))
            if counters:
                yield applied, counters

    def is_written(self, path: Path) -> bool:
        """Return True if the affected edits wrote this key, or one above it."""
        return any(path[: length + 1] in self._written for length in range(len(path)))

    def leads_to_written(self, path: Path) -> bool:
        return path in self._above_written


def _keys_among(route: list[Slot]) -> list[tuple[OperationId, str]]:
    return [(slot.container, slot.key) for slot in route if isinstance(slot.key, str)]


def _leading_keys(steps: Iterable[object]) -> Path:
    return tuple(map(str, takewhile(lambda step: isinstance(step, str), steps)))
