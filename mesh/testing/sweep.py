"""Run many seeds of one scenario in a process pool.

An exception in one run is reported with its seed, like a violation, and does not stop the other seeds.
"""

import multiprocessing
import re
import shlex
import signal
from collections.abc import Iterable, Iterator
from concurrent.futures import Future, ProcessPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Final

from mesh.shell.system.garbage_collector import freeze_loaded_objects
from mesh.testing.run import SimulationResult, play
from mesh.testing.scenario import Scenario

_FRAME: Final = re.compile(r'File "(?:.*[/\\])?([^/\\"]+)", line \d+, in (\S+)')
_NAMES_AND_NUMBERS: Final = re.compile(
    r"\b(?:(?:spare )?(?:bar|till|gateway)(?: [^ ]+)? \d+(?: \(copy\))?|courier \d+|office|[0-9a-f]{16,}|[\d.]*\d)"
    r"(?!\w)"
)


@dataclass(frozen=True, slots=True)
class SeedResult:
    """The result of one seed: an `outcome`, or in `program_error` the traceback that ended the run."""

    seed: int
    outcome: SimulationResult | None
    program_error: str = ""

    @property
    def holds(self) -> bool:
        return self.outcome is not None and self.outcome.holds

    @property
    def broken(self) -> frozenset[str]:
        """Failure signatures for comparing runs, with names and numbers masked: `convergence: … and … differ`."""
        if self.outcome is None:
            return frozenset({_summarise_traceback(self.program_error)})
        return frozenset(_NAMES_AND_NUMBERS.sub("…", str(violation)) for violation in self.outcome.violations)

    def sentences(self) -> list[str]:
        """Return one message per violation, or the traceback."""
        if self.outcome is None:
            return [f"the program ended with {_summarise_traceback(self.program_error)}\n{self.program_error.rstrip()}"]
        return [str(violation) for violation in self.outcome.violations]


def replay_command(scenario: str, seed: int) -> str:
    """Return the shell command that reproduces a run. `scenario` is a packaged name or a path."""
    return f"tapmesh sim {shlex.quote(scenario)} --seed {seed}"


@contextmanager
def worker_pool(count: int) -> Iterator[ProcessPoolExecutor]:
    """Provide `count` worker processes. Leaving the block cancels runs that have not started."""
    # A forked child of a threaded process could inherit a lock that is never released.
    context = multiprocessing.get_context("spawn")
    pool = ProcessPoolExecutor(count, mp_context=context, initializer=_init_worker)
    try:
        yield pool
    finally:
        pool.shutdown(cancel_futures=True)


def sweep(scenario: Scenario, seeds: Iterable[int], *, at_once: int) -> Iterator[SeedResult]:
    """Run `at_once` seeds in parallel and yield the results in the order of `seeds`."""
    with worker_pool(at_once) as pool:
        futures = {seed: pool.submit(play, scenario, seed) for seed in seeds}
        for seed in list(futures):
            yield wait_for_result(seed, futures.pop(seed))


def wait_for_result(seed: int, run: Future[SimulationResult]) -> SeedResult:
    error = run.exception()
    if error is None:
        return SeedResult(seed, run.result())
    if not isinstance(error, Exception):
        raise error
    # ProcessPoolExecutor attaches the worker's traceback as the exception's cause.
    return SeedResult(seed, None, str(error.__cause__ or repr(error)).strip('\n"'))


def _summarise_traceback(trace: str) -> str:
    """Reduce a traceback to a line such as `AssertionError in append_batch (store.py)`."""
    error = trace.rstrip().rpartition("\n")[2].partition(":")[0]
    frames = _FRAME.findall(trace)
    return f"{error} in {frames[-1][1]} ({frames[-1][0]})" if frames else error


def _init_worker() -> None:
    """Leave SIGINT to the parent, and exempt loaded modules from garbage collection, which saves about 14% of a run."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    freeze_loaded_objects()
