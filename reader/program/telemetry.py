"""Log entries in which a reader reports on itself: tap latency, startup and shutdown.

The views in :mod:`mesh.views.monitoring` consume them.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

import trio

from mesh.core.kinds import Kind, Lane
from mesh.device.own_logs import EntryDraft
from mesh.entries.end import UnfinishedTap, end_bodies
from mesh.entries.latency_body import summarise_taps
from mesh.errors import StorageError
from mesh.limits import (
    LATENCY_ENTRY_S_MAX,
    LATENCY_ENTRY_S_MIN,
    LATENCY_TAPS_PER_ENTRY,
    QUOTA_STOP_SHARE,
    REOPENING_LOGS_MAX,
)
from mesh.shell.devices.device import Device
from mesh.shell.devices.rules_version import announce_upgrade
from mesh.shell.storage.own_logs import LogWriter
from mesh.views.monitoring.shutdowns import StoppedReader
from reader.orders.intent import OpenIntent
from reader.tap.latency_recorder import LatencyRecorder


async def publish_latency(recorder: LatencyRecorder, device: Device) -> None:
    """Append LATENCY entries between taps, at doubling intervals. Flushes the remaining samples when cancelled."""
    tap_ended = trio.Event()

    def on_tap_ended() -> None:
        tap_ended.set()

    recorder.on_tap_ended = on_tap_ended
    interval_s = LATENCY_ENTRY_S_MIN
    try:
        while True:
            await tap_ended.wait()
            with trio.move_on_after(interval_s):
                while recorder.pending_count < LATENCY_TAPS_PER_ENTRY:
                    tap_ended = trio.Event()
                    await tap_ended.wait()
            tap_ended, interval_s = trio.Event(), min(LATENCY_ENTRY_S_MAX, 2 * interval_s)
            await device.precedence.yield_to_tap()
            await _append_latency(recorder, device)
    finally:
        # If the disk has failed, the process is already exiting with that error.
        with suppress(StorageError):
            await _append_latency(recorder, device)


async def _append_latency(recorder: LatencyRecorder, device: Device) -> None:
    taps = recorder.take()
    if taps and device.usage(Lane.TELEMETRY).share < QUOTA_STOP_SHARE:
        with trio.CancelScope(shield=True):
            await device.append(Lane.TELEMETRY, Kind.LATENCY, summarise_taps(taps).encode())


def unfinished_taps(open_intents: Sequence[OpenIntent]) -> list[UnfinishedTap]:
    """Return the taps for which it is unknown whether the wristband was written."""
    intents = [pending.intent for pending in open_intents if not pending.committed]
    return [UnfinishedTap(intent.tap_id, intent.operation, intent.amount_minor, intent.card) for intent in intents]


async def announce_opening(device: Device) -> None:
    """Open a control log if the reader is new or had closed, so that the venue counts it as open.

    A restart after a crash writes nothing, unless the software was upgraded: the reader still counts as open.
    """
    counts_as_open = bool(device.own_logs) and _last_closing(device) is None
    if not counts_as_open and len(device.usage(Lane.CONTROL).logs) < REOPENING_LOGS_MAX:
        await device.open_lane(Lane.CONTROL)
    await announce_upgrade(device)
    await device.with_pen(lambda writer: writer.prepare(Lane.MONEY))


def _last_closing(device: Device) -> StoppedReader | None:
    stopped = device.views.ends.ended(device.trust.counts)
    return next((reader for reader in stopped if reader.device.serial == device.certificate.serial), None)


async def announce_closing(device: Device, open_intents: Sequence[OpenIntent]) -> None:
    """Durably log and publish END entries with the head of this run's money log and the unfinished taps."""
    unfinished = unfinished_taps(open_intents)
    closing = _last_closing(device)
    is_announced = closing is not None and set(closing.unfinished) == set(unfinished)

    def write(writer: LogWriter) -> None:
        if is_announced and not any(writer.head(lane) for lane in Lane):
            return
        bodies = end_bodies(writer.head(Lane.MONEY), unfinished)
        writer.append_all([EntryDraft(Lane.CONTROL, Kind.END, body.encode()) for body in bodies])

    await device.with_pen(write)
