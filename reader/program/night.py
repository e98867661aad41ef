"""Keep a running reader in the right night: close and open at the staff's command, and follow the other bars."""

from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from functools import partial
from typing import Final

import trio

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Lane
from mesh.errors import LocalError
from mesh.messages import _
from mesh.payments.device.closing import (
    ReaderNight,
    Step,
    StepWriter,
    close_step,
    follow_step,
    night_to_close,
    open_step,
    reader_night,
    unlisted_taps,
)
from mesh.payments.entries.transaction import CREDITS
from mesh.payments.running.device import Device
from mesh.payments.service.status_fields import night_fields
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.division import Night
from mesh.payments.views.night.nights import find_nights_in_steps
from mesh.shell.storage.own_logs import LogWriter
from mesh.shell.system.output import Json
from reader.display.night_text import closed_text, night_text
from reader.display.panel_parts import Light, Panel
from reader.orders.intent import OpenIntent
from reader.program.closing import announce_closing, enter_bar, unfinished_taps
from reader.register.drawer import COUNT_FIRST
from reader.register.reply import RegisterReply, notice_reply
from reader.tap.machine import TapState
from reader.tap.phases import Idle

POLL_S: Final = 0.2
FOLLOW_TIME_SHARE: Final = 0.01
"""Every bar's first sale prompts a look at the night. Looks that change nothing get this share of the event loop."""
FOLLOW_PAUSE_S_MAX: Final = 5.0
TORN_S: Final = 5.0
"""How long a closed register waits for the wristband of a torn credit, before it tells the office."""
CLOSED_S: Final = 15.0
"""Display time of the reply to a close, which has two sentences."""
FOLLOW_QUOTA_SHARE_MAX: Final = 0.5
"""Each night costs a money log. Beyond this share of its quota, a reader moves on only at its staff's command."""
type _Display = Callable[[RegisterReply], None]


async def resume_night(device: Device) -> None:
    """Make a starting reader's new logs state the night that it was in."""
    number = reader_night(device.views, device.certificate).number
    await device.with_pen(lambda writer: device.nonces.enter_night(number))


class NightKeeper:
    """`night` is the reader's night. `on_change` follows each change of it, and `end_shift` precedes each close."""

    def __init__(
        self,
        device: Device,
        open_intents: Callable[[], Sequence[OpenIntent]],
        is_drawer_open: Callable[[], bool],
        *,
        on_change: Callable[[], None],
        on_closed_by_office: Callable[[], Awaitable[None]],
        end_shift: Callable[[], Awaitable[object]],
    ) -> None:
        self._device, self._open_intents, self._is_drawer_open = device, open_intents, is_drawer_open
        self._lock = trio.Lock()
        self.night = device.night = reader_night(device.views, device.certificate)
        self._on_change, self._on_closed_by_office, self._end_shift = on_change, on_closed_by_office, end_shift
        self._last_step: Step | None = None

    async def close(self) -> RegisterReply:
        """Carry out the command `close`, or raise `LocalError`."""
        if self._is_drawer_open():
            raise LocalError(COUNT_FIRST)
        async with self._lock:
            await self._follow()
            closed = night_to_close(self._device.views, self._device.certificate)
            await self._take(partial(close_step, unfinished=unfinished_taps(self._open_intents())))
            await self._follow()
        return _closed_reply(closed, self.night)

    @asynccontextmanager
    async def staying_closed(self) -> AsyncIterator[None]:
        """Close a closed night again after entries that the register writes by itself. Its staff may have left."""
        async with self._lock:
            was_closed = reader_night(self._device.views, self._device.certificate).is_closed
            yield
            if was_closed:
                await self._take(close_step)

    async def open(self) -> bool:
        """Open the next night if this one is closed or archived, and the event goes on. Return True after a change."""
        async with self._lock:
            before = self.night.number
            await self._follow()
            step = None if self.night.is_event_over else await self._take(open_step)
        return step is not None or self.night.number != before

    async def open_on_request(self) -> RegisterReply:
        """Carry out the command `open`, or raise `LocalError`."""
        has_changed = await self.open()
        if self.night.is_event_over:
            raise LocalError(_("the event has ended, so there is no night to open. You can still sell and pay out"))
        if not has_changed:
            text = _("night {number} is already open, so you can sell. The next can open only after it is closed")
            raise LocalError(text.format(number=self.night.number))
        return notice_reply("opened", _("NIGHT OPEN"), night_text(self.night), **night_fields(self.night))

    async def follow(self, show: _Display, announce: _Display, is_busy: Callable[[], object] = bool) -> None:
        """Move on whenever the entries of other devices call for it, unless `is_busy`. Run this as a background task.

        A close that ends the evening goes to `show`, and signs everyone out. Other changes may come during service, so
        they go to `announce`, which must not hide the result of a sale.
        """
        views, seen = self._device.views, None
        if self.night != ReaderNight(1):
            announce(_night_reply(self.night))
        while True:
            pause_s = POLL_S
            if not is_busy() and seen != (seen := (views.closes.version, views.trust.version)):
                await self._device.precedence.yield_to_tap()
                async with self._lock:
                    began, before = trio.current_time(), self.night
                    # Whether a closed reader must confirm its close depends on all other devices.
                    nights = await self._find_nights() if before.is_closed else ()
                    if nights is None or is_busy():
                        seen = step = None  # Look again after the usual pause, which leaves time for catching up.
                    else:
                        step = await self._follow(nights)
                closed = None if step is None or step.confirms else step.close
                if closed is not None and (self.night.is_closed or self.night.is_event_over):
                    await self._on_closed_by_office()
                    show(_closed_reply(closed, self.night, by_office=True))
                elif closed is not None:
                    announce(_closed_reply(closed, self.night))
                elif self.night != before:
                    announce(
                        _night_reply(self.night, is_reopened=before.is_closed and before.number == self.night.number)
                    )
                elif step is None:
                    pause_s = min(max(POLL_S, (trio.current_time() - began) / FOLLOW_TIME_SHARE), FOLLOW_PAUSE_S_MAX)
            await trio.sleep(pause_s)

    async def follow_bar(self, announce: _Display, machine: Callable[[], TapState]) -> None:
        """Make each move that the office asks for, once no order is open. Run this as a background task."""
        device = self._device
        while True:
            async with self._lock:
                state = machine()
                is_idle = isinstance(state.phase, Idle) and state.phase.unpaid is None and state.partial is None
                is_idle &= state.unanswered_top_up is None  # The answer must be logged at the bar that was paid.
                if is_idle and device.bar != device.venue.bars().group_of(device.certificate.name) and self._has_room():
                    await enter_bar(device, self._open_intents())
                    self._on_change()
                    text = _("This register now sells for {bar}.").format(bar=device.bar or device.certificate.name)
                    announce(notice_reply("bar", "", text, bar=device.bar))
            await trio.sleep(POLL_S)

    async def list_torn_credits(self) -> None:
        """List the credits that are torn when no close will follow. Run this as a background task."""
        device = self._device
        while True:
            torn = {tap for tap in unfinished_taps(self._open_intents()) if tap.operation in CREDITS}
            await trio.sleep(TORN_S)
            if torn and (self.night.is_closed or self.night.is_event_over) and self._has_room():
                await device.precedence.yield_to_tap()
                if torn & unlisted_taps(device.views, device.certificate, unfinished_taps(self._open_intents())):
                    await announce_closing(device, self._open_intents())

    def _has_room(self) -> bool:
        return self._device.usage(Lane.MONEY).share < FOLLOW_QUOTA_SHARE_MAX

    async def _find_nights(self) -> Sequence[Night] | None:
        """Find the nights in short steps. Return None if what they depend on changes meanwhile."""
        views, nights = self._device.views, None
        versions, steps = (views.closes.version, views.trust.version), find_nights_in_steps(views)
        while versions == (views.closes.version, views.trust.version) and (nights := next(steps)) is None:
            await self._device.precedence.end_step()
        return nights

    async def _follow(self, nights: Sequence[Night] = ()) -> Step | None:
        return await self._take(partial(follow_step, nights=nights) if self._has_room() else lambda views, device: None)

    async def _take(self, decide: Callable[[DeviceViews, DeviceCertificate], Step | None]) -> Step | None:
        """Sign the step, if there is one. History that peers have returned can change the night without one."""
        device = self._device
        if (step := decide(device.views, device.certificate)) is not None:
            if step.close is not None and not step.confirms:
                await self._end_shift()
            if not step.confirms or step != self._last_step:  # A confirmation in a forked log has no effect.
                await self._sign(step)
            self._last_step = step
        before, self.night = self.night, reader_night(device.views, device.certificate)
        device.night = self.night
        if self.night.number != before.number:
            await resume_night(device)
        if self.night != before:
            self._on_change()
        return step

    async def _sign(self, step: Step) -> None:
        device = self._device
        entries = StepWriter(device.views, device.certificate, step, unfinished_taps(self._open_intents()))

        def write(writer: LogWriter) -> None:
            writer.append_all(entries.drafts(writer.earlier_heads(), writer.head(Lane.MONEY)))
            writer.finish(Lane.MONEY)
            if step.enter is not None:
                device.nonces.enter_night(step.enter.night)
            writer.prepare(Lane.MONEY)

        await device.with_pen(write)


def _closed_reply(closed: int, night: ReaderNight, *, by_office: bool = False) -> RegisterReply:
    text = closed_text(closed, night, by_office=by_office)
    fields: dict[str, Json] = {"night": closed, "current_night": night.number, "event_ended": night.is_event_over}
    return RegisterReply("closed", text, Panel(Light.PLAIN, _("NIGHT CLOSED"), staff=text), CLOSED_S, fields)


def _night_reply(night: ReaderNight, *, is_reopened: bool = False) -> RegisterReply:
    text = night_text(night)
    if is_reopened and not (night.is_closed or night.is_event_over):
        text = f"Night {night.number} is open again: close it again after the last sale."
        text += " If this is a new evening, type 'open' now." if night.is_archived else ""
    return notice_reply("night", "", text, **night_fields(night))
