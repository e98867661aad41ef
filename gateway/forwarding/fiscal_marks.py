"""Relays fiscal acknowledgements from the settlement service to the mesh, if the venue configuration sets `fiscal`.

A fiscal acknowledgement (`mark` in the protocol) states which sales of a register the tax authority's API has accepted.
Each becomes an entry on every device, and a register can wait for hours, so routine progress is published only once per
`FISCAL_MARK_DELAY_S_MAX`. These are published immediately:

* a register's first acknowledgement, and any that starts or ends an outage or names another fiscal system;
* an acknowledgement much newer than the one in the mesh, because a courier may be waiting for it.

Polling is jittered, so that usually one gateway publishes and the others see its entry.
"""

import math
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass

import trio

from gateway.forwarding.sender import FiscalAcksPublished
from gateway.upstreams.settlement import SettlementClient
from mesh.core.kinds import Kind, Lane
from mesh.errors import PeerError
from mesh.limits import FISCAL_MARK_DELAY_S_MAX, FISCAL_POLL_S
from mesh.payments.formats.fiscal_mark import FiscalMark, verify_mark
from mesh.payments.running.device import Device
from mesh.values import replace


@dataclass(frozen=True, slots=True)
class _PendingFiscalAck:
    """A register's newest fiscal acknowledgement, not yet published."""

    ack: FiscalMark
    data: bytes
    since_s: float
    mesh_position: tuple[int, int] | None
    """The position of the newest acknowledgement in the mesh at `since_s`."""


class FiscalAckRelay:
    """The relay for one settlement service. `now` returns monotonic seconds."""

    def __init__(
        self,
        device: Device,
        upstream: SettlementClient,
        notify: Callable[[FiscalAcksPublished], None],
        now: Callable[[], float] = trio.current_time,
    ) -> None:
        self._device, self._upstream, self._notify, self._now = device, upstream, notify, now
        self._pending: dict[int, _PendingFiscalAck] = {}
        self._epoch, self._since = b"", 0
        self._next_s = -math.inf

    async def poll_if_due(self) -> None:
        """Poll if the interval has passed. A failed poll is retried after the next interval."""
        config, now_s = self._device.venue.document(), self._now()
        if config is None or config.fiscal is None or now_s < self._next_s:
            return
        self._next_s = now_s + FISCAL_POLL_S * self._device.surroundings.jitter(0.5, 1.5)
        # The sender already reports outages.
        with suppress(PeerError):
            await self.poll()

    async def poll(self) -> None:
        """Fetch new acknowledgements and publish those that are due."""
        more = True
        while more:
            page = await self._upstream.marks(self._since)
            if page.epoch != self._epoch:
                old_cursor, self._epoch, self._since = self._since, page.epoch, 0
                if old_cursor:
                    continue  # The service's store was replaced, so the cursor was invalid.
            for data in page.receipts:
                self._enqueue(data)
            self._since, more = page.next_since, page.more
        due = [pending for register in list(self._pending) if (pending := self._due_for(register)) is not None]
        for pending in due:
            await self._device.append(Lane.CONTROL, Kind.FISCAL_MARK, pending.data)
            self._pending.pop(pending.ack.register, None)
        if due:
            self._notify(FiscalAcksPublished(len(due)))

    def _enqueue(self, data: bytes) -> None:
        ack = verify_mark(data, self._device.root).mark
        before = self._pending.get(ack.register)
        if before is None:
            published = self._device.views.fiscal_marks.newest(ack.register)
            before = _PendingFiscalAck(ack, data, self._now(), None if published is None else published.place)
        self._pending[ack.register] = replace(before, ack=ack, data=data)

    def _due_for(self, register: int) -> _PendingFiscalAck | None:
        """Return the register's pending acknowledgement if it is due. Drop it if the mesh has caught up."""
        pending, published = self._pending[register], self._device.views.fiscal_marks.newest(register)
        ack = pending.ack
        if published is None:
            return pending
        if published.place >= ack.place:
            del self._pending[register]
            return None
        if published.place != pending.mesh_position:
            # Another gateway has published meanwhile: restart the delay.
            pending = self._pending[register] = replace(pending, since_s=self._now(), mesh_position=published.place)
        state_changed = (published.state, published.system) != (ack.state, ack.system)
        is_much_later = ack.acknowledged_ms - published.acknowledged_ms >= FISCAL_MARK_DELAY_S_MAX * 1000
        has_waited = self._now() - pending.since_s >= FISCAL_MARK_DELAY_S_MAX
        return pending if state_changed or is_much_later or has_waited else None
