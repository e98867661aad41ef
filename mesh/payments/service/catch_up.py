"""Reports that a device is far behind its peers (:mod:`mesh.replication.backlog`) in status, doctor and the output."""

from collections.abc import Callable
from typing import Final

import trio

from mesh.core.kinds import SELLING
from mesh.payments.running.device import Device
from mesh.replication.backlog import Backlog
from mesh.shell.system.alerts import Alert
from mesh.shell.system.output import Json, Output

POLL_S: Final = 0.25
TEXT_STEP_PERCENT: Final = 10
"""The text output reports progress in steps of this size. JSON lines report every percent."""


def backlog_fields(backlog: Backlog) -> dict[str, Json]:
    return {
        "percent": backlog.percent,
        "missing_entries": backlog.missing_entries,
        "total_entries": backlog.total_entries,
        "stalled": backlog.is_stalled,
    }


def backlog_alert(backlog: Backlog, *, sells: bool) -> Alert:
    effect = (
        "It sells within the offline limits, but may not recognise a copied wristband yet"
        if sells
        else "Its reports are incomplete until it has caught up"
    )
    todo = (
        "Nothing is arriving: check this device's network, or send a courier"
        if backlog.is_stalled
        else "Leave it running and connected"
    )
    return Alert("catch_up", f"this device is far behind its peers: {_progress(backlog)}. {effect}", todo)


def _progress(backlog: Backlog) -> str:
    return f"{backlog.percent}% caught up, {backlog.missing_entries:,} log entries remaining"


class CatchUpReporter:
    """Emits `catch_up` events while :meth:`run` is running. `backlog` caches the latest state for the tap path."""

    def __init__(self, device: Device, output: Output) -> None:
        self._device, self._output = device, output
        self.backlog: Backlog | None = None

    async def run(self, on_change: Callable[[], None]) -> None:
        while True:
            await self._device.precedence.yield_to_tap()
            previous, self.backlog = self.backlog, self._device.node.backlog(trio.current_time())
            if _step(self.backlog, 1) != _step(previous, 1):
                self._emit(previous, self.backlog)
                on_change()
            await trio.sleep(POLL_S)

    def _emit(self, previous: Backlog | None, backlog: Backlog | None) -> None:
        if backlog is None:
            # Not "up to date": a few entries may remain, or the peer that advertised them may be gone for good.
            self._output.emit("catch_up", "no longer catching up", behind=False)
            return
        text = None
        if _step(backlog, TEXT_STEP_PERCENT) != _step(previous, TEXT_STEP_PERCENT):
            waiting = ", waiting for a connection" if backlog.is_stalled else ""
            selling = ". Sales continue within the offline limits" if self._device.certificate.roles & SELLING else ""
            text = f"CATCHING UP: {_progress(backlog)}{waiting}{selling}"
        self._output.emit("catch_up", text, behind=True, **backlog_fields(backlog))


def _step(backlog: Backlog | None, step_percent: int) -> tuple[int, bool] | None:
    return None if backlog is None else (backlog.percent // step_percent, backlog.is_stalled)
