"""The warnings that the organiser has acknowledged. Only the overview uses them; reports and archives list all."""

import hashlib
import threading
from contextlib import suppress
from pathlib import Path
from typing import Final

from mesh.payments.views.night.presence_problems import STALE_CODES
from mesh.payments.views.night.report import NightReport, Problem, Severity
from mesh.shell.identity.authority import MANAGER_DIRECTORY
from mesh.shell.system.files import replace_advisory_file, replace_file

ACKNOWLEDGED_FILE: Final = "acknowledged-warnings.txt"


def warning_keys(report: NightReport) -> dict[Problem, str]:
    """Return a key for each problem that can be acknowledged. A new occurrence has another key."""
    return {
        one: hashlib.sha256(ascii(facts).encode()).hexdigest()
        for one in report.problems
        if one.severity is Severity.WARNING and one.code not in STALE_CODES
        for facts in [(report.night, str(one.code), one.subject, one.amount_minor, one.occurrence, one.serial)]
    }


class AcknowledgedWarnings:
    """A file with one key per line. If it is lost, the warnings are shown again."""

    def __init__(self, venue: Path) -> None:
        self._path, self._lock = venue / MANAGER_DIRECTORY / ACKNOWLEDGED_FILE, threading.Lock()
        self.keys = frozenset[str]()
        with suppress(OSError, ValueError):
            self.keys = frozenset(self._path.read_text("ascii").split())

    def record(self, key: str, *, is_acknowledged: bool) -> None:
        with self._lock:
            keys = self.keys | {key} if is_acknowledged else self.keys - {key}
            replace_file(self._path, "\n".join(keys).encode())
            self.keys = keys

    def forget_cleared(self, report: NightReport) -> None:
        """Forget the warnings that a current report no longer has, so that they are shown if they return."""
        with self._lock:
            if not report.observer.is_stale and (cleared := self.keys.difference(warning_keys(report).values())):
                self.keys -= cleared
                replace_advisory_file(self._path, "\n".join(self.keys).encode())
