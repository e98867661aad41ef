"""`device load` with real programs: a found reader's sales reach the ledger."""

import pytest

from mesh.core.kinds import Role
from mesh.limits import BATCH_BYTES_MAX, UNTRUSTED_BYTES_PER_LOG_MAX
from tests.support.devices.replicas import OFFLINE, office_with, store_logs
from tests.support.devices.stored_logs import inspect_directory
from tests.support.factory import Wristband
from tests.support.histories.clone_case import VENUE, ClonedWristband
from tests.support.processes.commands import TAPMESH
from tests.support.processes.deployment import ledger_report, peer_option, port_of, start_gateway, start_settlement
from tests.support.processes.programs import run_ok


@pytest.mark.full
def test_revoked_readers_sales_beyond_the_quarantine_budget_settle(tmp_path):
    scene, sales = ClonedWristband(), 3500
    bands = [Wristband(VENUE, 2 + number) for number in range(100)]
    for band in bands:
        band.issue(scene.till, 100)
    for number in range(sales):
        bands[number % len(bands)].sell(scene.bar_c, 1)
    assert sum(map(len, scene.bar_c.entries)) > UNTRUSTED_BYTES_PER_LOG_MAX + BATCH_BYTES_MAX
    event, found = office_with(scene, tmp_path / "event"), scene.bar_c.device.write_directory(tmp_path / "found")
    store_logs(found, scene.bar_c)
    ledger = VENUE.device("Ledger", Role.SETTLEMENT).write_directory(tmp_path / "ledger")
    gate = VENUE.device("Gate", Role.GATEWAY).write_directory(tmp_path / "gate")
    with start_settlement(ledger) as service, start_gateway(gate, port_of(service), "--zone=north") as gateway:
        publish = (TAPMESH, "venue", "publish", "--venue", event, *OFFLINE, peer_option(gateway))
        run_ok(TAPMESH, "venue", "revoke", "Bar C", "--venue", event)
        assert "Imported" in run_ok(TAPMESH, "device", "load", event, "--dir", gate)
        assert "3,500 untrusted entries" in run_ok(TAPMESH, "device", "load", found, "--dir", event)
        run_ok(*publish)  # Uses up the gateway's budget.
        run_ok(TAPMESH, "venue", "revoke", "Bar C", "--cut", "held", "--venue", event)
        run_ok(*publish)
        assert {log.log_id: log.entries for log in inspect_directory(gate).logs()}[scene.bar_c.log_id] == sales + 1
        while [log["counted_to"] for log in ledger_report(ledger)["revoked"]] != [sales]:
            service.until("batch")
        assert ledger_report(ledger)["accounts"]["venue_sales"] == -(4000 + sales)
