"""A replicated map, as the application sees it."""

import json
import time
from collections import OrderedDict
from collections.abc import AsyncIterator, Awaitable, Callable, ItemsView, Iterable, Iterator, Mapping, ValuesView
from dataclasses import dataclass
from functools import partial
from typing import Any, Final
from weakref import WeakSet

from mesh.core.kinds import MAP_KIND
from mesh.node.calls import Calls
from mesh.node.map_merger import MapMerger, PendingWrite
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

    Read it like a dict. It is in memory, and others change it only while the event loop runs other tasks. Each read
    returns a new copy of the value, and iteration goes over a snapshot, sorted by key.

    A write replaces the versions that could be read when it began. From then on, reads show it, before it is stored; if
    it fails, it is taken back. So a task that reads and writes a key with no `await` in between overwrites no edit.

    Among concurrent writes, every node picks the same winner: that with the most writes to the key behind it, and then
    the latest. If a write is retracted, those of other members stay, and what only it had replaced comes back.

    Attributes:
        KIND: The kind of the entries that maps write. Their body is a JSON object with ``map``, ``key`` and ``value``,
            which a deletion lacks.
    """

    KIND: Final = MAP_KIND

    def __init__(self, name: str, merger: MapMerger, calls: Calls) -> None:
        self._name, self._merger, self._calls = name, merger, calls
        self._contents: Contents = {}
        self._pending: dict[str, PendingWrite] = {}
        """The newest unfinished write of a key. It hides the stored versions, including any that arrive meanwhile."""
        self._winners: dict[str, str] = {}
        self._updates = 0
        self._subscribers = WeakSet[ChangedKeys]()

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
        if write := self._pending.get(key):
            return [_decode(self._merger.author, write.time_ms, write.value)]
        return [_decode(version.author, version.time_ms, version.value) for version in self._contents.get(key, ())]

    def conflicts(self) -> list[str]:
        """Return the sorted keys with several :meth:`versions`, also if a deletion won, unless all are deletions."""
        contested = (key for key, versions in self._contents.items() if len(versions) > 1)
        return sorted(key for key in contested if key not in self._pending and self._has_stored_value(key))

    async def set(self, key: str, value: object) -> None:
        """Set a key. This is as durable as `Node.append`, and can raise its errors.

        Once it has begun, a cancellation waits for it. If it fails, so do the pending writes that replace it.

        Args:
            key: At most 256 bytes.
            value: What JSON can represent, in at most 24 KiB and 64 levels. It is replaced as a whole.

        Raises:
            TypeError: `key` is not a str, or JSON has no such type of value.
            ValueError: `key` or `value` is too large, or has a number that is not finite.
        """
        check_name(key, "a key")
        await self._write(key, encode_value(value))

    async def delete(self, key: str) -> None:
        """Delete a key. If this node knows no value for it, nothing is written."""
        check_name(key, "a key")
        if key in self._pending or self._has_stored_value(key):
            await self._write(key, None)
        else:
            self._calls.require_open()
            await self._calls.checkpoint()

    def changes(self) -> AsyncIterator[str]:
        """Iterate for ever over the keys whose :meth:`versions` change after this call, here or elsewhere.

        A key that changes again before its turn comes once. The iterator needs no closing, and a cancelled step loses
        no key.
        """
        changes = ChangedKeys(self._calls, self._wait_for_update)
        self._subscribers.add(changes)
        return changes

    async def _wait_for_update(self) -> None:
        await self._calls.run(self._merger.wait_for_update, self._name, self._updates)

    async def _open(self) -> None:
        await self._calls.run(self._merger.open, self._name, self._update)

    def _has_stored_value(self, key: str) -> bool:
        return any(version.value is not None for version in self._contents.get(key, ()))

    async def _write(self, key: str, value: str | None) -> None:
        await self._calls.checkpoint_if_cancelled()  # No other task runs between the caller's read and this write.
        seen = self._pending.get(key) or self._contents.get(key, ())
        write = self._pending[key] = PendingWrite(self._name, key, value, time.time_ns() // 1_000_000)
        self._refresh(key)
        try:
            await self._calls.run(self._merger.write, write, seen, partial(self._end_write, write))
        finally:
            if self._pending.get(key) is write:  # The node is closed.
                del self._pending[key]
                self._refresh(key)

    def _end_write(self, write: PendingWrite, has_failed: bool) -> None:
        if has_failed or self._pending.get(write.key) is write:
            self._pending.pop(write.key, None)
        self._publish([write.key])

    def _update(self, stored: Contents) -> None:
        changed = {key: versions for key, versions in stored.items() if versions != self._contents.get(key, ())}
        self._contents.update(changed)
        self._publish(key for key in changed if key not in self._pending)

    def _publish(self, keys: Iterable[str]) -> None:
        self._updates += 1
        changed = dict.fromkeys(keys)
        for key in changed:
            self._refresh(key)
        for subscriber in self._subscribers:
            subscriber.pending.update(changed)

    def _refresh(self, key: str) -> None:
        winner = self._pending.get(key) or next(iter(self._contents.get(key, ())), None)
        if winner is not None and winner.value is not None:
            self._winners[key] = winner.value
        else:
            self._winners.pop(key, None)


def _decode(author: str, time_ms: int, value: str | None) -> MapValue:
    return MapValue(author, time_ms, json.loads(value or "null"), value is None)


class ChangedKeys(AsyncIterator[str]):
    def __init__(self, calls: Calls, wait_for_update: Callable[[], Awaitable[None]]) -> None:
        self._calls, self._wait_for_update = calls, wait_for_update
        self.pending = OrderedDict[str, None]()

    async def __anext__(self) -> str:
        await self._calls.checkpoint()
        while not self.pending:
            await self._wait_for_update()
        return self.pending.popitem(last=False)[0]
