"""The task that tells the event how far this device's backends have come (docs/spec/backends.md)."""

from typing import Final, NoReturn

import trio

from gateway.backends.report_schedule import PAUSE_S_MAX, ReportSchedule
from gateway.forwarding.manager import UpstreamManager
from gateway.forwarding.settlement import DeviceLogs
from mesh.core.kinds import Kind, Lane
from mesh.limits import UPSTREAM_POLL_S
from mesh.payments.device.heartbeat_schedule import FIRST_DELAY_S
from mesh.payments.entries.backend import TAG_BYTES, BackendProgress
from mesh.payments.running.device import Device
from mesh.payments.service.heartbeats import append_telemetry
from mesh.values import replace

_IDLE_FACTOR: Final = 10
"""Reading a long queue takes time, so the task then rests this many times as long."""


class BackendReporter:
    def __init__(self, device: Device, upstreams: UpstreamManager) -> None:
        self._device = device
        self._upstreams = upstreams
        self._logs = DeviceLogs(device)
        self._schedules: dict[bytes, ReportSchedule] = {}
        self._reporting = trio.Lock()

    async def run(self) -> NoReturn:
        await trio.sleep(FIRST_DELAY_S)
        while True:
            started_s = trio.current_time()
            await self.report()
            busy_s = trio.current_time() - started_s
            await trio.sleep(min(PAUSE_S_MAX, max(UPSTREAM_POLL_S, _IDLE_FACTOR * busy_s)))

    async def report(self, *, is_last: bool = False) -> None:
        """Write the reports that are due, or before an exit all that have changed."""
        async with self._reporting:
            await self._device.precedence.yield_to_tap()
            if self._device.usage(Lane.TELEMETRY).is_exceeded:
                return
            stored = self._stored_heads()
            for progress in await self._upstreams.read_progress(stored):
                now_s = trio.current_time()
                schedule = self._schedule_for(progress, now_s)
                schedule.observe(progress, stored, now_s)
                if (report := schedule.take_report(now_s, is_last=is_last)) is not None:
                    await append_telemetry(self._device, (Kind.BACKEND_PROGRESS, report.encode()))

    def _schedule_for(self, progress: BackendProgress, now_s: float) -> ReportSchedule:
        """Begin a new epoch at the start, after a rewind or a removal, and when a restore is noticed."""
        device = self._device
        with device.views.changing:
            epoch, log_id = device.views.backends.epoch_of(progress.backend, device.certificate.serial)
            is_removed = device.views.backends.is_removed(progress.backend, device.certificate.serial)
        schedule = self._schedules.get(progress.backend)
        if schedule is not None and progress.resent_ms == schedule.current.resent_ms:
            # Two running copies of a device would supersede each other without end, so this waits.
            is_recent = now_s - schedule.started_s < PAUSE_S_MAX
            if is_recent or (log_id in device.own_logs and not is_removed):
                return schedule
        schedule = self._schedules[progress.backend] = ReportSchedule(replace(progress, epoch=epoch + 1), now_s)
        return schedule

    def _stored_heads(self) -> dict[bytes, int]:
        """Return the heads of the logs from which events derive, by tag."""
        views = self._device.views
        logs = self._device.node.frontier.logs.values()
        with views.changing:
            sources = [log for log in logs if log.genesis.lane is Lane.MONEY or views.closes.has_postings(log.log_id)]
        return {branch.log_id[:TAG_BYTES]: branch.head.seq for branch in self._logs.heads_of(sources)}
