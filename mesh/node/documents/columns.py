"""The numbers and columns of Automerge's binary format. No I/O. Malformed input raises ValueError."""

from collections.abc import Callable, Iterator, Sequence
from enum import IntEnum
from itertools import groupby
from typing import Any, Final

from mesh.core.binary_reader import Reader

_DELTA: Final = 3
_BOOLEAN: Final = 4
_STRING: Final = 5


class Column(IntEnum):
    """The columns of a change. The low three bits are the encoding."""

    OBJECT_ACTOR = 0x01
    OBJECT_COUNTER = 0x02
    KEY_ACTOR = 0x11
    KEY_COUNTER = 0x13
    KEY = 0x15
    INSERT = 0x34
    ACTION = 0x42
    VALUE_TYPE = 0x56
    VALUE = 0x57
    PREDECESSORS = 0x70
    PREDECESSOR_ACTOR = 0x71
    PREDECESSOR_COUNTER = 0x73
    MARK_EXPANDS = 0x94
    MARK_NAME = 0xA5


def require(condition: object, problem: str) -> None:
    if not condition:
        raise ValueError(problem)


def encode_number(number: int, *, signed: bool = False) -> bytes:
    """Return the shortest LEB128 encoding."""
    last_digits = range(-64, 64) if signed else range(128)
    encoded = bytearray()
    while number not in last_digits:
        encoded.append(number & 0x7F | 0x80)
        number >>= 7
    encoded.append(number & 0x7F)
    return bytes(encoded)


def encode_bytes(data: bytes) -> bytes:
    return encode_number(len(data)) + data


def encode_list(items: Sequence[bytes]) -> bytes:
    return encode_number(len(items)) + b"".join(items)


def read_runs(column: Column, data: bytes) -> Iterator[tuple[Any, int]]:
    """Yield each value of a column, with the number of rows that repeat it."""
    reader = Reader(data)
    encoding = column & 7

    def read_value() -> str | int:
        return reader.sized().decode() if encoding == _STRING else reader.number(signed=encoding == _DELTA)

    flag = False
    while reader.remaining():
        if encoding == _BOOLEAN:
            yield flag, reader.number()
            flag = not flag
        elif (length := reader.number(signed=True)) > 0:
            yield read_value(), length
        elif length == 0:
            yield None, reader.number()
        else:
            for _ in range(-length):
                yield read_value(), 1


def decode_column(column: Column, data: bytes) -> list[Any]:
    """Expand a column's runs. Automerge rebuilds changes to check their hashes, so only its own encoding is valid."""
    rows = _repeat_runs(column, data)
    require(encode_column(column, rows) == data, "a column's encoding is not canonical")
    return _add_up(rows) if column & 7 == _DELTA else rows


def expand_column(column: Column, data: bytes) -> list[Any]:
    """Like `decode_column`, for data that it has accepted before."""
    rows = _repeat_runs(column, data)
    return _add_up(rows) if column & 7 == _DELTA else rows


def _repeat_runs(column: Column, data: bytes) -> list[Any]:
    rows = []
    for value, length in read_runs(column, data):
        rows += [value] * length
    return rows


def _add_up(deltas: Sequence[int | None]) -> list[int | None]:
    total = 0
    return [None if delta is None else (total := total + delta) for delta in deltas]


def encode_column(column: Column, rows: Sequence[Any]) -> bytes:
    """Encode rows, or a delta column's differences. The result is empty if a change omits such a column."""
    runs = [(value, len(list(repeats))) for value, repeats in groupby(rows)]
    omitted = False if column is Column.MARK_EXPANDS else None
    if all(value is omitted for value, _ in runs):
        return b""
    if column & 7 == _BOOLEAN:
        lengths = b"".join(encode_number(length) for _, length in runs)
        return b"\0" + lengths if rows[0] else lengths
    if column & 7 == _STRING:
        return _encode_runs(runs, lambda text: encode_bytes(text.encode()))
    return _encode_runs(runs, lambda number: encode_number(number, signed=column & 7 == _DELTA))


def _encode_runs(runs: Sequence[tuple[Any, int]], encode: Callable[[Any], bytes]) -> bytes:
    encoded = bytearray()
    for is_literal, group in groupby(runs, lambda run: run[0] is not None and run[1] == 1):
        if is_literal:
            values = [encode(value) for value, _ in group]
            encoded += encode_number(-len(values), signed=True) + b"".join(values)
            continue
        for value, length in group:
            if value is None:
                encoded += b"\0" + encode_number(length)
            else:
                encoded += encode_number(length, signed=True) + encode(value)
    return bytes(encoded)
