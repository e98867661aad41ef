"""Decodes the operations that an undo replays, and joins the characters that it need not tell apart. No I/O.

A *passage* is a run of characters that one change inserted, and of which no other operation names any. All its
characters share their fate, so it is replayed as one. Undoing a keystroke in a pasted text of 46,000 characters then
replays four insertions: that one, the character before it, and the passages around them.
"""

from collections.abc import Iterator
from collections.abc import Set as AbstractSet
from itertools import groupby, pairwise
from typing import Any, NamedTuple

from mesh.node.documents.changes import ORIGIN, Action, Operation, OperationId
from mesh.node.documents.graph import AppliedChange, ChangeGraph
from mesh.node.documents.operations import Operations
from mesh.node.documents.undo_scope import Scope


class Step(NamedTuple):
    """An operation, or the first of a passage with the counters and characters of all."""

    source: AppliedChange
    counters: range
    operation: Operation
    scalar: Any


def decode_steps(graph: ChangeGraph, scope: Scope, named: AbstractSet[OperationId]) -> Iterator[Step]:
    """Yield the steps within a scope, ancestors first. Each of the `named` operations is one of its own."""
    runs = [step for source, counters in scope.select() for step in _find_runs(graph, source, counters)]
    separate = set(named)
    for run in runs:
        separate.update(run.operation.predecessors)
        if not isinstance(run.operation.key, str):
            separate.add(run.operation.key)
    for run in runs:
        yield from _split(run, separate) if len(run.counters) > 1 else [run]


def _find_runs(graph: ChangeGraph, source: AppliedChange, counters: list[int]) -> Iterator[Step]:
    operations = Operations(source.change)
    continuations = operations.find_continuations() if len(counters) > 1 else set()
    for slot, group in groupby(counters, lambda counter: source.slots[counter - source.change.start_op]):
        is_insertion = slot.key is None and slot.action is Action.SET and slot.container != ORIGIN
        joins = is_insertion and graph.slot_of(slot.container).action is Action.MAKE_TEXT
        for run in _join(list(group), continuations if joins else set()):
            # Other programs can store several characters as one.
            if len(run) > 1 and len(text := operations.text(run)) == len(run):
                yield Step(source, run, operations.operation(run.start), text)
                continue
            for counter in run:
                yield Step(
                    source, range(counter, counter + 1), operations.operation(counter), operations.scalar(counter)
                )


def _join(counters: list[int], continuations: set[int]) -> list[range]:
    """The operation before a continuation is in the same text, but may be a mark, which is not among the counters."""
    joined = continuations.intersection(counter + 1 for counter in counters).intersection(counters)
    starts = [counter for counter in counters if counter not in joined]
    stops = [counter + 1 for counter in counters if counter + 1 not in joined]
    return list(map(range, starts, stops, strict=True))


def _split(run: Step, separate: AbstractSet[OperationId]) -> Iterator[Step]:
    actor, first = run.source.change.actor, run.counters.start
    cuts = {first, run.counters.stop}
    for counter in run.counters:
        if (counter, actor) in separate:
            cuts |= {counter, counter + 1}
    operation = run.operation
    for start, stop in pairwise(sorted(cuts)):
        yield Step(run.source, range(start, stop), operation, run.scalar[start - first : stop - first])
        operation = operation._replace(key=(start, actor))
