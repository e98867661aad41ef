"""Fixtures for fault sweeps: a simulated disk, and a device whose keys are on the real disk."""

from collections.abc import Iterator

import pytest

from mesh.core.kinds import Role
from mesh.shell.identity.keys import Identity, load_identity
from mesh.testing.disk import DiskVfs, simulated_disk
from tests.crash.seeding import seeded_sqlite
from tests.support.factory import Venue


@pytest.fixture
def vfs() -> Iterator[DiskVfs]:
    with simulated_disk() as vfs:
        yield vfs


@pytest.fixture(scope="session")
def identity(tmp_path_factory: pytest.TempPathFactory) -> Identity:
    bar = Venue().device("bar A", Role.READER)
    return load_identity(bar.write_directory(tmp_path_factory.mktemp("keys") / "bar-a"))


@pytest.fixture(autouse=True)
def _seed_sqlite():
    with seeded_sqlite():
        yield


@pytest.fixture(scope="module", autouse=True)
def _verify_once(cached_verification):
    """Every crash point replays the same entries."""
