"""Reads a document's values and conflicts. No I/O.

The binding's `get` returns a value and its handle. The value is a container's type, or a scalar's type and the scalar.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Any

from automerge.core import ObjType

from mesh.node.documents.changes import ORIGIN, OperationId
from mesh.node.documents.defaults import Precedence, WriteIndex
from mesh.node.documents.listings import ROOT_MAP, Container, Listing, Listings
from mesh.node.documents.values import Path, Text, handle_of, operation_id

type _Found = tuple[Any, bytes]


class Contents:
    """What a document or transaction of the binding shows, now or at `heads`. Use it for one read only."""

    def __init__(self, source: Any, index: WriteIndex, listings: Listings, heads: list[bytes] | None = None) -> None:
        self._source = source
        self._graph = index.graph
        self._listings = listings
        self._heads = heads
        self.precedence = Precedence(index, heads)

    def get(self, handle: bytes, key: str | int) -> Any:
        """Return what the binding's `get` would, if it knew about defaults. This needs the current state."""
        found = self._source.get(handle, key)
        if found and isinstance(key, str) and len(self._graph.versions.get(operation_id(handle), {}).get(key, ())) > 1:
            return self._prefer_real(handle, key, found)
        return found

    def _prefer_real(self, handle: bytes, key: str, greatest: _Found) -> _Found:
        value = operation_id(greatest[1])
        if not self._graph.has_operation(value):  # An open transaction has replaced all others with it.
            return greatest
        chosen = self.precedence.choose(operation_id(handle), key, value)
        return greatest if chosen == value else self._find(handle, key, chosen) or greatest

    def _find(self, handle: bytes, key: str | OperationId, value: OperationId) -> Any:
        """Look up a hidden value in the state in which it was written."""
        heads = [self._graph.change_of(value).change.hash]
        if isinstance(key, str):
            return self._source.get(handle, key, heads)
        return next((item for item in self._source.values(handle, heads) if operation_id(item[1]) == value), None)

    def _children_of(self, container: Container, contested: list[str]) -> Iterable[tuple[Any, _Found]]:
        kind, _, handle = container
        values = self._source.values(handle, self._heads)
        if kind == ObjType.List:
            return enumerate(values)
        children = zip(self._source.keys(handle, self._heads), values, strict=True)
        if not contested:
            return children
        chosen = dict(children)
        for key in chosen.keys() & contested:
            chosen[key] = self._prefer_real(handle, key, chosen[key])
        return chosen.items()

    def list_container(self, container: Container) -> Listing:
        kind, container_id, handle = container
        if listing := self._listings.get(container_id):
            return listing
        if kind == ObjType.Text:
            listing = self._listings[container_id] = Listing(Text(self._source.text(handle, self._heads)), {})
            return listing
        contested = self.precedence.contested_keys(container_id)
        values: dict[Any, Any] = {}
        children = {}
        for key, (value, child) in self._children_of(container, contested):
            if isinstance(value, ObjType):
                values[key], children[key] = None, (value, operation_id(child), child)
            else:
                values[key] = value[1]
        listing = Listing(list(values.values()) if kind == ObjType.List else values, children)
        # An edit within a container can change its standing, and so what a map with a rival for it shows.
        if not (contested and self._any_has_container(container_id, contested)):
            self._listings[container_id] = listing
        return listing

    def _any_has_container(self, container: OperationId, keys: list[str]) -> bool:
        by_key = self._graph.versions.get(container, {})
        return any(self._graph.slot_of(value).is_container for key in keys for value in by_key.get(key, ()))

    def extract(self, value: Any, handle: bytes) -> Any:
        """Copy what `get` has returned."""
        return self._copy((value, operation_id(handle), handle)) if isinstance(value, ObjType) else value[1]

    def _copy(self, container: Container) -> Any:
        values, children = self.list_container(container)
        if isinstance(values, Text):
            return values
        copied = values.copy()
        for key, child in children.items():
            copied[key] = self._copy(child)
        return copied

    def outranked_keys(self) -> Iterator[tuple[bytes, str]]:
        """Yield each map and key for which the binding itself shows a default instead of a real value."""
        for container in self._graph.versions:
            for key in self.precedence.contested_keys(container):
                handle = handle_of(container)
                if (found := self._source.get(handle, key)) and self._prefer_real(handle, key, found) is not found:
                    yield handle, key

    def conflicts(self, container: Container = ROOT_MAP, path: Path = ()) -> Iterator[tuple[Path, list[Any]]]:
        """Yield the hidden values within a map or list. A deleted list item has the index None."""
        _, container_id, _ = container
        listing = self.list_container(container)
        if keys := self._find_suspect_keys(container_id, listing):
            children = self._children_of(container, self.precedence.contested_keys(container_id))
            visible = {operation_id(child): key for key, (_, child) in children}
            hidden = defaultdict[Path, list[Any]](list)
            for key in sorted(keys):
                shown = next((value for value in self._graph.versions[container_id][key] if value in visible), None)
                place = key if isinstance(key, str) else visible.get(shown or ORIGIN)
                if values := self.hidden_values(container_id, key, shown):
                    hidden[*path, place] += values
            yield from hidden.items()
        for step, child in sorted(listing.children.items()):
            if child[0] != ObjType.Text:
                yield from self.conflicts(child, (*path, step))

    def _find_suspect_keys(self, container: OperationId, listing: Listing) -> list[Any]:
        """Return the keys or items that may hide a value. A sole value is hidden only if its container was deleted."""
        by_key = self._graph.versions.get(container, {})
        if isinstance(listing.values, dict):
            return [key for key, values in by_key.items() if len(values) > 1 or key not in listing.values]
        shown = {child for _, child, _ in listing.children.values()}
        return [key for key, values in by_key.items() if not values.keys() <= shown]

    def hidden_values(self, container: OperationId, key: str | OperationId, shown: OperationId | None) -> list[Any]:
        """Return a key's or item's conflicts. A default conflicts only with a different default."""
        handle = handle_of(container)
        hidden = []
        defaults = set()
        if shown and self.precedence.is_default(shown):
            defaults.add(repr(self.extract(*self._find(handle, key, shown))))  # Unlike `==`, it tells 0 from False.
        for version in sorted(self._graph.versions[container][key].keys() - {shown}):
            if found := self._find(handle, key, version):
                value = self.extract(*found)
                if not self.precedence.is_default(version):
                    hidden.append(value)
                elif defaults and repr(value) not in defaults:
                    defaults.add(repr(value))
                    hidden.append(value)
        return hidden
