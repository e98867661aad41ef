"""The `tapmesh sim` command: run a scenario, report invariant violations and optionally shrink a failing scenario."""

import json
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

import click
from rich.console import Console
from rich.progress import Progress

from mesh.commands.output import echo
from mesh.errors import LocalError
from mesh.shell.system.process import available_cores
from mesh.testing.command.packaged import find_scenario, list_packaged
from mesh.testing.command.report import SimReport, as_json, format_report, format_shrunk
from mesh.testing.command.shrink import DEFAULT_TRIES, ShrinkResult, shrink
from mesh.testing.run import play
from mesh.testing.scenario import Scenario
from mesh.testing.sweep import SeedResult, replay_command, sweep, wait_for_result, worker_pool

SEED_MAX: Final = 2**32 - 1
SEEDS_MAX: Final = 1_000_000
ProgressCallback = Callable[[float, str], None]


class BadSimOptions(LocalError):
    """The command line options are invalid or incompatible."""


@click.command()
@click.argument("scenario", required=False)
@click.option("--list", "lists", is_flag=True, help="List the packaged scenarios and exit.")
@click.option("--seed", type=click.IntRange(0, SEED_MAX), metavar="N", help="Random seed  [default: the scenario's]")
@click.option("--seeds", metavar="A-B", help="Run a range of seeds in parallel.")
@click.option("--json", "in_json", is_flag=True, help="Print the results as one JSON object.")
@click.option("--trace", type=click.Path(path_type=Path, dir_okay=False), metavar="FILE", help="Log all events.")
@click.option("--shrink", "shrinks", is_flag=True, help="Search for a smaller scenario that still fails.")
@click.option(
    "--tries",
    default=DEFAULT_TRIES,
    show_default=True,
    metavar="N",
    type=click.IntRange(1),
    help="Maximum number of runs for --shrink.",
)
@click.option(
    "--jobs",
    metavar="N",
    type=click.IntRange(1, 256),
    help="Number of parallel runs  [default: one per core]",
)
def sim(scenario: str | None, *, lists: bool, in_json: bool, shrinks: bool, **options: object) -> None:
    """Simulate a venue with faults and adversaries, and check its invariants.

    SCENARIO is a packaged scenario or a TOML file (see docs/design/simulator.md). The same scenario and seed always
    give the same run. The exit code is 1 if an invariant is violated.

    \b
    Examples:
      tapmesh sim --list
      tapmesh sim full-chaos --seed 17
      tapmesh sim full-chaos --seeds 1-200
      tapmesh sim full-chaos --seed 17 --trace trace.txt
      tapmesh sim full-chaos --seed 17 --shrink > smaller.toml
    """
    if lists:
        _list_scenarios()
        return
    if scenario is None:
        raise BadSimOptions("missing SCENARIO: give a TOML file or a name from 'tapmesh sim --list'")
    report = _run(scenario, find_scenario(scenario), shrinks=shrinks, **options)  # type: ignore[arg-type]
    if in_json:
        echo(json.dumps(as_json(report), indent=2))
    elif report.shrunk is not None:
        echo(format_shrunk(report.shrunk, report.failed[0]))
    else:
        for line in format_report(report):
            echo(line)
    if report.failed:
        raise click.exceptions.Exit(1)


def _list_scenarios() -> None:
    names = list_packaged()
    width = max(map(len, names))
    for name, description in names.items():
        echo(f"{name:<{width}}  {description}")


def _run(
    source: str,
    scenario: Scenario,
    *,
    seed: int | None,
    seeds: str | None,
    trace: Path | None,
    shrinks: bool,
    tries: int,
    jobs: int | None,
) -> SimReport:
    if seeds is not None and seed is not None:
        raise BadSimOptions("--seed and --seeds cannot be combined")
    if trace is not None and (seeds is not None or shrinks):
        raise BadSimOptions("--trace records a single run and cannot be combined with --seeds or --shrink")
    started = time.monotonic()
    single_seed = scenario.seed if seed is None else seed
    if seeds is not None:
        results = _run_seeds(scenario, _parse_seed_range(seeds), jobs or available_cores())
    elif shrinks:
        results = _run_seeds(scenario, range(single_seed, single_seed + 1), 1)
    else:
        results = [_run_seed(scenario, single_seed, source, trace)]
    shrunk = None
    if shrinks:
        first = next((result for result in results if not result.holds), None)
        if first is None:
            raise BadSimOptions(
                f"all checks pass in {source} with {_describe_seeds(results)}: there is nothing to shrink"
            )
        shrunk = _shrink_failure(scenario, first, tries)
    return SimReport(source, scenario, results, time.monotonic() - started, shrunk)


def _describe_seeds(results: list[SeedResult]) -> str:
    return f"seed {results[0].seed}" if len(results) == 1 else f"seeds {results[0].seed} to {results[-1].seed}"


def _parse_seed_range(seeds: str) -> range:
    first, dash, last = seeds.partition("-")
    if not (dash and first.isascii() and first.isdigit() and last.isascii() and last.isdigit()):
        raise BadSimOptions(f"--seeds: {seeds!r} is not a range of seeds: write --seeds 1-200")
    if not int(first) <= int(last) <= SEED_MAX:
        raise BadSimOptions(f"--seeds: {seeds!r} must be ascending and not exceed {SEED_MAX}")
    seed_range = range(int(first), int(last) + 1)
    if len(seed_range) > SEEDS_MAX:
        raise BadSimOptions(f"--seeds: {len(seed_range)} seeds are too many for one command; the limit is {SEEDS_MAX}")
    return seed_range


def _run_seed(scenario: Scenario, seed: int, source: str, trace: Path | None) -> SeedResult:
    """Run one seed in this process, optionally writing its trace."""
    with (
        _progress_bar(f"{scenario.name}, seed {seed}") as report_progress,
        _open_trace(trace) as on_line,
        _add_replay_note(source, seed),
    ):
        outcome = play(
            scenario,
            seed,
            tell=on_line,
            progress=lambda fraction, world: report_progress(fraction, f"{len(world.truth.paid)} paid"),
        )
    return SeedResult(seed, outcome)


def _run_seeds(scenario: Scenario, seeds: range, at_once: int) -> list[SeedResult]:
    results: list[SeedResult] = []
    with _progress_bar(f"{scenario.name}, seeds {seeds[0]} to {seeds[-1]}") as report_progress:
        for result in sweep(scenario, seeds, at_once=min(at_once, len(seeds))):
            results.append(result)
            broken = sum(not earlier.holds for earlier in results)
            report_progress(len(results) / len(seeds), f"{len(results)} done, {broken} with violations")
    return results


def _shrink_failure(scenario: Scenario, failed: SeedResult, tries: int) -> ShrinkResult:
    """Search for a smaller scenario that reproduces at least one of the same failures."""

    def report_progress(tried: int, description: str) -> None:
        update_bar(tried / tries, f"run {tried} of at most {tries}: {description}")

    with _progress_bar("Shrinking") as update_bar, worker_pool(1) as pool:

        def still_breaks(smaller: Scenario) -> bool:
            result = wait_for_result(failed.seed, pool.submit(play, smaller, failed.seed))
            return bool(result.broken & failed.broken)

        return shrink(scenario, still_breaks, tries=tries, on_attempt=report_progress)


@contextmanager
def _add_replay_note(source: str, seed: int) -> Iterator[None]:
    """Add the replay command to the traceback of any exception."""
    try:
        yield
    except BaseException as error:
        if isinstance(error, Exception):
            error.add_note(f"The simulation failed here. To reproduce it: {replay_command(source, seed)}")
        raise


@contextmanager
def _open_trace(path: Path | None) -> Iterator[Callable[[str], None] | None]:
    if path is None:
        yield None
        return
    try:
        file = path.open("w", encoding="utf-8")
    except OSError as error:
        raise BadSimOptions(f"cannot write the trace to {path}: {error.strerror}") from error
    with file:
        yield lambda line: print(line, file=file)


@contextmanager
def _progress_bar(description: str) -> Iterator[ProgressCallback]:
    """Show a transient progress bar if standard error is a terminal."""
    if not sys.stderr.isatty():
        yield lambda fraction, text: None
        return
    with Progress(console=Console(stderr=True), transient=True) as bar:
        task = bar.add_task(description, total=1.0)
        yield lambda fraction, text: bar.update(task, completed=fraction, description=f"{description}: {text}")
