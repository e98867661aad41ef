"""Check that the simulator detects every protocol or payment mutant within fifty seeds.

::

    python -m tools.simulated_mutants                # all mutants, as in `make mutants`
    python -m tools.simulated_mutants fork revoked   # those whose name contains one of these words
    python -m tools.simulated_mutants --record       # also store each detecting seed in its mutant's header

A mutant's header (see tools/mutants.py) names the scenario that detects it, or explains why none can::

    Simulator: one-bar                     # a packaged scenario
    Simulator: two-zones, swindler         # plus an adversary, or a fault that is injected twice
    Simulator: shell                       # the production I/O layer (tests.simulators.shell.run)
    Simulator: shell, disk_fails           # plus a keyword option of `run_shell`
    Simulator: people                      # the check that follows people, whose seeds are short: up to 1,000
    Simulator: nights                      # the same, for the completeness of nights
    Simulator: - TLS is not simulated      # out of scope

A mutant is detected if a seed violates an invariant or crashes conclusively (tools/mutant_verdict.py), and the same
seed passes without the mutant. The seed in the header `Seed:` is tried first, which only saves time.
"""

import re
import sys
from collections.abc import Sequence
from functools import cache, partial
from pathlib import Path
from typing import Final

from tools.mutant_verdict import Verdict
from tools.mutants import (
    MUTANTS,
    BadMutant,
    Mutant,
    MutantResult,
    make_parser,
    read_mutants,
    run_all,
    run_in_copy,
    snapshot_tree,
)

SEEDS_MAX: Final = 50
PEOPLE_SEEDS_FACTOR: Final = 20
OUT_OF_SCOPE: Final = "- "


def recorded_seeds(simulator: str) -> list[int]:
    """Return the recorded seeds of the mutants that name this simulator."""
    return sorted({mutant.seed for mutant in read_mutants() if mutant.simulator == simulator})


def _run_seeds(snapshot: Path, mutant: Mutant | None, simulator: str, seeds: Sequence[int]) -> Verdict | None:
    return run_in_copy(snapshot, mutant, ["-m", "tools.mutant_seeds", simulator, *map(str, seeds)])


@cache
def _run_unpatched(snapshot: Path, simulator: str, seed: int) -> Verdict | None:
    return _run_seeds(snapshot, None, simulator, [seed])


def detect(snapshot: Path, mutant: Mutant, seeds_max: int = SEEDS_MAX) -> MutantResult:
    """Run the recorded seed and then seeds from 1, until one fails with the mutant."""
    if mutant.simulator in {"people", "nights"}:
        seeds_max *= PEOPLE_SEEDS_FACTOR
    seeds = list(dict.fromkeys([mutant.seed, *range(1, seeds_max + 1)]))
    verdict = _run_seeds(snapshot, mutant, mutant.simulator, seeds)
    if verdict is None:
        return MutantResult(mutant, False, f"not found in {seeds_max} seeds of {mutant.simulator}. {mutant.why}")
    if not verdict.is_conclusive or verdict.seed is None:
        return MutantResult(mutant, False, f"inconclusive: {verdict.message}", verdict.seed)
    if (baseline := _run_unpatched(snapshot, mutant.simulator, verdict.seed)) is not None:
        return MutantResult(mutant, False, f"also fails without the mutant: {baseline.message}", verdict.seed)
    return MutantResult(mutant, True, verdict.message, verdict.seed)


def record_seed(path: Path, seed: int) -> None:
    """Set the `Seed:` header of a mutant file. Seed 1 is the default and needs none."""
    head, _, patch = path.read_text(encoding="utf-8").partition("\n\n")
    head = re.sub(r"\nSeed: .*", "", head) + (f"\nSeed: {seed}" if seed != 1 else "")
    path.write_text(f"{head}\n\n{patch}", encoding="utf-8")


def main(arguments: Sequence[str]) -> int:
    parser = make_parser(__doc__)
    parser.add_argument("--seeds", type=int, default=SEEDS_MAX, metavar="N", help="give up after N seeds")
    parser.add_argument("--record", action="store_true", help="store each detecting seed in its mutant's header")
    args = parser.parse_args(arguments)
    try:
        mutants = read_mutants(args.word)
    except BadMutant as error:
        print(error, file=sys.stderr)
        return 1
    in_scope = [mutant for mutant in mutants if not mutant.simulator.startswith(OUT_OF_SCOPE)]
    with snapshot_tree() as snapshot:
        results = run_all(partial(detect, snapshot, seeds_max=args.seeds), in_scope, args.jobs)
    found = {result.mutant.name: result.seed for result in results if result.is_detected}
    if args.record:
        for name, seed in found.items():
            record_seed(MUTANTS / f"{name}.patch", seed)
    print(f"{len(found)} of {len(in_scope)} protocol and payment mutants were detected by a simulator")
    return 0 if mutants and len(found) == len(in_scope) else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
