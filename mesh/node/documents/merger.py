"""Passes entries to a node's open documents, and stores their edits. It runs in the node's thread.

The logs have the only copy of each entry. A store says where those of each document are, so that opening one reads
hardly any others. That store may lag, because whatever it has missed is read from the logs at the next start.
"""

import logging
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from contextlib import ExitStack, asynccontextmanager, suppress
from functools import partial
from itertools import groupby
from typing import Final

import trio

from mesh.core.kinds import DOCUMENT_KIND
from mesh.node.documents.changes import Change
from mesh.node.documents.entries import document_of
from mesh.node.documents.store import DocumentStore
from mesh.node.events import Entry, Event, Retraction
from mesh.node.feed import read_segments
from mesh.node.host import IndexHost
from mesh.node.merger import Merger
from mesh.node.reading import find_untrusted, read_untrusted
from mesh.shell.storage.store import BatchStore
from mesh.shell.system.garbage_collector import collection_paused

type Listener = Callable[[list[Entry], dict[bytes, bool]], None]
"""Takes the arguments of `History.receive`, in the application's thread."""
_OMITS_EDITS: Final = (
    "some edits are not applied; if syncing does not help, list them with Document.waiting() and rejected(), "
    "and recover their values with as_of()"
)
_IS_DELAYED: Final = (
    "an edit is still waiting for earlier ones; "
    "if an open edit's block waits for its task without a timeout, this is a deadlock"
)
_UNSAVED_EVENTS_MAX: Final = 128
_UNSAVED_BYTES_MAX: Final = 256 * 1024
_GAP_MAX: Final = 16
"""Reading this many other entries costs less than starting another read."""
_READ_ENTRIES: Final = 512


def _join_into_ranges(ascending: Iterable[int]) -> list[range]:
    ranges: list[range] = []
    for seq in ascending:
        if ranges and seq - ranges[-1].stop <= _GAP_MAX and len(ranges[-1]) < _READ_ENTRIES:
            ranges[-1] = range(ranges[-1].start, seq + 1)
        else:
            ranges.append(range(seq, seq + 1))
    return ranges


async def _read_entries(host: IndexHost, log_id: bytes, ids: dict[int, bytes]) -> list[Entry]:
    """Return the entries with these seqs and ids. The id tells the branches of a fork apart."""
    log = host.node.frontier.logs[log_id]
    segments = [segment for seqs in _join_into_ranges(ids) for segment in log.segments(seqs[0], seqs[-1])]

    def read(store: BatchStore) -> list[Entry]:
        with collection_paused():
            return [
                entry
                for segment in segments
                for entry, _ in read_segments(log.genesis.certificate.name, log_id, [segment], store)
                if ids.get(entry.seq) == entry.id
            ]

    return await host.read_store(log_id, read)


def _is_saving_due(events: list[Event]) -> bool:
    """A retraction cannot wait, because only the store knows which entries it concerns."""
    if len(events) > _UNSAVED_EVENTS_MAX or any(isinstance(event, Retraction) for event in events):
        return True
    return sum(len(event.body) for event in events if isinstance(event, Entry)) > _UNSAVED_BYTES_MAX


class DocumentMerger(Merger[DocumentStore]):
    """Also follows the untrusted entries, because trusted changes may depend on them."""

    def __init__(
        self, host: IndexHost, fetch_refused: Callable[[int], Awaitable[None]], on_change: Callable[[list[str]], None]
    ) -> None:
        """`on_change` gets the names of the documents whose entries change, before their listeners get the entries."""
        super().__init__(host)
        self.directory = host.identity.directory
        self._on_change = on_change
        self._fetch_refused = fetch_refused
        self._durable_changes: set[bytes] = set()
        self._lacks_dependencies: dict[str, bool] = {}
        self._exempt_authors: set[int] = set()
        self._exemptions = ExitStack()
        self._documents: dict[str, Listener] = {}
        self._loaded: set[str] = set()
        """The documents whose listeners have had their trusted entries."""
        self._unsaved: list[Event] = []
        """The listeners have had these, but the store has not."""
        self._untrusted = defaultdict[str, set[Entry]](set)
        self._untrusted_version = -1
        self._reading_untrusted = trio.Lock()

    def _create_store(self) -> DocumentStore:
        return DocumentStore(self.directory)

    async def names(self) -> list[str]:
        async with self._current_store() as store:
            return await trio.to_thread.run_sync(store.names)

    async def open_document(self, name: str, listener: Listener) -> None:
        """Pass a document's entries to `listener`, and later the new ones and the changes of trust."""
        if name not in self._documents:
            self._documents[name] = listener
            self._host.calls.notify(partial(listener, list(self._untrusted[name]), {}))
        async with self._current_store() as store:
            if name not in self._loaded:
                entries: list[Entry] = []
                for log_id, ids in (await trio.to_thread.run_sync(store.locate, name)).items():
                    entries += await _read_entries(self._host, log_id, ids)
                self._loaded.add(name)
                self._host.calls.notify(partial(listener, entries, {entry.id: True for entry in entries}))

    @asynccontextmanager
    async def _current_store(self) -> AsyncIterator[DocumentStore]:
        """Bring the store up to date, and merge nothing during the block."""
        store = await self.start()
        async with self._merging:
            await self._merge(store, must_save=bool(self._unsaved or self._unmerged))
            yield store

    async def _merge(self, store: DocumentStore, *, must_save: bool = False) -> None:
        unsaved = self._unsaved + self._unmerged
        retracted: dict[bytes, str] = {}
        if must_save or _is_saving_due(unsaved):
            retracted = await trio.to_thread.run_sync(store.apply, unsaved)
            unsaved = []
        self._announce([event for event in self._unmerged if isinstance(event, Entry)], retracted)
        self._unsaved, self._unmerged = unsaved, []

    def _announce(self, entries: list[Entry], retracted: dict[bytes, str]) -> None:
        arrived = defaultdict[str, list[Entry]](list)
        trust = defaultdict[str, dict[bytes, bool]](dict)
        for entry in entries:
            if entry.id not in retracted and (name := document_of(entry)) is not None:
                arrived[name].append(entry)
                trust[name][entry.id] = True
        for entry_id, name in retracted.items():
            trust[name][entry_id] = False
        if trust:
            self._host.calls.notify(partial(self._on_change, list(trust)))
        for name in trust.keys() & self._loaded:
            self._host.calls.notify(partial(self._documents[name], arrived[name], trust[name]))

    async def append(self, bodies: Sequence[bytes], changes: Sequence[Change]) -> None:
        """Store an edit. Once it is durable, its document receives the entries even if this is cancelled."""
        hashes = {change.hash for change in changes}
        dependencies = {digest for change in changes for digest in change.dependencies} - hashes
        if not dependencies <= self._durable_changes:  # Entries that arrive are flushed only periodically.
            await self._host.make_durable(hurry=True)
        await self._host.appender.append(DOCUMENT_KIND, bodies)
        self._durable_changes |= hashes | dependencies
        merged = trio.Event()
        self._host.tasks.start_soon(self._merge_appended, merged)
        with trio.CancelScope(shield=True):
            await merged.wait()

    @trio.lowlevel.enable_ki_protection
    async def _merge_appended(self, merged: trio.Event) -> None:
        try:
            await self.catch_up()
        finally:
            merged.set()

    async def catch_up(self) -> None:
        async with self._reading_untrusted:
            index = self._host.index
            version = index.version
            for start in find_untrusted(self._host, index.changed_since(self._untrusted_version)):
                self._add_untrusted(await read_untrusted(self._host, *start))
            self._untrusted_version = version
        self._adjust_budgets()
        await super().catch_up()

    def start_task(self, function: Callable[[], Awaitable[None]]) -> None:
        self._host.calls.require_open()
        self._host.tasks.start_soon(function)

    def report(self, name: str, omits_edits: bool, lacks_dependencies: bool) -> None:
        self._host.calls.require_open()
        if omits_edits:  # No warning, because edits also wait briefly during an ordinary sync.
            self._host.errors.report(f"document {name}", _OMITS_EDITS, level=logging.INFO)
        else:
            self._host.errors.clear(f"document {name}")
        self._lacks_dependencies[name] = lacks_dependencies
        self._adjust_budgets()

    def report_delay(self, name: str, is_delayed: bool) -> None:
        self._host.calls.require_open()
        if is_delayed:
            self._host.errors.report(f"edits of {name}", _IS_DELAYED)
        else:
            self._host.errors.clear(f"edits of {name}")

    def _adjust_budgets(self) -> None:
        """Accept untrusted entries up to their quota while a dependency is missing. Its hash names no author."""
        if not any(self._lacks_dependencies.values()):
            self._exemptions.close()
            self._exempt_authors.clear()
            return
        node = self._host.node
        for log_id, log in node.frontier.logs.items():
            serial = log.genesis.certificate.serial
            if log_id in node.frontier.quarantined and serial not in self._exempt_authors and node.is_full(log_id):
                self._exempt_authors.add(serial)
                self._exemptions.enter_context(node.lift_untrusted_budget(serial))
                self._host.tasks.start_soon(self._fetch, serial)

    async def _fetch(self, serial: int) -> None:
        with suppress(trio.ClosedResourceError), self._host.calls.track():
            await self._fetch_refused(serial)

    def _is_up_to_date(self) -> bool:
        return super()._is_up_to_date() and self._untrusted_version == self._index_version

    def _add_untrusted(self, entries: Sequence[Entry]) -> None:
        for name, group in groupby(entries, document_of):
            if name is not None and (unseen := set(group) - self._untrusted[name]):
                self._untrusted[name] |= unseen
                self._host.calls.notify(partial(self._on_change, [name]))  # A trusted edit may be waiting for them.
                if name in self._documents:
                    self._host.calls.notify(partial(self._documents[name], list(unseen), {}))
