"""Fixtures for a reader process with an emulated NFC device and wristband."""

from contextlib import ExitStack
from itertools import count
from pathlib import Path

import pytest

from tests.support.processes.deployment import Reader, create_office, enrol
from tests.support.processes.programs import Line, Program

NUMBERS = count(1)
"""Device names must be unique within the shared venue."""


@pytest.fixture(scope="module")
def venue(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return create_office(tmp_path_factory.mktemp("venue") / "event")


@pytest.fixture
def bar(venue: Path, tmp_path: Path, stack: ExitStack) -> Reader:
    return Reader(enrol(venue, f"Bar {next(NUMBERS)}", "reader", "till", directory=tmp_path / "bar"), stack)


@pytest.fixture
def band(tmp_path: Path) -> Path:
    return tmp_path / "band"


def outcome(reader: Program) -> Line:
    return reader.until("green", "red")
