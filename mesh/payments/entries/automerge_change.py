"""Validate an untrusted Automerge change before the Automerge library sees it.

This module parses the framing (https://automerge.org/automerge-binary-format-spec/), because the library

* silently drops changes with missing dependencies, so the hash and the dependencies are extracted here;
* expands run-length encoding, in which six bytes can claim a billion operations, so rows are counted and bounded;
* inflates compressed chunks and columns, so those are rejected;
* accepts any sequence of chunks, even whole documents, so exactly one change chunk with a correct checksum is required.
"""

from __future__ import annotations

import hashlib
from dataclasses import dataclass
from typing import Final

from mesh.errors import PeerError
from mesh.limits import (
    DOCUMENT_CHANGE_DEPENDENCIES_MAX,
    DOCUMENT_CHANGE_OPERATIONS_MAX,
    DOCUMENT_KEY_BYTES_MAX,
    ENTRY_BODY_BYTES_MAX,
)

HASH_BYTES: Final = 32
_MAGIC: Final = bytes.fromhex("856f4a83")
_CHANGE_CHUNK: Final = 1
_CHUNK_TYPE_AT: Final = 8
_ACTION_COLUMN: Final = 0x42
_COLUMNS_MAX: Final = 64
_ACTORS_MAX: Final = 4096
_ACTOR_BYTES_MAX: Final = 64
_LEB_BYTES_MAX: Final = 10
_COMPRESSED_BIT: Final = 0x08
_BOOLEAN, _STRING, _RAW = 4, 5, 7
"""The low three bits of a column's specification; the other types are run-length coded integers."""


class BadChange(PeerError):
    """The data is not a single uncompressed Automerge change. Ledgers store the messages of :func:`parse_change`."""


class ChangeTooBig(BadChange):
    """The change exceeds a size limit, or would after run-length decoding."""


@dataclass(frozen=True, slots=True)
class Change:
    """The header of a change. `max_op` is its last operation's counter, or `start_op - 1` if it has no operations."""

    hash: bytes
    actor: bytes
    seq: int
    start_op: int
    operations: int
    dependencies: tuple[bytes, ...]
    raw: bytes

    @property
    def max_op(self) -> int:
        return self.start_op + self.operations - 1


def parse_change(raw: bytes) -> Change:
    """Parse the header and check all limits, or raise :class:`BadChange`. The operations are not interpreted."""
    if len(raw) > ENTRY_BODY_BYTES_MAX:
        raise ChangeTooBig(f"a change of {len(raw)} bytes; at most {ENTRY_BODY_BYTES_MAX} are allowed")
    if raw[:4] != _MAGIC or raw[_CHUNK_TYPE_AT : _CHUNK_TYPE_AT + 1] != bytes([_CHANGE_CHUNK]):
        raise BadChange("not an uncompressed Automerge change")
    digest = hashlib.sha256(raw[_CHUNK_TYPE_AT:]).digest()
    if raw[4:8] != digest[:4]:
        raise BadChange("the change's checksum does not match its content")
    cursor = _Cursor(raw, _CHUNK_TYPE_AT + 1)
    if cursor.unsigned() != cursor.remaining:
        raise BadChange("not exactly one change")
    count = cursor.count(DOCUMENT_CHANGE_DEPENDENCIES_MAX, "dependencies")
    dependencies = tuple(cursor.take(HASH_BYTES) for _ in range(count))
    actor = cursor.sized(_ACTOR_BYTES_MAX)
    seq, start_op = cursor.unsigned(), cursor.unsigned()
    cursor.signed()  # timestamp, ignored
    cursor.sized(ENTRY_BODY_BYTES_MAX)  # commit message, ignored
    for _ in range(cursor.count(_ACTORS_MAX, "actors")):
        cursor.sized(_ACTOR_BYTES_MAX)
    operations = _count_operations(cursor)
    return Change(digest, actor, seq, start_op, operations, dependencies, raw)


def _count_operations(cursor: _Cursor) -> int:
    """Check every column's row count, and return that of the action column, which has one row per operation."""
    count = cursor.count(_COLUMNS_MAX, "columns")
    columns = [(cursor.unsigned(), cursor.unsigned()) for _ in range(count)]
    operations = 0
    for specification, length in columns:
        if specification & _COMPRESSED_BIT:
            raise BadChange("a compressed column")
        rows = _count_rows(_Cursor(cursor.take(length), 0), specification & 7)
        if specification == _ACTION_COLUMN:
            operations = rows
    if cursor.remaining:
        raise BadChange("bytes after the last column")
    return operations


def _count_rows(column: _Cursor, kind: int) -> int:
    """Count a column's rows without expanding it."""
    rows = 0
    while column.remaining and kind != _RAW:
        rows += column.unsigned() if kind == _BOOLEAN else _read_run_length(column, kind)
        if rows > DOCUMENT_CHANGE_OPERATIONS_MAX:
            raise ChangeTooBig(f"a change has at most {DOCUMENT_CHANGE_OPERATIONS_MAX} operations")
    return rows


def _read_run_length(column: _Cursor, kind: int) -> int:
    """Skip one run and return its rows. A positive length repeats a value, a negative one lists values, 0 is nulls."""
    length = column.signed()
    if length == 0:
        return column.unsigned()
    for _ in range(1 if length > 0 else -length):
        if kind == _STRING:
            column.sized(DOCUMENT_KEY_BYTES_MAX)
        else:
            column.unsigned()
    return abs(length)


class _Cursor:
    """A cursor over bytes; running out of them is a :class:`BadChange`."""

    __slots__ = ("_data", "_offset")

    def __init__(self, data: bytes, offset: int) -> None:
        self._data = data
        self._offset = offset

    @property
    def remaining(self) -> int:
        return len(self._data) - self._offset

    def take(self, length: int) -> bytes:
        if length > self.remaining:
            raise BadChange("the change ends too early")
        self._offset += length
        return self._data[self._offset - length : self._offset]

    def sized(self, bytes_max: int) -> bytes:
        length = self.unsigned()
        if length > bytes_max:
            raise ChangeTooBig(f"{length} bytes where at most {bytes_max} are allowed")
        return self.take(length)

    def count(self, count_max: int, noun: str) -> int:
        value = self.unsigned()
        if value > count_max:
            raise ChangeTooBig(f"{value} {noun} where at most {count_max} are allowed")
        return value

    def unsigned(self) -> int:
        """An unsigned LEB128 number of at most ten bytes."""
        return self._number()[0]

    def signed(self) -> int:
        """A signed LEB128 number of at most ten bytes."""
        value, bits, negative = self._number()
        return value - (1 << bits) if negative else value

    def _number(self) -> tuple[int, int, bool]:
        """Return the value, its width in bits, and whether its sign bit is set."""
        value = 0
        for index in range(_LEB_BYTES_MAX):
            byte = self.take(1)[0]
            value |= (byte & 0x7F) << (7 * index)
            if not byte & 0x80:
                return value, 7 * (index + 1), bool(byte & 0x40)
        raise BadChange("a number longer than ten bytes")
