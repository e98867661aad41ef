"""Measures peak memory in a child process.

In pytest's own process, a call's peak depends on earlier tests: on their threads, and on when a table of the
interpreter next grows.
"""

import tracemalloc
import warnings
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context
from typing import NamedTuple


class Measurement(NamedTuple):
    result: object
    peak_bytes: int


class MemoryMeter:
    """A new interpreter that only imports modules. It forks for each `measure`, so tests can share it."""

    def __enter__(self):
        self._interpreter = ProcessPoolExecutor(1, get_context("spawn"))
        return self

    def __exit__(self, *error):
        self._interpreter.shutdown()

    def measure(self, function, inputs):
        """Call `function` with each input in one child, and return a `Measurement` for each, or raise its exception.

        The function, its inputs and its results must be picklable.
        """
        return self._interpreter.submit(_measure_in_fork, function, inputs, warnings.filters).result()


def _measure_in_fork(function, inputs, filters):
    with ProcessPoolExecutor(1, get_context("fork")) as child:
        return [child.submit(_measure, function, argument, filters).result() for argument in inputs]


def _measure(function, argument, filters):
    warnings.resetwarnings()
    warnings.filters.extend(filters)  # Under pytest, warnings are errors.
    tracemalloc.start()
    try:
        result = function(argument)
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    return Measurement(result, peak_bytes)
