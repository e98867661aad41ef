"""The election of one process by a lease in a real PostgreSQL."""

from contextlib import AsyncExitStack, closing

import pytest
import trio

from gateway.settlement.accounting.rows import LedgerUnavailable
from gateway.settlement.postgres.connection import Session, VenueDatabase
from gateway.settlement.postgres.lease import LEASE_S, RENEW_S, Lease
from mesh.errors import LocalError

EXPIRE = "UPDATE {schema}.lease SET expires = now() - interval '1 s'"


@pytest.fixture
def database(database_address):
    return VenueDatabase(database_address, bytes(32))


@pytest.fixture
def admin(database):
    with closing(Session(database)) as session:
        yield session


@pytest.fixture
async def leases(database, mock_clock):
    async with AsyncExitStack() as stack:
        pair = Lease(database, "settlement"), Lease(database, "settlement")
        for lease in pair:
            stack.push_async_callback(lease.release)
        yield pair


async def keep_failure(lease, clock, after_s):
    """Renew once after `after_s`, and return why the lease was lost."""

    async def advance():
        await trio.testing.wait_all_tasks_blocked()
        clock.jump(after_s)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(advance)
        with pytest.raises(LedgerUnavailable) as lost:
            await lease.keep()
    assert not lease.is_valid
    return str(lost.value)


async def test_released_lease_passes_at_once_with_its_details(leases):
    first, second = leases
    assert await first.try_acquire() is None
    assert (await second.try_acquire()).startswith("process ")
    assert (first.is_valid, second.is_valid) == (True, False)
    first.details = lambda: {"7": 1000}
    await first.release()
    assert await second.try_acquire() is None
    assert (first.is_valid, second.generation, second.details()) == (False, 2, {"7": 1000})
    await first.release()
    assert await first.try_acquire() is not None


async def test_holder_learns_that_its_lease_was_taken(leases, admin, mock_clock):
    first, second = leases
    await first.try_acquire()
    admin.execute(EXPIRE)
    assert await second.try_acquire() is None
    assert "taken over" in await keep_failure(first, mock_clock, RENEW_S)


async def test_holder_that_was_frozen_gives_up_without_asking(leases, mock_clock):
    lease, _ = leases
    await lease.try_acquire()
    mock_clock.jump(LEASE_S)
    with pytest.raises(LedgerUnavailable):
        lease.check()
    assert "not renewed" in await keep_failure(lease, mock_clock, RENEW_S)


async def test_holder_regains_its_lease_after_a_lost_connection(leases, admin, mock_clock):
    lease, _ = leases
    await lease.try_acquire()
    token = lease.token
    others = "FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()"
    admin.execute(f"SELECT pg_terminate_backend(pid, 60000) {others}")
    assert "not available" in await keep_failure(lease, mock_clock, RENEW_S)
    assert await lease.try_acquire() is None
    assert lease.token != token


async def test_standby_with_another_identity_is_refused_but_a_replacement_is_not(leases):
    first, second = leases
    first.identity, second.identity = "one", "two"
    await first.try_acquire()
    with pytest.raises(LocalError, match="copy of the active service's directory"):
        await second.try_acquire()
    await first.release()
    assert await second.try_acquire() is None
