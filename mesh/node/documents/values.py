"""Converts between Python's values and Automerge's. No I/O."""

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Final

from automerge.core import ROOT, ObjType, ScalarType

from mesh.core.binary_reader import Reader
from mesh.node.documents.changes import ORIGIN, OperationId
from mesh.node.documents.graph import ChangeGraph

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
    reader = Reader(handle[1:])
    actor = reader.sized()
    reader.number()  # The actor's index, which changes when another one is added.
    return reader.number(), actor


def children_of(source: Any, handle: bytes) -> dict[Any, tuple[Any, bytes]]:
    """Return what `get` does for each index of a list, or key of a map."""
    keys = source.keys(handle) if source.object_type(handle) == ObjType.Map else range(source.length(handle))
    return dict(zip(keys, source.values(handle), strict=True))


def extract(source: Any, value: Any, handle: bytes, heads: list[bytes] | None = None) -> Any:
    """Copy what `get` returned from a document or transaction of the binding, as it is now or was at `heads`."""
    if not isinstance(value, ObjType):
        return value[1]
    if value == ObjType.Text:
        return Text(source.text(handle, heads))
    items = [extract(source, child, child_handle, heads) for child, child_handle in source.values(handle, heads)]
    return items if value == ObjType.List else dict(zip(source.keys(handle, heads), items, strict=True))


def find_conflicts(source: Any, graph: ChangeGraph, handle: bytes, path: Path) -> Iterator[tuple[Path, list[Any]]]:
    """Yield the hidden values within a map or list. A deleted list item has the index None."""
    children = children_of(source, handle)
    visible = {operation_id(child): key for key, (_, child) in children.items()}
    hidden = defaultdict[Path, list[Any]](list)
    for key, versions in sorted(graph.versions.get(operation_id(handle), {}).items()):
        for version in sorted(version for version in versions if version not in visible):
            heads = [graph.change_of(version).change.hash]
            if isinstance(key, str):
                place: str | int | None = key
                found = source.get(handle, key, heads)
            else:
                place = next((visible[winner] for winner in versions if winner in visible), None)
                found = next((item for item in source.values(handle, heads) if operation_id(item[1]) == version), None)
            if found:
                hidden[*path, place].append(extract(source, *found))
    yield from hidden.items()
    for key, (value, child) in children.items():
        if value in (ObjType.Map, ObjType.List):
            yield from find_conflicts(source, graph, child, (*path, key))
