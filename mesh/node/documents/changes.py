"""Decodes Automerge changes strictly, because the binding misreads malformed ones, or panics. No I/O."""

from collections.abc import Iterator
from enum import IntEnum
from functools import lru_cache
from hashlib import sha256
from itertools import islice
from typing import Any, Final, NamedTuple

from mesh.core.binary_reader import Reader
from mesh.node.documents.columns import (
    Column,
    decode_column,
    encode_bytes,
    encode_column,
    encode_list,
    encode_number,
    read_runs,
    require,
)

type OperationId = tuple[int, bytes]
"""A counter and an actor. It also identifies the container or list item that the operation created."""
ORIGIN: Final[OperationId] = (0, b"")
"""The root map, or the position before a list's first item."""
MAGIC: Final = bytes.fromhex("856f4a83")
HASH_BYTES: Final = 32
ACTOR_BYTES: Final = 20
INTEGERS: Final = range(-(2**63), 2**63)
_TIMESTAMPS_MS: Final = range(86_400_000, 32_000_000_000_000)
"""What every system converts to a datetime."""
_ROW_COLUMNS: Final = sorted(set(Column) - {Column.VALUE, Column.PREDECESSOR_ACTOR, Column.PREDECESSOR_COUNTER})


class Action(IntEnum):
    """Increments are missing, because the binding crashes on counters."""

    MAKE_MAP = 0
    SET = 1
    MAKE_LIST = 2
    DELETE = 3
    MAKE_TEXT = 4
    MARK = 7


class ValueType(IntEnum):
    NULL = 0
    FALSE = 1
    TRUE = 2
    UNSIGNED = 3
    INTEGER = 4
    FLOAT = 5
    STRING = 6
    BYTES = 7
    TIMESTAMP = 9


class Operation(NamedTuple):
    container: OperationId
    key: str | OperationId
    is_insert: bool
    action: Action
    is_text: bool
    predecessors: list[OperationId]


class Change(NamedTuple):
    """A change's header. Its operations are decoded on demand, because they take much more memory."""

    raw: bytes
    hash: bytes
    dependencies: tuple[bytes, ...]
    actor: bytes
    seq: int
    start_op: int
    other_actors: tuple[bytes, ...]
    columns_at: int
    is_shared: bool
    """Its actor is the hash of its contents, so any member may write it."""


def _wrap(contents: bytes) -> bytes:
    chunk = b"\1" + encode_bytes(contents)
    return MAGIC + sha256(chunk).digest()[:4] + chunk


def _shared_actor(before_actor: bytes, after_actor: bytes) -> bytes:
    return sha256(before_actor + after_actor).digest()[:ACTOR_BYTES]


def _require_sorted(items: list[Any]) -> None:
    require(items == sorted(set(items)), "a set is not in its canonical order")


def decode_change(raw: bytes) -> Change:
    """Decode the header of exactly one uncompressed change, or raise ValueError."""
    contents = Reader(raw, 9).sized()
    require(_wrap(contents) == raw, "not an Automerge change")
    reader = Reader(contents)
    dependencies = [reader.take(HASH_BYTES) for _ in range(reader.number())]
    _require_sorted(dependencies)
    actor = reader.sized()
    is_shared = actor == _shared_actor(encode_list(dependencies), contents[reader.offset :])
    seq = reader.number()
    start_op = reader.number()
    require(0 <= reader.number(signed=True) < _TIMESTAMPS_MS.stop, "the time is out of range")
    reader.sized().decode()  # The commit message.
    others = [reader.sized() for _ in range(reader.number())]
    columns_at = len(raw) - reader.remaining()
    digest = sha256(raw[8:]).digest()
    return Change(raw, digest, tuple(dependencies), actor, seq, start_op, tuple(others), columns_at, is_shared)


def decode_operations(change: Change) -> Iterator[Operation]:
    """Yield the operations of a change whose rows have been counted. This may raise ValueError even after the last."""
    actors = dict(enumerate([change.actor, *change.other_actors]))
    used: set[bytes] = set()

    def identify(actor: int, counter: int) -> OperationId:
        require(actor in actors and counter, "an operation's id is malformed")
        used.add(actors[actor])
        return counter, actors[actor]

    encoded, values = split_columns(change)
    columns = _decode_columns(encoded)
    replaced = map(identify, columns[Column.PREDECESSOR_ACTOR], columns[Column.PREDECESSOR_COUNTER], strict=False)
    is_in_mark = False
    for row in zip(*(columns[column] for column in _ROW_COLUMNS), strict=True):
        actor, counter, key_actor, key_counter, key, is_insert, action, value_type, count, expands, mark = row
        container = ORIGIN if (actor, counter) == (None, None) else identify(actor, counter)
        if key is None:
            key = ORIGIN if (key_actor, key_counter) == (None, 0) else identify(key_actor, key_counter)
        else:
            require((key_actor, key_counter) == (None, None), "an operation has two keys")
        ends_mark = action == Action.MARK and mark is None
        require(ends_mark == is_in_mark, "a mark's end does not follow its start")
        is_in_mark = mark is not None
        require(action == Action.MARK or not (expands or is_in_mark), "an operation has a mark's fields")
        require(action == Action.SET or is_in_mark or not value_type, "an operation has a needless value")
        value = values.take(value_type >> 4)
        _check_value(value_type & 15, value)
        if predecessors := list(islice(replaced, count)):
            _require_sorted(predecessors)
        is_text = value_type & 15 == ValueType.STRING and bool(value)
        yield Operation(container, key, is_insert, Action(action), is_text, predecessors)
    require(not is_in_mark and not values.remaining(), "the operations end too early")
    require(list(change.other_actors) == sorted(used - {change.actor}), "the actors are not those of the operations")


@lru_cache(128)  # An edit is counted when it is encoded, merged and received.
def count_rows(change: Change) -> int:
    """Return the length of a change's longest column, without expanding it."""
    encoded, _ = split_columns(change)
    return max((sum(length for _, length in read_runs(column, data)) for column, data in encoded.items()), default=0)


def split_columns(change: Change) -> tuple[dict[Column, bytes], Reader]:
    """Return the encoded columns, and the bytes of the values."""
    reader = Reader(change.raw, change.columns_at)
    sizes = [(Column(reader.number()), reader.number()) for _ in range(reader.number())]
    _require_sorted([column for column, _ in sizes])
    encoded = {column: reader.take(size) for column, size in sizes}
    require(all(encoded.values()) and not reader.remaining(), "the columns' sizes are wrong")
    values = Reader(encoded.pop(Column.VALUE, b""))
    return encoded, values


def _decode_columns(encoded: dict[Column, bytes]) -> dict[Column, list[Any]]:
    columns = {column: decode_column(column, data) for column, data in encoded.items()}
    for column in (Column.INSERT, Column.ACTION, Column.VALUE_TYPE, Column.PREDECESSORS):
        require(column in columns and None not in columns[column], "a required column is incomplete")
    for column in (Column.PREDECESSOR_ACTOR, Column.PREDECESSOR_COUNTER):
        require(len(columns.setdefault(column, [])) == sum(columns[Column.PREDECESSORS]), "predecessors are missing")
    return dict.fromkeys(_ROW_COLUMNS, [None] * len(columns[Column.ACTION])) | columns


def _check_value(value_type: int, value: bytes) -> None:
    match value_type:
        case ValueType.STRING:
            value.decode()
        case ValueType.NULL | ValueType.FALSE | ValueType.TRUE | ValueType.FLOAT:
            require(len(value) == (8 if value_type == ValueType.FLOAT else 0), "a value has the wrong size")
        case ValueType.UNSIGNED | ValueType.INTEGER | ValueType.TIMESTAMP:
            reader = Reader(value)
            number = reader.number(signed=value_type != ValueType.UNSIGNED)
            valid = _TIMESTAMPS_MS if value_type == ValueType.TIMESTAMP else INTEGERS
            require(number in valid and not reader.remaining(), "a number or date is out of range")
        case _:
            require(value_type == ValueType.BYTES, "counters and unknown types are not supported")


def decode_message(change: Change) -> str:
    """Return the commit message."""
    return _split_at_message(change)[1].decode()


def with_message(change: Change, message: str) -> Change:
    """Return the change with this commit message, and therefore another hash. The binding cannot write one."""
    before, _, after = _split_at_message(change)
    return decode_change(_wrap(before + encode_bytes(message.encode()) + after))


def _split_at_message(change: Change) -> tuple[bytes, bytes, bytes]:
    contents = Reader(change.raw, 9).sized()
    reader = Reader(contents)
    reader.take(HASH_BYTES * reader.number())  # The dependencies.
    reader.sized()  # The actor.
    reader.number()  # The sequence number.
    reader.number()  # The first counter.
    reader.number(signed=True)  # The time.
    before = contents[: reader.offset]
    return before, reader.sized(), reader.take(reader.remaining())


def encode_creation(
    parent: OperationId, key: str, action: Action, *, generation: int, dependencies: list[bytes], start_op: int
) -> Change:
    """Return the shared change that creates a container. Members that give the same arguments get the same one."""
    row = {Column.KEY: key, Column.INSERT: False, Column.ACTION: action.value}
    row |= {Column.VALUE_TYPE: 0, Column.PREDECESSORS: 0}
    others = []
    if parent != ORIGIN:
        counter, actor = parent
        row |= {Column.OBJECT_ACTOR: 1, Column.OBJECT_COUNTER: counter}
        others.append(encode_bytes(actor))
    columns = {column.value: encode_column(column, [row[column]]) for column in sorted(row)}
    sizes = [encode_number(column) + encode_number(len(data)) for column, data in columns.items()]
    header = encode_number(1) + encode_number(start_op) + encode_number(0) + encode_bytes(b"%d" % generation)
    before = encode_list(dependencies)
    after = header + encode_list(others) + encode_list(sizes) + b"".join(columns.values())
    return decode_change(_wrap(before + encode_bytes(_shared_actor(before, after)) + after))
