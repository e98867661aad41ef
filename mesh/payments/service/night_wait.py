"""Wait for a night to become complete, without computing its report again while nothing has changed.

Completeness depends on the stored entries, and on which devices are active or unknown. The clock affects only the
latter, so the time of the next such change is known in advance.
"""

import time
from bisect import bisect_left
from pathlib import Path
from typing import Final

from mesh.payments.service.night import open_holdings, read_night
from mesh.payments.service.settings import is_set_metered
from mesh.payments.service.status_client import live_status
from mesh.payments.views.night.presence import presence_section
from mesh.payments.views.night.report import NightReport
from mesh.payments.views.night.scope import NightChoice
from mesh.shell.storage.checkpoint_file import CHECKPOINT_FILE
from mesh.shell.storage.damage import DAMAGE_CODE
from mesh.shell.system.wal import written_state

POLL_S: Final = 1.0
REPORT_AGE_S_MAX: Final = 30
"""Some changes leave no trace here, such as those of a PostgreSQL ledger whose service runs elsewhere."""


def wait_for_night(directory: Path, night: NightChoice | None, wait_s: float, *, closing: bool) -> NightReport:
    """Return the first report that is complete or finds damage, or else one from the end of the wait."""
    deadline = time.monotonic() + wait_s
    while (started := time.monotonic()) < deadline:
        version = _version(directory)
        report = read_night(directory, night, closing=closing)
        now = time.monotonic()
        if report.is_complete or any(problem.code == DAMAGE_CODE for problem in report.problems) or now >= deadline:
            return report
        # While sales arrive, something has always changed. Leave at least half of the time to the device.
        time.sleep(min(max(POLL_S, now - started), deadline - now))
        if _version(directory) == version:
            due = min(deadline, started + _seconds_to_expiry(directory, report.unix_ms))
            while time.monotonic() < due and _version(directory) == version:
                time.sleep(POLL_S)
    return read_night(directory, night, closing=closing)


def _version(directory: Path) -> object:
    """Return a value that changes with the entries and the links. A program's counts cover what files do not show."""
    files = [written_state(path) for path in sorted(directory.glob("*.db")) if path.name != CHECKPOINT_FILE]
    if (live := live_status(directory)) is None:
        return files
    peers = {peer["serial"] for peer in live["peers"]}
    return files, peers, live["held"]["entries"], live.get("settlement", {}).get("ledger")


def _seconds_to_expiry(directory: Path, reported_ms: int) -> int:
    """Return how long after a report the first promise expires, or at most `REPORT_AGE_S_MAX`."""
    live = live_status(directory)
    is_metered = live is None and is_set_metered(directory)
    with open_holdings(directory) as holdings:  # Only briefly: an open ledger keeps its service from starting.

        def presence(after_s: int) -> object:
            section = presence_section(holdings, reported_ms + 1000 * after_s, live, is_metered=is_metered)
            return {serial for serial, device in section.devices.items() if device.is_active}, section.unknown

        reported = presence(0)
        return bisect_left(range(REPORT_AGE_S_MAX), True, key=lambda after_s: presence(after_s) != reported)
