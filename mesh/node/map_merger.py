"""Keeps a node's maps up to date with its logs, and writes to them. It runs in the node's thread."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from contextlib import closing
from functools import partial
from typing import Final
from weakref import WeakValueDictionary

import trio

from mesh.core.kinds import MAP_KIND
from mesh.node.backlog import Backlog
from mesh.node.events import Event
from mesh.node.feed import Feed
from mesh.node.host import IndexHost
from mesh.node.map_store import MAPS_FILE, Contents, MapStore
from mesh.node.map_writes import encode_write

_COMMIT_EVENTS: Final = 1024


class MapMerger:
    """Does nothing until the first map is opened. From then on, one feed serves all maps."""

    def __init__(self, host: IndexHost) -> None:
        self._host = host
        self._merging = trio.Lock()
        self._started: tuple[MapStore, Feed] | None = None
        self._index_version = -1
        """The maps reflect the logs as of this version, or a later one."""
        self._unsaved: list[Event] = []
        self._contents: dict[str, Contents] = {}
        self._listeners: dict[str, Callable[[Contents], None]] = {}
        self._key_locks = WeakValueDictionary[tuple[str, str], trio.StrictFIFOLock]()
        self._updates = Counter[str]()
        self._waiting = trio.lowlevel.ParkingLot()

    async def open(self, name: str, listener: Callable[[Contents], None]) -> None:
        """Pass a map's contents, and later its changed keys, to `listener` in the application's thread."""
        async with self._merging:
            if self._started is None:
                store = await trio.to_thread.run_sync(MapStore, self._host.identity.directory / MAPS_FILE)
                self._host.tasks.start_soon(self._follow, store)
                self._started = store, Feed(self._host, store.cursor, ordered=False)
            if name not in self._listeners:
                contents = await trio.to_thread.run_sync(self._started[0].load, name)
                self._contents[name], self._listeners[name] = {}, listener
                self._publish(name, contents)
        await self.catch_up()

    async def write(self, name: str, key: str, value: str | None) -> None:
        """Set or delete a key. Writes to one key take turns, so that each replaces the one before."""
        async with self._key_locks.setdefault((name, key), trio.StrictFIFOLock()):
            current = self._contents[name].get(key, ())
            if value is not None or any(version.value is not None for version in current):
                await self._host.appender.append(MAP_KIND, [encode_write(name, key, value, current)])
                with trio.CancelScope(shield=True):
                    await self.catch_up()

    async def wait_for_update(self, name: str, received: int) -> None:
        """Wait until a map's listener has been sent more updates than it had `received`."""
        while self._updates[name] <= received:
            await self._waiting.park()

    @trio.lowlevel.enable_ki_protection
    async def _follow(self, store: MapStore) -> None:
        with closing(store):
            while True:
                await self.catch_up()
                if self._index_version == self._host.index.version:
                    await self._host.followers.park()

    async def catch_up(self) -> None:
        """Merge the entries that are stored now. This ends even while others keep arriving."""
        if self._started is None:
            return
        (store, feed), index = self._started, self._host.index
        wanted = index.version
        async with self._merging:
            if self._index_version >= wanted:
                return
            version, backlog = index.version, Backlog(self._host, store.cursor, since_version=self._index_version)
            while await feed.prepare():
                self._unsaved += iter(feed.take, None)
                if len(self._unsaved) >= _COMMIT_EVENTS:
                    await self._save(store)
                if backlog.is_read() and not await feed.prepare(with_entries=False):
                    break
            await self._save(store)
            self._index_version = version

    async def _save(self, store: MapStore) -> None:
        if self._unsaved:
            changed, self._unsaved = await trio.to_thread.run_sync(store.apply, self._unsaved), []
            for name in changed.keys() & self._listeners:
                self._publish(name, changed[name])

    def _publish(self, name: str, keys: Contents) -> None:
        contents = self._contents[name]
        if changed := {key: versions for key, versions in keys.items() if versions != contents.get(key, ())}:
            contents.update(changed)
            self._host.calls.notify(partial(self._listeners[name], changed))
            self._updates[name] += 1
            self._waiting.unpark_all()
