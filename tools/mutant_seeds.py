"""Run seeds of a simulator until one fails, and save the verdict. tools/simulated_mutants.py runs this in a copy.

Usage: python -m tools.mutant_seeds SIMULATOR SEED...
"""

import sys
from collections.abc import Callable, Sequence
from copy import replace

from mesh.testing.command.packaged import find_scenario
from mesh.testing.run import play
from mesh.testing.scenario import Fault
from tests.simulators.people.money import search as people
from tests.simulators.people.nights import search as nights
from tests.simulators.shell.run import run_shell
from tools.mutant_verdict import Verdict, judge, leaves

INJECTIONS = 2
"""How often an added fault is injected."""


def select_simulator(description: str) -> Callable[[int], Sequence[object]]:
    """Return a function from a seed to its violations, for the text of a `Simulator:` header."""
    name, *extras = description.split(", ")
    searches = {"people": people, "nights": nights}
    if (search := searches.get(name)) is not None:
        return lambda seed: search.run_history(search.draw_history(seed)).violations
    if name == "shell":

        def run(seed: int) -> Sequence[object]:
            run_shell(seed, **dict.fromkeys(extras, True))  # Raises its violations.
            return ()

        return run
    scenario = find_scenario(name)
    faults = {key: INJECTIONS for key in extras if key in {fault.value for fault in Fault}}
    adversaries = {key: 1 for key in extras if key not in faults}
    scenario = replace(
        scenario, faults={**scenario.faults, **faults}, adversaries={**scenario.adversaries, **adversaries}
    )
    return lambda seed: play(scenario, seed).violations


def run_seed(simulate: Callable[[int], Sequence[object]], seed: int) -> Verdict | None:
    try:
        violations = simulate(seed)
    except (Exception, BaseExceptionGroup) as error:  # noqa: BLE001 (a crash is a result)
        broken = [leaf for leaf in leaves(error) if hasattr(leaf, "rule")]
        return Verdict(True, str(broken[0]), seed) if broken else replace(judge(error), seed=seed)
    return Verdict(True, str(violations[0]), seed) if violations else None


def main(description: str, *seeds: str) -> None:
    simulate = select_simulator(description)
    for seed in map(int, seeds):
        if (verdict := run_seed(simulate, seed)) is not None:
            verdict.save()
            return


if __name__ == "__main__":
    main(*sys.argv[1:])
