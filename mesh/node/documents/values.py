"""Converts between Python's values and Automerge's. No I/O."""

from dataclasses import dataclass
from typing import Final

from automerge.core import ROOT, ScalarType

from mesh.node.documents.changes import ORIGIN, OperationId
from mesh.node.documents.columns import encode_bytes, encode_number

type Path = tuple[str | int | None, ...]
_SCALAR_TYPES: Final = {
    str: ScalarType.Str,
    bool: ScalarType.Boolean,
    int: ScalarType.Int,
    float: ScalarType.F64,
    bytes: ScalarType.Bytes,
    type(None): ScalarType.Null,
}


class Text(str):
    """A string whose concurrent edits merge. A plain `str` in a document is replaced as a whole.

    Within `Document.edit`, change it with slices, ``insert`` and ``+=``, or assign a `str`, which is applied as a diff.
    """

    __slots__ = ()


@dataclass(frozen=True, slots=True)
class Whole:
    """Marks a list, dict or text as one value: ``root["position"] = Whole([47.1, 8.5])``.

    If members assign to the key concurrently, one value wins, and `Document.conflicts` has the others. Without this
    wrapper, containers under a new key merge, so that two positions would become four numbers. Reads return the plain
    value, and later edits within it merge as usual.

    Attributes:
        value: Anything that a document can store.
    """

    value: object


def scalar_type(value: object) -> ScalarType:
    for python_type, automerge_type in _SCALAR_TYPES.items():
        if isinstance(value, python_type):
            return automerge_type
    raise TypeError(
        f"a document stores dict, list, Text, str, bytes, int, float, bool and None, not {type(value).__name__}"
    )


def operation_id(handle: bytes) -> OperationId:
    """Decode the binding's handle for a value."""
    if handle == ROOT:
        return ORIGIN
    actor_end = index_end = 2 + handle[1]  # An actor has at most 20 bytes, so its length has one.
    while handle[index_end] & 0x80:  # The actor's index, which changes when another one is added.
        index_end += 1
    counter = 0
    for byte in handle[:index_end:-1]:  # Reads decode one for each container, and a `Reader` takes four times as long.
        counter = counter << 7 | byte & 0x7F
    return counter, handle[2:actor_end]


def handle_of(container: OperationId) -> bytes:
    """Encode the binding's handle. The actor's index is only a hint, so it may be wrong."""
    counter, actor = container
    return ROOT if container == ORIGIN else b"\x10" + encode_bytes(actor) + b"\0" + encode_number(counter)
