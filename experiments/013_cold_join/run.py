"""A node that joins cold takes in 400,000 entries of 3,000 logs; prints JSON. See README.md."""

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
USUAL: Final = WorkloadSize(200_000, logs=50, cards=80_000, clones=100)
"""What `make bench` runs."""
FESTIVAL: Final = WorkloadSize(400_000, logs=3_000, cards=80_000, clones=100, readers=300)
"""Three days of a festival: 80,000 wristbands, and ten logs of each of 300 readers."""


def main() -> None:
    with tempfile.TemporaryDirectory(prefix="tapmesh-bench-") as scratch:
        tracks = []
        for number, scale in enumerate((USUAL, FESTIVAL)):
            directory = Path(scratch, str(number))
            directory.mkdir()
            tracks.append(SyncBenchmark(directory, scale, seed=1))
        pairs: list[tuple[SyncRound, SyncRound]] = []
        for _ in range(ROUNDS):
            # In turns: both see the same machine.
            usual, cold = (track.run_round() for track in tracks)
            pairs.append((usual, cold))
            print(f"{usual.entries_per_s:,.0f} and {cold.entries_per_s:,.0f} entries/s", file=sys.stderr, flush=True)
        summary = tracks[1].summary([cold for _, cold in pairs])
    rates = [(round(usual.entries_per_s), round(cold.entries_per_s)) for usual, cold in pairs]
    result = {
        "entries": summary["entries"],
        "logs": summary["logs"],
        "readers": FESTIVAL.readers,
        "cards": summary["cards"],
        "entries_per_s": summary["entries_per_s"],
        "bench_sync_entries_per_s": statistics.median(usual for usual, _ in rates),
        "share_of_bench_sync": round(statistics.median(cold / usual for usual, cold in rates), 3),
        "peak_rss_mb": round(max(cold.receiver["peak_rss_mb"] for _, cold in pairs), 1),
        "disk_bytes_per_entry_byte": round(summary["disk_bytes_per_entry"] / summary["entry_bytes"], 3),
        "wire_bytes_per_entry_byte": round(summary["wire_bytes_per_entry"] / summary["entry_bytes"], 3),
        "rounds": [cold for _, cold in rates],
        "bench_sync_rounds": [usual for usual, _ in rates],
        "machine": summary["machine"],
    }
    print(json.dumps(result, indent=1))


if __name__ == "__main__":
    main()
