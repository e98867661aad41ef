"""Bringing the settlement service's fiscal marks into the mesh, where the venue says `fiscal`. Elsewhere nobody asks.

After the sender's own work, and less often. Each mark becomes an entry on every device, and a register has hours: of
those that only say that a few more sales were sent, one in :data:`FISCAL_MARK_DELAY_S_MAX` is enough. Published at once
are

* the first mark of a register, and one that says that an outage begins or ends, or names another system;
* one that is much later than what the mesh has: a courier may be waiting for it.

Several gateways ask out of step, so that one brings a mark and the others find it there.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Protocol

import trio

from gateway.forwarding.sender import FiscalAcksPublished
from gateway.settlement_api import StatementPage
from mesh.core.fiscal_mark import FiscalMark, verify_mark
from mesh.core.kinds import Kind, Lane
from mesh.errors import PeerError
from mesh.limits import FISCAL_MARK_DELAY_S_MAX, FISCAL_POLL_S
from mesh.shell.devices.device import Device


class FiscalAckSource(Protocol):
    """The settlement service; errors are `PeerError`."""

    async def marks(self, since: int) -> StatementPage: ...


@dataclass(frozen=True, slots=True)
class _PendingFiscalAck:
    """The newest mark of a register that the mesh has not got."""

    mark: FiscalMark
    data: bytes
    since_s: float
    known: tuple[int, int] | None
    """The place of what the mesh had then."""


class FiscalAckRelay:
    """Of one service. Call :meth:`poll_if_due` as often as you like."""

    def __init__(
        self,
        device: Device,
        upstream: FiscalAckSource,
        notify: Callable[[FiscalAcksPublished], None],
        now: Callable[[], float] = trio.current_time,
    ) -> None:
        """`now` gives seconds on a monotonic clock."""
        self._device, self._upstream, self._notify, self._now = device, upstream, notify, now
        self._waiting: dict[int, _PendingFiscalAck] = {}
        self._epoch, self._since = b"", 0
        self._next_s = -math.inf

    async def poll_if_due(self) -> None:
        """Bring what is new, if it is time to ask. A service that does not answer is asked again later."""
        document, now_s = self._device.venue.document(), self._now()
        if document is None or document.fiscal is None or now_s < self._next_s:
            return
        self._next_s = now_s + FISCAL_POLL_S * self._device.surroundings.jitter(0.5, 1.5)
        # The sender says where nobody answers, and a service of an earlier version has no marks.
        with suppress(PeerError):
            await self.poll()

    async def poll(self) -> None:
        """Ask for what is new, and publish what is due."""
        more = True
        while more:
            page = await self._upstream.marks(self._since)
            if page.epoch != self._epoch:
                asked_since, self._epoch, self._since = self._since, page.epoch, 0
                if asked_since:
                    continue  # Another file of marks, which counts from its own beginning.
            for data in page.receipts:
                self._enqueue(data)
            self._since, more = page.next_since, page.more
        due = [waiting for register in list(self._waiting) if (waiting := self._due_for(register)) is not None]
        for waiting in due:
            await self._device.append(Lane.CONTROL, Kind.FISCAL_MARK, waiting.data)
            self._waiting.pop(waiting.mark.register, None)
        if due:
            self._notify(FiscalAcksPublished(len(due)))

    def _enqueue(self, data: bytes) -> None:
        mark = verify_mark(data, self._device.root).mark
        before = self._waiting.get(mark.register)
        if before is None:
            known = self._device.views.fiscal_marks.newest(mark.register)
            before = _PendingFiscalAck(mark, data, self._now(), None if known is None else known.place)
        self._waiting[mark.register] = replace(before, mark=mark, data=data)

    def _due_for(self, register: int) -> _PendingFiscalAck | None:
        """What is to be published of this register now."""
        waiting, known = self._waiting[register], self._device.views.fiscal_marks.newest(register)
        mark = waiting.mark
        if known is None:
            return waiting
        if known.place >= mark.place:
            del self._waiting[register]
            return None
        if known.place != waiting.known:
            # Another gateway brought one meanwhile.
            waiting = self._waiting[register] = replace(waiting, since_s=self._now(), known=known.place)
        says_more = (known.state, known.system) != (mark.state, mark.system)
        is_much_later = mark.acknowledged_ms - known.acknowledged_ms >= FISCAL_MARK_DELAY_S_MAX * 1000
        has_waited = self._now() - waiting.since_s >= FISCAL_MARK_DELAY_S_MAX
        return waiting if says_more or is_much_later or has_waited else None
