"""All of a node's documents, in the application's thread: which exist, which are open, and which have changed."""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from functools import partial

from mesh.node.documents.document import Document
from mesh.node.documents.merger import DocumentMerger
from mesh.node.documents.subscribers import Subscribers
from mesh.node.host import IndexHost
from mesh.node.map_writes import check_name


class DocumentCollection:
    def __init__(self, host: IndexHost, fetch_refused: Callable[[int], Awaitable[None]]) -> None:
        self.merger = DocumentMerger(host, fetch_refused, self._publish_unopened)
        self._calls = host.calls
        self._documents: dict[str, Document] = {}
        self._subscribers = Subscribers(host.calls)
        self._is_following = False

    async def open(self, name: str) -> Document:
        if name not in self._documents:
            on_change = partial(self._subscribers.publish, [name])
            self._documents[name] = Document(name, self.merger, self._calls, on_change)
        await self._documents[name]._open()  # noqa: SLF001
        return self._documents[name]

    async def names(self) -> list[str]:
        return list(filter(_can_be_opened, await self._calls.run(self.merger.names)))

    def changes(self) -> AsyncIterator[str]:
        return self._subscribers.add(self._wait_for_change)

    async def catch_up(self) -> None:
        """Wait until the open documents have merged what the merger has passed to them."""
        for document in list(self._documents.values()):
            await document._catch_up()  # noqa: SLF001

    def save_snapshots(self) -> None:
        for document in self._documents.values():
            document._save_snapshot()  # noqa: SLF001

    async def _wait_for_change(self) -> None:
        if self._is_following:
            await self._subscribers.wait()
        else:
            await self._calls.run(self.merger.start)
            self._is_following = True

    def _publish_unopened(self, names: Iterable[str]) -> None:
        """An open document reports a change itself, once it can be read."""
        unopened = (name for name in names if not self._is_open(name))
        self._subscribers.publish(filter(_can_be_opened, unopened))

    def _is_open(self, name: str) -> bool:
        return name in self._documents and self._documents[name]._is_open  # noqa: SLF001


def _can_be_opened(name: str) -> bool:
    """A faulty member can write to a name that `Node.document` refuses, which must not break a loop over all names."""
    try:
        check_name(name, "a document's name")
    except ValueError:
        return False
    return True
