"""A pytest plugin that gives a property the same examples in `make test`, in `make mutants` and alone.

Hypothesis draws some values from the constants of every imported module. A property that detects a fault alone could
therefore miss it beside other tests. Parsing those modules also takes each worker several seconds in a fresh clone.
The profiles that search for new faults keep the constants.
"""

import pytest
from hypothesis.internal.conjecture import providers
from hypothesis.internal.constants_ast import Constants

REPEATABLE_PROFILES = ("quick", "mutants")


def pytest_configure(config):
    if config.getoption("hypothesis_profile") in REPEATABLE_PROFILES:
        patch = pytest.MonkeyPatch()
        # Hypothesis has no setting for this. The patch fails if a release renames the function.
        patch.setattr(providers, "_get_local_constants", Constants)
        config.add_cleanup(patch.undo)
