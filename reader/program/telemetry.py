"""Log entries in which a reader reports its tap latency. :mod:`.views.monitoring.latency` consumes them."""

from contextlib import suppress

import trio

from mesh.core.kinds import Kind, Lane
from mesh.errors import StorageError
from mesh.limits import LATENCY_ENTRY_S_MAX, LATENCY_ENTRY_S_MIN, LATENCY_TAPS_PER_ENTRY, QUOTA_STOP_SHARE
from mesh.payments.entries.latency_body import summarise_taps
from mesh.payments.running.device import Device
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
            body = await device.surroundings.in_thread(lambda: summarise_taps(taps).encode())  # It takes milliseconds.
            await device.append(Lane.TELEMETRY, Kind.LATENCY, body)
