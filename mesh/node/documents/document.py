"""A replicated document, as the application sees it. It changes only in the application's thread."""

from collections.abc import AsyncIterator, Callable, ItemsView, Iterable, Iterator, Mapping, MutableMapping, ValuesView
from contextlib import asynccontextmanager, closing, contextmanager, suppress
from functools import partial
from typing import Any, Final, NoReturn

import trio
from automerge import core
from automerge.core import ROOT, ObjType

from mesh.core.kinds import DOCUMENT_KIND
from mesh.node.calls import Calls
from mesh.node.documents import snapshot
from mesh.node.documents.changes import Change
from mesh.node.documents.contents import Contents
from mesh.node.documents.drafts import MapDraft, Transaction, export
from mesh.node.documents.entries import encode_edit
from mesh.node.documents.history import History
from mesh.node.documents.locks import EditLock
from mesh.node.documents.merger import DocumentMerger
from mesh.node.documents.subscribers import Subscribers
from mesh.node.documents.undo import write_undo
from mesh.node.documents.undo_plan import plan_undo
from mesh.node.documents.versions import Edit, encode_version, resolve_version
from mesh.node.events import Entry

type _Update = Callable[[History], None]
_QUICK_BYTES_MAX: Final = 64 * 1024


class Document(Mapping[str, Any]):
    """An Automerge document that all members share; open it with `Node.document`.

    Read it like a dict, and change it with :meth:`edit`. Each read copies the whole value, so changing the result
    changes nothing. As in a map, reads show an edit before it is stored.

    Attributes:
        KIND: The kind of the entries that documents write. Their body is binary.
    """

    KIND: Final = DOCUMENT_KIND

    def __init__(
        self, name: str, merger: DocumentMerger, calls: Calls, on_change: Callable[[], None] = lambda: None
    ) -> None:
        self._name = name
        self._merger = merger
        self._calls = calls
        self._history = History(merger.author)
        self._snapshot_path = snapshot.path_of(merger.directory, name)
        self._is_open = False
        self._stored: list[Entry] = []
        """The entries that arrive before it is open. They are merged at once, so that a snapshot can replace that."""
        self._stored_trust: dict[bytes, bool] = {}
        self._lock = EditLock(name, calls, self._report_delay)
        self._spare_actors: dict[bytes, bytes] = {}
        """The actors that have edited old versions, each with its last change. An edit that has seen that change can
        continue as the actor, which matters because every further actor slows the document down."""
        self._transaction: Transaction | None = None
        self._updates: list[_Update] = []
        self._queued_bytes = 0
        self._merging: trio.Event | None = None
        """Exists while a worker thread prepares the next history. The current one is read-only until then."""
        self._is_paused = False
        """True while a worker thread writes an undo, for which it reads the current history."""
        self._reported = (False, False)
        self._subscribers = Subscribers(calls)
        self._on_change = on_change
        self._is_intact = True
        """False once Ctrl-C has interrupted a merge."""

    @property
    def _source(self) -> Any:
        return self._transaction.reader if self._transaction else self._history.automerge

    @property
    def _contents(self) -> Contents:
        return self._transaction.contents if self._transaction else self._history.contents()

    def __getitem__(self, key: str) -> Any:
        if key not in self:
            raise KeyError(key)
        contents = self._contents
        return contents.extract(*contents.get(ROOT, key))

    def __setitem__(self, key: str, value: object = None) -> NoReturn:
        raise TypeError("change a document within `async with document.edit() as root`")

    __delitem__ = __setitem__

    def __contains__(self, key: object) -> bool:
        return isinstance(key, str) and self._source.get(ROOT, key) is not None

    def __iter__(self) -> Iterator[str]:
        keys: list[str] = self._source.keys(ROOT)
        return iter(keys)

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

    @property
    def version(self) -> str:
        """The state that reads show now, as hexadecimal digits for a form field or an ETag.

        Read it together with the values, with no `await` in between. It stays valid after a restart, and on every
        member that has the same edits.
        """
        return encode_version(self._name, self._flush().get_heads(), self._history)

    @asynccontextmanager
    async def edit(self, *, at: str | None = None) -> AsyncIterator[MutableMapping[str, Any]]:
        """Edit the document in a transaction: ``async with document.edit() as root``.

        Other edits on this node wait for the block. When it ends, the edit is stored as by `Node.append`, whose errors
        it can raise. If that fails, or the block raises an exception, the whole edit is undone.

        Dicts, lists and texts that members create under the same new key merge. The exceptions are a value in `Whole`,
        and a record (a dict that directly contains a scalar) assigned below the top level, or in an assignment of over
        100 records: one wins, and :meth:`conflicts` has the others. A default from `setdefault` loses to a real value.

        Args:
            at: The :attr:`version` that a person saw. The block edits that state, and the result merges with all later
                edits, like that of a member who was offline. If there are any, reads of the document show this edit
                only once it is stored. The default is the current state.

        Yields:
            The document as a mutable dict, whose dicts, lists and texts are edited in place. Assigning copies a value.
            Deleting, replacing or reinserting a value or list item leaves concurrent edits to it in :meth:`conflicts`.

        Raises:
            TypeError: A value is not a dict with str keys, list, `Text`, `Whole`, str, bytes, int, float, bool or None.
            ValueError: The edit exceeds 4 MiB or two million operations, or nests values more than 64 levels deep.
            VersionError: `at` is malformed, unknown on this node, or revoked.
            RuntimeError: The edit would deadlock, because its own task has an edit open for which it has to wait.
        """
        async with self._exclusively():
            editing = self._edit_current() if at is None or at == self.version else self._edit_version(at)
            async with editing as transaction:
                yield MapDraft(transaction, ROOT)

    async def undo(self, entries: Iterable[Entry]) -> dict[tuple[str | int | None, ...], list[Any]]:
        """Add an edit that undoes the given ones, and keeps all others, whether earlier, concurrent or later.

        Edits that are already undone are skipped. Undoing an undo brings its edits back. Undo on one member: two
        members that do so while apart each restore the deleted characters and list items.

        Args:
            entries: The last entries of the edits, from :meth:`to_review` or :meth:`history`.

        Returns:
            The values that could not be restored because their key has another one, by path as in :meth:`conflicts`.

        Raises:
            ValueError: An entry is not in :meth:`history`, or the new edit exceeds the limits of :meth:`edit`.
            VersionError: A revocation removed some of the document's edits meanwhile. Nothing was changed.
        """
        async with self._exclusively():
            plan = plan_undo(self._history, entries)
            if not plan.edits:
                return {}
            version = self.version
            branch = self._history.branch()
            self._continue_spare_actor(branch)
            with self._merging_paused():
                change, displaced = await self._calls.run(trio.to_thread.run_sync, write_undo, branch, plan)
            await self._store(version, [change])
            return displaced

    @contextmanager
    def _merging_paused(self) -> Iterator[None]:
        self._is_paused = True
        try:
            yield
        finally:
            self._is_paused = False
            self._merge()

    @asynccontextmanager
    async def _exclusively(self) -> AsyncIterator[None]:
        async with self._lock.hold():
            self._calls.require_open()
            while self._merging is not None:
                await self._catch_up()
            yield

    def _report_delay(self, is_delayed: bool) -> None:
        with suppress(trio.ClosedResourceError):
            self._calls.run_sync(self._merger.report_delay, self._name, is_delayed)

    @asynccontextmanager
    async def _edit_current(self) -> AsyncIterator[Transaction]:
        try:
            with closing(Transaction(self._history)) as transaction:
                self._transaction = transaction
                try:
                    yield transaction
                    transaction.commit()
                finally:
                    self._transaction = None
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

    @asynccontextmanager
    async def _edit_version(self, version: str) -> AsyncIterator[Transaction]:
        """Edit a separate history. This document then receives the entries as it would another member's."""
        past = await self._replay(resolve_version(self._name, version, self._history))
        self._continue_spare_actor(past)
        with closing(Transaction(past)) as transaction:
            yield transaction
            transaction.commit()
        if not past.pending:
            return
        await self._calls.run(trio.to_thread.run_sync, past.merge)
        past.check_pending()
        await self._store(version, past.pending)

    def _continue_spare_actor(self, separate: History) -> None:
        for actor, last_change in self._spare_actors.items():
            if last_change in separate.graph.applied:
                separate.automerge.set_actor(actor)
                return

    async def _store(self, version: str, changes: list[Change]) -> None:
        """Append the edit that a separate history has added to a version."""
        bodies = encode_edit(self._name, changes)
        await self._catch_up()
        resolve_version(self._name, version, self._history)  # A revocation may have arrived meanwhile.
        # Recorded first, because a cancelled call may still have stored the edit.
        self._spare_actors.update((change.actor, change.hash) for change in changes if not change.is_shared)
        try:
            await self._calls.run(self._merger.append, bodies, changes)
        finally:
            with suppress(trio.ClosedResourceError):
                await self._catch_up(shield=True)

    async def _replay(self, heads: list[bytes]) -> History:
        return await self._calls.run(trio.to_thread.run_sync, partial(self._history.at, heads))

    def changes(self) -> AsyncIterator[str]:
        """Iterate for ever over the top-level keys under which something changes, like `Map.changes`."""
        return self._subscribers.add(self._subscribers.wait)

    def history(self) -> list[Edit]:
        """Return the stored edits that the document consists of, oldest first, including those :meth:`to_review`.

        No edit comes before one that it builds on, and members with the same edits list them in the same order.
        """
        version_of = partial(encode_version, self._name, history=self._history)
        return [
            Edit(entry.author, entry.time_ms, version_of(before), version_of(after), entry)
            for entry, before, after in self._history.edits()
        ]

    def conflicts(self) -> dict[tuple[str | int | None, ...], list[Any]]:
        """Return the values that a concurrent assignment or deletion has hidden, by the path of their key.

        Assigning a value to the key resolves them. Deleted list items have the index None, and stay until the
        whole list is assigned. This reads the whole document.
        """
        self._flush()
        return dict(self._contents.conflicts())

    def to_review(self) -> list[Entry]:
        """Return the untrusted edits that stay because trusted ones depend on them, each as its last entry."""
        return self._history.to_review()

    def waiting(self) -> list[Entry]:
        """Return the trusted edits that are not applied because one that they depend on is missing or rejected."""
        return self._history.waiting()

    def rejected(self) -> list[Entry]:
        """Return the trusted edits with a malformed or unsupported change, which every node ignores."""
        return self._history.rejected()

    async def as_of(self, entry: Entry | str) -> dict[str, Any]:
        """Return the contents at a version, or what an edit and its dependencies add up to.

        Args:
            entry: A :attr:`version`, such as those in :meth:`history`, or the last entry of an edit. That edit may be
                :meth:`waiting`, in order to recover its values.

        Raises:
            VersionError: The version is malformed, unknown on this node, or revoked.
            ValueError: The edit, or one that it depends on, is missing or malformed.
        """
        self._calls.require_open()
        await self._calls.checkpoint()
        if isinstance(entry, Entry):
            heads = self._history.hashes_of(entry)
        else:
            heads = resolve_version(self._name, entry, self._history)
        if all(head in self._history.graph.applied for head in heads):
            contents = self._history.contents(self._source, heads)
        else:
            contents = (await self._replay(heads)).contents()
        return dict(contents.extract(ObjType.Map, ROOT))

    def save(self) -> bytes:
        """Export the document and its history in Automerge's format, which its other implementations can load."""
        self._flush()
        return export(self._history)

    def _flush(self) -> core.Document:
        if self._transaction:
            self._transaction.flush()
        return self._history.automerge

    async def _open(self) -> None:
        await self._calls.run(self._merger.open_document, self._name, self._receive)
        if not self._is_open:  # Only now are all revocations known, against which the snapshot must be checked.
            if self._stored:
                trusted = {entry_id for entry_id, is_trusted in self._stored_trust.items() if is_trusted}
                author = self._merger.author
                self._prepare_in_thread(partial(snapshot.restore, self._snapshot_path, author, self._stored, trusted))
            self._is_open, self._stored, self._stored_trust = True, [], {}
        await self._catch_up()

    def _save_snapshot(self) -> None:
        if self._is_open and self._is_intact and self._transaction is None and self._merging is None:
            snapshot.save(self._snapshot_path, self._history)

    async def _catch_up(self, *, shield: bool = False) -> None:
        """Wait for the merge in progress, and then for that of the updates which were queued behind it."""
        for _ in range(2):
            if self._merging is not None:
                await self._calls.run(_wait, self._merging, shield)

    def _receive(self, entries: list[Entry], trust: dict[bytes, bool]) -> None:
        if not self._is_open:
            self._stored += entries
            self._stored_trust |= trust
            return
        self._updates.append(lambda history: history.receive(entries, trust))
        self._queued_bytes += sum(len(entry.body) for entry in entries)
        self._merge()

    def _merge(self) -> None:
        """Apply the queued updates. Long work goes to a thread, because links time out if the event loop stalls."""
        if self._transaction or self._is_paused or self._merging is not None:
            return
        try:
            self._merge_queued()
        except BaseException:
            self._is_intact = False
            raise

    def _merge_queued(self) -> None:
        updates = self._updates
        self._updates = []
        while updates and self._queued_bytes <= _QUICK_BYTES_MAX:
            updates.pop(0)(self._history)
        self._queued_bytes = 0
        if updates or not self._history.can_merge_quickly():
            with suppress(trio.ClosedResourceError):  # A closed node has no links.
                self._prepare_in_thread(partial(_merge_copy, updates, self._history))
                return
        _apply(updates, self._history)
        self._publish()

    def _prepare_in_thread(self, prepare: Callable[[], History]) -> None:
        merged = trio.Event()
        self._calls.run_sync(self._merger.start_task, partial(self._run_preparation, prepare, merged))
        self._merging = merged

    @trio.lowlevel.enable_ki_protection
    async def _run_preparation(self, prepare: Callable[[], History], merged: trio.Event) -> None:
        try:
            with trio.CancelScope(shield=True):
                history = await trio.to_thread.run_sync(prepare)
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
        if self._history.changed_keys:
            self._subscribers.publish(self._history.changed_keys)
            self._history.changed_keys.clear()
            self._on_change()


def _merge_copy(updates: list[_Update], history: History) -> History:
    forked = history.fork()
    _apply(updates, forked)
    return forked


def _apply(updates: list[_Update], history: History) -> None:
    for update in updates:
        update(history)
    history.merge()


async def _wait(event: trio.Event, shield: bool) -> None:
    with trio.CancelScope(shield=shield):
        await event.wait()
