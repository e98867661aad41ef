"""Measure tap latency while the reader syncs the whole venue, and print JSON. See README.md.

    run.py [TAPS]      default 20,000; half an hour on a quiet machine
    run.py --chips     a shorter run with each chip; `--chip-table FILE` prints its table

`--table FILE SCREEN` formats a result of this experiment and one of experiment 015 for docs/PERFORMANCE.md.
"""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from typing import Any, Final

TAPMESH: Final = str(Path(sys.executable).with_name("tapmesh"))
RUNS: Final = {
    "this_disk": ("--disk", "here"),
    "flash": ("--disk", "flash"),
    "no_disk": ("--disk", "memory"),
    "no_disk_and_replication_does_not_give_way": ("--disk", "memory", "--no-give-way"),
}
SHORT_TAPS_MAX: Final = 1_000
SHORT: Final = ("--held", "5000", "--arriving", "60000")
"""A smaller workload for short runs, in which signing the incoming entries would dominate."""
CHIPS: Final = {"ntag213": "NTAG213", "ntag424": "NTAG 424 DNA"}
CHIP_TAPS: Final = 5_000
CHIP_SCALE: Final = ("--held", "20000", "--arriving", "100000")
BOUNDS: Final = (
    # Run, figure, quantile, milliseconds.
    ("this_disk", "own_ms", "p50", 2),
    ("this_disk", "own_ms", "p99", 8),
    ("this_disk", "own_ms", "p99_9", 20),
    ("this_disk", "total_ms", "p50", 90),
    ("this_disk", "total_ms", "p99_9", 200),
    ("flash", "total_ms", "p99_9", 200),
)
BUDGET: Final = (
    # Stage label, budget in milliseconds, result key.
    ("wristband: on air and programming", "50 to 80", "nfc"),
    ("signatures: verify the old record, sign the new one", "10", "signature"),
    ("ledger: wristband state, limits, own log", "10", "ledger"),
    ("disk: two syncs", "contingency", "fsync"),
)
SCREEN: Final = (
    # The same columns for experiment 015, which measures display latency.
    ("screen and tone: until a decision is painted", "20", "all"),
    ("the same, without CPU stalls", "20", "while_no_core_was_away"),
)


def bench(taps: int, *options: str) -> dict[str, Any]:
    command = [TAPMESH, "bench", "tap", "--taps", str(taps), *options, "--json"]
    done = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True)
    result: dict[str, Any] = json.loads(done.stdout)
    return result


def table(result: dict[str, Any], screen: dict[str, Any]) -> str:
    """Format the latency budget and measurements as Markdown."""
    disk, flash = result["runs"]["this_disk"], result["runs"]["flash"]
    lines = ["| ms | budget | p50 | p99 | p99.9 | on flash, p99.9 |", "|---|---|---|---|---|---|"]

    def line(name: str, budget: str, on_disk: dict[str, float], on_flash: dict[str, float]) -> None:
        lines.append(
            f"| {name} | {budget} | {on_disk['p50']} | {on_disk['p99']} | {on_disk['p99_9']} | {on_flash['p99_9']} |"
        )

    for name, budget, key in BUDGET:
        line(name, budget, disk["stages"][key], flash["stages"][key])
    line("**whole tap**, screen not included", "200", disk["total_ms"], flash["total_ms"])
    line("our share: without wristband and disk", "2, 8, 20", disk["own_ms"], flash["own_ms"])
    for name, budget, key in SCREEN:
        painted = screen[key]["painted_ms"]
        lines.append(f"| {name} | {budget} | {painted['p50']} | {painted['p99']} | {painted['p99_9']} | |")
    machine = disk["machine"]
    lines.append("")
    lines.append(
        f"{disk['taps']:,} taps, {disk['overlap_share']:.1%} of them during incoming replication; {machine['cpu']}, "
        f"{machine['cores']} cores, load {machine['load_average']:.1f}."
    )
    everything, undisturbed = screen["all"], screen["while_no_core_was_away"]
    lines.append(
        f"{everything['decisions']} decisions in headless Chromium, {everything['within_20_ms']:.1%} of them painted "
        f"within 20 ms; of the {undisturbed['decisions']} without CPU stalls, {undisturbed['within_20_ms']:.1%}."
    )
    return "\n".join(lines)


def chip_table(runs: dict[str, Any]) -> str:
    """Format the result of `--chips` as Markdown."""
    lines = ["| ms | air time, modelled | whole tap, p50 | p99 | p99.9 | our share, p50 | p99.9 |", "|---" * 7 + "|"]
    for chip, name in CHIPS.items():
        total, own, air = runs[chip]["total_ms"], runs[chip]["own_ms"], runs[chip]["stages"]["air"]
        figures = (air["p50"], total["p50"], total["p99"], total["p99_9"], own["p50"], own["p99_9"])
        lines.append(f"| {name} | " + " | ".join(f"{figure:.1f}" for figure in figures) + " |")
    taps, machine = runs["ntag213"]["taps"], runs["ntag213"]["machine"]
    return "\n".join([*lines, "", f"{taps:,} taps per chip; {machine['cpu']}, {machine['cores']} cores."])


def main(arguments: list[str]) -> None:
    if arguments == ["--chips"]:
        print(json.dumps({chip: bench(CHIP_TAPS, "--chip", chip, *CHIP_SCALE) for chip in CHIPS}, indent=1))
        return
    if arguments[:1] == ["--chip-table"]:
        print(chip_table(json.loads(Path(arguments[1]).read_text(encoding="utf-8"))))
        return
    if arguments[:1] == ["--table"]:
        result, screen = (json.loads(Path(name).read_text(encoding="utf-8")) for name in arguments[1:])
        print(table(result, screen))
        return
    taps = int(arguments[0]) if arguments else 20_000
    runs, scale = {}, SHORT if taps <= SHORT_TAPS_MAX else ()
    for name, options in RUNS.items():
        # The diagnostic runs without a disk need only a tenth of the taps.
        runs[name] = bench(taps if name in {"this_disk", "flash"} else taps // 10, *options, *scale)
        print(f"{name}: whole tap {runs[name]['total_ms']}, ours {runs[name]['own_ms']}", file=sys.stderr, flush=True)
    bounds = [
        {"run": run, "figure": figure, "quantile": quantile, "bound_ms": bound, "ms": runs[run][figure][quantile]}
        for run, figure, quantile, bound in BOUNDS
    ]
    within_bounds = all(row["ms"] <= row["bound_ms"] for row in bounds)
    print(json.dumps({"all_bounds_kept": within_bounds, "bounds": bounds, "runs": runs}, indent=1))


if __name__ == "__main__":
    main(sys.argv[1:])
