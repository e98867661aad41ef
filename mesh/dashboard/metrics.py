"""The readiness and metrics of a dashboard."""

from typing import Final

import trio

from mesh.dashboard.feed import ReportFeed
from mesh.shell.monitoring.monitor import Monitor
from mesh.shell.monitoring.samples import Metric, Sample

REPORT_AGE: Final = Metric(
    "tapmesh_dashboard_report_age_seconds", "Age of the latest report. Reports are read only while somebody watches."
)


def monitor_feed(monitor: Monitor, feed: ReportFeed) -> None:
    """Report the dashboard as not ready while its reads fail. Only then does a check cause a read, as a retry."""

    def obstacle() -> str | None:
        if feed.error is not None:
            feed.request()  # A load balancer sends no viewers now, and so nothing else would clear the error.
        return feed.error

    async def collect() -> list[Sample]:
        return [] if feed.latest is None else [REPORT_AGE.sample(trio.current_time() - feed.latest.read_at)]

    monitor.add_check(obstacle)
    monitor.add_collector("dashboard", collect)
