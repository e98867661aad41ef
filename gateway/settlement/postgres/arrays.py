"""Passes many rows to one statement, as an array per column.

psycopg's own adaptation of lists inspects every element in Python, which would cost more than the rest of an upload.
"""

import struct
from collections.abc import Collection, Sequence
from itertools import chain, repeat
from typing import Any, Final

from psycopg import postgres
from psycopg.adapt import Dumper
from psycopg.pq import Format

from gateway.settlement.postgres.connection import Row, Session

_HEADER: Final = struct.Struct(">5i")
"""Dimensions, flags, element type, length and lower bound. Each element follows as its size and its bytes."""
_SIZE: Final = struct.Struct(">i")
_INT8: Final = struct.Struct(">iq")
_NULL: Final = _SIZE.pack(-1)


class Array(bytes):
    """A one-dimensional array in PostgreSQL's binary format. The statement must cast it to its type."""


class _ArrayDumper(Dumper):
    format = Format.BINARY

    def dump(self, obj: Array) -> bytes:
        return obj


def placeholders(types: Sequence[str]) -> str:
    """Return the parameters for :func:`to_arrays`, as arguments of `unnest`."""
    return ", ".join(f"%b::{name}[]" for name in types)


def to_arrays(types: Sequence[str], rows: Collection[Sequence[Any]]) -> list[Array]:
    """Transpose one or more rows. The types are `int8`, `bytea` or `text`."""
    return [_encode(name, column) for name, column in zip(types, zip(*rows, strict=True), strict=True)]


def execute(session: Session, statement: str, values: Sequence[object]) -> list[Row]:
    """Like :meth:`Session.execute`, with arrays among the values."""
    with session.cursor() as cursor:
        cursor.adapters.register_dumper(Array, _ArrayDumper)
        cursor.execute(session.qualify(statement), values, binary=True)
        return cursor.fetchall() if cursor.pgresult and cursor.pgresult.nfields else []


def _encode(type_name: str, values: Sequence[Any]) -> Array:
    if type_name == "text":
        values = [value.encode() for value in values]
    if None in values:
        body = b"".join([_NULL if value is None else _encode_elements(type_name, (value,)) for value in values])
    else:
        body = _encode_elements(type_name, values)
    return Array(_HEADER.pack(1, 0, postgres.types[type_name].oid, len(values), 1) + body)


def _encode_elements(type_name: str, values: Sequence[Any]) -> bytes:
    if type_name == "int8":
        return b"".join(map(_INT8.pack, repeat(8), values))
    return b"".join(chain.from_iterable(zip(map(_SIZE.pack, map(len, values)), values, strict=True)))
