"""Measure a new node's initial sync of 400,000 entries in 3,000 logs, and print JSON. See README.md."""

from __future__ import annotations

import json
import statistics
import sys
import tempfile
from pathlib import Path
from typing import Final

from mesh.bench.sync import SyncBenchmark, SyncRound
from mesh.bench.workload import WorkloadSize

ROUNDS: Final = 7
BASELINE: Final = WorkloadSize(200_000, logs=50, cards=80_000, clones=100)
"""The workload of `make bench`."""
FESTIVAL: Final = WorkloadSize(400_000, logs=3_000, cards=80_000, clones=100, readers=300)
"""Three days of a festival: 80,000 wristbands, and ten logs of each of 300 readers."""


def main() -> None:
    with tempfile.TemporaryDirectory(prefix="tapmesh-bench-") as scratch:
        benchmarks = []
        for number, scale in enumerate((BASELINE, FESTIVAL)):
            directory = Path(scratch, str(number))
            directory.mkdir()
            benchmarks.append(SyncBenchmark(directory, scale, seed=1))
        pairs: list[tuple[SyncRound, SyncRound]] = []
        for _ in range(ROUNDS):
            # Alternate the workloads so that both see the same machine load.
            baseline, cold = (benchmark.run_round() for benchmark in benchmarks)
            pairs.append((baseline, cold))
            print(f"{baseline.entries_per_s:,.0f} and {cold.entries_per_s:,.0f} entries/s", file=sys.stderr, flush=True)
        summary = benchmarks[1].summary([cold for _, cold in pairs])
    rates = [(round(baseline.entries_per_s), round(cold.entries_per_s)) for baseline, cold in pairs]
    result = {
        "entries": summary["entries"],
        "logs": summary["logs"],
        "readers": FESTIVAL.readers,
        "cards": summary["cards"],
        "entries_per_s": summary["entries_per_s"],
        "bench_sync_entries_per_s": statistics.median(baseline for baseline, _ in rates),
        "share_of_bench_sync": round(statistics.median(cold / baseline for baseline, cold in rates), 3),
        "peak_rss_mb": round(max(cold.receiver["peak_rss_mb"] for _, cold in pairs), 1),
        "disk_bytes_per_entry_byte": round(summary["disk_bytes_per_entry"] / summary["entry_bytes"], 3),
        "wire_bytes_per_entry_byte": round(summary["wire_bytes_per_entry"] / summary["entry_bytes"], 3),
        "rounds": [cold for _, cold in rates],
        "bench_sync_rounds": [baseline for baseline, _ in rates],
        "machine": summary["machine"],
    }
    print(json.dumps(result, indent=1))


if __name__ == "__main__":
    main()
