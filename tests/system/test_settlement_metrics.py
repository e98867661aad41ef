"""The metrics port of a settlement service: on SQLite, and through a takeover and outages on PostgreSQL."""

import shutil

import psycopg
import pytest

from mesh.core.kinds import Kind, Role
from tests.support.backends.example_receiver import Bar
from tests.support.factory import LogWriter, Wristband
from tests.support.network.metrics import METRICS, Scrape, fetch, until_metric
from tests.support.processes.commands import TAPMESH
from tests.support.processes.deployment import LISTEN, ledger_report, port_of, start_gateway, start_settlement
from tests.support.processes.nodes import NO_HEARTBEATS, Enrolled, own_venue, stop
from tests.support.processes.programs import Program
from tests.support.settlement.postgres import postgres


@pytest.fixture
def bar(tmp_path):
    """A gateway that holds one double spend."""
    bar = Bar(own_venue(), tmp_path, "Gate")
    bar.open_event()
    band, log = Wristband(bar.venue, 1), LogWriter(bar.device)
    issued, clone = band.issue(log, 2000), band.clone()
    bar.append(*((Kind.TAP, body.encode()) for body in (issued, band.sell(log, 650), clone.sell(log, 700))))
    return bar


@pytest.fixture
def ledger(bar, tmp_path):
    return Enrolled(bar.venue, tmp_path, "Ledger", Role.SETTLEMENT).directory


@pytest.mark.full
def test_service_reports_its_ledger_and_its_gateways(bar, ledger, lint_metrics):
    with start_settlement(ledger, METRICS) as service:
        with start_gateway(bar.directory, port_of(service), NO_HEARTBEATS):
            assert [line["event"] for line in service.seen] == ["metrics", "ready"]
            assert fetch(service, "/readyz") == (200, "ready\n")
            until_metric(service, "tapmesh_settlement_connected_devices", 1)
            connected = until_metric(service, "tapmesh_double_spends", 1)
        assert connected.value("tapmesh_settlement_connected_devices") == 1
        until_metric(service, "tapmesh_settlement_connected_devices", 0)
        scrape = until_metric(service, "tapmesh_entries", lambda count: count == ledger_report(ledger)["entries"])
        stop([service])
    assert scrape.value("tapmesh_settlement_active", store="sqlite") == 1
    assert scrape.value("tapmesh_settlement_commit_duration_seconds_sum") > 0
    assert scrape.value("tapmesh_settlement_refusals_total") == 0
    assert scrape.value("tapmesh_settlement_contact_age_seconds", device="Gate") > 0
    lint_metrics(scrape)


@pytest.mark.proves("C13")
@pytest.mark.full
def test_readiness_follows_the_lease_and_a_scrape_survives_the_database(
    bar, ledger, tmp_path, stack, require_program, lint_metrics
):
    server = stack.enter_context(postgres(require_program))
    stack.enter_context(server.replica())
    (ledger / "device.toml").write_text(f'ledger = "{server.address()}"\nmetrics = "127.0.0.1:0"\n')
    copy = shutil.copytree(ledger, tmp_path / "standby")
    first = stack.enter_context(Program(TAPMESH, "settlement", "run", "--dir", ledger, *LISTEN, "--json"))
    with start_gateway(bar.directory, port_of(first)):
        until_metric(first, "tapmesh_double_spends", 1)
    second = stack.enter_context(Program(TAPMESH, "settlement", "run", "--dir", copy, *LISTEN, "--json"))
    second.until("standby")
    status, reason = fetch(second, "/readyz")
    assert status == 503 and reason.startswith("standby: process") and fetch(second, "/healthz")[0] == 200
    standby = until_metric(second, "tapmesh_database_replicas", 1)
    assert standby.value("tapmesh_settlement_active", store="postgresql") == 0
    assert standby.value("tapmesh_entries") is None and standby.value("tapmesh_database_synchronous_replicas") == 0
    lint_metrics(standby)

    stop([first])
    second.until("ready")
    assert fetch(second, "/readyz") == (200, "ready\n")
    active = until_metric(second, "tapmesh_double_spends", 1)
    assert active.value("tapmesh_settlement_activations_total") == active.value("tapmesh_settlement_active") == 1
    assert active.value("tapmesh_settlement_contact_age_seconds", device="Gate") > 0
    lint_metrics(active)

    with psycopg.connect(server.address()) as blocker:
        blocker.execute(f"LOCK tapmesh_{bar.venue.root.venue_id.hex()[:16]}.conflict".encode())
        hung = until_metric(second, "tapmesh_collector_success", 0, collector="ledger")
        assert hung.value("tapmesh_double_spends") == hung.value("tapmesh_collector_success", collector="process") == 1
    until_metric(second, "tapmesh_collector_success", 1, collector="ledger")

    server.stop()
    second.until("standby")
    assert fetch(second, "/readyz")[0] == 503
    until_metric(second, "tapmesh_collector_success", 0, collector="database")
    server.start()
    second.until("ready")
    until_metric(second, "tapmesh_settlement_activations_total", 2)
    assert Scrape(second).value("tapmesh_collector_success", collector="database") == 1
    stop([second])
