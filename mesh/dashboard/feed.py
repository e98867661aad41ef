"""Reports on demand: one read serves all viewers, and nothing is read while nobody asks."""

import gc
import time
import traceback
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, NoReturn

import trio

from mesh.dashboard.page import headline, render_page
from mesh.errors import TapmeshError
from mesh.payments.views.night.report import NightReport
from mesh.shell.system.output import log_to_stderr

PAUSE_S_MIN: Final = 1.5
CPU_SHARE_MAX: Final = 0.2
"""The share of one core that reading may use."""
_OVERDUE_MARGIN_S: Final = 10.0


@dataclass(frozen=True, slots=True)
class RenderedReport:
    version: str
    verdict: str
    html: str
    read_at: float
    """The start of the read, on trio's clock."""
    overdue_s: float
    """The age by which the next report should have replaced this one."""
    newest_age_s: float | None
    """The age, at `read_at`, of the newest entry from another device."""


def pause_after(cpu_s: float) -> float:
    """Return the pause that keeps reads of this cost within `CPU_SHARE_MAX`."""
    return max(PAUSE_S_MIN, cpu_s / CPU_SHARE_MAX - cpu_s)


class ReportFeed:
    """The latest report, and the reason if a later read failed. `read` blocks, and runs in a worker thread."""

    def __init__(self, read: Callable[[], NightReport], cpu_clock: Callable[[], float] = time.process_time) -> None:
        self._read, self._cpu_clock = read, cpu_clock
        self._requested = trio.Event()
        self.latest: RenderedReport | None = None
        self.error: str | None = None

    def request(self) -> None:
        """Ask for a new report, without waiting for it."""
        self._requested.set()

    async def run(self) -> NoReturn:
        while True:
            await self._requested.wait()
            await trio.sleep(await self._refresh())

    async def _refresh(self) -> float:
        """Replace the report or set the error. Return the pause before the next read."""
        self._requested = trio.Event()
        started_at, started_cpu_s = trio.current_time(), self._cpu_clock()
        try:
            report, html = await trio.to_thread.run_sync(self._read_and_render, abandon_on_cancel=True)
        except Exception as error:  # noqa: BLE001  # Viewers must learn of every failure, including a bug.
            self._record_failure(error)
            return pause_after(self._cpu_clock() - started_cpu_s)
        pause_s = pause_after(self._cpu_clock() - started_cpu_s)
        overdue_s = 2 * (trio.current_time() - started_at) + pause_s + _OVERDUE_MARGIN_S
        newest_ms = report.observer.newest_ms
        newest_age_s = None if newest_ms is None else max(0, report.unix_ms - newest_ms) / 1000
        self.latest = RenderedReport(repr(started_at), headline(report), html, started_at, overdue_s, newest_age_s)
        self.error = None
        return pause_s

    def _read_and_render(self) -> tuple[NightReport, str]:
        report = self._read()
        gc.collect()  # The views contain cycles, and would otherwise stay in memory until the next read.
        return report, render_page(report)

    def _record_failure(self, error: Exception) -> None:
        is_expected = isinstance(error, TapmeshError | OSError)
        text = str(error) if is_expected else f"internal error ({type(error).__name__}); see the dashboard's output"
        if text != self.error:
            log_to_stderr(f"dashboard: {text}" if is_expected else "".join(traceback.format_exception(error)))
        self.error = text
