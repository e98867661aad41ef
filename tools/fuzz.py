"""Coverage-guided fuzzing of every parser of untrusted input, with Atheris (libFuzzer for Python).

::

    python -m tools.fuzz run --inputs 100000           # every target, two at a time, as in `make test-full`
    python -m tools.fuzz run --target session --inputs 1000000 --keep found
    python -m tools.fuzz replay session found/session/crash-0a1b
    python -m tools.fuzz shrink found                   # merge new inputs into the committed corpus

`tests/fuzz/targets.py` defines the targets and the invariant. A run is deterministic for a seed and corpus. Atheris has
wheels only for Linux on x86-64. Elsewhere `run` exits with code 3, and the tests still exercise the targets with
Hypothesis and the committed corpus.
"""

import argparse
import importlib.util
import json
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from contextlib import ExitStack
from copy import replace
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Final, Self

from tests.fuzz.catalogue import TARGETS, corpus_of, measure_costs
from tests.support.memory import MemoryMeter

TREE: Final = Path(__file__).resolve().parent.parent
JOBS: Final = 2
INPUT_TIMEOUT_S: Final = 60
"""Timeout that only detects hangs. Cost bounds are counted in executed lines."""
NO_ATHERIS: Final = 3


@dataclass(frozen=True, slots=True)
class FuzzResult:
    """Statistics for one target. `problem` describes a failure, if there was one."""

    target: str
    inputs: int
    corpus: int
    """The number of inputs that added coverage, including committed ones."""
    coverage: int
    steps_max: int
    memory_bytes_max: int
    seconds: float
    problem: str | None


def has_atheris() -> bool:
    return importlib.util.find_spec("atheris") is not None


def divide_budget(inputs: int, names: Sequence[str], shares: Sequence[int]) -> dict[str, int]:
    """Divide the input budget in proportion to `shares`, rounding up."""
    return {name: -(-inputs * share // sum(shares)) for name, share in zip(names, shares, strict=True)}


def _run_worker(*arguments: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
    """Run `tests.fuzz.one` to completion."""
    command = [sys.executable, "-m", "tests.fuzz.one", *arguments]
    environment = {**os.environ, "PYTHONHASHSEED": "0", "PYTHONPATH": str(TREE)}
    return subprocess.run(
        command, cwd=TREE, env=environment, input=stdin, capture_output=True, text=True, errors="replace", check=False
    )


@dataclass(frozen=True, slots=True)
class _TargetPaths:
    """A target's paths in the output directory."""

    name: str
    found: Path
    """New inputs."""
    valid: Path
    failed: Path
    log: Path

    @classmethod
    def make(cls, name: str, keep: Path) -> Self:
        slug = corpus_of(name).name
        paths = cls(name, keep / slug, keep / "valid" / slug, keep / "failed" / slug, keep / "log" / slug)
        for directory in (paths.found, paths.valid, paths.failed, paths.log.parent):
            directory.mkdir(parents=True, exist_ok=True)
        for index, data in enumerate(TARGETS[name].valid):
            (paths.valid / str(index)).write_bytes(data)
        return paths

    def format_request(self, inputs: int, seed: int) -> str:
        """Format the request line for `tests.fuzz.one --each`."""
        directories = [str(path) for path in (self.found, corpus_of(self.name), self.valid) if path.is_dir()]
        options = [f"-runs={inputs}", f"-seed={seed}", f"-timeout={INPUT_TIMEOUT_S}", "-print_final_stats=1"]
        arguments = [*directories, *options, f"-artifact_prefix={self.failed}/"]
        return json.dumps([self.found.name, arguments, str(self.log)]) + "\n"

    def outcome(self, exit_code: int, seconds: float) -> FuzzResult:
        log = self.log.read_text(encoding="utf-8", errors="replace")
        problem = None
        if exit_code != 0:
            exception = log.split("=== Uncaught Python exception: ===")[-1]
            trace = "\n".join(line for line in exception.splitlines() if not line.startswith("INFO:"))[-3000:]
            crash = next(iter(sorted(self.failed.iterdir())), None)
            problem = f"{self.name}: {trace}\nreplay: python -m tools.fuzz replay '{self.name}' {crash}"
        return FuzzResult(
            target=self.name,
            inputs=_last_number(r"stat::number_of_executed_units:\s*(\d+)", log),
            corpus=0,
            coverage=_last_number(r"cov: (\d+)", log),
            steps_max=0,
            memory_bytes_max=0,
            seconds=seconds,
            problem=problem,
        )


def _last_number(pattern: str, text: str) -> int:
    found = re.findall(pattern, text)
    return int(found[-1]) if found else 0


def measure_corpus(meter: MemoryMeter, outcome: FuzzResult, keep: Path) -> FuzzResult:
    """Measure the cost of each corpus input, and report an exceeded bound as a problem."""
    target, steps, memory = TARGETS[outcome.target], 0, 0
    directories = (keep / corpus_of(outcome.target).name, corpus_of(outcome.target))
    inputs = [path for directory in directories for path in sorted(directory.glob("*"))]
    if outcome.problem is not None:
        return replace(outcome, corpus=len(inputs))
    costs = measure_costs(meter, outcome.target, [path.read_bytes() for path in inputs])
    for path, usage in zip(inputs, costs, strict=True):
        violation = usage.over(target, path.stat().st_size)
        if violation is not None:
            return replace(outcome, problem=f"{outcome.target}: {path}: {violation}")
        steps, memory = max(steps, usage.steps), max(memory, usage.memory)
    return replace(outcome, corpus=len(inputs), steps_max=steps, memory_bytes_max=memory)


def run(names: Sequence[str], inputs: int, seed: int, keep: Path, jobs: int = JOBS) -> list[FuzzResult]:
    """Fuzz the targets in `jobs` parallel processes, saving new and failing inputs in `keep`."""
    budget = divide_budget(inputs, names, [TARGETS[name].share for name in names])
    paths_by_slug = {corpus_of(name).name: _TargetPaths.make(name, keep) for name in names}
    requests = "".join(paths.format_request(budget[paths.name], seed) for paths in paths_by_slug.values())
    process = _run_worker("--each", str(jobs), stdin=requests)
    if process.returncode != 0:
        raise SystemExit(f"the targets could not be started: {process.stderr[-3000:]}")
    exits = {slug: (code, seconds) for slug, code, seconds in map(json.loads, process.stdout.splitlines())}
    with MemoryMeter() as meter:
        return [measure_corpus(meter, paths.outcome(*exits[slug]), keep) for slug, paths in paths_by_slug.items()]


def replay(name: str, path: Path) -> int:
    """Rerun one input, letting exceptions propagate."""
    data = path.read_bytes()
    with MemoryMeter() as meter:
        (usage,) = measure_costs(meter, name, [data])
    violation = usage.over(TARGETS[name], len(data))
    print(violation or f"invariant holds: {usage.steps} steps, {usage.memory} bytes of memory")
    return 0 if violation is None else 1


def targets_in(found: Path) -> list[str]:
    return [name for name in TARGETS if (found / corpus_of(name).name).is_dir()]


def shrink(names: Sequence[str], found: Path) -> None:
    """Merge `found` into each committed corpus, and minimise it without losing coverage."""
    for name in names:
        directory = corpus_of(name)
        with tempfile.TemporaryDirectory() as empty:
            sources = [str(path) for path in (directory, found / directory.name) if path.is_dir()]
            process = _run_worker(directory.name, empty, *sources, "-set_cover_merge=1")
            if process.returncode != 0:
                raise SystemExit(f"{name}: {process.stderr[-2000:]}")
            minimal = {path.name[:16]: path.read_bytes() for path in Path(empty).iterdir()}
        directory.mkdir(parents=True, exist_ok=True)
        for path in directory.iterdir():
            path.unlink()
        for file_name, data in minimal.items():
            (directory / file_name).write_bytes(data)
        print(f"{name}: {len(minimal)} inputs, {sum(map(len, minimal.values()))} bytes")


def _format_table(outcomes: Sequence[FuzzResult]) -> str:
    lines = [f"{'target':<22}{'inputs':>10}{'corpus':>8}{'cov':>6}{'steps':>9}{'memory':>10}{'s':>8}"]
    lines += [
        f"{o.target:<22}{o.inputs:>10}{o.corpus:>8}{o.coverage:>6}{o.steps_max:>9}{o.memory_bytes_max:>10}{o.seconds:>8}"
        for o in outcomes
    ]
    lines.append(f"{'total':<22}{sum(o.inputs for o in outcomes):>10}")
    return "\n".join(lines)


def _parse_arguments(arguments: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tools.fuzz", description=__doc__.partition("\n")[0])
    modes = parser.add_subparsers(dest="mode", required=True)
    running = modes.add_parser("run", help="fuzz")
    running.add_argument("--inputs", type=int, default=100_000, help="total for all targets")
    running.add_argument("--seed", type=int, default=1)
    running.add_argument("--jobs", type=int, default=JOBS)
    running.add_argument("--target", action="append", help="fuzz only this target; repeatable")
    running.add_argument("--keep", type=Path, help="directory for new and failing inputs")
    running.add_argument("--result", type=Path, help="file for the statistics, as JSON")
    replaying = modes.add_parser("replay", help="rerun one input")
    replaying.add_argument("target")
    replaying.add_argument("file", type=Path)
    shrinking = modes.add_parser("shrink", help="merge new inputs into the committed corpus")
    shrinking.add_argument("found", type=Path)
    shrinking.add_argument("--target", action="append")
    return parser.parse_args(arguments)


def main(arguments: Sequence[str]) -> int:
    args = _parse_arguments(arguments)
    if args.mode == "replay":
        return replay(args.target, args.file)
    if not has_atheris():
        print("Atheris is not installed: it has wheels for Linux on x86-64 only. Nothing was fuzzed.", file=sys.stderr)
        return NO_ATHERIS
    if args.mode == "shrink":
        shrink(args.target or targets_in(args.found), args.found)
        return 0
    names = args.target or list(TARGETS)
    with ExitStack() as stack:
        keep = args.keep or Path(stack.enter_context(tempfile.TemporaryDirectory()))
        outcomes = run(names, args.inputs, args.seed, keep.resolve(), args.jobs)
    print(_format_table(outcomes))
    if args.result is not None:
        args.result.write_text(json.dumps([asdict(outcome) for outcome in outcomes], indent=1) + "\n")
    problems = [outcome.problem for outcome in outcomes if outcome.problem is not None]
    print("\n\n".join(problems), file=sys.stderr)
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
