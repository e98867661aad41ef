"""Follows a node's logs into a derived store, for its maps or its documents. It runs in the node's thread."""

from abc import ABC, abstractmethod
from contextlib import closing
from typing import Final

import trio

from mesh.node.backlog import Backlog
from mesh.node.derived_store import DerivedStore
from mesh.node.events import Event
from mesh.node.feed import Feed, find_lost_logs
from mesh.node.host import IndexHost

_COMMIT_EVENTS: Final = 1024


class Merger[Store: DerivedStore](ABC):
    """Does nothing until it is started."""

    def __init__(self, host: IndexHost) -> None:
        self._host, self.author = host, host.certificate.name
        self._merging = trio.Lock()
        self._started: tuple[Store, Feed] | None = None
        self._index_version = -1
        """The listeners reflect the logs as of this version, or a later one."""
        self._unmerged: list[Event] = []
        """The store's cursor has already passed these."""

    @abstractmethod
    def _create_store(self) -> Store: ...

    @abstractmethod
    async def _merge(self, store: Store) -> None:
        """Empty `_unmerged`, and tell the listeners. A cancellation must leave it as it is."""

    async def start(self) -> Store:
        """Merge the stored entries, and follow later ones, without opening anything."""
        async with self._merging:
            store = await self._start_once()
        await self.catch_up()
        return store

    async def _start_once(self) -> Store:
        if self._started is None:
            store = await self._open_store()
            self._host.tasks.start_soon(self._follow, store)
            self._started = store, Feed(self._host, store.cursor, ordered=False)
        return self._started[0]

    async def _open_store(self) -> Store:
        """A restore or a power cut can leave the file ahead of the logs, with values that no peer will ever have."""
        store = await trio.to_thread.run_sync(self._create_store)
        try:
            if await find_lost_logs(self._host, store.cursor):
                await trio.to_thread.run_sync(store.reset)
        except BaseException:
            store.close()
            raise
        return store

    @trio.lowlevel.enable_ki_protection
    async def _follow(self, store: Store) -> None:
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
                self._unmerged += iter(feed.take, None)
                if len(self._unmerged) >= _COMMIT_EVENTS:
                    await self._merge(store)
                if backlog.is_read() and not await feed.prepare(with_entries=False):
                    break
            await self._merge(store)
            self._index_version = version
