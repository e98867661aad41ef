"""Keeps a node's maps up to date with its logs, and writes to them. It runs in the node's thread."""

from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial

import trio

from mesh.core.kinds import MAP_KIND
from mesh.node.host import IndexHost
from mesh.node.map_store import MAPS_FILE, Contents, MapStore
from mesh.node.map_writes import Version, decode_write, encode_write
from mesh.node.merger import Merger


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


class MapMerger(Merger[MapStore]):
    """Does nothing until the first map is opened. From then on, one feed serves all maps."""

    def __init__(self, host: IndexHost) -> None:
        super().__init__(host)
        self._listeners: dict[str, Callable[[Contents], None]] = {}
        self._updates = Counter[str]()
        self._waiting = trio.lowlevel.ParkingLot()

    async def open(self, name: str, listener: Callable[[Contents], None]) -> None:
        """Pass a map's contents, and later its changed keys, to `listener` in the application's thread."""
        async with self._merging:
            store = await self._start_once()
            if name not in self._listeners:
                contents = await trio.to_thread.run_sync(store.load, name)
                self._listeners[name] = listener
                self._notify(name, partial(listener, contents))
        await self.catch_up()

    def _create_store(self) -> MapStore:
        return MapStore(self._host.identity.directory / MAPS_FILE)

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

    async def _merge(self, store: MapStore) -> None:
        if self._unmerged:
            changed, self._unmerged = await trio.to_thread.run_sync(store.apply, self._unmerged), []
            for name in changed.keys() & self._listeners:
                self._notify(name, partial(self._listeners[name], changed[name]))

    def _notify(self, name: str, update: Callable[[], None]) -> None:
        self._host.calls.notify(update)
        self._updates[name] += 1
        self._waiting.unpark_all()
