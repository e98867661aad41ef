"""Fixtures for process cleanup and private networks."""

import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack

import pytest

from tests.support.network.lan import Lan, lan, unavailable_reason
from tests.support.processes.launchers import fork_modules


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


@pytest.fixture
def forked_modules(monkeypatch, tmp_path_factory):
    """Start the programs of a demo or a benchmark on the fork server, which also lifts their limits on disk speed."""
    fork_modules(monkeypatch, tmp_path_factory.mktemp("launcher"))


@pytest.fixture
def lint_metrics(require_program):
    """Return a function that fails unless `promtool check metrics` accepts a scrape."""

    def check(scrape):
        command = [require_program("promtool"), "check", "metrics"]
        result = subprocess.run(command, input=scrape.text, capture_output=True, text=True, check=False)
        assert result.returncode == 0, result.stdout + result.stderr

    return check
