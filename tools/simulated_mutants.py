"""Check that the simulator detects every protocol or payment mutant within fifty seeds.

::

    python -m tools.simulated_mutants                # all mutants in sequence, as in `make mutants`
    python -m tools.simulated_mutants fork revoked   # those whose name contains one of these words

A mutant's header (see tools/mutants.py) names the scenario that detects it, or explains why none can::

    Simulator: one-bar                     # a packaged scenario
    Simulator: two-zones, swindler         # plus an adversary, or a fault that is injected twice
    Simulator: shell                       # the production I/O layer (mesh.testing.shell.run)
    Simulator: shell, disk_fails           # plus a keyword option of `run_shell`
    Simulator: people                      # the check that follows people, whose seeds are short: up to 1,000
    Simulator: nights                      # the same, through several evenings
    Simulator: - TLS is not simulated      # out of scope

A mutant is detected if an invariant is violated or the simulation crashes. As a baseline, the first few seeds of each
scenario must pass without a mutant.
"""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Final

from tools.mutants import MUTANTS, BadMutant, Mutant, apply, copy_tree, read_mutant

SEEDS_MAX: Final = 50
PEOPLE_SEEDS_FACTOR: Final = 20
MUTANT_TIMEOUT_S: Final = 600
OUT_OF_SCOPE: Final = "- "

RUNNER: Final = """
import json, sys, traceback
from dataclasses import replace
from mesh.testing.command.packaged import find_scenario
from mesh.testing.people.nights import search as nights
from mesh.testing.people.search import draw_history, run_history
from mesh.testing.run import play
from mesh.testing.scenario import Fault
from mesh.testing.shell.run import run_shell

name, extra, first, last, every = sys.argv[1], sys.argv[2].split(), int(sys.argv[3]), int(sys.argv[4]), sys.argv[5]

def run_seed(seed):
    if name == "people":
        return [str(violation) for violation in run_history(draw_history(seed)).violations]
    if name == "nights":
        return [str(violation) for violation in nights.run_history(nights.draw_history(seed)).violations]
    if name == "shell":
        run_shell(seed, **{key: True for key in extra})
        return []
    scenario = find_scenario(name)
    faults = {key: 2 for key in extra if key in {fault.value for fault in Fault}}
    adversaries = {key: 1 for key in extra if key not in faults}
    scenario = replace(
        scenario, faults={**scenario.faults, **faults}, adversaries={**scenario.adversaries, **adversaries}
    )
    return [str(violation) for violation in play(scenario, seed).violations]

def innermost(error):
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return error

for seed in range(first, last + 1):
    try:
        found = run_seed(seed)
    except (Exception, BaseExceptionGroup) as group:
        error = innermost(group)
        rule = getattr(error, "rule", None)
        at = traceback.extract_tb(error.__traceback__)[-1]
        where = f"{type(error).__name__} in {at.name} ({at.filename.rpartition('/')[2]})"
        found = [str(error) if rule else f"the program ends: {where}: {error}"]
    print(json.dumps([seed, found]), flush=True)
    if found and not every:
        break
"""
"""Script that runs in the patched copy of the tree."""


@dataclass(frozen=True, slots=True)
class Detection:
    """The result of simulating a mutant. `seed` is None if it was not detected."""

    mutant: str
    where: str
    seed: int | None
    check: str
    sentence: str
    seconds: float


def select_in_scope(mutants: Sequence[Mutant]) -> list[Mutant]:
    return [mutant for mutant in mutants if not mutant.simulator.startswith(OUT_OF_SCOPE)]


def run_seeds(
    tree: Path, scenario: str, first: int, last: int, *, every: bool = False
) -> Iterator[tuple[int, list[str]]]:
    """Yield (seed, violations) from `tree`, stopping at the first failing seed unless `every` is set."""
    name, _, extra = scenario.partition(",")
    command = [sys.executable, "-c", RUNNER, name, extra.replace(",", " "), str(first), str(last), "every" * every]
    environment = {**os.environ, "PYTHONPATH": str(tree), "PYTHONDONTWRITEBYTECODE": "1"}
    with subprocess.Popen(
        command, cwd=tree, env=environment, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    ) as process:
        assert process.stdout is not None and process.stderr is not None
        try:
            for line in process.stdout:
                seed, violations = json.loads(line)
                yield seed, violations
            if process.wait():
                yield first, [f"the program ends: {process.stderr.read()[-300:]}"]
        finally:
            process.kill()


def detect(mutant: Mutant, seeds_max: int = SEEDS_MAX) -> Detection:
    """Apply a mutant to a copy of the tree and run seeds until one detects it."""
    started = time.monotonic()
    if mutant.simulator in {"people", "nights"}:
        seeds_max *= PEOPLE_SEEDS_FACTOR
    with tempfile.TemporaryDirectory() as directory:
        tree = Path(directory)
        copy_tree(tree)
        apply(mutant, tree)
        for seed, violations in run_seeds(tree, mutant.simulator, 1, seeds_max):
            if violations:
                check = violations[0].partition(":")[0]
                return Detection(mutant.name, mutant.simulator, seed, check, violations[0], _since(started))
            if time.monotonic() - started > MUTANT_TIMEOUT_S:
                break
    return Detection(mutant.name, mutant.simulator, None, "", "", _since(started))


def _since(started: float) -> float:
    return round(time.monotonic() - started, 1)


def check_baseline(scenarios: Sequence[str], last: int) -> list[str]:
    """Run the first seeds of each scenario without a mutant, and return their failures."""
    with tempfile.TemporaryDirectory() as directory:
        tree = Path(directory)
        copy_tree(tree)
        return [
            f"{scenario} seed {seed} without any mutant: {violations[0]}"
            for scenario in scenarios
            for seed, violations in run_seeds(tree, scenario, 1, last, every=True)
            if violations
        ]


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m tools.simulated_mutants", description=__doc__.partition("\n")[0])
    parser.add_argument("word", nargs="*", help="only mutants whose name contains one of these")
    parser.add_argument("--json", type=Path, help="write the results to this file")
    parser.add_argument("--seeds", type=int, default=SEEDS_MAX, metavar="N", help="give up after N seeds")
    parser.add_argument("--unharmed", type=int, default=2, metavar="N", help="first run N seeds without any mutant")
    args = parser.parse_args(arguments)
    try:
        mutants = [read_mutant(path) for path in sorted(MUTANTS.glob("*.patch"))]
    except BadMutant as error:
        print(error, file=sys.stderr)
        return 1
    mutants = [candidate for candidate in mutants if not args.word or any(word in candidate.name for word in args.word)]
    selected = select_in_scope(mutants)
    baseline_failures = (
        check_baseline(sorted({candidate.simulator for candidate in selected}), args.unharmed) if args.unharmed else []
    )
    for message in baseline_failures:
        print(message, flush=True)
    findings = []
    for mutant in selected:
        finding = detect(mutant, args.seeds)
        findings.append(finding)
        summary = "NOT FOUND" if finding.seed is None else f"seed {finding.seed}: {finding.sentence[:80]}"
        print(f"{finding.mutant:<48}{finding.where:<32}{finding.seconds:6.1f} s  {summary}", flush=True)
    found = sum(finding.seed is not None for finding in findings)
    print(f"{found} of {len(findings)} protocol and payment mutants were detected within {args.seeds} seeds")
    if args.json is not None:
        args.json.write_text(json.dumps([asdict(finding) for finding in findings], indent=1) + "\n", encoding="utf-8")
    return 1 if baseline_failures or found < len(findings) or not mutants else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
