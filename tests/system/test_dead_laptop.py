"""The laptop with the office and the ledger is destroyed during the night, and a spare takes over from its backup."""

import re
import shutil

import pytest
import trio

from gateway.office import sync
from gateway.office.restore import RESTORE_ROUTE
from mesh.core.kinds import Role
from mesh.office.venue import enrol_locally, read_config
from mesh.shell.net.network import Endpoint
from tests.support.backups import confirm_sheet
from tests.support.office import running_office
from tests.support.processes.deployment import HOST, Reader, ledger_report, peer_option, port_of
from tests.support.processes.programs import eventually

pytestmark = pytest.mark.full
OUTAGE = "The ledger is unreachable"


def start_register(venue, name, role, zone, stack, *options):
    register = Reader(venue.parent.with_name(name), stack)
    trio.run(enrol_locally, venue, register.directory, name, frozenset({role}), zone)
    register.start(*options)
    return register


def has_posted(venue, *, top_ups_minor, sales_minor):
    accounts = ledger_report(venue / "ledger")["accounts"]
    return (accounts["top_up_cash"], -accounts["venue_sales"]) == (top_ups_minor, sales_minor)


def test_spare_settles_every_sale_once_from_a_backup_that_has_none(tmp_path, stack, monkeypatch):
    monkeypatch.setattr(sync, "TAKEOVER_S", 1.0)
    laptop, spare = tmp_path / "laptop/event", tmp_path / "spare/event"
    laptop.parent.mkdir()
    spare.parent.mkdir()
    with running_office(laptop) as browser:
        browser.submit(browser.first_page, "/create", name="Riverside", zones="south,north")
        browser.wait_for("/", "The ledger is running. The register is running")
        zones = dict(read_config(laptop).device_zones)
        assert zones["Office ledger"] == zones["Office register"] == "south", "the first that was entered"
        backup, key = browser.get("/backup/download").body, confirm_sheet(browser)
        hosted = [f"--peer={peer}" for peer in browser.office.hosting.peers()]
        till = start_register(laptop, "Till", Role.TILL, "south", stack, *hosted)
        bar = start_register(laptop, "Bar", Role.READER, "north", stack, peer_option(till.program))
        assert till.tap("topup 50.00")["event"] == bar.tap("sale 5.00")["event"] == "green"
        eventually(lambda: has_posted(laptop, top_ups_minor=5000, sales_minor=500))
    shutil.rmtree(laptop)
    assert bar.tap("sale 7.00")["event"] == "green"

    with running_office(spare, [Endpoint(HOST, port_of(till.program))]) as browser:
        browser.submit(browser.first_page, RESTORE_ROUTE, backup=backup, key=key)
        page = browser.wait_for("/", OUTAGE)
        assert "each wristband can spend up to EUR 150.00 of its balance, in at most 30 taps" in page.text
        (link,) = re.findall(r'href="([^"]+)">Limits and worst-case loss', page.html)
        limits = browser.get(link)
        assert f'id="{link.partition("#")[2]}"' in limits.html
        assert re.search(r'<details id="exposure"[^>]* open>', limits.html)

        resumed = browser.submit(page, "/computer/resume", original_is_off="on")
        assert "Office register was on the old computer" in resumed.text
        eventually(lambda: OUTAGE not in browser.get("/").text)
        assert bar.tap("sale 3.00")["event"] == "green"
        eventually(lambda: has_posted(spare, top_ups_minor=5000, sales_minor=1500))

        till.request("count 50")
        for register in (till, bar):
            register.program.type("close")
        page = browser.wait_for("/closing", "2 of 3 registers are accounted for")
        (lost,) = re.findall(r'name="device" value="(\d+)"', page.html)
        browser.confirm(browser.submit(page, "/closing/sign-off", device=lost, decision="lost"))
        browser.wait_for("/closing", "Close the bars Done")
        assert has_posted(spare, top_ups_minor=5000, sales_minor=1500)
