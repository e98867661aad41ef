"""How a reader announces that it has opened or closed, and what it leaves unfinished: see
:mod:`mesh.views.monitoring.shutdowns`."""

from __future__ import annotations

from collections.abc import Sequence

from mesh.core.kinds import Kind, Lane
from mesh.device.own_logs import EntryDraft
from mesh.entries.end import UnfinishedTap, end_bodies
from mesh.limits import REOPENING_LOGS_MAX
from mesh.shell.devices.device import Device
from mesh.shell.storage.own_logs import LogWriter
from mesh.views.monitoring.shutdowns import StoppedReader
from reader.orders.intent import OpenIntent


def unfinished_taps(open_intents: Sequence[OpenIntent]) -> list[UnfinishedTap]:
    """Taps of which nobody knows whether they took their amount off the wristband."""
    intents = [one.intent for one in open_intents if not one.committed]
    return [UnfinishedTap(one.tap_id, one.operation, one.amount_minor, one.card) for one in intents]


async def announce_opening(device: Device) -> None:
    """Open a control log if the reader is new or had closed, so that the venue counts it as open.

    A restart after a crash writes nothing: the reader still counts as open.
    """
    counts_as_open = bool(device.own_logs) and _last_closing(device) is None
    if not counts_as_open and len(device.usage(Lane.CONTROL).logs) < REOPENING_LOGS_MAX:
        await device.open_lane(Lane.CONTROL)
    await device.with_pen(lambda pen: pen.prepare(Lane.MONEY))


def _last_closing(device: Device) -> StoppedReader | None:
    ended = device.views.ends.ended(device.trust.counts)
    return next((one for one in ended if one.device.serial == device.certificate.serial), None)


async def announce_closing(device: Device, open_intents: Sequence[OpenIntent]) -> None:
    """Sign where this start's money log ends and what is open; returns once it is durable and visible to peers."""
    left = unfinished_taps(open_intents)
    closing = _last_closing(device)
    is_known = closing is not None and set(closing.unfinished) == set(left)

    def write(pen: LogWriter) -> None:
        if is_known and not any(pen.head(lane) for lane in Lane):
            return
        bodies = end_bodies(pen.head(Lane.MONEY), left)
        pen.append_all([EntryDraft(Lane.CONTROL, Kind.END, body.encode()) for body in bodies])

    await device.with_pen(write)
