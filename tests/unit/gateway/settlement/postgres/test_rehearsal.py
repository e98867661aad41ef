"""`doctor` finds what would keep a service from becoming active. These tests use a real PostgreSQL."""

from types import SimpleNamespace

import pytest

from gateway.settlement.postgres.store import PostgresStore
from mesh.errors import TapmeshError
from tests.support.settlement.database import VENUE, Database, upload

SERVICE = SimpleNamespace(name="Settlement", serial=1)


@pytest.fixture
def role(shared_postgres, database_address):
    """An unprivileged role that owns the database, and has its name."""
    name = database_address.partition("@/")[2].partition("?")[0]
    shared_postgres.execute(f"CREATE ROLE {name} LOGIN", f"ALTER DATABASE {name} OWNER TO {name}")
    return name


def test_rehearsal_changes_nothing_and_does_not_disturb_the_writer(database_address, role, tmp_path):
    store = PostgresStore(tmp_path, VENUE.root, f"{database_address}&user={role}")
    assert not store.rehearse(SERVICE).has_ledger and not store.exists()
    with Database(store.database.address) as database:
        ledger = database.writer()
        assert store.rehearse(SERVICE).has_ledger
        ledger.accept(upload(1))
        assert database.admin.execute("SELECT 1 FROM {schema}.forked") == []


@pytest.mark.parametrize(
    ("fault", "message"),
    [
        ("DROP SCHEMA {schema} CASCADE; REVOKE CREATE ON DATABASE ROLE_NAME FROM ROLE_NAME", "GRANT CREATE"),
        ("REVOKE UPDATE ON {schema}.lease FROM ROLE_NAME", "UPDATE on lease"),
        ("ALTER ROLE ROLE_NAME SET default_transaction_read_only = on", "read-only"),
        ("ALTER ROLE ROLE_NAME CONNECTION LIMIT 1", "too many connections"),
        ("UPDATE {schema}.rules SET number = number + 1", "newer version"),
        ("UPDATE {schema}.lease SET identity = 'other', expires = 'infinity'", "uses this ledger as other"),
    ],
)
def test_obstacle_is_named(database_address, role, tmp_path, fault, message):
    store = PostgresStore(tmp_path, VENUE.root, f"{database_address}&user={role}")
    with Database(store.database.address) as database:
        database.writer()
    with Database(database_address) as database:
        database.admin.execute(fault.replace("ROLE_NAME", role))
    with pytest.raises(TapmeshError, match=message):
        store.rehearse(SERVICE)


def test_wrong_encoding_is_named(shared_postgres, tmp_path):
    shared_postgres.execute("CREATE DATABASE rehearsal_latin1 TEMPLATE template0 ENCODING 'LATIN1'")
    with pytest.raises(TapmeshError, match="encoding LATIN1"):
        PostgresStore(tmp_path, VENUE.root, shared_postgres.address(database="rehearsal_latin1")).rehearse(SERVICE)


async def test_service_without_a_privilege_does_not_become_active(database_address, role, tmp_path):
    store = PostgresStore(tmp_path, VENUE.root, f"{database_address}&user={role}")
    with Database(store.database.address) as database:
        database.writer()
    with Database(database_address) as database:
        database.admin.execute(f"REVOKE INSERT ON {{schema}}.forked FROM {role}")
    with pytest.RaisesGroup(
        pytest.RaisesExc(TapmeshError, match="INSERT on forked"), allow_unwrapped=True, flatten_subgroups=True
    ):
        async with store.write(SERVICE, print, print, new_epoch=False):
            pass
