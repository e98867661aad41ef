"""The PostgreSQL backend against a real server that crashes, stalls or denies access."""

import os
import re
import signal
import sys
from collections import Counter
from pathlib import Path

import pytest

from gateway.backends import postgres as backend
from gateway.backends.delivery import DeliveryStatus
from gateway.backends.postgres import PostgresBackend
from gateway.backends.postgres_tables import TAPS
from gateway.upstreams.postgres import PostgresAddress
from tests.support.backends.example_receiver import BAR, PAGE, Bar
from tests.support.backends.gateway import gateway, until_delivered
from tests.support.backends.postgres import SUMS, server, tap, tell
from tests.support.processes.nodes import own_venue
from tests.support.settlement.postgres import Server

__all__ = ["server"]  # Fixtures.


def test_each_tap_is_stored_once_after_a_server_crash_and_a_resend(server: Server, tmp_path: Path) -> None:
    bar = Bar(own_venue(), tmp_path)
    bar.open_event()
    bar.sell(bands=20, sales=10)
    server.stop()
    with gateway(bar, server.address()) as program:
        program.until("unreachable")
        server.start()
        program.until("told")
        server.stop()
        server.start()
        program.type("resend")
        assert until_delivered(program) >= 20 * 12
        assert Counter(dict(server.execute(SUMS))) == bar.expected
        assert server.execute("SELECT DISTINCT bar FROM tapmesh_tap") == [(BAR,)]


@pytest.mark.full
async def test_missing_privileges_error_quotes_the_documented_sql(server: Server) -> None:
    server.execute("CREATE USER taps", "REVOKE CREATE ON SCHEMA public FROM PUBLIC")
    table = PostgresBackend(PostgresAddress(server.address("taps")))
    answer = await tell(table, tap("a", 650))
    assert answer.kind is DeliveryStatus.MISCONFIGURED and TAPS.definition in answer.message
    *_, statements = re.findall(r"^```sql\n(.*?)^```", PAGE.read_text(encoding="utf-8"), re.DOTALL | re.MULTILINE)
    create, grant = statements.split(";\n", 1)
    assert create == TAPS.definition
    server.execute(create)
    answer = await tell(table, tap("a", 650))
    assert answer.kind is DeliveryStatus.MISCONFIGURED and "GRANT SELECT, INSERT, UPDATE" in answer.message
    server.execute(grant)
    assert (await tell(table, tap("a", 650), tap("a", 0, 3), tap("a", 650, 2))).kind is DeliveryStatus.ACCEPTED
    assert server.execute("SELECT revision, amount FROM tapmesh_tap") == [(3, 0)]
    server.execute("ALTER TABLE tapmesh_tap ADD CHECK (amount < 1000)")
    assert (await tell(table, tap("b", 5000))).kind is DeliveryStatus.REFUSED
    await table.close()


@pytest.mark.full
async def test_stalled_server_times_out(server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    table = PostgresBackend(PostgresAddress(server.address()))
    assert (await tell(table, tap("a", 650))).kind is DeliveryStatus.ACCEPTED
    ((process,),) = server.execute("SELECT pid FROM pg_stat_activity WHERE application_name = 'tapmesh'")
    os.kill(process, signal.SIGSTOP)
    try:
        monkeypatch.setattr(backend, "BATCH_TIMEOUT_S", 0.0)
        assert (await tell(table, tap("b", 900))).kind is DeliveryStatus.TIMED_OUT
        monkeypatch.undo()
        assert (await tell(table, tap("b", 900))).kind is DeliveryStatus.ACCEPTED
    finally:
        os.kill(process, signal.SIGCONT)
    await table.close()


async def test_missing_psycopg_error_names_the_extra(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "psycopg", None)
    answer = await tell(PostgresBackend(PostgresAddress("postgresql://taps@db.example/shop")), tap("a", 650))
    assert answer.kind is DeliveryStatus.MISCONFIGURED and "pip install 'tapmesh[postgres]'" in answer.message
