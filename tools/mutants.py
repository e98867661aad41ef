"""Mutation testing: apply each committed fault and check that one of its named tests fails.

::

    make mutants                       # all of them, two at a time
    make mutants ARGS='fork revoked'   # those whose name contains one of these words

Each file in `tests/mutants` has a rationale, the tests that must kill it, the scenario that detects it or the reason
why none can (tools/simulated_mutants.py), and a patch::

    Why: Two forks of equal height must show.
    Test: tests/unit/mesh/replication/test_node.py::test_fork_of_equal_height_shows_in_the_digest
    Simulator: couriers-only, equivocator

    --- a/mesh/replication/frontier.py
    +++ b/mesh/replication/frontier.py
    @@ ...

All named tests must first pass on an unpatched copy of the tree. Each mutant is then tested in its own copy. The run
fails if a mutant does not apply, survives, hangs or only breaks an import. Patches are applied without external tools:
line numbers are ignored, and each hunk must match exactly once.
"""

from __future__ import annotations

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Final

TREE: Final = Path(__file__).resolve().parent.parent
MUTANTS: Final = TREE / "tests" / "mutants"
JOBS: Final = 2
MUTANT_TIMEOUT_S: Final = 240
COPIED: Final = ("mesh", "reader", "gateway", "tests", "tools", "pyproject.toml")
_TESTS_FAILED: Final = 1
"""pytest's exit code for failed tests; others mean that nothing was tested."""


class BadMutant(Exception):
    """A mutant is malformed, or its patch does not apply."""


@dataclass(frozen=True, slots=True)
class Hunk:
    """A text replacement in one file."""

    path: str
    before: str
    after: str


@dataclass(frozen=True, slots=True)
class Mutant:
    """A deliberate fault and the tests that must detect it."""

    name: str
    why: str
    tests: tuple[str, ...]
    hunks: tuple[Hunk, ...]
    simulator: str
    """The scenario that detects the fault, or "- " and the reason why none can."""


def read_mutant(path: Path) -> Mutant:
    """Parse a mutant file, or raise :class:`BadMutant`."""
    head, _, patch = path.read_text(encoding="utf-8").partition("\n\n")
    headers = [line.partition(": ") for line in head.splitlines()]
    why = [text for key, _, text in headers if key == "Why"]
    tests = tuple(text for key, _, text in headers if key == "Test")
    simulator = [text for key, _, text in headers if key == "Simulator"]
    hunks = tuple(_hunks(patch))
    known = len(why) + len(tests) + len(simulator)
    if len(why) != 1 or len(simulator) != 1 or not tests or not hunks or known != len(headers):
        raise BadMutant(
            f"{path.name}: a mutant has one line `Why:`, lines `Test:`, one line `Simulator:`, an empty line, and a "
            "patch"
        )
    return Mutant(path.stem, why[0], tests, hunks, simulator[0])


def _hunks(patch: str) -> list[Hunk]:
    hunks: list[Hunk] = []
    path = ""
    for line in patch.splitlines(keepends=True):
        mark, text = line[:1], line[1:]
        if line.startswith("+++ b/"):
            path = line[6:].rstrip()
        elif mark == "@":
            hunks.append(Hunk(path, "", ""))
        elif not line.startswith("--- "):
            last = hunks.pop()
            hunks.append(Hunk(path, last.before + text * (mark != "+"), last.after + text * (mark != "-")))
    return hunks


def apply(mutant: Mutant, tree: Path) -> None:
    """Patch `tree` in place. Raise :class:`BadMutant` if the patch is stale."""
    for hunk in mutant.hunks:
        path = tree / hunk.path
        content = path.read_text(encoding="utf-8") if path.is_file() else ""
        matches = content.count(hunk.before)
        if matches != 1 or hunk.before == hunk.after:
            raise BadMutant(f"{mutant.name}: a hunk matches {matches} times in {hunk.path}; refresh the patch")
        path.write_text(content.replace(hunk.before, hunk.after), encoding="utf-8")


@dataclass(frozen=True, slots=True)
class MutantResult:
    """The result of testing a mutant. `problem` is None if it was killed."""

    name: str
    seconds: float
    problem: str | None


def copy_tree(destination: Path) -> None:
    """Copy the source and tests, without caches and fuzz corpora."""
    for name in COPIED:
        source = TREE / name
        if source.is_dir():
            shutil.copytree(source, destination / name, ignore=shutil.ignore_patterns("__pycache__", "corpus"))
        else:
            shutil.copy2(source, destination / name)


def run_tests(tree: Path, tests: Sequence[str], *options: str) -> subprocess.CompletedProcess[str]:
    """Run pytest in `tree`, which shadows the installed package, also in subprocesses."""
    command = [sys.executable, "-m", "pytest", "-q", "--tb=line", "-p", "no:cacheprovider", *options, *tests]
    environment = {**os.environ, "PYTHONPATH": str(tree), "PYTHONDONTWRITEBYTECODE": "1"}
    return subprocess.run(
        command, cwd=tree, env=environment, capture_output=True, text=True, timeout=MUTANT_TIMEOUT_S, check=False
    )


def run_mutant(mutant: Mutant) -> MutantResult:
    """Apply one mutant to a scratch copy and run its tests."""
    started = time.monotonic()
    with tempfile.TemporaryDirectory() as directory:
        tree = Path(directory)
        copy_tree(tree)
        try:
            apply(mutant, tree)
            process = run_tests(tree, mutant.tests, "-x")
        except BadMutant as error:
            return MutantResult(mutant.name, 0.0, str(error))
        except subprocess.TimeoutExpired:
            return MutantResult(mutant.name, time.monotonic() - started, "its tests timed out")
    problem = None
    if process.returncode == 0:
        problem = f"SURVIVED. {mutant.why}"
    elif process.returncode != _TESTS_FAILED or " failed" not in process.stdout:
        problem = f"its tests did not run:\n{process.stdout[-2000:]}{process.stderr[-1000:]}"
    return MutantResult(mutant.name, time.monotonic() - started, problem)


def check_baseline(mutants: Sequence[Mutant]) -> str | None:
    """Run all named tests on an unpatched copy. Return their output if they fail."""
    with tempfile.TemporaryDirectory() as directory:
        copy_tree(Path(directory))
        tests = list(dict.fromkeys(test for mutant in mutants for test in mutant.tests))
        process = run_tests(Path(directory), tests)
    return None if process.returncode == 0 else f"without any mutant:\n{process.stdout[-3000:]}{process.stderr[-1000:]}"


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="make mutants ARGS=...", description=__doc__.partition("\n")[0])
    parser.add_argument("word", nargs="*", help="only mutants whose name contains one of these")
    filters = parser.parse_args(arguments).word
    try:
        mutants = [read_mutant(path) for path in sorted(MUTANTS.glob("*.patch"))]
    except BadMutant as error:
        print(error, file=sys.stderr)
        return 1
    mutants = [mutant for mutant in mutants if not filters or any(word in mutant.name for word in filters)]
    problem = check_baseline(mutants)
    if problem is not None:
        print(problem, file=sys.stderr)
        return 1
    problems = []
    with ThreadPoolExecutor(JOBS) as pool:
        for result in pool.map(run_mutant, mutants):
            print(
                f"{result.name:<48}{'killed' if result.problem is None else 'FAILED':<9}{result.seconds:5.1f} s",
                flush=True,
            )
            if result.problem is not None:
                problems.append(f"{result.name}: {result.problem}")
    print(f"{len(mutants) - len(problems)} of {len(mutants)} mutants were killed by a named test")
    print("\n".join(problems), file=sys.stderr)
    return 1 if problems or not mutants else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
