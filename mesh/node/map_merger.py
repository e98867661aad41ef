"""Keeps a node's maps up to date with its logs, and writes to them. It runs in the node's thread."""

from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import closing
from dataclasses import dataclass, field
from functools import partial
from typing import Final

import trio

from mesh.core.kinds import MAP_KIND
from mesh.node.backlog import Backlog
from mesh.node.events import Event
from mesh.node.feed import Feed, find_lost_logs
from mesh.node.host import IndexHost
from mesh.node.map_store import MAPS_FILE, Contents, MapStore
from mesh.node.map_writes import Version, decode_write, encode_write

_COMMIT_EVENTS: Final = 1024


@dataclass(slots=True, eq=False)
class PendingWrite:
    """A write that the application can read already, although it is not stored yet."""

    map: str
    key: str
    value: str | None
    time_ms: int
    ended: trio.Event = field(default_factory=trio.Event)
    result: Version | Exception = field(default_factory=lambda: trio.ClosedResourceError("the node was interrupted"))
    """Valid once it has ended."""


class MapMerger:
    """Does nothing until the first map is opened. From then on, one feed serves all maps."""

    def __init__(self, host: IndexHost) -> None:
        self._host, self.author = host, host.certificate.name
        self._merging = trio.Lock()
        self._started: tuple[MapStore, Feed] | None = None
        self._index_version = -1
        """The maps reflect the logs as of this version, or a later one."""
        self._unsaved: list[Event] = []
        self._listeners: dict[str, Callable[[Contents], None]] = {}
        self._updates = Counter[str]()
        self._waiting = trio.lowlevel.ParkingLot()

    async def open(self, name: str, listener: Callable[[Contents], None]) -> None:
        """Pass a map's contents, and later its changed keys, to `listener` in the application's thread."""
        async with self._merging:
            store = await self._start_once()
            if name not in self._listeners:
                first_update = await trio.to_thread.run_sync(self._load, store, name, listener)
                self._listeners[name] = listener
                self._notify(name, first_update)
        await self.catch_up()

    def _load(self, store: MapStore, name: str, listener: Callable[[Contents], None]) -> Callable[[], None]:
        """Read a map, in a worker thread. Return the call that delivers it."""
        return partial(listener, store.load(name))

    async def start(self) -> MapStore:
        """Merge the stored entries, and follow later ones, without opening a map."""
        async with self._merging:
            store = await self._start_once()
        await self.catch_up()
        return store

    async def names(self) -> list[str]:
        store = await self.start()
        async with self._merging:
            return await trio.to_thread.run_sync(store.names)

    async def _start_once(self) -> MapStore:
        if self._started is None:
            store = await self._open_store()
            self._host.tasks.start_soon(self._follow, store)
            self._started = store, Feed(self._host, store.cursor, ordered=False)
        return self._started[0]

    def _create_store(self) -> MapStore:
        return MapStore(self._host.identity.directory / MAPS_FILE)

    async def _open_store(self) -> MapStore:
        """A restore or a power cut can leave the file ahead of the logs, with values that no peer will ever have."""
        store = await trio.to_thread.run_sync(self._create_store)
        try:
            if await find_lost_logs(self._host, store.cursor):
                await trio.to_thread.run_sync(store.reset)
        except BaseException:
            store.close()
            raise
        return store

    async def write(
        self, write: PendingWrite, seen: PendingWrite | Sequence[Version], on_end: Callable[[bool], None]
    ) -> None:
        """Store a write that replaces what its caller has `seen`. Others may build on it, so it cannot be cancelled.

        `on_end` runs in the application's thread. It gets True if this write has failed and so dooms all later ones.
        """
        self._host.tasks.start_soon(self._store, write, seen, on_end)
        with trio.CancelScope(shield=True):
            await write.ended.wait()
        if isinstance(write.result, Exception):
            raise write.result

    @trio.lowlevel.enable_ki_protection
    async def _store(
        self, write: PendingWrite, seen: PendingWrite | Sequence[Version], on_end: Callable[[bool], None]
    ) -> None:
        has_failed = False
        try:
            if isinstance(seen, PendingWrite):
                await seen.ended.wait()
                if isinstance(seen.result, Exception):  # This value may be derived from one that was taken back.
                    write.result = seen.result
                    return
                seen = [seen.result]
            (entry,) = await self._host.appender.append(
                MAP_KIND, [encode_write(write.map, write.key, write.value, seen)]
            )
            stored = decode_write(entry)
            assert stored is not None
            write.result = stored.version
        except Exception as error:  # noqa: BLE001
            write.result, has_failed = error, True
        else:
            try:
                await self.catch_up()
            except BaseException:  # This ends the node, but the write is durable, so it succeeds and stays visible.
                self._notify(write.map, partial(self._listeners[write.map], {write.key: (stored.version,)}))
                raise
        finally:
            self._notify(write.map, partial(on_end, has_failed))
            write.ended.set()

    async def wait_for_update(self, name: str, received: int) -> None:
        """Wait until a map's listener has been sent more updates than it had `received`."""
        while self._updates[name] <= received:
            await self._waiting.park()

    @trio.lowlevel.enable_ki_protection
    async def _follow(self, store: MapStore) -> None:
        with closing(store):
            while True:
                await self.catch_up()
                if self._is_up_to_date():
                    await self._host.followers.park()

    def _is_up_to_date(self) -> bool:
        return self._index_version == self._host.index.version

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
            self._announce(changed)

    def _announce(self, changed: dict[str, Contents]) -> None:
        for name in changed.keys() & self._listeners:
            self._notify(name, partial(self._listeners[name], changed[name]))

    def _notify(self, name: str, update: Callable[[], None]) -> None:
        self._host.calls.notify(update)
        self._updates[name] += 1
        self._waiting.unpark_all()
