"""Encodes a long history of the workers' three kinds of edit, which would take the binding quadratic time to make."""

from collections.abc import Iterator
from hashlib import sha256
from typing import Any

from mesh.node.documents.changes import MAGIC, Action, Change, ValueType, decode_change
from mesh.node.documents.columns import Column, encode_bytes, encode_column, encode_list, encode_number

Row = dict[Column, Any]
TEXT, LIST = 1, 2
"""The counters of the operations that create them. The root's is 0."""


def make_row(container: int, key: str | int, action: Action, value: str | int | None = None, replaces: int = 0) -> Row:
    """Describe an operation of the only actor. A key that is a counter inserts after that item, or 0 at the start."""
    row: Row = {Column.ACTION: action.value, Column.INSERT: isinstance(key, int), Column.MARK_EXPANDS: False}
    if container:
        row |= {Column.OBJECT_ACTOR: 0, Column.OBJECT_COUNTER: container}
    if isinstance(key, str):
        row[Column.KEY] = key
    else:
        row |= {Column.KEY_ACTOR: 0 if key else None, Column.KEY_COUNTER: key}
    if value is None:
        data, value_type = b"", ValueType.NULL
    elif isinstance(value, str):
        data, value_type = value.encode(), ValueType.STRING
    else:
        data, value_type = encode_number(value, signed=True), ValueType.INTEGER
    row |= {Column.VALUE: data, Column.VALUE_TYPE: len(data) << 4 | value_type, Column.PREDECESSORS: int(replaces > 0)}
    if replaces:
        row |= {Column.PREDECESSOR_ACTOR: 0, Column.PREDECESSOR_COUNTER: replaces}
    return row


def encode_rows(column: Column, rows: list[Row]) -> bytes:
    values: list[Any] = [row.get(column) for row in rows]
    if column is Column.VALUE:
        return b"".join(values)
    if column is Column.KEY_COUNTER:
        previous = 0
        for index, value in enumerate(values):
            if value is not None:
                values[index] -= previous
                previous = value
    return encode_column(column, values)


def encode_change(dependencies: list[bytes], actor: bytes, seq: int, start_op: int, rows: list[Row]) -> Change:
    columns = {column: data for column in sorted(set().union(*rows)) if (data := encode_rows(column, rows))}
    header = encode_list(dependencies) + encode_bytes(actor) + b"".join(map(encode_number, [seq, start_op, 0, 0, 0]))
    sizes = encode_list([encode_number(column.value) + encode_number(len(data)) for column, data in columns.items()])
    chunk = b"\1" + encode_bytes(header + sizes + b"".join(columns.values()))
    return decode_change(MAGIC + sha256(chunk).digest()[:4] + chunk)


def write_history(actor: bytes, size: int) -> Iterator[Change]:
    """Yield a change that creates the containers, and then one for each edit."""
    rows = [make_row(0, "text", Action.MAKE_TEXT), make_row(0, "list", Action.MAKE_LIST)]
    change = encode_change([], actor, 1, 1, rows)
    yield change
    counter = 3
    characters = [0]
    last_item = scalar = 0
    for number in range(size - 1):
        if number % 3 == 0:
            inserted = range(counter, counter + 10)
            keys = [characters[number], *inserted[:-1]]
            rows = [make_row(TEXT, key, Action.SET, letter) for key, letter in zip(keys, "ten chars ", strict=True)]
            characters[number + 1 : number + 1] = inserted
        elif number % 3 == 1:
            rows = [make_row(LIST, last_item, Action.MAKE_MAP), make_row(counter, "number", Action.SET, number)]
            last_item = counter
        else:
            rows = [make_row(0, "scalar", Action.SET, number, replaces=scalar)]
            scalar = counter
        change = encode_change([change.hash], actor, number + 2, counter, rows)
        yield change
        counter += len(rows)
