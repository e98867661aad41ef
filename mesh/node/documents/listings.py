"""Caches what each container holds, because the binding takes 25 µs to list one, and a copy takes 1 µs. No I/O."""

from functools import cache
from typing import Any, Final, NamedTuple

from automerge.core import ROOT, ObjType

from mesh.node.documents.changes import ORIGIN, Action, OperationId, ValueType
from mesh.node.documents.graph import AppliedChange
from mesh.node.documents.operations import Operations
from mesh.node.documents.values import handle_of

type Container = tuple[ObjType, OperationId, bytes]
"""Its type, its id and the binding's handle."""
ROOT_MAP: Final[Container] = ObjType.Map, ORIGIN, ROOT
_KINDS: Final = {Action.MAKE_MAP: ObjType.Map, Action.MAKE_LIST: ObjType.List, Action.MAKE_TEXT: ObjType.Text}


class Listing(NamedTuple):
    """One container, without the contents of those within it. It is never modified.

    Attributes:
        values: A dict, list or `Text`, with None in the place of each container.
        children: Those containers, by key or index.
    """

    values: Any
    children: dict[Any, Container]


type Listings = dict[OperationId, Listing]


def discard_outdated(listings: Listings, applied: AppliedChange) -> None:
    for container in {slot.container for slot in applied.slots}:
        listings.pop(container, None)


def list_new_maps(applied: AppliedChange) -> Listings:
    """List the maps that a change creates and plainly fills, so that the first read of many records is quick too."""
    operations = cache(lambda: Operations(applied.change))
    listings: Listings = {}
    for counter, slot in enumerate(applied.slots, applied.change.start_op):
        if slot.action is Action.MAKE_MAP:
            listings[counter, applied.change.actor] = Listing({}, {})
        if (listing := listings.get(slot.container)) is None:
            continue
        if slot.key in listing.values or operations().value_type(counter) == ValueType.TIMESTAMP:
            del listings[slot.container]  # Only the binding knows what it makes of these.
            continue
        listing.values[slot.key] = operations().scalar(counter)
        if slot.is_container:
            child = counter, applied.change.actor
            listing.children[slot.key] = _KINDS[slot.action], child, handle_of(child)
    return {key: Listing(dict(sorted(values.items())), children) for key, (values, children) in listings.items()}
