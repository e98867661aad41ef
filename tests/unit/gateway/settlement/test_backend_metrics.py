"""How often the ledger starts a process for the metrics of backends."""

from types import SimpleNamespace

import pytest
import trio
from trio.testing import MockClock

from gateway.settlement.api import backend_metrics

ROW = b'[["shop.example", "", "unknown", 1]]'


@pytest.mark.parametrize(
    ("output", "takes_s", "runs", "errors"), [(b"[]", 0, 4, 0), (ROW, 0, 60, 0), (ROW, 9999, 6, 5)]
)
def test_reads_are_rare_without_a_backend_and_time_out(monkeypatch, tmp_path, output, takes_s, runs, errors):
    started = []
    reported = []

    async def run_module(module, directory):
        started.append(module)
        await trio.sleep(takes_s)
        return output

    async def run_for_an_hour():
        monitor = SimpleNamespace(is_enabled=True, add_collector=lambda name, collect: None)
        with trio.move_on_after(3601):
            await backend_metrics.BackendMetrics(monitor).keep_fresh(tmp_path, reported.append)

    monkeypatch.setattr(backend_metrics, "run_module", run_module)
    trio.run(run_for_an_hour, clock=MockClock(autojump_threshold=0))
    assert (len(started), len(reported)) == (runs, errors)
