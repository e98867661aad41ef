from contextlib import nullcontext

import pytest

from gateway.settlement.accounting.venue_ledger import VenueLedger
from tests.support.settlement.memory_rows import MemoryRows
from tests.support.settlement.stores import PostgresLedgers, SqliteLedgers
from tests.support.tiers import SEEDS_IN_CI

pytest.register_assert_rewrite("tests.property.evening")

POSTGRESQL = pytest.param("postgresql", marks=pytest.mark.full)


def pytest_itemcollected(item):
    """CI runs a sweep's later seeds on SQLite only: both stores apply the same rules."""
    parameters = item.callspec.params if hasattr(item, "callspec") else {}
    if "postgresql" in parameters.values() and parameters.get("seed", 0) >= SEEDS_IN_CI:
        item.add_marker(pytest.mark.soak)


@pytest.fixture(scope="module", autouse=True)
def _verify_once(cached_verification):
    """Many devices and ledgers receive the same entries."""


@pytest.fixture(scope="session")
def postgresql_ledgers(shared_postgres):
    with shared_postgres.new_database() as address:
        yield PostgresLedgers(address)


@pytest.fixture(scope="session")
def sqlite_ledgers():
    return SqliteLedgers()


@pytest.fixture(scope="module", params=["sqlite", POSTGRESQL])
def ledgers(request):
    """Run the test on both stores."""
    return request.getfixturevalue(f"{request.param}_ledgers")


@pytest.fixture(scope="module", params=["memory", pytest.param("sqlite", marks=pytest.mark.full), POSTGRESQL])
def new_ledger(request):
    """`with new_ledger(root) as ledger`: in memory, which is quickest, and on both stores."""
    return new_memory_ledger if request.param == "memory" else request.getfixturevalue(f"{request.param}_ledgers").new


def new_memory_ledger(root):
    ledger = VenueLedger(MemoryRows(), root)
    ledger.book_anew()
    return nullcontext(ledger)
