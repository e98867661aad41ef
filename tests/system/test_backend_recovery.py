"""Delivery to a real PostgreSQL server that loses data, rejects rows or blocks."""

import psycopg
import pytest

from gateway.backends import postgres as backend
from gateway.backends.notices import BackendRolledBack, BackendUnavailable
from gateway.backends.postgres_tables import TAPS
from gateway.settlement_api import OfferedBatch
from mesh.core.kinds import Role
from tests.support.backends.recovery import gateway, shared_server
from tests.support.factory import LogWriter, Wristband

__all__ = ["shared_server"]  # Fixtures.


pytestmark = pytest.mark.full
SESSIONS = "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'tapmesh'"


@pytest.fixture
def server(shared_server):
    """A server with the table of taps. The role `taps` can write to it, and cannot create a cursor table."""
    grant = "GRANT SELECT, INSERT, UPDATE ON tapmesh_tap TO taps"
    shared_server.execute("DROP TABLE IF EXISTS tapmesh_tap, tapmesh_cursor", TAPS.definition, grant)
    return shared_server


@pytest.mark.proves("C7")
@pytest.mark.parametrize(("user", "resent"), [("owner", 2), ("taps", 5)])
async def test_idle_gateway_resends_after_failover_behind_pgbouncer(server, tmp_path, require_program, user, resent):
    with server.replica() as replica, server.pgbouncer(require_program, user) as address:
        async with gateway(tmp_path / "a", address) as gate:
            await gate.deliver(1, 2, 3)
            replica.lag()
            await gate.deliver(4, 5)
            replica.fail_over()
            assert server.count_taps() == 3
            await gate.deliver()
            assert (server.count_taps(), gate.noticed(BackendRolledBack)) == (5, [BackendRolledBack(resent)])
            await gate.deliver(6)
            assert server.execute("SELECT sum(amount) FROM tapmesh_tap") == [(21,)]


@pytest.mark.proves("C7")
@pytest.mark.parametrize(
    ("user", "loss"),
    [
        ("owner", "DROP TABLE tapmesh_tap"),
        ("owner", "DROP TABLE tapmesh_tap, tapmesh_cursor"),
        ("owner", "TRUNCATE tapmesh_tap"),
        ("owner", "DELETE FROM tapmesh_tap"),
        ("taps", "TRUNCATE tapmesh_tap"),
        ("taps", "DELETE FROM tapmesh_tap"),
    ],
)
async def test_gateway_that_refills_the_table_does_not_hide_the_loss_from_another(server, tmp_path, user, loss):
    address = server.address(user)
    async with gateway(tmp_path / "a", address) as first, gateway(tmp_path / "b", address) as second:
        far_till = LogWriter(second.venue.device("far till", Role.TILL))
        Wristband(second.venue, 99).issue(far_till, 50)
        await second.updater.post_runs([OfferedBatch(*run) for run in far_till.runs()])
        for gate in (first, second):
            await gate.deliver(1, 2)
        server.execute(loss)
        for gate in (first, second, first, second):
            await gate.deliver()
        assert server.execute("SELECT amount FROM tapmesh_tap ORDER BY amount") == [(1,), (2,), (50,)]
        assert len(first.noticed(BackendRolledBack)) == len(second.noticed(BackendRolledBack)) == 1


async def test_restarts_and_lost_acknowledgements_cause_no_resend_and_no_alarm(server, tmp_path, monkeypatch):
    server.execute("ALTER DATABASE shop SET synchronous_commit = off")
    async with gateway(tmp_path / "a", server.address()) as gate:
        await gate.deliver(1, 2)
        await gate.top_up(3)
        with monkeypatch.context() as killed_before_recording:
            killed_before_recording.setattr("gateway.backends.local_ledger.LocalLedger.mark_delivered", lambda *_: None)
            await gate.worker.run_round()
    async with gateway(tmp_path / "a", server.address()) as gate:
        await gate.deliver()
        server.stop()
        server.start()
        server.execute("ALTER DATABASE shop RESET ALL")
        await gate.deliver()
        assert (
            gate.worker.delivered_count,
            server.count_taps(),
            gate.noticed(BackendRolledBack | BackendUnavailable),
        ) == (
            1,
            3,
            [],
        )


def on_13(action):
    return (
        (
            "CREATE OR REPLACE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS "
            f"$$ BEGIN IF NEW.amount = 13 THEN {action}; END IF; RETURN NEW; END $$"
        ),
        "CREATE TRIGGER fail BEFORE INSERT ON tapmesh_tap FOR EACH ROW EXECUTE FUNCTION fail()",
    )


@pytest.mark.parametrize(
    "fault",
    [
        ("ALTER TABLE tapmesh_tap ADD CHECK (amount <> 13)",),
        ("ALTER TABLE tapmesh_tap ENABLE ROW LEVEL SECURITY", "CREATE POLICY p ON tapmesh_tap USING (amount <> 13)"),
        on_13("RAISE 'unknown guest'"),
        on_13("PERFORM no_such_function()"),
        on_13("PERFORM pg_terminate_backend(pg_backend_pid())"),
    ],
    ids=["constraint", "row security", "trigger raises", "trigger bug", "session dies"],
)
async def test_bad_rows_become_dead_letters_while_the_rest_arrive(server, tmp_path, fault):
    server.execute(*fault)
    async with gateway(tmp_path / "a", server.address("taps")) as gate:
        await gate.deliver(13, 13, 13, 13, 1, 2)
        assert (server.count_taps(), len(await gate.worker.dead_letter_ids()), await gate.worker.undelivered()) == (
            2,
            4,
            4,
        )


async def test_dead_letter_delivered_late_survives_a_failover(server, tmp_path):
    server.execute(*on_13("RAISE 'unknown guest'"))
    async with gateway(tmp_path / "a", server.address()) as gate:
        await gate.deliver(1, 13, 2)
    server.execute("DROP TRIGGER fail ON tapmesh_tap")
    with server.replica() as replica:
        replica.lag()
        async with gateway(tmp_path / "a", server.address()) as gate:
            await gate.deliver()
            assert server.count_taps() == 3
            replica.fail_over()
            assert server.count_taps() == 2
            await gate.deliver()
            assert server.count_taps() == 3


@pytest.mark.parametrize("lock", ["LOCK tapmesh_tap", "SELECT FROM tapmesh_cursor FOR UPDATE"])
async def test_lock_is_an_outage_and_leaves_no_waiting_session(server, tmp_path, monkeypatch, lock):
    monkeypatch.setattr(backend, "LOCK_MS", 1)
    async with gateway(tmp_path / "a", server.address()) as gate:
        await gate.deliver(1)
        await gate.top_up(2, 3)
        with psycopg.connect(server.address()) as migration:
            migration.execute(lock)
            for _ in range(6):
                await gate.worker.run_round()
            assert server.execute(f"{SESSIONS} AND wait_event_type = 'Lock'") == [(0,)]
            assert "lock timeout" in gate.worker.last_error and await gate.worker.dead_letter_ids() == []
        await gate.deliver()
        assert server.count_taps() == 3


async def test_slow_trigger_is_cancelled_by_the_server(server, tmp_path, monkeypatch):
    monkeypatch.setattr(backend, "STATEMENT_MS", 200)
    server.execute(*on_13("PERFORM pg_sleep(3600)"))
    async with gateway(tmp_path / "a", server.address()) as gate:
        await gate.deliver(13, 1)
        assert (server.count_taps(), server.execute(f"{SESSIONS} AND wait_event = 'PgSleep'")) == (1, [(0,)])
