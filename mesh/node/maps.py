"""A replicated map, as the application sees it."""

from __future__ import annotations

import json
from collections import OrderedDict
from collections.abc import AsyncIterator, Awaitable, Callable, ItemsView, Iterator, Mapping, ValuesView
from dataclasses import dataclass
from typing import Any, Final
from weakref import WeakSet

from mesh.core.kinds import MAP_KIND
from mesh.node.calls import Calls
from mesh.node.map_merger import MapMerger
from mesh.node.map_store import Contents
from mesh.node.map_writes import check_name, encode_value


@dataclass(frozen=True, slots=True)
class MapValue:
    """A write to a key that no other write has replaced.

    Attributes:
        author: The name of the member that wrote it.
        time_ms: The author's clock, in Unix milliseconds. Nothing checks it.
        value: What was set, or None.
        is_deleted: True if the author deleted the key.
    """

    author: str
    time_ms: int
    value: Any
    is_deleted: bool


class Map(Mapping[str, Any]):
    """A map from text to JSON values that all members share; open it with `Node.map`.

    Read it like a dict. It is in memory, and changes only while the event loop runs other tasks. Each read returns a
    new copy of the value, and iteration goes over a snapshot, sorted by key.

    A write replaces the values that its node had. Among concurrent writes, every node picks the same winner: that with
    the highest logical clock, which counts the writes to the key, and then the latest. If a write is retracted, those
    of other members stay, and what only it had replaced comes back.

    Attributes:
        KIND: The kind of the entries that maps write. Their body is a JSON object with ``map``, ``key`` and ``value``,
            which a deletion lacks.
    """

    KIND: Final = MAP_KIND

    def __init__(self, name: str, merger: MapMerger, calls: Calls) -> None:
        self._name, self._merger, self._calls = name, merger, calls
        self._contents: Contents = {}
        self._winners: dict[str, str] = {}
        self._updates = 0
        self._subscribers = WeakSet[_Changes]()

    def __getitem__(self, key: str) -> Any:
        return json.loads(self._winners[key])

    def __iter__(self) -> Iterator[str]:
        return iter(sorted(self._winners))

    def __len__(self) -> int:
        return len(self._winners)

    def __repr__(self) -> str:
        return f"<Map {self._name!r} {dict(self)!r}>"

    def items(self) -> ItemsView[str, Any]:
        """Return a snapshot of the keys and values."""
        return dict(self).items()

    def values(self) -> ValuesView[Any]:
        """Return a snapshot of the values."""
        return dict(self).values()

    def versions(self, key: str) -> list[MapValue]:
        """Return a key's concurrent writes, with the winner first. Writing the key again resolves them."""
        return [
            MapValue(version.author, version.time_ms, json.loads(version.value or "null"), version.value is None)
            for version in self._contents.get(key, ())
        ]

    async def set(self, key: str, value: object) -> None:
        """Set a key. This is as durable as `Node.append`, and can raise its errors.

        Args:
            key: At most 256 bytes.
            value: What JSON can represent, in at most 24 KiB and 64 levels. It is replaced as a whole.

        Raises:
            TypeError: `key` is not a str, or JSON has no such type of value.
            ValueError: `key` or `value` is too large, or has a number that is not finite.
        """
        check_name(key, "a key")
        await self._calls.run(self._merger.write, self._name, key, encode_value(value))

    async def delete(self, key: str) -> None:
        """Delete a key. If this node knows no value for it, nothing is written."""
        check_name(key, "a key")
        await self._calls.run(self._merger.write, self._name, key, None)

    def changes(self) -> AsyncIterator[str]:
        """Iterate for ever over the keys whose :meth:`versions` change after this call, here or elsewhere.

        A key that changes again before its turn comes once. The iterator needs no closing, and a cancelled step loses
        no key.
        """
        changes = _Changes(self._calls, self._wait_for_update)
        self._subscribers.add(changes)
        return changes

    async def _wait_for_update(self) -> None:
        await self._calls.run(self._merger.wait_for_update, self._name, self._updates)

    async def _open(self) -> None:
        await self._calls.run(self._merger.open, self._name, self._update)

    def _update(self, changed: Contents) -> None:
        self._updates += 1
        self._contents.update(changed)
        for key, versions in changed.items():
            if versions and versions[0].value is not None:
                self._winners[key] = versions[0].value
            else:
                self._winners.pop(key, None)
        for subscriber in self._subscribers:
            subscriber.pending.update(dict.fromkeys(changed))


class _Changes(AsyncIterator[str]):
    def __init__(self, calls: Calls, wait_for_update: Callable[[], Awaitable[None]]) -> None:
        self._calls, self._wait_for_update = calls, wait_for_update
        self.pending = OrderedDict[str, None]()

    async def __anext__(self) -> str:
        await self._calls.checkpoint()
        while not self.pending:
            await self._wait_for_update()
        return self.pending.popitem(last=False)[0]
