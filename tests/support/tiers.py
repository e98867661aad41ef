"""Split a parameter sweep between its folder's tier, `make test-full` and `make soak`."""

import math

import pytest
from hypothesis import settings

from tests.support.choices import SCRIPTED

SEEDS_IN_CI = 3
COSTLY_EXAMPLES_MIN = 10


def seed_sweep(seeds, *, quick=1, in_ci=SEEDS_IN_CI, keep=()):
    """Return `seeds` for `parametrize`: the first `quick` unmarked, up to `in_ci` `full`, and the others `soak`.

    CI also runs the seeds in `keep`, such as those that have found a bug.
    """
    full = {*seeds[:in_ci], *keep}
    slow = sorted({*seeds, *keep} - {*seeds[:quick]})
    marked = (pytest.param(seed, marks=pytest.mark.full if seed in full else pytest.mark.soak) for seed in slow)
    return [*seeds[:quick], *marked]


def script_or_soak(seeds):
    """Return lists of seeds for `parametrize` in a test of coverage. Only a soak may depend on what `seeds` reach."""
    return [pytest.param([SCRIPTED], id="scripted"), pytest.param(seeds, id="random", marks=pytest.mark.soak)]


def examples(count):
    """Scale a property's number of examples in `make test-full` to the current Hypothesis profile."""
    return math.ceil(count * settings().max_examples / settings.get_profile("default").max_examples)


def costly_examples(count=100):
    """Like `examples`, but CI runs at most a quarter of `count`. For examples that simulate a network or a ledger."""
    is_soak = settings().max_examples > settings.get_profile("default").max_examples
    return examples(count) if is_soak else min(examples(count), max(COSTLY_EXAMPLES_MIN, count // 4))


def first_is_quick(cases):
    """Return `cases` for `parametrize`, with all but the first marked `full`."""
    first, *others = cases
    rows = (case if isinstance(case, tuple) else (case,) for case in others)
    return [first, *(pytest.param(*row, marks=pytest.mark.full) for row in rows)]
