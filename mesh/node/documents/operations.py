"""Looks up single operations of a change that has already been checked. No I/O."""

import struct
from functools import cached_property
from itertools import accumulate
from typing import Any

from mesh.core.binary_reader import Reader
from mesh.node.documents.changes import ORIGIN, Action, Change, Operation, OperationId, ValueType, split_columns
from mesh.node.documents.columns import Column, expand_column


class Operations:
    """Takes the counters of operations. A column is expanded when it is first needed."""

    def __init__(self, change: Change) -> None:
        self._start = change.start_op
        self._actors = [change.actor, *change.other_actors]
        self._encoded, values = split_columns(change)
        self._values = values.take(values.remaining())
        self._columns: dict[Column, list[Any]] = {}

    def _column(self, column: Column) -> list[Any]:
        if column not in self._columns:
            self._columns[column] = expand_column(column, self._encoded.get(column, b""))
        return self._columns[column]

    def _field(self, column: Column, counter: int) -> Any:
        rows = self._column(column)
        return rows[counter - self._start] if rows else None

    def _identify(self, actors: Column, counters: Column, counter: int) -> OperationId:
        actor = self._field(actors, counter)
        return ORIGIN if actor is None else (self._field(counters, counter), self._actors[actor])

    @cached_property
    def _value_offsets(self) -> list[int]:
        return [0, *accumulate(value_type >> 4 for value_type in self._column(Column.VALUE_TYPE))]

    @cached_property
    def _predecessor_offsets(self) -> list[int]:
        return [0, *accumulate(self._column(Column.PREDECESSORS))]

    def operation(self, counter: int) -> Operation:
        container = self._identify(Column.OBJECT_ACTOR, Column.OBJECT_COUNTER, counter)
        if (key := self._field(Column.KEY, counter)) is None:
            key = self._identify(Column.KEY_ACTOR, Column.KEY_COUNTER, counter)
        action = Action(self._field(Column.ACTION, counter))
        is_text = self.value_type(counter) == ValueType.STRING and bool(self._bytes(counter, counter + 1))
        is_insert = self._field(Column.INSERT, counter)
        return Operation(container, key, is_insert, action, is_text, self.predecessors(counter))

    def predecessors(self, counter: int) -> list[OperationId]:
        row = counter - self._start
        actors, counters = self._column(Column.PREDECESSOR_ACTOR), self._column(Column.PREDECESSOR_COUNTER)
        positions = range(self._predecessor_offsets[row], self._predecessor_offsets[row + 1])
        return [(counters[position], self._actors[actors[position]]) for position in positions]

    def find_continuations(self) -> set[int]:
        """Return the operations that name the one before them as their list item or character."""
        keys = zip(self._column(Column.KEY_ACTOR), self._column(Column.KEY_COUNTER), strict=False)
        return {counter for counter, key in enumerate(keys, self._start) if key == (0, counter - 1)}

    def value_type(self, counter: int) -> int:
        return int(self._column(Column.VALUE_TYPE)[counter - self._start] & 15)

    def scalar(self, counter: int) -> Any:
        """Return what an operation wrote, or None. Another program's timestamp becomes an int."""
        value = self._bytes(counter, counter + 1)
        match kind := self.value_type(counter):
            case ValueType.STRING:
                return value.decode()
            case ValueType.FALSE | ValueType.TRUE:
                return kind == ValueType.TRUE
            case ValueType.FLOAT:
                return struct.unpack("<d", value)[0]
            case ValueType.UNSIGNED | ValueType.INTEGER | ValueType.TIMESTAMP:
                return Reader(value).number(signed=kind != ValueType.UNSIGNED)
            case _:
                return value if kind == ValueType.BYTES else None

    def text(self, counters: range) -> str:
        """Join the strings that these operations wrote."""
        return self._bytes(counters.start, counters.stop).decode()

    def _bytes(self, start: int, stop: int) -> bytes:
        return self._values[self._value_offsets[start - self._start] : self._value_offsets[stop - self._start]]
