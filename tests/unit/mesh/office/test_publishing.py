"""A publishing round between an office and a gateway, over in-memory streams and on virtual time."""

from mesh.core.kinds import Kind, Role
from mesh.office.publishing import PublishingRound
from mesh.shell.net.network import Endpoint
from tests.support.devices.cable import Cable, run_device
from tests.support.devices.replicas import store_logs
from tests.support.factory import LogWriter, Venue, Wristband
from tests.support.rules import config_log


async def test_round_delivers_the_sales_that_a_later_cutoff_accepts(tmp_path, nursery, autojump_clock, monkeypatch):
    """With no budget for untrusted entries left, the gateway ignores the sale until it has the new cutoff."""
    monkeypatch.setattr("mesh.replication.ingest.UNTRUSTED_BYTES_PER_LOG_MAX", 0)
    venue = Venue()
    control, sales = config_log(venue), LogWriter(venue.device("bar", Role.READER))
    manager, gate = control.device, venue.device("gate", Role.GATEWAY)
    band = Wristband(venue, 1)
    band.issue(sales, 2000)
    control.append(Kind.REVOCATION, venue.revocation(sales.device))
    store_logs(gate.write_directory(tmp_path / "gate"), control, sales)
    band.sell(sales, 650)
    control.append(Kind.REVOCATION, venue.revocation(sales.device, (sales, sales.head_seq), number=2))
    store_logs(manager.write_directory(tmp_path / "office"), control, sales)

    at_office, at_gate = Cable(manager.certificate), Cable(gate.certificate)
    at_office.other_end, at_gate.other_end = at_gate, at_office
    gateway = await nursery.start(run_device, tmp_path / "gate", at_gate, ())
    office = await nursery.start(run_device, tmp_path / "office", at_office, (Endpoint("gate", 1),))
    publishing = PublishingRound(office.device, office, retired=())
    await publishing.run()

    assert gateway.device.node.frontier.logs[sales.log_id].highest_seq == sales.head_seq
    assert (list(publishing.reached), publishing.undelivered) == ([gate.certificate.node], 0)
