"""Validate an untrusted Automerge change before the Automerge library sees it.

This module parses the framing (https://automerge.org/automerge-binary-format-spec/), because the library

* silently drops changes with missing dependencies, so the hash and the dependencies are extracted here;
* expands run-length encoding, in which six bytes can claim a billion operations, so rows are counted and bounded;
* inflates compressed chunks and columns, so those are rejected;
* accepts any sequence of chunks, even whole documents, so exactly one change chunk with a correct checksum is required.
"""

import hashlib
from typing import Final

from msgspec import Struct

from mesh.core.binary_reader import Reader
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
_COMPRESSED_BIT: Final = 0x08
_BOOLEAN, _STRING, _RAW = 4, 5, 7
"""The low three bits of a column's specification; the other types are run-length coded integers."""


class BadChange(PeerError):
    """The data is not a single uncompressed Automerge change. Ledgers store the messages of :func:`parse_change`."""


class ChangeTooBig(BadChange):
    """The change exceeds a size limit, or would after run-length decoding."""


class Change(Struct, frozen=True):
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
    try:
        return _parse_contents(raw, digest)
    except ValueError as error:
        raise BadChange(str(error)) from None


def _parse_contents(raw: bytes, digest: bytes) -> Change:
    reader = Reader(raw, _CHUNK_TYPE_AT + 1, allow_padding=True)  # Released devices accept padded numbers.
    if reader.number() != reader.remaining():
        raise BadChange("not exactly one change")
    count = _read_count(reader, DOCUMENT_CHANGE_DEPENDENCIES_MAX, "dependencies")
    dependencies = tuple(reader.take(HASH_BYTES) for _ in range(count))
    actor = _read_sized(reader, _ACTOR_BYTES_MAX)
    seq, start_op = reader.number(), reader.number()
    reader.number(signed=True)  # timestamp, ignored
    _read_sized(reader, ENTRY_BODY_BYTES_MAX)  # commit message, ignored
    for _ in range(_read_count(reader, _ACTORS_MAX, "actors")):
        _read_sized(reader, _ACTOR_BYTES_MAX)
    operations = _count_operations(reader)
    return Change(digest, actor, seq, start_op, operations, dependencies, raw)


def _count_operations(reader: Reader) -> int:
    """Check every column's row count, and return that of the action column, which has one row per operation."""
    count = _read_count(reader, _COLUMNS_MAX, "columns")
    columns = [(reader.number(), reader.number()) for _ in range(count)]
    operations = 0
    for specification, length in columns:
        if specification & _COMPRESSED_BIT:
            raise BadChange("a compressed column")
        rows = _count_rows(Reader(reader.take(length), allow_padding=True), specification & 7)
        if specification == _ACTION_COLUMN:
            operations = rows
    if reader.remaining():
        raise BadChange("bytes after the last column")
    return operations


def _count_rows(column: Reader, kind: int) -> int:
    """Count a column's rows without expanding it."""
    rows = 0
    while column.remaining() and kind != _RAW:
        rows += column.number() if kind == _BOOLEAN else _read_run_length(column, kind)
        if rows > DOCUMENT_CHANGE_OPERATIONS_MAX:
            raise ChangeTooBig(f"a change has at most {DOCUMENT_CHANGE_OPERATIONS_MAX} operations")
    return rows


def _read_run_length(column: Reader, kind: int) -> int:
    """Skip one run and return its rows. A positive length repeats a value, a negative one lists values, 0 is nulls."""
    length = column.number(signed=True)
    if length == 0:
        return column.number()
    for _ in range(1 if length > 0 else -length):
        if kind == _STRING:
            _read_sized(column, DOCUMENT_KEY_BYTES_MAX)
        else:
            column.number()
    return abs(length)


def _read_sized(reader: Reader, bytes_max: int) -> bytes:
    length = reader.number()
    if length > bytes_max:
        raise ChangeTooBig(f"{length} bytes where at most {bytes_max} are allowed")
    return reader.take(length)


def _read_count(reader: Reader, count_max: int, noun: str) -> int:
    count = reader.number()
    if count > count_max:
        raise ChangeTooBig(f"{count} {noun} where at most {count_max} are allowed")
    return count
