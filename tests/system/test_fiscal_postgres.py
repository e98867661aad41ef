"""The fiscal agent and its commands with a real settlement service, a real PostgreSQL and the mock API."""

import json
import os
import shutil
import signal
import subprocess
import zipfile
from contextlib import closing

import pytest
import trio
from click.testing import CliRunner

from gateway.settlement.postgres.connection import Session, VenueDatabase
from gateway.settlement_api import BatchStatus, OfferedBatch
from gateway.upstreams.settlement import SettlementClient, parse_upstream
from mesh.cli import main
from mesh.core.kinds import Lane, Role
from mesh.payments.formats.fiscal_mark import verify_mark
from mesh.shell.identity.keys import load_identity
from tests.support.factory import LogWriter
from tests.support.fiscal.processes import World
from tests.support.fiscal.simulation import FISH
from tests.support.processes.commands import SETTLEMENT
from tests.support.processes.deployment import start_settlement, stop, use_database
from tests.support.processes.programs import eventually, run_ok, unwrap
from tests.support.settlement.postgres import postgres, server_programs


class Site(World):
    """A `World` whose entries arrive through a running settlement service. Without `address` it uses SQLite."""

    def __init__(self, directory, stack, address=None):
        self.stack, self.address, self.service, self.logs = stack, address, None, []
        self.epoch, self.since, self.acknowledged = b"", 0, 0
        super().__init__(directory)
        stack.enter_context(self.trial)
        self.gateway = load_identity(self.venue.device("gate", Role.GATEWAY).write_directory(directory / "gate"))
        if address is not None:
            use_database(self.settlement, address)
        self.serve()
        self.arrives()
        self.set_up()

    def serve(self):
        self.service = self.stack.enter_context(start_settlement(self.settlement))
        self.upstream = self.service.until("ready")["address"]

    def call(self, method, *arguments):
        async def request():
            client = SettlementClient(self.gateway, parse_upstream(self.upstream))
            try:
                return await method(client, *arguments)
            finally:
                await client.close()

        return trio.run(request)

    def arrives(self, *logs):
        """Upload every log so far, newest first, so that a restored ledger numbers them differently."""
        self.logs = [log for log in logs if log not in self.logs] + self.logs
        if self.service is not None:
            batches = [OfferedBatch(*run) for log in self.logs for run in log.runs()]
            outcomes = self.call(SettlementClient.post_runs, batches).outcomes
            assert {outcome.code for outcome in outcomes} == {BatchStatus.ACCEPTED}

    def poll_acknowledgements(self):
        """Return the highest receipt that a gateway has seen acknowledged, keeping its cursor as a gateway does."""
        page = self.call(SettlementClient.marks, self.since)
        if page.epoch != self.epoch:
            page = self.call(SettlementClient.marks, 0)
        self.epoch, self.since = page.epoch, page.next_since
        for data in page.receipts:
            self.acknowledged = verify_mark(data, self.venue.root).mark.receipt
        return self.acknowledged

    def start_agent(self, *options, directory=None):
        return self.stack.enter_context(self.agent(*options, directory=directory))

    def copy(self, name):
        return shutil.copytree(self.settlement, self.directory / name, ignore=shutil.ignore_patterns("*.sock", "*-shm"))

    def sell_and_follow(self, agent):
        """Follow a new sale to the API, and its acknowledgement back."""
        self.sells(1)
        self.finishes(agent)
        eventually(lambda: self.poll_acknowledgements() == self.sold)

    def sql(self, statement):
        with closing(Session(VenueDatabase(self.address, self.venue.root.venue_id))) as admin:
            return admin.execute(statement)

    def status(self, directory=None):
        (status,) = json.loads(self.does("status", "--dir", directory or self.settlement, "--json"))
        return status

    def export(self, name):
        self.does("export", self.directory / name, "--dir", self.settlement)
        with zipfile.ZipFile(self.directory / name) as archive:
            return {member: archive.read(member) for member in archive.namelist() if member != "about.json"}


@pytest.fixture
def site(tmp_path, stack, database_address):
    return Site(tmp_path, stack, database_address)


@pytest.mark.full
@pytest.mark.proves("C15")
def test_standby_agent_takes_over_and_the_stale_one_comes_back(site):
    first = site.start_agent()
    site.sell_and_follow(first)
    other = site.copy("standby")  # Taken while the agent runs, and soon outdated.
    second = site.start_agent(directory=other)
    assert "is active" in second.until("standby")["reason"]
    site.sell_and_follow(first)
    stop(first)
    site.sell_and_follow(second)
    stop(second)
    site.sell_and_follow(site.start_agent())
    site.is_whole()
    assert (site.status()["declared"], site.status()["waiting"]) == (4, 0)


@pytest.mark.full
def test_migration_keeps_acknowledgements_status_and_export(tmp_path, stack, database_address):
    site = Site(tmp_path, stack)
    agent = site.start_agent()
    site.sells(2, 3)
    site.sell_and_follow(agent)
    stop(agent)
    stop(site.service)
    before = site.status(), site.export("sqlite.zip")
    use_database(site.settlement, database_address)
    run_ok(SETTLEMENT, "migrate", "--dir", site.settlement)
    assert (site.status(), site.export("postgresql.zip")) == before
    (site.settlement / "fiscal-marks.db").unlink()
    site.serve()
    site.acknowledged = 0
    assert site.poll_acknowledgements() == 3

    agent = site.start_agent()
    site.sell_and_follow(agent)
    site.settlement, former = site.copy("standby"), site.service
    stop(former)
    site.serve()
    site.sell_and_follow(agent)
    site.is_whole()


@pytest.mark.full
def test_running_agent_follows_a_migration(tmp_path, stack, database_address):
    site = Site(tmp_path, stack)
    agent = site.start_agent()
    site.sell_and_follow(agent)
    stop(site.service)
    use_database(site.settlement, database_address)
    run_ok(SETTLEMENT, "migrate", "--dir", site.settlement)
    site.serve()
    site.sell_and_follow(agent)
    site.is_whole()


@pytest.mark.full
@pytest.mark.parametrize("method", ["SQLite", "migrate", "pg_dump"])
def test_running_agent_survives_a_restore(tmp_path, stack, database_address, method):
    site, backup = Site(tmp_path, stack, None if method == "SQLite" else database_address), tmp_path / "backup"
    agent = site.start_agent()
    if method == "pg_dump":
        subprocess.run([server_programs() / "pg_dump", "-Fc", "--file", backup, database_address], check=True)
    else:
        run_ok(SETTLEMENT, "backup", backup, "--dir", site.settlement)
    site.sell_and_follow(agent)
    site.sell_and_follow(agent)
    stop(site.service)
    if method == "SQLite":
        for path in site.settlement.glob("settlement.db*"):
            path.unlink()
        backup.rename(site.ledger)
    elif method == "migrate":
        run_ok(SETTLEMENT, "migrate", "--dir", site.settlement, "--from", backup, "--replace")
    else:
        site.sql("DROP SCHEMA {schema} CASCADE")
        while "no ledger" not in agent.until("standby")["reason"]:
            pass
        subprocess.run([server_programs() / "pg_restore", "--dbname", database_address, backup], check=True)
        site.sql("UPDATE {schema}.lease SET expires = now()")  # Saves waiting for the leases in the dump.
    site.serve()
    site.arrives(LogWriter(site.venue.device("late", Role.READER), Lane.CONTROL))
    site.sell_and_follow(agent)
    site.is_whole()


@pytest.mark.full
def test_agent_survives_a_restart_a_lossy_failover_and_a_frozen_database(tmp_path, stack, require_program):
    server = stack.enter_context(postgres(require_program))
    site = Site(tmp_path, stack, server.address())
    agent = site.start_agent()
    site.sell_and_follow(agent)
    server.stop()
    agent.until("standby")
    server.start()
    site.service.until("ready")
    site.sell_and_follow(agent)
    with server.replica() as replica:
        replica.lag()
        site.sell_and_follow(agent)
        replica.fail_over()
    site.service.until("ready")
    site.sell_and_follow(agent)
    site.is_whole()

    backends = site.sql(
        "SELECT pid FROM pg_stat_activity WHERE application_name = 'tapmesh' AND pid <> pg_backend_pid()"
    )
    for (pid,) in backends:
        os.kill(pid, signal.SIGSTOP)
        stack.callback(os.kill, pid, signal.SIGCONT)
    stop(agent)


@pytest.mark.full
def test_frozen_agent_sends_nothing_after_it_wakes(site):
    other, first = site.copy("standby"), site.start_agent()
    site.sell_and_follow(first)
    first.process.send_signal(signal.SIGSTOP)
    second = site.start_agent(directory=other)
    site.sell_and_follow(second)
    first.process.send_signal(signal.SIGCONT)
    first.until("standby")
    site.sell_and_follow(second)
    second.kill()
    site.sql("UPDATE {schema}.lease SET expires = now() WHERE name = 'fiscal'")  # Saves waiting for it.
    site.sell_and_follow(first)
    site.is_whole()


@pytest.mark.full
def test_stale_agent_adopts_a_resubmission_and_a_reset(site):
    site.trial.request("reject-containing Fish", "does")
    site.sells(1, lines=FISH)
    first = site.start_agent()
    site.sell_and_follow(first)
    stop(first)
    site.trial.request("well", "does")
    other = site.copy("standby")
    second = site.start_agent("--retry-rejected", directory=other)
    assert second.until("declared")["receipt"] == 1
    stop(second)
    site.sells(1)
    assert "1 sales are left" in site.does("reset", "Bar A", "--dir", other)
    site.sell_and_follow(site.start_agent())
    assert [system["sales"] for system in site.trial.request("journal", "journal")["systems"]] == [2, 1]
    status = site.status()
    assert (status["declared"], status["left"], status["rejected"]) == (3, 1, [])


@pytest.mark.full
def test_commands_that_write_are_refused_while_another_machine_sends(site, monkeypatch):
    monkeypatch.setattr("gateway.settlement.storage.store.COMMAND_WAIT_S", 0.0)
    other = site.copy("standby")
    site.start_agent().until("ready")
    company, answers = site.directory / "company.toml", site.directory / "answers"
    for words in (["setup", company], ["reset", "Bar A"], ["probe", "--answers", answers]):
        result = CliRunner().invoke(main, ["fiscal", *map(str, words), "--dir", str(other)])
        assert result.exit_code == 2 and "stopped on every machine" in unwrap(result.output)
