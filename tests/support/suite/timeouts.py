"""A pytest plugin that gives every test a timeout, unless it has a `timeout` marker of its own."""

import pytest

from tests.support.deadline import DEADLINE_S

TEST_TIMEOUT_S = 8 * DEADLINE_S
"""Longer than any single wait, whose failure says more."""
SOAK_TIMEOUT_S = 300 * DEADLINE_S


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config, items):
    if config.getoption("timeout") is not None:
        return
    soak_markers = {"soak", "hypothesis"} if config.getoption("hypothesis_profile") == "soak" else {"soak"}
    for item in items:
        markers = {marker.name for marker in item.iter_markers()}
        if "timeout" not in markers:
            item.add_marker(pytest.mark.timeout(SOAK_TIMEOUT_S if markers & soak_markers else TEST_TIMEOUT_S))
