"""The PostgreSQL backend with several listed hosts, and with a password from a mounted file."""

import socket

import pytest
import trio

from gateway.backends.delivery import DeliveryStatus
from gateway.backends.notices import BackendRolledBack
from gateway.backends.postgres import BATCH_TIMEOUT_S, PostgresBackend
from gateway.upstreams.postgres import parse_postgres_address
from tests.support.backends.postgres import server, tap, tell
from tests.support.backends.recovery import gateway

__all__ = ["server"]
pytestmark = pytest.mark.full


@pytest.mark.proves("C7")
async def test_delivery_follows_the_primary_from_one_listed_host_to_the_other(server, tmp_path):
    with server.replica() as replica:
        async with gateway(tmp_path / "a", f"postgresql://owner@{replica.host()},{server.host()}/shop") as gate:
            await gate.deliver(1, 2)
            replica.lag()
            await gate.deliver(3)
            server.stop()
            replica.start()
            await gate.top_up(4)
            await gate.worker.run_round()
            assert "read-only" in gate.worker.last_error and "No such file" in gate.worker.last_error
            replica.execute("SELECT pg_promote()")
            await gate.deliver(5)
            assert replica.execute("SELECT sum(amount) FROM tapmesh_tap") == [(15,)]
            assert len(gate.noticed(BackendRolledBack)) == 1 and await gate.worker.dead_letter_ids() == []


async def test_delivery_follows_the_primary_behind_a_pgbouncer_on_each_host(server, require_program):
    with (
        server.replica() as replica,
        server.pgbouncer(require_program, "owner"),
        replica.pgbouncer(require_program, "owner"),
    ):
        for hosts in ((replica, server), (server, replica)):
            address = f"postgresql://owner@{','.join(host.host(6432) for host in hosts)}/shop?connect_timeout=4"
            table = PostgresBackend(parse_postgres_address(address))
            assert (await tell(table, tap("a", 650))).kind is DeliveryStatus.ACCEPTED
            if hosts[0] is server:
                server.stop()
                replica.execute("SELECT pg_promote()")
                assert (await tell(table, tap("b", 400))).kind is DeliveryStatus.ACCEPTED
                assert replica.execute("SELECT count(*) FROM tapmesh_tap WHERE amount = 400") == [(1,)]
            await table.close()


async def test_time_spent_on_a_silent_host_does_not_count_towards_the_batch(server, nursery, mock_clock):
    async def stall(listener):
        connection, _ = await trio.to_thread.run_sync(listener.accept)
        with connection:
            mock_clock.jump(2 * BATCH_TIMEOUT_S)
            await trio.lowlevel.checkpoint()

    with socket.create_server(("127.0.0.1", 0)) as silent:
        nursery.start_soon(stall, silent)
        hosts = f"127.0.0.1:{silent.getsockname()[1]},{server.host()}"
        table = PostgresBackend(parse_postgres_address(f"postgresql://owner@{hosts}/shop"))
        assert (await tell(table, tap("a", 650))).kind is DeliveryStatus.ACCEPTED
        await table.close()


async def test_password_comes_from_a_mounted_file_and_may_change(server, tmp_path):
    ((rules,),) = server.execute("CREATE USER taps SUPERUSER PASSWORD 'right: one'", "SHOW hba_file")
    await trio.Path(rules).write_text("local all taps scram-sha-256\nlocal all all trust\n", encoding="utf-8")
    server.stop()
    server.start()
    link, mounted = tmp_path / "password", tmp_path / "..data"
    link.symlink_to(mounted)
    table = PostgresBackend(parse_postgres_address(f"{server.address('taps')}&password_file={link}"))
    missing = await tell(table, tap("a", 650))
    assert missing.kind is DeliveryStatus.MISCONFIGURED and str(link) in missing.message
    mounted.touch(0o644)
    mounted.write_text("hunter2\n", encoding="utf-8")
    wrong = await tell(table, tap("a", 650))
    assert wrong.is_outage and "authentication failed" in wrong.message and "hunter2" not in wrong.message
    mounted.write_text("right: one\n", encoding="utf-8")
    assert (await tell(table, tap("a", 650))).kind is DeliveryStatus.ACCEPTED
    await table.close()
