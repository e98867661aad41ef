"""Measure tap latency while the reader catches up with a peer, and write result.json. See README.md."""

import argparse
import json
import sys
from pathlib import Path
from typing import Any, Final

HERE: Final = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parents[1]))

from mesh.bench.disk import BenchDisk  # noqa: E402 - needs the path set above
from mesh.bench.tap import measure_tap  # noqa: E402
from mesh.bench.tap_process import TapWorkload  # noqa: E402
from reader.chips.timing import Chip  # noqa: E402
from tools.results import write_result  # noqa: E402

RUNS: Final = {
    # Result key: column heading, chip, disk.
    "ntag213": ("NTAG213", Chip("ntag213"), BenchDisk.HERE),
    "ntag424": ("NTAG 424 DNA", Chip("ntag424"), BenchDisk.HERE),
    "flash": ("the same on simulated flash", Chip("ntag424"), BenchDisk.FLASH),
}
ROWS: Final = {
    # Result key: label, target in milliseconds.
    "nfc": ("wristband: air time and programming, modelled", "50 to 80"),
    "signature": ("signatures or MACs", "10"),
    "ledger": ("wristband state, limits and own log", "10"),
    "fsync": ("disk: two syncs", "the remainder"),
    "total": ("**poll to approval**", "90 / 200"),
    "own": ("software overhead: without wristband and disk", "none"),
}


def format_table(runs: dict[str, Any], screen: dict[str, Any]) -> str:
    """Format the latency budget and its measurements as Markdown."""
    rows = [["ms, p50 / p99.9", *(heading for heading, _, _ in RUNS.values()), "target"]]
    for key, (label, target) in ROWS.items():
        figures = (runs[name].get(f"{key}_ms") or runs[name]["stages"][key] for name in RUNS)
        rows.append([label, *(f"{ms['p50']:.1f} / {ms['p99_9']:.1f}" for ms in figures), target])
    heading, *lines = (f"| {' | '.join(row)} |" for row in rows)
    painted = screen["painted_ms"]
    footer = (
        f"Each column has {runs['ntag213']['taps']:,} taps. Chromium then paints the result in {painted['p50']:.1f} ms "
        f"at p50 and {painted['p99']:.1f} ms at p99 of {screen['decisions']} taps; the target is 20 ms."
    )
    return "\n".join([heading, "|---" * len(rows[0]) + "|", *lines, "", footer])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--taps", type=int, default=3000, help="for each run")
    parser.add_argument("--result", type=Path, default=HERE / "result.json")
    parser.add_argument("--table", action="store_true", help="format the saved results for docs/design/performance.md")
    arguments = parser.parse_args()
    if arguments.table:
        files = arguments.result, HERE.with_name("015_screen") / "result.json"
        taps, screen = (json.loads(file.read_bytes()) for file in files)
        print(format_table(taps["runs"], screen["all"]))
        return
    stored, arriving = max(1000, 5 * arguments.taps), max(5000, 30 * arguments.taps)
    runs = {
        name: measure_tap(TapWorkload(arguments.taps, stored, arriving, disk, chip=chip), report_progress)
        for name, (_, chip, disk) in RUNS.items()
    }
    write_result(arguments.result, {"runs": runs})


def report_progress(text: str) -> None:
    print(text, file=sys.stderr)


if __name__ == "__main__":
    main()
