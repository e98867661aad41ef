"""Split a parameter sweep between `make test`, `make test-full` and `make soak`."""

import math

import pytest
from hypothesis import settings

SEEDS_IN_CI = 10


def seed_sweep(seeds, *, quick=1, keep=()):
    """Return `seeds` for `parametrize`: the first `quick` unmarked, the rest of ten `full`, and the others `soak`.

    CI also runs the seeds in `keep`, such as those that have found a bug.
    """
    in_ci = {*seeds[:SEEDS_IN_CI], *keep}
    slow = sorted({*seeds, *keep} - {*seeds[:quick]})
    marked = (pytest.param(seed, marks=pytest.mark.full if seed in in_ci else pytest.mark.soak) for seed in slow)
    return [*seeds[:quick], *marked]


def examples(count):
    """Scale a property's number of examples in `make test-full` to the current Hypothesis profile."""
    return math.ceil(count * settings().max_examples / settings.get_profile("default").max_examples)


def first_is_quick(cases):
    """Return `cases` for `parametrize`, with all but the first marked `full`."""
    first, *others = cases
    rows = (case if isinstance(case, tuple) else (case,) for case in others)
    return [first, *(pytest.param(*row, marks=pytest.mark.full) for row in rows)]
