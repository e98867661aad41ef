"""A bar with its own uplink to the settlement service."""

import shutil

import pytest

from mesh.payments.service.status_socket import live_status
from tests.support.processes.commands import TAPMESH, VENUE
from tests.support.processes.deployment import (
    LISTEN,
    Reader,
    create_office,
    enrol,
    peer_option,
    port_of,
    start_gateway,
    start_settlement,
)
from tests.support.processes.event import Event
from tests.support.processes.programs import eventually, run, run_ok, unwrap


@pytest.mark.full
def test_lone_bar_gets_online_authorisation_and_renews_its_limits_after_a_restore(tmp_path):
    office, home = ("--venue", tmp_path / "office"), tmp_path / "settlement"
    with Event(tmp_path) as event:
        create_office(office[1], zone="field")
        event.run("venue", "limits", *office, "--ceiling", "20")
        enrol(office[1], "settlement", "settlement")
        enrol(office[1], "Bar", "reader", "till")
        event.run("wristband", "new", tmp_path / "guest")
        service, ready = event.start("settlement", "settlement", *LISTEN)
        links = (f"--upstream={ready['address']}", f"--device=udp:127.0.0.1:{event.nfc_port}")
        event.bar, _ = event.start("reader", "bar", "--no-mdns", *LISTEN, *links)
        event.tap("topup 100", "guest")
        event.wait_until_settled()
        event.run("settlement", "backup", tmp_path / "backup.db", "--dir", home)
        assert event.tap("sale 30", "guest") == 7000  # Over the ceiling, so it needs the service.
        event.wait_until_settled()

        service.kill()
        for file in home.glob("settlement.db*"):
            file.unlink()
        shutil.copy(tmp_path / "backup.db", home / "settlement.db")
        assert event.tap("sale 15", "guest") == 5500
        service, _ = event.start("settlement", "settlement", "--listen", ready["address"].removeprefix("https://"))
        event.wait_until_settled()
        assert event.report("settlement show", "settlement")[0]["sales_minor"] == 4500

        service.kill()
        assert event.tap("sale 15", "guest") == 4000  # Within the ceiling only if the last receipt renewed it.


@pytest.mark.full
def test_till_stands_by_for_its_gateway_and_takes_over_when_that_dies(tmp_path, stack):
    office = create_office(tmp_path / "office")
    service = stack.enter_context(start_settlement(enrol(office, "Ledger", "settlement")))
    run_ok(VENUE, "edit", "--venue", office, "--ledger", service.first("ready")["address"])
    gateway = stack.enter_context(start_gateway(enrol(office, "Gate", "gateway"), port_of(service)))
    till = Reader(enrol(office, "Till", "till"), stack)
    till.start(peer_option(gateway), nfc=False)

    def uplink():
        return [(one["standby"], one["reached"]) for one in live_status(till.directory)["upstreams"]]

    eventually(lambda: uplink() == [("Gate", False)])
    assert "Upstream on standby for Gate" in run_ok(TAPMESH, "status", till.directory)
    assert "on standby for Gate" in unwrap(run(TAPMESH, "doctor", "--no-network", "--dir", till.directory).stdout)

    gateway.kill()
    till.request("float 100", "drawer")
    till.program.until("receipts")
    assert uplink() == [(None, True)]

    service.kill()
    till.program.until("unreachable")
    assert "Upstream NOT REACHED" in run_ok(TAPMESH, "status", till.directory)
    assert "cannot be reached" in unwrap(run(TAPMESH, "doctor", "--no-network", "--dir", till.directory).stdout)
