"""The settlement service and its commands on a real PostgreSQL. `test_failover.py` kills and freezes them."""

import json
import shutil
import socket
import subprocess
from contextlib import ExitStack, closing
from http import HTTPStatus

import apsw
import pytest

from gateway.settlement.postgres.connection import Session, VenueDatabase
from mesh.shell.identity.keys import load_identity
from tests.support.processes.commands import SETTLEMENT, TAPMESH
from tests.support.processes.deployment import (
    HOST,
    LISTEN,
    create_office,
    enrol,
    ledger_report,
    start_settlement,
    stop,
    use_database,
)
from tests.support.processes.event import unpack_event
from tests.support.processes.programs import eventually, run, run_ok
from tests.support.settlement import online_shop as stock
from tests.support.settlement.postgres import postgres, server_programs


def failure(code, *arguments):
    result = run(SETTLEMENT, *arguments)
    assert result.returncode == code and "Traceback" not in result.stderr, result
    return result.stderr


@pytest.fixture
def event(tmp_path):
    """An event of a released version, whose ledger was posted under older rules."""
    with unpack_event("68aeeda", tmp_path) as unpacked:
        yield unpacked


@pytest.fixture
def home(tmp_path):
    return enrol(create_office(tmp_path / "office"), "settlement", "settlement")


def reports(home):
    """Return the results of every command that reads a ledger, without the clock's readings."""
    commands = ("settlement show --json", "settlement takings", "settlement stock", "settlement verify", "cases list")
    results = {command: run_ok(TAPMESH, *command.split(), "--dir", home) for command in commands}
    status, night = (
        json.loads(run(TAPMESH, *words, home, "--json").stdout) for words in (["status"], ["night", "--dir"])
    )
    return results, status["settlement"]["ledger"], night | {"unix_ms": 0}


@pytest.mark.full
def test_migrated_ledger_gives_the_same_reports_and_continues(event, database_address):
    home, twin = event.directory / "settlement", event.directory / "twin"
    with start_settlement(shutil.copytree(home, twin)) as service:
        service.until("ready")
        eventually(lambda: (report := ledger_report(twin))["verified"] == report["entries"])
        stop(service)
    use_database(home, database_address)
    assert "settlement migrate" in failure(2, "run", "--dir", home, *LISTEN)
    assert "the ledger matches its entries" in run_ok(SETTLEMENT, "migrate", "--dir", home)
    assert not (home / "settlement.db").exists()
    assert reports(home) == reports(twin)

    event.switch_rules()
    event.open()
    event.tap("order beer", "ntag213")
    event.wait_until_settled()
    before, after = ledger_report(twin), ledger_report(home)
    assert (after["sales_minor"], after["epoch"]) == (before["sales_minor"] + 600, before["epoch"])
    event.close()
    (home / "device.toml").unlink()
    assert "was moved to PostgreSQL" in failure(2, "run", "--dir", home, *LISTEN)


@pytest.mark.full
def test_failed_migration_changes_nothing(event, database_address):
    home = event.directory / "settlement"
    with start_settlement(home) as service:
        service.until("ready")
        assert "no database is configured" in failure(2, "migrate", "--dir", home)
        use_database(home, database_address)
        assert "in use" in failure(2, "migrate", "--dir", home)
        stop(service)
    with closing(apsw.Connection(str(home / "settlement.db"))) as db:
        db.execute("UPDATE sums SET venue_sales = venue_sales + 1")
    damaged = (home / "settlement.db").read_bytes()
    assert "differs from its own entries" in failure(4, "migrate", "--dir", home)
    assert "not a database" in failure(4, "migrate", "--dir", home, "--from", home / "root.pem")
    assert (ledger_report(home)["entries"], (home / "settlement.db").read_bytes()) == (0, damaged)


@pytest.mark.full
@pytest.mark.parametrize("method", ["backup", "backup to SQLite", "pg_dump"])
def test_restored_ledger_begins_an_epoch_and_gets_the_later_sales(event, database_address, method):
    home, backup = event.directory / "settlement", event.directory / "backup"
    use_database(home, database_address)
    run_ok(SETTLEMENT, "migrate", "--dir", home)
    event.switch_rules()
    event.open()
    if method == "pg_dump":
        subprocess.run([server_programs() / "pg_dump", "-Fc", "--file", backup, database_address], check=True)
    else:
        run_ok(SETTLEMENT, "backup", backup, "--dir", home)
    event.tap("order beer", "ntag213")
    event.wait_until_settled()
    before = ledger_report(home)
    event.close()
    with closing(Session(VenueDatabase(database_address, load_identity(home).root.venue_id))) as admin:
        if method == "backup":
            admin.execute("UPDATE {schema}.lease SET expires = now()")  # Saves waiting for the killed service's.
            assert "add --replace" in failure(2, "migrate", "--dir", home, "--from", backup)
            run_ok(SETTLEMENT, "migrate", "--dir", home, "--from", backup, "--replace")
        elif method == "pg_dump":
            subprocess.run(
                [server_programs() / "pg_restore", "--clean", "--dbname", database_address, backup], check=True
            )
            admin.execute("UPDATE {schema}.lease SET expires = now()")
        else:
            (home / "device.toml").unlink()
            backup.rename(home / "settlement.db")
    assert ledger_report(home)["sales_minor"] == before["sales_minor"] - 600

    event.open()
    event.tap("order fries", "ntag424")
    event.wait_until_settled()
    after = ledger_report(home)
    assert (after["sales_minor"], after["epoch"] == before["epoch"]) == (before["sales_minor"] + 440, False)
    run_ok(SETTLEMENT, "verify", "--dir", home)


@pytest.mark.full
def test_promotion_of_a_lagging_replica_is_repaired_unattended(event, require_program):
    home = event.directory / "settlement"
    with postgres(require_program) as server, server.replica() as replica:
        use_database(home, server.address())
        run_ok(SETTLEMENT, "migrate", "--dir", home)
        before = ledger_report(home)["sales_minor"]
        event.switch_rules()
        event.open()
        replica.lag()
        event.tap("order beer", "ntag213")
        event.wait_until_settled()
        replica.fail_over()
        eventually(lambda: ledger_report(home)["sales_minor"] == before + 600)  # Resent without any new sale.
        event.tap("order fries", "ntag424")
        event.wait_until_settled()
        assert ledger_report(home)["sales_minor"] == before + 600 + 440


@pytest.mark.full
def test_standby_takes_over_the_shop_and_the_stock(tmp_path, database_address):
    event, home = stock.Event(tmp_path), tmp_path / "settlement"
    event.deliver()
    event.enrol_all()
    use_database(home, database_address)
    with ExitStack() as stack:
        active = stack.enter_context(event.service())
        shop, address = stock.Shop(active.until("shop")), active.until("ready")["address"]
        event.forward(address, event.office / "manager")
        taken = shop.take("web-1", 2)
        assert (taken[0], taken[1]["left"]) == (HTTPStatus.OK, 1)

        copy = shutil.copytree(home, tmp_path / "standby", ignore=shutil.ignore_patterns("*.sock"))
        standby = stack.enter_context(start_settlement(copy, "--shop", "0"))
        shop, waiting = stock.Shop(standby.until("shop")), standby.until("standby")
        assert f"process {active.process.pid} " in waiting["reason"]
        assert "on standby" in run(TAPMESH, "status", copy).stdout
        for port in (shop.port, waiting["port"]):
            with socket.create_connection((HOST, port)) as connection:
                assert connection.recv(1) == b""

        stop(active)
        address = standby.until("ready")["address"]
        assert len(json.loads(run(TAPMESH, "status", copy, "--json").stdout)["settlement"]["contacts"]) == 1
        assert shop.take("web-1", 2) == taken
        event.sell(1, beers=1)
        event.forward(address, tmp_path / "bar-a")
        assert shop.take("web-2", 1)[0] == HTTPStatus.CONFLICT
        assert event.stock()[0]["left"] == 0


@pytest.mark.full
def test_service_waits_for_a_database_that_is_down(home, require_program):
    with postgres(require_program) as server:
        use_database(home, server.address())
        assert "no settlement service has run there" in failure(2, "show", "--dir", home)
        server.stop()
        assert "is not available" in failure(4, "show", "--dir", home)
        with start_settlement(home) as service:
            for _ in range(2):
                assert "is not available" in service.until("standby")["reason"]
                server.start()
                service.until("ready")
                server.stop()
            stop(service)


@pytest.mark.full
def test_last_replica_serves_reports_and_backups(event, require_program):
    home = event.directory / "settlement"
    with postgres(require_program) as server, server.replica() as replica:
        use_database(home, f"postgresql://owner@{replica.host()},{server.host()}/shop")
        run_ok(SETTLEMENT, "migrate", "--dir", home)
        assert not run(SETTLEMENT, "show", "--dir", home).stderr
        before = reports(home)
        ((position,),) = server.execute("SELECT pg_current_wal_flush_lsn()")
        eventually(lambda: replica.execute(f"SELECT pg_last_wal_replay_lsn() >= '{position}'") == [(True,)])
        server.stop()
        assert reports(home) == before
        backup = run(SETTLEMENT, "backup", event.directory / "backup", "--dir", home)
        assert backup.returncode == 0 and "read from a replica" in backup.stderr


@pytest.mark.full
def test_doctor_checks_that_commits_are_durable(home, require_program):
    def diagnosis():
        checks = json.loads(run(TAPMESH, "doctor", "--dir", home, "--json").stdout)["checks"]
        (check,) = (check for check in checks if check["name"] == "ledger")
        return check["outcome"], check["found"]

    with postgres(require_program) as server:
        use_database(home, server.address())
        results = [diagnosis()]
        for setting in ("fsync = on", "synchronous_standby_names = '*'"):
            server.execute(f"ALTER SYSTEM SET {setting}")
            server.stop()
            server.start()
            results.append(diagnosis())
        assert "a synchronous replica is not connected" in results[-1][1]
        with server.replica():
            eventually(lambda: server.execute("SELECT 1 FROM pg_stat_replication WHERE sync_state = 'sync'"))
            results.append(diagnosis())
    results.append(diagnosis())
    assert [verdict for verdict, _ in results] == ["bad", "remark", "bad", "good", "bad"]
    assert "is not available" in results[-1][1]


@pytest.mark.full
@pytest.mark.parametrize(
    ("address", "message"),
    [
        ("mysql://me:hunter2@127.0.0.1/db", "must have the form postgresql://"),
        ("postgresql://me:hunter2%zz@127.0.0.1/db", "not a valid address"),
        ("{address}&user=nobody&password=hunter2", "refused the login"),
        ("{address}&password_file=/no/such/file", "/no/such/file"),
    ],
)
def test_bad_address_is_explained_without_its_password(home, database_address, address, message):
    use_database(home, address.format(address=database_address))
    error = failure(2, "run", "--dir", home, *LISTEN)
    assert message in error
    assert "hunter2" not in error + run(TAPMESH, "device", "settings", "--dir", home).stdout
