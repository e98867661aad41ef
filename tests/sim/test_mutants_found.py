"""Every mutant names the scenario that detects it, and a few quickly detected ones are run here.

`make mutants` runs all of them.
"""

from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pytest

from mesh.testing.command.packaged import list_packaged
from mesh.testing.scenario import Adversary, Fault
from tests.simulators.shell.run import run_shell
from tools.mutants import MUTANTS, read_mutant, snapshot_tree
from tools.simulated_mutants import OUT_OF_SCOPE, detect

PATHS: Final = sorted(MUTANTS.glob("*.patch"))
NAMES: Final = {fault.value for fault in Fault} | {adversary.value for adversary in Adversary}
SHELL: Final = {"disk_fails"}
FOUND_SOON: Final = {
    "022-role_unchecked": "counted-rightly",
    "030-seal_unchecked": "rules-enforced",
    "034-intents_forgotten_at_restart": "approved taps match the logs",
    "036-commit_without_fsync": "durable before visible",
}
"""The invariant that detects each mutant."""
SLOW_SEARCHES: Final = {"022-role_unchecked"}
SEEDS_MAX: Final = 3


@pytest.mark.parametrize("path", PATHS, ids=lambda path: path.stem)
def test_mutant_names_an_existing_scenario_or_explains_why_not(path: Path) -> None:
    where = read_mutant(path).simulator
    if where.startswith(OUT_OF_SCOPE):
        assert len(where.removeprefix(OUT_OF_SCOPE).split()) > 4
        return
    scenario, *besides = where.split(", ")
    assert scenario in {"shell", "people", "nights", "payouts", "books", "tickets", *list_packaged()}
    assert set(besides) <= (SHELL if scenario == "shell" else NAMES)


@pytest.fixture(scope="module")
def snapshot() -> Iterator[Path]:
    with snapshot_tree() as tree:
        yield tree


@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=[pytest.mark.soak] if name in SLOW_SEARCHES else []) for name in FOUND_SOON]
)
@pytest.mark.full
def test_mutant_is_found_by_one_of_the_first_seeds_and_by_its_check(snapshot: Path, name: str) -> None:
    result = detect(snapshot, read_mutant(MUTANTS / f"{name}.patch"), SEEDS_MAX)
    assert result.is_detected, result.message
    assert result.message.startswith(f"{FOUND_SOON[name]}:")


@pytest.mark.parametrize("seed", [1, 2])
@pytest.mark.full
def test_shell_seed_with_a_disk_that_fails_breaks_no_rule(seed: int) -> None:
    assert run_shell(seed, disk_fails=True).trace_hash == run_shell(seed, disk_fails=True).trace_hash
