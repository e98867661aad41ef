"""Only one process can write a ledger, and only a replicated commit counts. These tests use a real PostgreSQL."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from gateway.settlement.accounting.rows import LedgerDamaged, LedgerUnavailable
from gateway.settlement.postgres.connection import Session
from gateway.settlement.postgres.schema import create_ledger, has_ledger
from gateway.settlement.storage.database import WrongVenue
from mesh.errors import LocalError
from tests.support.processes.programs import eventually
from tests.support.settlement.database import Database, database, upload
from tests.support.settlement.postgres import postgres

__all__ = ["database"]  # Fixtures.


WAITING_COMMITS = "FROM pg_stat_activity WHERE wait_event = 'SyncRep'"


def test_deposed_writer_stores_nothing(database):
    old = database.writer()
    old.accept(upload(1))
    new = database.writer()
    for _ in range(2):
        with pytest.raises(LedgerUnavailable):
            old.accept(upload(2))
    new.accept(upload(3))
    totals = database.snapshot().totals()
    assert (totals.logs, totals.entries, new.epoch) == (2, 4, old.epoch)


@pytest.mark.parametrize("during_copy", [False, True])
def test_takeover_ends_the_transaction_of_a_frozen_writer(database, during_copy):
    database.writer()
    frozen, successors = database.session, []

    def rows():
        yield (1, 0, b"id", b"entry")
        successors.append(database.writer())

    def write():
        with frozen.transaction():
            frozen.copy_in("entry", ["int8", "int8", "bytea", "bytea"], rows() if during_copy else [(1, 0, b"", b"")])
            successors.append(database.writer())

    with pytest.raises(LedgerUnavailable):
        write()
    successors[-1].accept(upload(1))
    assert database.snapshot().totals().entries == 2


def test_writer_notices_a_rollback_behind_its_connection(database):
    ledger = database.writer()
    ledger.accept(upload(1))
    database.admin.execute("UPDATE {schema}.store SET commits = commits - 1")
    with pytest.raises(LedgerUnavailable, match="rolled back"):
        ledger.accept(upload(2))


def test_snapshot_is_stable_through_an_upload_and_a_rebuild(database):
    ledger = database.writer()
    ledger.accept(upload(1))
    before, snapshot = ledger.totals(), database.snapshot()
    ledger.accept(upload(2))
    ledger.book_anew()
    assert snapshot.totals() == before != ledger.totals()


def test_older_rules_are_rebuilt_and_newer_ones_refused(database):
    ledger = database.writer()
    ledger.accept(upload(1))
    before = ledger.totals()
    database.admin.execute("DELETE FROM {schema}.sums; UPDATE {schema}.rules SET number = 1")
    assert database.writer().totals() == before
    database.admin.execute("UPDATE {schema}.rules SET number = number + 1")
    with pytest.raises(LocalError, match="upgrade tapmesh"):
        database.writer()


@pytest.mark.parametrize(
    ("change", "error", "message"),
    [
        ("UPDATE {schema}.store SET version = 2", LedgerDamaged, "has version 2"),
        ("UPDATE {schema}.store SET venue_id = 'other'", WrongVenue, "another venue"),
        ("DROP TABLE {schema}.store", LedgerDamaged, "not a complete ledger"),
    ],
)
def test_foreign_schema_is_refused(database, change, error, message):
    database.writer()
    database.admin.execute(change)
    with pytest.raises(error, match=message):
        database.writer()


def test_processes_that_start_together_create_one_ledger(database):
    sessions = [database.enter_context(closing(Session(database.database))) for _ in range(4)]
    with ThreadPoolExecutor(len(sessions)) as pool:
        list(pool.map(create_ledger, sessions))
    assert has_ledger(database.admin)


def test_role_needs_no_more_than_its_own_schema(database, database_address):
    role = database.admin.execute("SELECT current_database()")[0][0]
    database.admin.execute(f"CREATE ROLE {role} LOGIN")
    with Database(f"{database_address}&user={role}") as limited, pytest.raises(LocalError, match="GRANT CREATE"):
        limited.writer()
    database.admin.execute(f"CREATE SCHEMA {{schema}} AUTHORIZATION {role}")
    with Database(f"{database_address}&user={role}") as limited:
        limited.writer().accept(upload(1))
    assert database.snapshot().totals().entries == 2


@pytest.mark.full
def test_commit_that_no_standby_has_is_never_reported_as_durable(require_program):
    with postgres(require_program) as server, Database(server.address()) as database, ThreadPoolExecutor() as pool:

        def commit_waits():
            return server.execute(f"SELECT pid {WAITING_COMMITS}")

        for setting in ("synchronous_commit = off", "client_min_messages = error", "synchronous_standby_names = '*'"):
            server.execute(f"ALTER SYSTEM SET {setting}")
        server.stop()
        server.start()
        with server.replica():
            ledger = database.writer()
        accepted = pool.submit(ledger.accept, upload(1))
        eventually(commit_waits)
        server.execute(f"SELECT pg_cancel_backend(pid) {WAITING_COMMITS}")
        with pytest.raises(LedgerUnavailable, match="did not confirm"):
            accepted.result()
        # The entries are visible now, so a successor would acknowledge them as known without a write.
        assert database.snapshot().totals().entries == 2
        successor = pool.submit(database.writer)
        eventually(commit_waits)
        assert not successor.done()
        with server.replica():
            assert successor.result().totals().entries == 2


@pytest.mark.full
def test_takeover_works_through_pgbouncer(require_program):
    with (
        postgres(require_program) as server,
        server.pgbouncer(require_program, "owner") as address,
        Database(address) as database,
    ):
        old = database.writer()
        old.accept(upload(1))
        new = database.writer()
        with pytest.raises(LedgerUnavailable):
            old.accept(upload(2))
        new.accept(upload(3))
        assert database.snapshot().totals() == new.totals()
