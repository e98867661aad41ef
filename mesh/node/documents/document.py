"""A replicated document, as the application sees it. It changes only in the application's thread."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, ItemsView, Iterator, Mapping, MutableMapping, ValuesView
from contextlib import asynccontextmanager, contextmanager, suppress
from functools import partial
from typing import Any, Final, NoReturn, TypeAlias
from weakref import WeakSet

import trio
from automerge import core
from automerge.core import ROOT, ObjType

from mesh.core.kinds import DOCUMENT_KIND
from mesh.node.calls import Calls
from mesh.node.documents.drafts import MapDraft, Transaction
from mesh.node.documents.entries import encode_edit
from mesh.node.documents.history import History
from mesh.node.documents.merger import DocumentMerger
from mesh.node.documents.values import extract, find_conflicts
from mesh.node.events import Entry
from mesh.node.maps import ChangedKeys

_Update: TypeAlias = Callable[[History], None]
_QUICK_BYTES_MAX: Final = 64 * 1024


class Document(Mapping[str, Any]):
    """An Automerge document that all members share; open it with `Node.document`.

    Read it like a dict, and change it with :meth:`edit`. Each read copies the whole value, so changing the result
    changes nothing. As in a map, reads show an edit before it is stored.

    Attributes:
        KIND: The kind of the entries that documents write. Their body is binary.
    """

    KIND: Final = DOCUMENT_KIND

    def __init__(self, name: str, merger: DocumentMerger, calls: Calls) -> None:
        self._name = name
        self._merger = merger
        self._calls = calls
        self._history = History(merger.author)
        self._lock = calls.create_lock()
        self._editor: object = None
        self._transaction: Transaction | None = None
        self._updates: list[_Update] = []
        self._queued_bytes = 0
        self._merging: trio.Event | None = None
        """Exists while a worker thread prepares the next history. The current one is read-only until then."""
        self._reported = (False, False)
        self._subscribers = WeakSet[ChangedKeys]()
        self._changed: trio.Event | None = None

    @property
    def _source(self) -> Any:
        return self._transaction.reader if self._transaction else self._history.automerge

    def __getitem__(self, key: str) -> Any:
        if key not in self:
            raise KeyError(key)
        return extract(self._source, *self._source.get(ROOT, key))

    def __setitem__(self, key: str, value: object = None) -> NoReturn:
        raise TypeError("change a document within `async with document.edit() as root`")

    __delitem__ = __setitem__

    def __contains__(self, key: object) -> bool:
        return isinstance(key, str) and self._source.get(ROOT, key) is not None

    def __iter__(self) -> Iterator[str]:
        return iter(self._source.keys(ROOT))

    def __len__(self) -> int:
        return int(self._source.length(ROOT))

    def __repr__(self) -> str:
        return f"<Document {self._name!r} {dict(self)!r}>"

    def items(self) -> ItemsView[str, Any]:
        """Return a snapshot of the keys and values."""
        return dict(self).items()

    def values(self) -> ValuesView[Any]:
        """Return a snapshot of the values."""
        return dict(self).values()

    @asynccontextmanager
    async def edit(self) -> AsyncIterator[MutableMapping[str, Any]]:
        """Edit the document in a transaction: ``async with document.edit() as root``.

        Other edits, local or remote, wait for the block. When it ends, the edit is stored as by `Node.append`, whose
        errors it can raise. If that fails, or the block raises an exception, the whole edit is undone.

        Dicts, lists and texts that members create under the same new key merge. The exception is a record (a dict that
        directly contains a scalar) assigned below the top level, or in an assignment of over 100 records: one wins, and
        :meth:`conflicts` has the others.

        Yields:
            The document as a mutable dict, whose dicts, lists and texts are edited in place. Assigning copies a value.
            Deleting, replacing or reinserting a value or list item leaves concurrent edits to it in :meth:`conflicts`.

        Raises:
            TypeError: A value is not a dict with str keys, list, `Text`, str, bytes, int, float, bool or None.
            ValueError: The edit exceeds 4 MiB or two million operations, or nests values more than 64 levels deep.
            RuntimeError: This task is already editing the document.
        """
        if self._editor is self._calls.current_task():
            raise RuntimeError(f"this task is already editing {self._name!r}; use the root of that edit")
        async with self._lock:
            self._calls.require_open()
            while self._merging is not None:
                await self._catch_up()
            try:
                with self._transact() as transaction:
                    yield MapDraft(transaction, ROOT)
                if changes := self._history.pending:
                    bodies = encode_edit(self._name, changes)
                    self._merge()
                    await self._catch_up()
                    self._history.check_pending()
                    await self._calls.run(self._merger.append, bodies, changes)
            finally:
                self._updates.append(History.end_edit)
                self._merge()
                with suppress(trio.ClosedResourceError):
                    await self._catch_up(shield=True)

    @contextmanager
    def _transact(self) -> Iterator[Transaction]:
        self._editor = self._calls.current_task()
        transaction = self._transaction = Transaction(self._history)
        try:
            yield transaction
            transaction.commit()
        finally:
            self._editor = self._transaction = None
            transaction.close()

    def changes(self) -> AsyncIterator[str]:
        """Iterate for ever over the top-level keys under which something changes, like `Map.changes`."""
        changes = ChangedKeys(self._calls, self._wait_for_change)
        self._subscribers.add(changes)
        return changes

    def conflicts(self) -> dict[tuple[str | int | None, ...], list[Any]]:
        """Return the values that a concurrent assignment or deletion has hidden, by the path of their key.

        Assigning a new value to the key resolves them. Deleted list items have the index None, and stay until the
        whole list is assigned. This reads the whole document.
        """
        return dict(find_conflicts(self._flush(), self._history.graph, ROOT, ()))

    def to_review(self) -> list[Entry]:
        """Return the untrusted edits that stay because trusted ones depend on them, each as its last entry."""
        return self._history.to_review()

    def waiting(self) -> list[Entry]:
        """Return the trusted edits that are not applied because one that they depend on is missing or rejected."""
        return self._history.waiting()

    def rejected(self) -> list[Entry]:
        """Return the trusted edits with a malformed or unsupported change, which every node ignores."""
        return self._history.rejected()

    async def as_of(self, entry: Entry) -> dict[str, Any]:
        """Return what an edit and its dependencies add up to, for example to recover one that is :meth:`waiting`.

        Raises:
            ValueError: The edit, or one that it depends on, is missing or malformed.
        """
        self._flush()
        history = self._history.fork()
        await self._calls.run(trio.to_thread.run_sync, history.rewind, entry)
        return dict(extract(history.automerge, ObjType.Map, ROOT))

    def save(self) -> bytes:
        """Export the document and its history in Automerge's format, which its other implementations can load."""
        return self._flush().save()

    def _flush(self) -> core.Document:
        if self._transaction:
            self._transaction.flush()
        return self._history.automerge

    async def _open(self) -> None:
        await self._calls.run(self._merger.open_document, self._name, self._receive)
        await self._catch_up()

    async def _catch_up(self, *, shield: bool = False) -> None:
        """Wait for the merge in progress, and then for that of the updates which were queued behind it."""
        for _ in range(2):
            if self._merging is not None:
                await self._calls.run(_wait, self._merging, shield)

    def _receive(self, entries: list[Entry], trust: dict[bytes, bool]) -> None:
        self._updates.append(lambda history: history.receive(entries, trust))
        self._queued_bytes += sum(len(entry.body) for entry in entries)
        self._merge()

    def _merge(self) -> None:
        """Apply the queued updates. Long work goes to a thread, because links time out if the event loop stalls."""
        if self._transaction or self._merging is not None:
            return
        updates = self._updates
        self._updates = []
        while updates and self._queued_bytes <= _QUICK_BYTES_MAX:
            updates.pop(0)(self._history)
        self._queued_bytes = 0
        if updates or not self._history.can_merge_quickly():
            with suppress(trio.ClosedResourceError):  # A closed node has no links.
                merged = trio.Event()
                self._calls.run_sync(self._merger.start_task, partial(self._merge_in_thread, updates, merged))
                self._merging = merged
                return
        _apply(updates, self._history)
        self._publish()

    @trio.lowlevel.enable_ki_protection
    async def _merge_in_thread(self, updates: list[_Update], merged: trio.Event) -> None:
        try:
            with trio.CancelScope(shield=True):
                history = await trio.to_thread.run_sync(self._history.fork)
                await trio.to_thread.run_sync(_apply, updates, history)
            self._calls.notify(partial(self._adopt, history))
        finally:
            merged.set()

    def _adopt(self, history: History) -> None:
        self._history = history
        self._merging = None
        self._publish()
        self._merge()

    def _publish(self) -> None:
        if (state := (self._history.omits_edits(), self._history.lacks_dependencies())) != self._reported:
            self._reported = state
            with suppress(trio.ClosedResourceError):
                self._calls.run_sync(self._merger.report, self._name, *state)
        if self._history.pending:  # Subscribers hear of an edit once it has ended.
            return
        keys = dict.fromkeys(sorted(self._history.changed_keys))
        self._history.changed_keys.clear()
        for subscriber in self._subscribers:
            subscriber.pending.update(keys)
        if keys and self._changed is not None:
            with suppress(trio.ClosedResourceError):
                self._calls.run_sync(self._changed.set)
            self._changed = None

    async def _wait_for_change(self) -> None:
        if self._changed is None:
            self._changed = trio.Event()
        await self._calls.run(self._changed.wait)


def _apply(updates: list[_Update], history: History) -> None:
    for update in updates:
        update(history)
    history.merge()


async def _wait(event: trio.Event, shield: bool) -> None:
    with trio.CancelScope(shield=shield):
        await event.wait()
