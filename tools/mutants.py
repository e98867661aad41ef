"""Mutation testing: apply each committed fault and check that one of its named tests fails.

::

    make mutants                       # all of them, two at a time
    make mutants ARGS='fork revoked'   # those whose name contains one of these words
    make mutants ARGS='--jobs 1'

Each file in `tests/mutants` has a rationale, the tests that must kill it, the scenario that detects it or the reason
why none can, the seed to try first (tools/simulated_mutants.py), and a patch::

    Why: Two forks of equal height must show.
    Test: tests/unit/mesh/replication/test_node.py::test_fork_of_equal_height_shows_in_the_digest
    Simulator: couriers-only, equivocator
    Seed: 2

    --- a/mesh/replication/frontier.py
    +++ b/mesh/replication/frontier.py
    @@ ...

Only the tests that `make test` selects count, with its examples. It selects every test that a mutant names by its exact
node id, so name a cheap one, and one case of a sweep.

All named tests must first pass on an unpatched copy of the tree. Each mutant is then tested in its own copy, up to the
first failure, so name the likeliest test first. The run fails if a mutant does not apply, survives, hangs, or fails
inconclusively (tools/mutant_verdict.py). Patches are applied without external tools: line numbers are ignored, and each
hunk must match exactly once.
"""

import argparse
import compileall
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from importlib.util import cache_from_source
from itertools import batched
from pathlib import Path
from typing import Final

from tools.mutant_verdict import Verdict, load_verdict

TREE: Final = Path(__file__).resolve().parent.parent
MUTANTS: Final = TREE / "tests" / "mutants"
JOBS: Final = 2
TIMEOUT_S: Final = 900
"""Ends a run that hangs. Even a busy machine needs far less."""
_BASELINE_TESTS_MAX: Final = 100
"""Per process. On a busy machine, all named tests together take longer than `TIMEOUT_S`."""
SOURCES: Final = ("mesh", "reader", "gateway", "tools")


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
    seed: int = 1
    """The seed that detected it when seeds were last recorded."""


def read_mutant(path: Path) -> Mutant:
    """Parse a mutant file, or raise :class:`BadMutant`."""
    head, _, patch = path.read_text(encoding="utf-8").partition("\n\n")
    headers = [line.partition(": ") for line in head.splitlines()]
    why = [text for key, _, text in headers if key == "Why"]
    tests = tuple(text for key, _, text in headers if key == "Test")
    simulator = [text for key, _, text in headers if key == "Simulator"]
    seeds = [int(text) for key, _, text in headers if key == "Seed" and text.isdecimal()][:1]
    hunks = tuple(_hunks(patch))
    known = len(why) + len(tests) + len(simulator) + len(seeds)
    if len(why) != 1 or len(simulator) != 1 or not tests or not hunks or known != len(headers):
        raise BadMutant(
            f"{path.name}: a mutant has one line `Why:`, lines `Test:`, one line `Simulator:`, an optional line "
            "`Seed:`, an empty line, and a patch"
        )
    return Mutant(path.stem, why[0], tests, hunks, simulator[0], *seeds)


def read_mutants(words: Sequence[str] = ()) -> list[Mutant]:
    """Return the mutants whose name contains one of `words`, or all of them. Raises :class:`BadMutant`."""
    paths = sorted(MUTANTS.glob("*.patch"))
    return [read_mutant(path) for path in paths if not words or any(word in path.stem for word in words)]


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
        path.unlink()  # It may be a hard link to the unpatched file.
        path.write_text(content.replace(hunk.before, hunk.after), encoding="utf-8")


@dataclass(frozen=True, slots=True)
class MutantResult:
    """The outcome for one mutant. `message` is the failure that detected it, or else the problem."""

    mutant: Mutant
    is_detected: bool
    message: str
    seed: int | None = None


@contextmanager
def snapshot_tree() -> Iterator[Path]:
    """Yield a compiled copy of the source and tests, so that edits during the run do not affect it."""
    with tempfile.TemporaryDirectory() as directory:
        snapshot = Path(directory)
        shutil.copy2(TREE / "pyproject.toml", snapshot)
        shutil.copytree(TREE / "tests", snapshot / "tests", ignore=shutil.ignore_patterns("__pycache__", "corpus"))
        for name in SOURCES:
            shutil.copytree(TREE / name, snapshot / name)
            compileall.compile_dir(snapshot / name, quiet=1)
        yield snapshot


def run_python(tree: Path, arguments: Sequence[str]) -> subprocess.CompletedProcess[str]:
    """Run Python in `tree`, which shadows the installed package, also in subprocesses."""
    environment = {**os.environ, "PYTHONPATH": str(tree), "PYTHONDONTWRITEBYTECODE": ""}
    command = [sys.executable, *arguments]
    return subprocess.run(
        command, cwd=tree, env=environment, capture_output=True, text=True, timeout=TIMEOUT_S, check=False
    )


def run_in_copy(snapshot: Path, mutant: Mutant | None, arguments: Sequence[str]) -> Verdict | None:
    """Run Python in a copy of the snapshot, with `mutant` applied. Return its failure, or None if it succeeded."""
    with tempfile.TemporaryDirectory() as directory:
        tree = Path(directory)
        shutil.copytree(snapshot, tree, copy_function=os.link, dirs_exist_ok=True)
        try:
            if mutant is not None:
                apply(mutant, tree)
                for path in (tree / hunk.path for hunk in mutant.hunks):
                    Path(cache_from_source(str(path))).unlink(missing_ok=True)
            process = run_python(tree, arguments)
        except BadMutant as error:
            return Verdict(False, str(error))
        except subprocess.TimeoutExpired:
            return Verdict(False, f"no result within {TIMEOUT_S} s")
        verdict = load_verdict(tree)
    if verdict is None and process.returncode:
        return Verdict(False, f"exit code {process.returncode}:\n{process.stdout[-2000:]}{process.stderr[-1000:]}")
    return verdict


def _pytest(tests: Sequence[str]) -> list[str]:
    plugins = ("-p", "no:cacheprovider", "-p", "tools.mutant_verdict", "--hypothesis-profile=mutants")
    return ["-m", "pytest", "-q", "--tb=line", "--tier=quick", *plugins, *tests]


def run_mutant(snapshot: Path, mutant: Mutant) -> MutantResult:
    """Run a mutant's tests up to the first failure."""
    verdict = run_in_copy(snapshot, mutant, [*_pytest(mutant.tests), "-x"])
    if verdict is None:
        return MutantResult(mutant, False, f"survived. {mutant.why}")
    if not verdict.is_conclusive:
        return MutantResult(mutant, False, f"inconclusive: {verdict.message}")
    return MutantResult(mutant, True, verdict.message)


def check_baseline(snapshot: Path, mutants: Sequence[Mutant]) -> str | None:
    """Run all named tests in the snapshot itself, which also compiles them. Return their output if they fail."""
    tests = list(dict.fromkeys(test for mutant in mutants for test in mutant.tests))
    for part in batched(tests, _BASELINE_TESTS_MAX):
        process = run_python(snapshot, _pytest(part))
        if process.returncode:
            return f"without any mutant:\n{process.stdout[-3000:]}{process.stderr[-1000:]}"
    return None


def run_all(check: Callable[[Mutant], MutantResult], mutants: Sequence[Mutant], jobs: int) -> list[MutantResult]:
    """Check each mutant and print a line about it. Problems are also printed in full, to stderr."""

    def timed(mutant: Mutant) -> tuple[MutantResult, float]:
        started = time.monotonic()
        return check(mutant), time.monotonic() - started

    results = []
    with ThreadPoolExecutor(jobs) as pool:
        for result, seconds in pool.map(timed, mutants):
            results.append(result)
            outcome = "detected" if result.is_detected else "FAILED"
            seed = "" if result.seed is None else f"seed {result.seed}: "
            summary = seed + result.message.partition("\n")[0]
            print(f"{result.mutant.name:<48}{outcome:<9}{seconds:5.1f} s  {summary[:90]}", flush=True)
    for result in results:
        if not result.is_detected:
            print(f"{result.mutant.name}: {result.message}", file=sys.stderr)
    return results


def make_parser(description: str) -> argparse.ArgumentParser:
    """Return a parser for the arguments that `make mutants` passes to both of its programs."""
    parser = argparse.ArgumentParser(description=description.partition("\n")[0])
    parser.add_argument("word", nargs="*", help="only mutants whose name contains one of these")
    parser.add_argument("--jobs", type=int, default=JOBS, metavar="N", help="check N mutants at a time")
    return parser


def main(arguments: Sequence[str]) -> int:
    args = make_parser(__doc__).parse_args(arguments)
    try:
        mutants = read_mutants(args.word)
    except BadMutant as error:
        print(error, file=sys.stderr)
        return 1
    if not mutants:
        print("no mutant has such a name", file=sys.stderr)
        return 1
    with snapshot_tree() as snapshot:
        if (problem := check_baseline(snapshot, mutants)) is not None:
            print(problem, file=sys.stderr)
            return 1
        results = run_all(partial(run_mutant, snapshot), mutants, args.jobs)
    killed = sum(result.is_detected for result in results)
    print(f"{killed} of {len(mutants)} mutants were killed by a named test")
    return 0 if killed == len(mutants) else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
