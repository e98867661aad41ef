"""A reader tells the venue how fast its taps were: now and then an entry in its telemetry log, and one at the end."""

from __future__ import annotations

from contextlib import suppress

import trio

from mesh.core.kinds import Kind, Lane
from mesh.entries.latency_body import summarise_taps
from mesh.errors import StorageError
from mesh.limits import LATENCY_ENTRY_S_MAX, LATENCY_ENTRY_S_MIN, LATENCY_TAPS_PER_ENTRY, QUOTA_STOP_SHARE
from mesh.shell.devices.device import Device
from reader.tap.latency_recorder import LatencyRecorder


async def publish_latency(recorder: LatencyRecorder, device: Device) -> None:
    """Append LATENCY entries until cancelled, between taps; what is left then is appended too."""
    tap = trio.Event()

    def ended() -> None:
        tap.set()

    recorder.on_tap_ended = ended
    pause_s = LATENCY_ENTRY_S_MIN
    try:
        while True:
            await tap.wait()
            with trio.move_on_after(pause_s):
                while recorder.pending_count < LATENCY_TAPS_PER_ENTRY:
                    tap = trio.Event()
                    await tap.wait()
            tap, pause_s = trio.Event(), min(LATENCY_ENTRY_S_MAX, 2 * pause_s)
            # The green light is on, and the next wristband is not there yet.
            await device.precedence.yield_to_tap()
            await _append(recorder, device)
    finally:
        # A disk that has failed ends the program, and this task with it: then there is nothing more to be said.
        with suppress(StorageError):
            await _append(recorder, device)


async def _append(recorder: LatencyRecorder, device: Device) -> None:
    taps = recorder.take()
    if taps and device.usage(Lane.TELEMETRY).share < QUOTA_STOP_SHARE:
        with trio.CancelScope(shield=True):
            await device.append(Lane.TELEMETRY, Kind.LATENCY, summarise_taps(taps).encode())
