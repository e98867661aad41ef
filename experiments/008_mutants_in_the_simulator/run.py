"""Simulate each protocol or payment mutant for up to fifty seeds, and print the results as JSON."""

from __future__ import annotations

import json
import sys
from dataclasses import asdict
from pathlib import Path
from typing import Final

TREE: Final = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(TREE))

from tools.mutants import MUTANTS, read_mutant  # noqa: E402 - the tree has to be on the path first
from tools.simulated_mutants import OUT_OF_SCOPE, SEEDS_MAX, check_baseline, detect, select_in_scope  # noqa: E402

BASELINE_SEEDS: Final = 3
"""Seeds per scenario that are first run without a mutant."""


def main() -> None:
    mutants = [read_mutant(path) for path in sorted(MUTANTS.glob("*.patch"))]
    selected = select_in_scope(mutants)
    baseline_failures = check_baseline(sorted({mutant.simulator for mutant in selected}), BASELINE_SEEDS)
    findings = []
    for mutant in selected:
        findings.append(asdict(detect(mutant)))
        print(f"{mutant.name}: {findings[-1]['seed']} {findings[-1]['sentence']}", file=sys.stderr, flush=True)
    excluded = {
        mutant.name: mutant.simulator.removeprefix(OUT_OF_SCOPE) for mutant in mutants if mutant not in selected
    }
    result = {
        "seeds_max": SEEDS_MAX,
        "mutants": len(mutants),
        "of_protocol_or_money": len(selected),
        "found": sum(finding["seed"] is not None for finding in findings),
        "found_by_the_first_seed": sum(finding["seed"] == 1 for finding in findings),
        "speaks_without_a_mutant": baseline_failures,
        "findings": findings,
        "not_concerned": excluded,
    }
    print(json.dumps(result, indent=1))


if __name__ == "__main__":
    main()
