"""Close a reader's night: at the staff's command, at shutdown, or when the night has been archived without it."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from math import inf
from typing import Final

import trio

from mesh.core.kinds import Lane
from mesh.device.closing import closing_drafts, has_unknown_night_ended, is_close_final, is_close_overdue, is_closed
from mesh.entries.end import UnfinishedTap
from mesh.errors import LocalError
from mesh.limits import REOPENING_LOGS_MAX
from mesh.messages import _
from mesh.shell.devices.device import Device
from mesh.shell.devices.rules_version import announce_upgrade
from mesh.shell.storage.own_logs import LogWriter
from mesh.views.monitoring.shutdowns import StoppedReader
from reader.display.panel_parts import Light, Panel
from reader.orders.intent import OpenIntent
from reader.register.reply import RegisterReply

POLL_S: Final = 1.0
UNKNOWN_NIGHT_POLL_S: Final = 30.0
CLOSE_QUOTA_SHARE_MAX: Final = 0.5
"""Each close costs a money log. Beyond this share of its quota, a reader no longer closes at another's request."""


def unfinished_taps(open_intents: Sequence[OpenIntent]) -> list[UnfinishedTap]:
    """Return the taps for which it is unknown whether the wristband was written."""
    intents = [pending.intent for pending in open_intents if not pending.committed]
    return [UnfinishedTap(intent.tap_id, intent.operation, intent.amount_minor, intent.card) for intent in intents]


async def announce_opening(device: Device) -> None:
    """Open a control log if the reader is new or had shut down, so that the venue counts it as running.

    A restart after a crash writes nothing, unless the software was upgraded: the reader still counts as running.
    """
    counts_as_open = bool(device.own_logs) and _last_shutdown(device) is None
    if not counts_as_open and len(device.usage(Lane.CONTROL).logs) < REOPENING_LOGS_MAX:
        await device.open_lane(Lane.CONTROL)
    await announce_upgrade(device)
    await device.with_pen(lambda writer: writer.prepare(Lane.MONEY))


def _last_shutdown(device: Device) -> StoppedReader | None:
    stopped = device.views.ends.ended(device.trust.counts)
    return next((reader for reader in stopped if reader.device.serial == device.certificate.serial), None)


async def announce_closing(device: Device, open_intents: Sequence[OpenIntent]) -> None:
    """Durably log and publish the shutdown, with the heads of the money logs and the unfinished taps."""
    unfinished, shutdown = unfinished_taps(open_intents), _last_shutdown(device)
    is_announced = shutdown is not None and set(shutdown.unfinished) == set(unfinished)
    if not is_announced or await device.with_pen(lambda writer: writer.head(Lane.MONEY) is not None):
        await _close(device, unfinished, is_final=False)


async def _close(device: Device, unfinished: Sequence[UnfinishedTap], *, is_final: bool) -> None:
    drafts = closing_drafts(device.views, device.certificate.serial, unfinished, is_final=is_final)

    def write(writer: LogWriter) -> None:
        writer.append_all(drafts(writer.earlier_heads(), writer.head(Lane.MONEY)))
        writer.finish(Lane.MONEY)
        writer.prepare(Lane.MONEY)

    await device.with_pen(write)


class NightCloser:
    """Closes the night of a running reader. It goes on selling, into the next night."""

    def __init__(
        self, device: Device, open_intents: Callable[[], Sequence[OpenIntent]], is_drawer_open: Callable[[], bool]
    ) -> None:
        self._device, self._open_intents, self._is_drawer_open = device, open_intents, is_drawer_open

    async def close(self) -> RegisterReply:
        """Carry out the command `close`, or raise `LocalError`."""
        views, serial = self._device.views, self._device.certificate.serial
        if self._is_drawer_open():
            raise LocalError(_("count the drawer first, then close the night. Nothing was changed"))
        if not is_closed(views, serial):
            await _close(self._device, unfinished_taps(self._open_intents()), is_final=is_close_final(views, serial))
        return _closed_reply()

    async def follow_night_ends(self, show: Callable[[RegisterReply], None]) -> None:
        """Close whenever a night in which this reader is still open has been archived."""
        device, known, recheck_at = self._device, 0, inf
        while True:
            if known != (known := device.views.closes.night_end_count) or trio.current_time() >= recheck_at:
                await device.precedence.yield_to_tap()
                recheck_at = (
                    trio.current_time() + UNKNOWN_NIGHT_POLL_S if has_unknown_night_ended(device.views) else inf
                )
                has_room = device.usage(Lane.MONEY).share < CLOSE_QUOTA_SHARE_MAX
                if has_room and is_close_overdue(device.views, device.certificate.serial):
                    await _close(device, unfinished_taps(self._open_intents()), is_final=True)
                    show(_closed_reply())
            await trio.sleep(POLL_S)


def _closed_reply() -> RegisterReply:
    text = _("The night is closed here. Further sales belong to the next night.")
    return RegisterReply("closed", text, Panel(Light.PLAIN, _("NIGHT CLOSED"), staff=text))
