"""Run the labelled code blocks of docs/administration/postgresql.md, starting from a SQLite ledger with sales."""

import shutil
from dataclasses import dataclass, field

import pytest

from tests.support.network.load_balancer import LoadBalancer
from tests.support.processes.commands import SETTLEMENT
from tests.support.processes.deployment import create_office, enrol, ledger_report, start_settlement
from tests.support.processes.launchers import install_command
from tests.support.processes.manual import POSTGRESQL_PAGE, Machines, blocks
from tests.support.processes.programs import run_ok
from tests.support.settlement.cluster import HOST, Cluster, SynchronousPair
from tests.support.settlement.uploader import PRICE_MINOR, Uploader

MACHINES = ("settlement-a", "settlement-b")


@dataclass
class LoopbackMachines(Machines):
    """The page's machines, which differ in their loopback address and their home directory."""

    cluster: Cluster | None = None
    addresses: dict = field(default_factory=lambda: dict(zip(MACHINES, LoadBalancer().machines, strict=True)))

    def command(self, machine, script):
        return ["bash", "-euo", "pipefail", "-c", script]

    def substitute(self, machine, text):
        text = text.replace("192.0.2.41,192.0.2.42,192.0.2.43", self.cluster.hosts)
        return super().substitute(machine, text.replace("PASSWORD", self.cluster.password))

    def environment(self, machine):
        address = self.addresses[machine]
        return super().environment(machine) | {
            "TAPMESH_LISTEN": f"{address}:7451",
            "TAPMESH_METRICS": f"{address}:9451",
        }


@pytest.mark.full
def test_page_moves_a_ledger_starts_a_standby_and_restores(tmp_path, stack, require_program, monkeypatch):
    cluster = stack.enter_context(SynchronousPair(require_program))
    cluster.start()
    machines = LoopbackMachines("", tmp_path, cluster=cluster)
    stack.callback(lambda: [terminal.close() for terminal in machines.terminals.values()])
    install_command(tmp_path)
    for name in ("stick", *(f"{machine}/var" for machine in MACHINES)):
        (tmp_path / name).mkdir(parents=True)
    shutil.copy(cluster.authority, tmp_path / "stick")
    first, second = (tmp_path / machine / "var" / "riverside" for machine in MACHINES)
    office = create_office(tmp_path / "office")
    enrol(office, "Settlement", "settlement", directory=first)
    uploader = Uploader(enrol(office, "Bar", "reader", "till"))
    with start_settlement(first) as service:
        uploader.sell_and_upload(service.until("ready")["address"])

    for block in blocks(POSTGRESQL_PAGE.read_text(encoding="utf-8")):
        machines.execute(block)
        if block.running:
            assert "STANDBY" in machines.terminals["settlement-b"].seen[-1]
            uploader.sell_and_upload(f"https://{machines.addresses['settlement-a']}:7451")
            assert len(uploader.epochs) == 1

    def sell_through_second_machine():
        with start_settlement(second, f"--metrics={HOST}:0") as service:
            uploader.sell_and_upload(service.until("ready")["address"])
            service.process.terminate()
            assert service.wait() == 0
        assert ledger_report(first)["sales_minor"] == uploader.sales * PRICE_MINOR

    monkeypatch.setenv("HOME", str(tmp_path / "settlement-b"))
    sell_through_second_machine()
    assert len(uploader.epochs) == 2

    cluster.run(cluster.programs / "pg_dump", "--format=custom", "--file=dump", "--dbname", cluster.address())
    cluster.run(cluster.programs / "pg_restore", "--clean", "--dbname", cluster.address(), "dump")
    sell_through_second_machine()
    assert len(uploader.epochs) == 3
    run_ok(SETTLEMENT, "verify", "--dir", first)
