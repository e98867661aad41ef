"""Skips a test whose system prerequisite is missing, or fails it in CI."""

import os
from typing import Final

import pytest

# Set in CI, where a missing prerequisite must fail the test instead of skipping it.
SYSTEM_TESTS_REQUIRED: Final = "TAPMESH_REQUIRE_SYSTEM_TESTS"


def unless_system(*, has: bool, lacking: str) -> None:
    """Skip the test, or fail it in CI, if a prerequisite is missing. `lacking` is the message."""
    if has:
        return
    if os.environ.get(SYSTEM_TESTS_REQUIRED):
        pytest.fail(f"{lacking}; {SYSTEM_TESTS_REQUIRED} is set, so this test must run here", pytrace=False)
    pytest.skip(f"{lacking}; continuous integration runs this test")
