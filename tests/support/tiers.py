"""Split a parameter sweep between `make test` and `make test-full`."""

import pytest


def first_is_quick(cases):
    """Return `cases` for `parametrize`, with all but the first marked `full`."""
    first, *others = cases
    rows = (case if isinstance(case, tuple) else (case,) for case in others)
    return [first, *(pytest.param(*row, marks=pytest.mark.full) for row in rows)]
