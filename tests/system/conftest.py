"""Fixtures for process cleanup and private networks."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack

import pytest

from tests.system.lan import Lan, lan, unavailable_reason


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def place(require_system: Callable[[bool, str], None]) -> Iterator[Lan]:
    """A LAN of network namespaces. If they are unavailable the test is skipped, or fails in CI."""
    lacks = unavailable_reason()
    require_system(not lacks, lacks)
    with lan() as made:
        yield made


@pytest.fixture
def programs(place: Lan) -> Iterator[ExitStack]:
    """An exit stack that is closed before the LAN."""
    with ExitStack() as stack:
        yield stack
