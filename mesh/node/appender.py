"""Group commit: the appends that arrive during one disk sync share the next."""

from collections.abc import Callable, Container, Sequence
from functools import partial
from itertools import islice
from typing import Final

import trio

from mesh.core.lineage import Lineage
from mesh.device.own_logs import EntryDraft
from mesh.errors import LocalError
from mesh.limits import ENTRY_BODY_BYTES_MAX, ENTRY_BYTES_MAX
from mesh.node.calls import complete
from mesh.node.events import Entry
from mesh.node.index import APPLICATION_LANE
from mesh.shell.devices.host import Host
from mesh.shell.storage.own_logs import LogWriter
from mesh.values import replace

_QUOTA_SHARE_MAX: Final = 0.99
"""No entry begins beyond this, so that peers never refuse one."""
_OVERTAKINGS_MAX: Final = 8
"""Further logs that a run opens to follow returned ones. Two running copies would take turns without end."""
_HEADER_BYTES_MAX: Final = ENTRY_BYTES_MAX - ENTRY_BODY_BYTES_MAX


class AppendRequest:
    """A `Job` that stores all its entries or none. Once their commit has begun, it can no longer be cancelled."""

    def __init__(self, appender: Appender, kind: int, bodies: Sequence[bytes]) -> None:
        self._appender, self.drafts = appender, [EntryDraft(APPLICATION_LANE, kind, body) for body in bodies]
        self.result: list[Entry] | Exception | None = None

    def start(self, on_end: Callable[[], None]) -> None:
        self._on_end = on_end
        self._appender.submit(self)

    def cancel(self) -> bool:
        if was_queued := self._appender.withdraw(self):
            self.finish([])
        return was_queued

    def finish(self, result: list[Entry] | Exception) -> None:
        self.result = result
        self._on_end()

    def unwrap(self) -> list[Entry]:
        assert self.result is not None
        if isinstance(self.result, Exception):
            raise self.result
        return self.result


class Appender:
    """Writes a member's entries in the order of the calls, while :meth:`run` runs."""

    def __init__(self, host: Host, lineage: Lineage, retired: Container[int]) -> None:
        self._retired = retired
        self._host, self._lineage = host, lineage
        self._overtakings = 0
        self._queue: dict[AppendRequest, bool] = {}
        self._queued = trio.Event()
        self._has_stopped = False

    async def append(self, kind: int, bodies: Sequence[bytes]) -> list[Entry]:
        """Append from a task of the node's thread."""
        await complete(request := AppendRequest(self, kind, bodies))
        return request.unwrap()

    def submit(self, request: AppendRequest) -> None:
        if self._has_stopped:
            request.finish(trio.ClosedResourceError(f"the node of {self._host.certificate.name} is closed"))
        elif not request.drafts:
            request.finish([])
        else:
            self._queue[request] = True
            self._queued.set()

    def withdraw(self, request: AppendRequest) -> bool:
        """Return False if the request has left the queue already."""
        return self._queue.pop(request, False)

    @trio.lowlevel.enable_ki_protection
    async def run(self) -> None:
        try:
            while True:
                await self._queued.wait()
                requests, self._queue, self._queued = list(self._queue), {}, trio.Event()
                await self._serve(requests)
        finally:
            unserved, self._queue, self._has_stopped = self._queue, {}, True
            for request in unserved:
                self.submit(request)

    async def _serve(self, requests: Sequence[AppendRequest]) -> None:
        try:
            with trio.CancelScope(shield=True):
                await self._commit(self._admit(requests))
        except BaseException as error:
            # Each caller gets the failure. Ctrl-C also ends the node, and must leave none of them waiting.
            failure = error if isinstance(error, Exception) else trio.BrokenResourceError("the node was interrupted")
            for request in requests:
                if request.result is None:
                    request.finish(failure)
            if failure is not error:
                raise

    def _admit(self, requests: Sequence[AppendRequest]) -> list[AppendRequest]:
        """Refuse the requests that peers would not accept, and return the others."""
        name, usage, admitted = self._host.certificate.name, replace(self._host.usage(APPLICATION_LANE)), []
        if self._host.is_revoked:
            raise LocalError(f"{name} was revoked, so no peer would trust the entry; enrol a new member")
        if self._host.certificate.serial in self._retired:
            raise LocalError(f"{name} has retired, so it writes nothing more; enrol a new member")
        for request in requests:
            sizes = [len(draft.body) + _HEADER_BYTES_MAX for draft in request.drafts]
            last_starts_at = (usage.size_bytes + sum(sizes[:-1])) / usage.quota.size_bytes
            if last_starts_at < _QUOTA_SHARE_MAX:
                usage.size_bytes += sum(sizes)
                admitted.append(request)
            else:
                needs = f"{sum(sizes):,} bytes, after {usage.size_bytes:,} of {usage.quota.size_bytes:,}"
                problem = f"{name} has too little quota left for {needs}"
                request.finish(LocalError(f"{problem}; write less, or enrol a new member"))
        return admitted

    async def _commit(self, requests: Sequence[AppendRequest]) -> None:
        if drafts := [draft for request in requests for draft in request.drafts]:
            entries = iter(await self._host.with_pen(partial(self._write, drafts)))
            for request in requests:
                request.finish(list(islice(entries, len(request.drafts))))

    def _choose_log(self, writer: LogWriter) -> None:
        """Leave a log that has forked, or that would sort before those that peers returned after a restore."""
        node, usage = self._host.node, self._host.usage(APPLICATION_LANE)
        head, runs_left = writer.head(APPLICATION_LANE), usage.quota.logs - len(usage.used_logs)
        if head is None or head.log_id in node.untrusted_from or runs_left < 0:
            if runs_left <= 0:
                raise LocalError(
                    f"{usage.device.name} has used up its quota of {usage.quota.logs:,} runs; enrol a new member"
                )
            writer.finish(APPLICATION_LANE)
        elif runs_left and self._overtakings < _OVERTAKINGS_MAX and not self._lineage.is_newest(head.log_id):
            self._overtakings += 1
            writer.finish(APPLICATION_LANE)

    def _write(self, drafts: Sequence[EntryDraft], writer: LogWriter) -> list[Entry]:
        self._choose_log(writer)
        (appended,), name = writer.append_all(drafts), self._host.certificate.name
        return [
            Entry(name, appended.log_id, seq, identifier, time_ms, kind, body)
            for identifier, (_, _, seq, _, time_ms, kind, body) in zip(
                appended.run.ids, appended.run.fields, strict=True
            )
            if seq > 0
        ]
