"""Forwards a node's trusted entries, and their retractions, to a system outside the mesh."""

from __future__ import annotations

import inspect
import random
from collections.abc import Awaitable, Callable, Iterator
from typing import Final, TypeAlias

import trio

from mesh.node.backlog import Backlog
from mesh.node.events import Entry, Retraction
from mesh.node.feed import Feed
from mesh.node.host import IndexHost
from mesh.node.index import APPLICATION_LANE
from mesh.node.outbox import Outbox, load_outbox
from mesh.redaction import redact

Send: TypeAlias = Callable[[list[Entry | Retraction]], Awaitable[object]]
_BATCH_EVENTS_MAX: Final = 10_000
_RETRY_S: Final = 0.5
_RETRY_S_MAX: Final = 30.0


async def forward(host: IndexHost, name: str, send: Send, batch_size: int, *, follow: bool) -> None:
    """Implement `Node.forward`. This runs in the application's event loop, and so does `send`."""
    if type(batch_size) is not int or not 1 <= batch_size <= _BATCH_EVENTS_MAX:
        raise ValueError(f"batch_size must be from 1 to {_BATCH_EVENTS_MAX:,}, not {batch_size!r}")
    calls = host.calls
    outbox = await calls.run(trio.to_thread.run_sync, load_outbox, host.identity.directory, name)
    forwarder = _Forwarder(host, name, outbox, batch_size, follow=follow)
    await calls.run(forwarder.start)
    while batch := outbox.pending[:batch_size]:
        sending = send(batch)
        if not inspect.isawaitable(sending):
            raise TypeError("send must be an async function")
        try:
            await sending
        except Exception as error:  # noqa: BLE001
            await calls.run(forwarder.back_off, error)
        else:
            await calls.run(forwarder.confirm)


class _Forwarder:
    """The steps between two calls of `send`, in the node's thread. Each ends with the next batch saved."""

    def __init__(self, host: IndexHost, name: str, outbox: Outbox, batch_size: int, *, follow: bool) -> None:
        self._host, self._outbox, self._batch_size, self._follows = host, outbox, batch_size, follow
        self._source = f"forwarding to {name}"
        self._feed = Feed(host, outbox.cursor)
        self._backlog: Backlog | None = None
        self._trust_version = -1
        self._retry_s = _RETRY_S

    async def start(self) -> None:
        self._backlog = None if self._follows else Backlog(self._host, self._outbox.cursor)
        await self._prepare(is_saved=True)

    async def confirm(self) -> None:
        self._outbox.remove(self._batch_size)
        self._host.errors.clear(self._source)
        self._retry_s = _RETRY_S
        await self._prepare(is_saved=False)

    async def back_off(self, error: Exception) -> None:
        """The jitter keeps several forwarders from retrying at once."""
        self._host.errors.report(self._source, redact(f"{type(error).__name__}: {error}; still trying"))
        await trio.sleep(self._retry_s * random.uniform(0.5, 1.0))
        self._retry_s = min(2 * self._retry_s, _RETRY_S_MAX)
        await self._prepare(is_saved=True)

    async def _prepare(self, *, is_saved: bool) -> None:
        outbox = self._outbox
        while True:
            before = outbox.pending
            with trio.CancelScope(shield=True):  # A batch that was confirmed is not sent again after a shutdown.
                await self._fill()
                if not is_saved or outbox.pending != before:
                    await trio.to_thread.run_sync(outbox.save)
            if outbox.pending or not self._follows:
                return
            is_saved = True
            if not await self._feed.prepare():
                await self._host.followers.park()

    async def _fill(self) -> None:
        """Add entries while there is room, and every retraction, so that no untrusted entry is sent."""
        outbox, feed, trust = self._outbox, self._feed, self._host.index.trust
        while True:
            has_room = len(outbox.entries) < self._batch_size and not (self._backlog and self._backlog.is_read())
            if (event := await feed.next_event(with_entries=has_room)) is None:
                break
            if isinstance(event, Entry | Retraction):
                outbox.add(event)
        if self._trust_version != trust.version:
            self._trust_version = trust.version
            for retraction in self._untrusted_tails():
                if outbox.retracted_from.get(retraction.log_id) != retraction.from_seq:
                    outbox.add(retraction)

    def _untrusted_tails(self) -> Iterator[Retraction]:
        """Another forwarder may have sent entries that this one never saw, and may not be there to retract them."""
        trust = self._host.index.trust
        unresolved = {serial for serial in trust.revocations.serials() if not trust.revocations.is_resolved(serial)}
        for log_id in self._host.index.log_ids:
            genesis = self._host.node.frontier.logs[log_id].genesis
            if genesis.lane is not APPLICATION_LANE or genesis.certificate.serial in unresolved:
                continue
            from_seq = trust.contested_from(log_id)
            if trust.is_revoked(log_id):
                from_seq = min((cut.seq if cut else 0 for cut in trust.log_trust(log_id).cuts), default=0) + 1
            if from_seq is not None:
                yield Retraction(genesis.certificate.name, log_id, max(1, from_seq))
