"""Forwards a node's trusted entries, and their retractions, to a system outside the mesh."""

import inspect
import random
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

import trio

from mesh.core.kinds import DOCUMENT_KIND
from mesh.errors import LocalError
from mesh.node.backlog import Backlog
from mesh.node.corrections import find_corrections, is_undecided
from mesh.node.cursor import Cursor
from mesh.node.events import Entry, Retraction
from mesh.node.feed import Feed, find_lost_logs
from mesh.node.host import IndexHost
from mesh.node.outbox import Outbox, load_outbox

type Send = Callable[[list[Entry | Retraction]], Awaitable[object]]
_BATCH_EVENTS_MAX: Final = 10_000
_RETRY_S: Final = 0.5
_RETRY_S_MAX: Final = 30.0


async def forward(host: IndexHost, name: str, send: Send, batch_size: int, *, follow: bool) -> None:
    """Implement `Node.forward`. This runs in the application's event loop, and so does `send`."""
    if type(batch_size) is not int or not 1 <= batch_size <= _BATCH_EVENTS_MAX:
        raise ValueError(f"batch_size must be from 1 to {_BATCH_EVENTS_MAX:,}, not {batch_size!r}")
    calls = host.calls
    find_skipped = partial(trio.from_thread.run, partial(_find_skipped_edits, host))
    outbox = await calls.run(trio.to_thread.run_sync, load_outbox, host.identity.directory, name, find_skipped)
    forwarder = _Forwarder(host, name, outbox, batch_size, follow=follow)
    await calls.run(forwarder.start)
    while batch := forwarder.batch:
        sending = send(batch)
        if not inspect.isawaitable(sending):
            raise TypeError("send must be an async function")
        try:
            await sending
        except Exception as error:  # noqa: BLE001
            await calls.run(forwarder.back_off, error)
        else:
            await calls.run(forwarder.confirm)


async def _find_skipped_edits(host: IndexHost, cursor: Cursor) -> list[Entry]:
    """Return the edits to documents behind a cursor. Releases before 0.5 did not know their kind."""
    feed = Feed(host, Cursor(), ordered=False)
    skipped = []
    while event := await feed.next_event():
        if isinstance(event, Entry) and event.kind == DOCUMENT_KIND:
            bookmark = cursor.bookmarks.get(event.log_id)
            if bookmark and event.seq <= bookmark.seq:
                skipped.append(event)
    return skipped


def _describe(event: Entry | Retraction) -> str:
    what = f"entry {event.seq}" if isinstance(event, Entry) else f"the retraction from entry {event.from_seq}"
    return f"{what} of {event.author}'s log {event.log_id.hex()}"


class _Forwarder:
    """The steps between two calls of `send`, in the node's thread. Each ends with the next batch saved."""

    def __init__(self, host: IndexHost, name: str, outbox: Outbox, batch_size: int, *, follow: bool) -> None:
        self._host, self._name, self._outbox, self._follows = host, name, outbox, follow
        self._batch_size = self._batch_size_max = batch_size
        """It drops to half of a failed batch, because the receiver or link may have a limit, and grows back slowly."""
        self._source = f"forwarding to {name}"
        self._feed = Feed(host, outbox.cursor)
        self._backlog: Backlog | None = None
        self._trust_version = -1
        self._retry_s = _RETRY_S

    @property
    def batch(self) -> list[Entry | Retraction]:
        return self._outbox.pending[: self._batch_size]

    async def start(self) -> None:
        # Lost entries are not retracted: peers usually return them, and otherwise the receiver has the only copy.
        self._host.errors.clear(source := f"forwarded to {self._name}")
        if lost := await find_lost_logs(self._host, self._outbox.cursor):
            text = "the receiver keeps entries that this node had lost when forwarding began. Peers may return them"
            self._host.errors.report(source, f"{text}. Logs: {', '.join(sorted(map(bytes.hex, lost)))}", expires=True)
        self._backlog = None if self._follows else Backlog(self._host, self._outbox.cursor)
        await self._prepare(is_saved=True)

    async def confirm(self) -> None:
        self._outbox.remove(self._batch_size)
        self._batch_size = min(self._batch_size + self._batch_size // 4 + 1, self._batch_size_max)
        self._host.errors.clear(self._source)
        self._retry_s = _RETRY_S
        await self._prepare(is_saved=False)

    async def back_off(self, error: Exception) -> None:
        """The jitter keeps several forwarders from retrying at once."""
        first, *others = self.batch
        subject = "" if others else f"cannot send {_describe(first)}, and later events wait for it: "
        self._host.errors.report(self._source, f"{subject}{type(error).__name__}: {error}; still trying")
        self._batch_size = max(1, len(self.batch) // 2)
        await trio.sleep(self._retry_s * random.uniform(0.5, 1.0))
        self._retry_s = min(2 * self._retry_s, _RETRY_S_MAX)
        await self._prepare(is_saved=True)

    async def _prepare(self, *, is_saved: bool) -> None:
        outbox = self._outbox
        while True:
            before = outbox.pending, outbox.corrections
            with trio.CancelScope(shield=True):  # A batch that was confirmed is not sent again after a shutdown.
                await self._fill()
                if not is_saved or (outbox.pending, outbox.corrections) != before:
                    await trio.to_thread.run_sync(outbox.save)
            if self._host.is_revoked:
                name = self._host.certificate.name
                raise LocalError(
                    f"{name} was revoked, so it no longer knows what is trusted; forward from another member"
                )
            if outbox.pending or not self._follows:
                return
            is_saved = True
            if not await self._feed.prepare() and self._trust_version == self._host.index.trust.version:
                await self._host.followers.park()

    async def _fill(self) -> None:
        """Add entries while there is room, and every retraction, so that no untrusted entry is sent."""
        outbox = self._outbox
        while True:
            has_room = len(outbox.entries) < self._batch_size and not (self._backlog and self._backlog.is_read())
            match event := await self._feed.next_event(with_entries=has_room):
                case Entry():
                    outbox.entries.append(event)
                case Retraction(_, log_id, from_seq):
                    outbox.drop_entries(log_id, from_seq)
                    if not is_undecided(self._host, log_id):  # Otherwise, the receiver would lose trusted entries.
                        outbox.retract(event)
                case None if self._trust_version != self._host.index.trust.version:
                    self._make_corrections()
                case None:
                    return
                case _:
                    pass

    def _make_corrections(self) -> None:
        host, outbox = self._host, self._outbox
        self._trust_version = host.index.trust.version
        # One that the logs no longer support is forgotten, so that it is made again if its cause returns.
        made, outbox.corrections = outbox.corrections, find_corrections(host)
        outbox.cursor.unsaved_logs.update(log_id for log_id, _ in made.items() ^ outbox.corrections.items())
        for log_id, correction in outbox.corrections.items():
            if made.get(log_id) != correction:
                author = host.node.frontier.logs[log_id].genesis.certificate.name
                outbox.retract(Retraction(author, log_id, correction.from_seq))
                if correction.resend_under:
                    outbox.drop_entries(log_id, 1)
                    self._feed.restart_log(log_id)
