"""Passes entries to a node's open documents, and stores their edits. It runs in the node's thread.

Trusted entries are cached the way that maps are: as a map for each document, from an entry's id to the entry. So
opening a document reads no other entries, and a retraction is the removal of a key.
"""

import logging
from base64 import b64decode, b64encode
from collections import defaultdict
from collections.abc import Awaitable, Callable, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from itertools import groupby
from typing import Final

import trio

from mesh.core.kinds import DOCUMENT_KIND
from mesh.node.documents.changes import Change
from mesh.node.documents.entries import decode_part
from mesh.node.events import Entry
from mesh.node.host import IndexHost
from mesh.node.map_merger import MapMerger
from mesh.node.map_store import Contents, MapStore
from mesh.node.map_writes import Version, Write
from mesh.node.reading import find_untrusted, read_untrusted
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


def _document_of(entry: Entry) -> str | None:
    try:
        return decode_part(entry).document
    except ValueError:
        return None


def _to_write(entry: Entry) -> Write | None:
    if (name := _document_of(entry)) is None:
        return None
    value = f"{entry.log_id.hex()} {entry.seq} {entry.kind} {b64encode(entry.body).decode()}"
    return Write(name, entry.id.hex(), Version(1, entry.time_ms, entry.id, entry.author, value), ())


def _to_entry(version: Version) -> Entry:
    assert version.value is not None
    log, seq, kind, body = version.value.split(" ")
    return Entry(version.author, bytes.fromhex(log), int(seq), version.id, version.time_ms, int(kind), b64decode(body))


def _deliver(listener: Listener, contents: Contents) -> None:
    entries = [_to_entry(version) for versions in contents.values() for version in versions]
    listener(entries, {bytes.fromhex(key): bool(versions) for key, versions in contents.items()})


class DocumentMerger(MapMerger):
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
        self._untrusted = defaultdict[str, set[Entry]](set)
        self._untrusted_version = -1
        self._reading_untrusted = trio.Lock()

    def _create_store(self) -> MapStore:
        return MapStore(self.directory / "documents.db", _to_write)

    async def open_document(self, name: str, listener: Listener) -> None:
        if name not in self._documents:
            self._documents[name] = listener
            self._host.calls.notify(partial(listener, list(self._untrusted[name]), {}))
        await self.open(name, partial(_deliver, listener))

    def _load(self, store: MapStore, name: str, listener: Callable[[Contents], None]) -> Callable[[], None]:
        """Decode the entries here, because a long document would stall the application's thread."""
        with collection_paused():
            entries = [_to_entry(version) for version in store.list_versions(name)]
        return partial(self._documents[name], entries, {entry.id: True for entry in entries})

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

    def _announce(self, changed: dict[str, Contents]) -> None:
        if changed:
            self._host.calls.notify(partial(self._on_change, list(changed)))
        super()._announce(changed)

    def _is_up_to_date(self) -> bool:
        return super()._is_up_to_date() and self._untrusted_version == self._index_version

    def _add_untrusted(self, entries: Sequence[Entry]) -> None:
        for name, group in groupby(entries, _document_of):
            if name is not None and (unseen := set(group) - self._untrusted[name]):
                self._untrusted[name] |= unseen
                self._host.calls.notify(partial(self._on_change, [name]))  # A trusted edit may be waiting for them.
                if name in self._documents:
                    self._host.calls.notify(partial(self._documents[name], list(unseen), {}))
