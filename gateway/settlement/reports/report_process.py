"""The report of ``GET /v1/ledger``. It may read every sale, so a child process computes it from a snapshot."""

import json
import sys
from pathlib import Path

import trio

from gateway.settlement.checkpoint import open_ledger_holdings
from gateway.settlement.child_process import run_module
from gateway.settlement.reports.report import ledger_report_with_drawers
from mesh.errors import TapmeshError
from mesh.shell.identity.keys import read_device_certificates
from mesh.shell.system.garbage_collector import freeze_loaded_objects


class LedgerReporter:
    """Runs one child process at a time. All requests that arrive meanwhile share the next one's report."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._lock = trio.Lock()
        self._requested = self._covered = 0
        """The number of requests so far, and how many of them arrived before `_report` was begun."""
        self._report = b""

    async def report(self) -> bytes:
        """Return a JSON report that includes everything committed before the call, or raise `ChildFailed`."""
        self._requested += 1
        number = self._requested
        async with self._lock:
            if self._covered < number:
                requested = self._requested
                self._report = await run_module(__name__, self._directory)
                self._covered = requested
            return self._report


def _main(directory: Path) -> None:
    freeze_loaded_objects()
    try:
        root, certificate = read_device_certificates(directory)
        with open_ledger_holdings(directory, certificate, root) as holdings:
            sys.stdout.write(json.dumps(ledger_report_with_drawers(holdings, directory)) + "\n")
    except (TapmeshError, OSError) as error:
        sys.exit(str(error))


if __name__ == "__main__":
    _main(Path(sys.argv[1]))
