"""A thousand seeds of the full-chaos scenario; prints JSON. See README.md."""

from __future__ import annotations

import json
import platform
import statistics
import sys
import time
from collections import Counter
from pathlib import Path
from typing import Final

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from mesh.testing.command.packaged import find_scenario
from mesh.testing.sweep import available_cores, replay_command, sweep

SEEDS: Final = range(1_001, 2_001)
"""Disjoint from the seeds of `make test-full`."""


def main() -> None:
    at_once = int(sys.argv[1]) if len(sys.argv) > 1 else available_cores()
    scenario, started = find_scenario("full-chaos"), time.perf_counter()
    fired: Counter[str] = Counter()
    failed: list[dict[str, object]] = []
    completed = 0
    convergence_s: list[float] = []
    totals: Counter[str] = Counter()
    for run in sweep(scenario, SEEDS, at_once=at_once):
        completed += 1
        if not run.holds:
            failed.append({"seed": run.seed, "replay": replay_command("full-chaos", run.seed), "what": run.sentences()})
            print(run.seed, run.sentences(), file=sys.stderr, flush=True)
        if run.outcome is not None:
            fired.update(run.outcome.fired)
            totals.update(paid=run.outcome.paid, conflicts=run.outcome.conflicts, events=run.outcome.events)
            totals.update(simulated_s=round(run.outcome.simulated_s))
            convergence_s += [] if run.outcome.together_after_s is None else [run.outcome.together_after_s]
        if completed % 50 == 0:
            print(
                f"{completed} seeds, {time.perf_counter() - started:.0f} s, {len(failed)} failed",
                file=sys.stderr,
                flush=True,
            )
    result = {
        "seeds": f"{SEEDS.start} to {SEEDS.stop - 1}",
        "played": completed,
        "failed": failed,
        "fired": dict(sorted(fired.items())),
        **totals,
        "together_after_s": {"median": statistics.median(convergence_s), "most": max(convergence_s)},
        "wall_s": round(time.perf_counter() - started),
        "processes": at_once,
        "machine": f"{platform.processor() or platform.machine()}, Python {platform.python_version()}",
    }
    print(json.dumps(result, indent=1))


if __name__ == "__main__":
    main()
