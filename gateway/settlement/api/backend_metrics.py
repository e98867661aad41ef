"""The ledger's metrics of the event's backends, whoever delivers to them, from the figures of `tapmesh night`."""

import json
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Final

import trio

from gateway.settlement.child_process import ChildFailed, run_module
from mesh.payments.views.night.backend_status import BackendState
from mesh.shell.monitoring.monitor import Monitor
from mesh.shell.monitoring.samples import Metric, Sample
from mesh.shell.system.process import lower_priority

_LABELS: Final = ("backend", "id")
BEHIND: Final = Metric("tapmesh_backend_behind", "Whether the backend is behind, failing or in doubt.", _LABELS)
DELIVERERS: Final = Metric("tapmesh_backend_deliverers", "Running devices that deliver to the backend.", _LABELS)
REFRESH_S: Final = 60.0
IDLE_REFRESH_S: Final = 15 * 60.0
"""The interval while the event has no backend."""
TIMEOUT_S: Final = 10 * 60.0
_LOWEST_PRIORITY: Final = 19
_ALARMING: Final = frozenset({BackendState.BEHIND, BackendState.FAILING, BackendState.UNKNOWN})


class BackendMetrics:
    """The samples are read in the background, because that takes longer than a scrape may."""

    def __init__(self, monitor: Monitor) -> None:
        self._monitor = monitor
        self._samples: list[Sample] = []
        monitor.add_collector("backends", self.collect)

    async def collect(self) -> list[Sample]:
        return self._samples

    async def keep_fresh(self, directory: Path, report: Callable[[str], None]) -> None:
        """Refresh the samples until cancelled, if metrics are served. `report` receives the reason for a failure."""
        try:
            while self._monitor.is_enabled:
                await trio.sleep(REFRESH_S)
                try:
                    self._samples = await read_samples(directory)
                except ChildFailed as error:
                    self._samples = []
                    report(f"the metrics of backends could not be read ({error}). No sale is affected")
                else:
                    if not self._samples:
                        await trio.sleep(IDLE_REFRESH_S - REFRESH_S)
        finally:
            self._samples = []


async def read_samples(directory: Path) -> list[Sample]:
    try:
        with trio.fail_after(TIMEOUT_S):
            output = await run_module(__name__, directory)
    except trio.TooSlowError as error:
        raise ChildFailed("timed out") from error
    samples = []
    for name, backend_id, state, deliverers in json.loads(output):
        samples.append(BEHIND.sample(state in _ALARMING, name, backend_id))
        samples.append(DELIVERERS.sample(deliverers, name, backend_id))
    return samples


def _main(directory: Path) -> None:
    from mesh.payments.service.night import read_backends  # noqa: PLC0415  (only the child needs it)

    lower_priority(_LOWEST_PRIORITY)
    json.dump([(row.name, row.id, row.state, len(row.delivered_by)) for row in read_backends(directory)], sys.stdout)


if __name__ == "__main__":
    _main(Path(sys.argv[1]))
