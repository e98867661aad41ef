"""Stalls, timeouts and poolers, with a real PostgreSQL: a stuck session gives up, and a slow or idle one does not."""

import os
import signal
from contextlib import closing, nullcontext

import pytest
import trio

from gateway.settlement.accounting.rows import LedgerUnavailable
from gateway.settlement.postgres import connection, stalls
from gateway.settlement.postgres.connection import Session
from gateway.settlement.postgres.fiscal import PostgresFiscalConnection
from gateway.settlement.postgres.store import PostgresStore
from gateway.settlement.postgres.transactions import Snapshot
from tests.support.processes.programs import eventually
from tests.support.settlement.database import VENUE, Database, database, upload
from tests.support.settlement.postgres import postgres

__all__ = ["database"]
SLOW = "SELECT pg_sleep(%s) FROM {schema}.store"


@pytest.fixture
def impatient(monkeypatch):
    """Return a function that makes every silence suspicious from now on."""
    return lambda: monkeypatch.setattr(stalls, "STALL_S", 0.0)


def test_frozen_server_process_ends_the_write(database, impatient):
    ledger = database.writer()
    pid = database.session.server_connection().server.pid
    impatient()
    os.kill(pid, signal.SIGSTOP)
    try:
        with pytest.raises(LedgerUnavailable, match="no response"):
            ledger.accept(upload(1))
    finally:
        os.kill(pid, signal.SIGCONT)
    assert database.session.is_broken


def test_lock_ends_a_read(database, impatient):
    ledger = database.writer()
    database.admin.execute("BEGIN; LOCK {schema}.entry")
    impatient()
    with pytest.raises(LedgerUnavailable, match="no response"):
        ledger.totals()


@pytest.mark.full
def test_running_statement_is_awaited_but_not_for_ever(database, impatient, monkeypatch):
    database.writer()
    monkeypatch.setattr(stalls, "_RECHECK_S", 0.0)
    monkeypatch.setattr(connection, "UNRESPONSIVE_S", 0.0)
    detector, verdicts = database.session.server_connection().is_stalled, []

    def observe(silence_s):
        if verdicts or other.execute(
            "SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep' AND pid = %s", (pid,)
        ):
            verdicts.append(detector(silence_s))
            with pytest.raises(LedgerUnavailable, match="running one statement"):
                database.session.check_responsive()
        if len(verdicts) == 3:
            monkeypatch.setattr(stalls, "STATEMENT_MAX_S", 0.0)
        return any(verdicts)

    other, pid = database.admin, database.session.server_connection().server.pid
    database.session.server_connection().is_stalled = observe
    impatient()
    with pytest.raises(LedgerUnavailable, match="no response"):
        database.session.execute(SLOW, (600,))
    assert verdicts[:4] == [False, False, False, True]


async def test_idle_writer_that_cannot_commit_releases_the_lease(database, database_address, tmp_path, monkeypatch):
    monkeypatch.setattr("gateway.settlement.postgres.store.RENEW_S", 0.01)

    async def stay_idle():
        async with PostgresStore(tmp_path, VENUE.root, database_address).sole_writer(print) as session:
            session.claim()
            database.admin.execute("UPDATE {schema}.store SET writer = 'another'")
            await trio.sleep_forever()

    with pytest.RaisesGroup(LedgerUnavailable):
        await stay_idle()
    assert database.admin.execute("SELECT 1 FROM {schema}.lease WHERE expires > now()") == []


def test_fiscal_connection_replaces_a_session_that_ended_while_idle(database):
    database.writer()
    others = "FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()"
    with closing(PostgresFiscalConnection(database.database)) as fiscal:
        for _ in range(2):
            assert fiscal.read_acks() == {}
            database.admin.execute(f"SELECT pg_terminate_backend(pid, 60000) {others}")


@pytest.mark.full
@pytest.mark.parametrize("is_pooled", [False, True])
def test_server_timeouts_do_not_apply(require_program, is_pooled):
    with (
        postgres(require_program) as server,
        server.pgbouncer(require_program, "owner") if is_pooled else nullcontext(server.address()) as address,
    ):
        names = [
            name
            for (name,) in server.execute(
                "SELECT name FROM pg_settings WHERE name ~ '^(statement|lock|.*transaction.*)_timeout'"
            )
        ]
        server.execute(*(f"ALTER ROLE owner SET {name} = '1h'" for name in names))
        with Database(address) as database:
            database.writer()
            snapshot = database.enter_context(closing(Snapshot(database.database)))
            for session, context in (
                (database.session, "reading"),
                (database.session, "transaction"),
                (snapshot, "reading"),
            ):
                with getattr(session, context)():
                    assert {session.execute(f"SHOW {name}")[0][0] for name in names} <= {"0", "10s"}


@pytest.mark.full
def test_ledger_follows_the_primary_behind_a_pgbouncer_on_each_host(require_program):
    with (
        postgres(require_program) as server,
        server.replica() as replica,
        server.pgbouncer(require_program, "owner"),
        replica.pgbouncer(require_program, "owner"),
    ):
        for number, hosts in enumerate([(replica, server), (server, replica)]):
            with Database(
                f"postgresql://owner@{','.join(host.host(6432) for host in hosts)}/shop?connect_timeout=4"
            ) as database:
                database.writer().accept(upload(number))
        ((position,),) = server.execute("SELECT pg_current_wal_flush_lsn()")
        eventually(lambda: replica.execute(f"SELECT pg_last_wal_replay_lsn() >= '{position}'") == [(True,)])
        with (
            closing(PostgresFiscalConnection(database.database)) as fiscal,
            Database(database.database.address) as after,
        ):
            assert fiscal.read_acks() == {}
            server.stop()
            assert after.snapshot().totals().entries == 4
            with closing(Session(after.database)) as session, pytest.raises(LedgerUnavailable, match="read-only"):
                session.execute("SELECT")
            replica.execute("SELECT pg_promote()")  # Its PgBouncer still says at login that it is a replica.
            after.writer().accept(upload(2))
            assert fiscal.read_acks() == {}
            assert after.snapshot().totals().entries == 6
