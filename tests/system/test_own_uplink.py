"""A bar whose only connection is its own uplink to the settlement service."""

import shutil

import pytest

from tests.support.processes.deployment import LISTEN, create_office, enrol
from tests.support.processes.event import Event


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
