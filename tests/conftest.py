"""Hypothesis profiles, the suite's plugins, and fixtures for system prerequisites."""

import hashlib
import os
import shutil
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import lru_cache
from pathlib import Path

import pytest
from hypothesis import Phase, settings
from nacl.pwhash import argon2id

from mesh.shell.system.garbage_collector import freeze_loaded_objects
from mesh.shell.system.sleep import LEAVE_SLEEP_ALONE
from mesh.testing.virtual.signatures import shared_verification

pytest.register_assert_rewrite("tests.support")

from tests.support.prerequisites import unless_system  # noqa: E402
from tests.support.settlement.postgres import Server, postgres  # noqa: E402

pytest_plugins = [
    f"tests.support.suite.{name}"
    for name in ("durations", "selection", "balancing", "examples", "scheduling", "scratch", "skips", "timeouts")
]

# Only `make soak` searches. The other profiles are derandomised, so their failures repeat.
settings.register_profile("default", deadline=None, derandomize=True, print_blob=True)
settings.register_profile("quick", settings.get_profile("default"), max_examples=20)
settings.register_profile("mutants", settings.get_profile("quick"), phases=[Phase.explicit, Phase.generate])
settings.register_profile("soak", deadline=None, max_examples=2_000, print_blob=True)
settings.load_profile("default")

# Tests use loopback only, whatever proxy the machine has.
for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
    del os.environ[name]

# No test's event becomes the default of the user, or of another test.
os.environ["XDG_STATE_HOME"] = os.devnull
# A register without --device finds none of this machine's serial ports and USB devices.
os.environ["TAPMESH_HARDWARE_ROOT"] = os.devnull
# No ledger asks this machine's desktop to stay awake, or warns that it could not.
os.environ.update(LEAVE_SLEEP_ALONE)


def pytest_sessionstart() -> None:
    """Collect garbage less often while the test modules are imported."""
    freeze_loaded_objects()


def pytest_collection_finish() -> None:
    """Exclude the collected tests, which live until exit, from garbage collection."""
    freeze_loaded_objects()


@pytest.fixture(scope="session", autouse=True)
def _cache_password_hashes() -> Iterator[None]:
    """These pure functions are slow by design, and every sign-in or invitation calls them with the same arguments."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(argon2id, "kdf", lru_cache(argon2id.kdf))
        patch.setattr(hashlib, "scrypt", lru_cache(hashlib.scrypt))
        yield


@pytest.fixture
def stack(tmp_path: Path) -> Iterator[ExitStack]:
    """It depends on `tmp_path`, so that programs stop before their directories are removed."""
    with ExitStack() as stack:
        yield stack


@pytest.fixture(scope="module")
def cached_verification() -> Iterator[None]:
    """Let libsodium verify each valid signature once, however many devices and restarts check it."""
    with shared_verification():
        yield


@pytest.fixture(scope="session")
def require_program() -> Callable[[str], str]:
    """Return a function that finds a program's path, or skips the test (fails it in CI)."""

    def find(name: str) -> str:
        path = shutil.which(name)
        unless_system(has=path is not None, lacking=f"this machine has no `{name}` (.ci/run names its package)")
        assert path is not None
        return path

    return find


@pytest.fixture
def require_system() -> Callable[[bool, str], None]:
    """Return `require_system(has, lacking)`, for prerequisites such as privileges and kernel features."""

    def check(has: bool, lacking: str) -> None:
        unless_system(has=has, lacking=lacking)

    return check


@pytest.fixture(scope="session")
def shared_postgres(require_program: Callable[[str], str]) -> Iterator[Server]:
    """One PostgreSQL server per worker. A test that stops or reconfigures its server must start its own."""
    with postgres(require_program) as server:
        yield server


@pytest.fixture
def database_address(shared_postgres: Server) -> Iterator[str]:
    """The address of a new, empty database on the shared server."""
    with shared_postgres.new_database() as address:
        yield address
