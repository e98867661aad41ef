"""The entries that carry a document's edits. No I/O. Malformed input raises ValueError."""

import os
from collections.abc import Sequence
from hashlib import sha256
from typing import Final, NamedTuple

from mesh.core.binary_reader import Reader
from mesh.core.kinds import APPLICATION_KINDS, DOCUMENT_KIND
from mesh.node.documents.changes import ACTOR_BYTES, HASH_BYTES, MAGIC, Change, count_rows, decode_change
from mesh.node.documents.columns import encode_bytes, encode_list, encode_number, require
from mesh.node.events import Entry

RECIPE_KIND: Final = APPLICATION_KINDS.start
"""Earlier manuals had a recipe for a single document, which is now named after the recipe's file."""
RECIPE_NAME: Final = "document.py"
_RECIPE_START: Final = b"\x82"
_RECIPE_ROWS_MAX: Final = 2**18
_PART_BYTES: Final = 24 * 1024
_EDIT_BYTES_MAX: Final = 4 * 2**20
_ROWS_MAX: Final = 2**21
_AUTHOR_BYTES: Final = 12
_ROWS_PER_BYTE: Final = 4
"""A few bytes can encode a million operations. Padding makes their author's quota limit the memory that they take."""


class Part(NamedTuple):
    document: str
    earlier: list[bytes] | None
    """The hashes of the edit's other parts, or None unless this is its last."""
    data: bytes


def _actor_prefix(author: str) -> bytes:
    return sha256(author.encode()).digest()[:_AUTHOR_BYTES]


def new_actor(author: str) -> bytes:
    """Return a random actor, so that a member that was restored from a backup reuses no sequence number."""
    return _actor_prefix(author) + os.urandom(ACTOR_BYTES - _AUTHOR_BYTES)


def encode_edit(document: str, changes: Sequence[Change]) -> list[bytes]:
    """Return the bodies of consecutive entries."""
    rows = sum(map(count_rows, changes))
    require(rows <= _ROWS_MAX, f"the edit has {rows:,} operations, and the limit is {_ROWS_MAX:,}")
    size_min = rows // _ROWS_PER_BYTE + 1
    data = encode_list([encode_bytes(change.raw) for change in changes]).ljust(size_min, b"\0")
    require(len(data) <= _EDIT_BYTES_MAX, f"the edit has {len(data):,} bytes, and the limit is {_EDIT_BYTES_MAX:,}")
    *earlier, last = (data[start : start + _PART_BYTES] for start in range(0, len(data), _PART_BYTES))
    name = encode_bytes(document.encode())
    hashes = b"".join(sha256(part).digest() for part in earlier)
    bodies = [name + encode_number(0) + part for part in earlier]
    return [*bodies, name + encode_number(len(earlier) + 1) + hashes + last]


def decode_part(entry: Entry) -> Part:
    if entry.kind == RECIPE_KIND:  # A CBOR pair that ends with a change. Applications also use this kind themselves.
        require(entry.body.startswith(_RECIPE_START), "not an entry of the recipe")
        return Part(RECIPE_NAME, [], entry.body[entry.body.index(MAGIC) :])
    require(entry.kind == DOCUMENT_KIND, "not an entry of a document")
    reader = Reader(entry.body)
    document = reader.sized().decode()
    parts = reader.number()
    earlier = [reader.take(HASH_BYTES) for _ in range(parts - 1)] if parts else None
    return Part(document, earlier, reader.take(reader.remaining()))


def document_of(entry: Entry) -> str | None:
    """Return the name of the document to which an entry belongs, if any."""
    if entry.kind != DOCUMENT_KIND and not entry.body.startswith(_RECIPE_START):  # Most entries, so raise nothing.
        return None
    try:
        return decode_part(entry).document
    except ValueError:
        return None


def decode_edit(last: Entry, data: bytes) -> list[Change]:
    """Decode the joined parts of an edit. No member can write as the actor of another."""
    if last.kind == RECIPE_KIND:
        change = decode_change(data)
        require(0 < len(change.actor) < ACTOR_BYTES, "the actor is not one of the recipe")
        require(count_rows(change) <= _RECIPE_ROWS_MAX, "too many operations")
        return [change]
    reader = Reader(data)
    changes = [decode_change(reader.sized()) for _ in range(reader.number())]
    for change in changes:
        is_own = len(change.actor) == ACTOR_BYTES and change.actor.startswith(_actor_prefix(last.author))
        require(is_own or change.is_shared, "the actor is another member's")
    require(sum(map(count_rows, changes)) <= min(len(data) * _ROWS_PER_BYTE, _ROWS_MAX), "too many operations")
    return changes
