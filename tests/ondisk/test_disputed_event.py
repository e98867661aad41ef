"""A night of 0.2a with clones, losses and a revocation opens whole.

Guest       Paid in  Bought             Someone else bought  Then
reimbursed  50.00    2.00               3.00 with a clone    a till reimbursed it, and reissued the wristband
unblocked   40.00    5.50, 1.00         4.50 with a clone    a manager unblocked the guest's copy
open        30.00    8.00               12.00 with a clone
overdrawn   20.00    15.00              18.00 with a clone
lost        100.00                      9.50, a finder       the wristband had been reissued already
torn        20.00    3.00                                    an earlier sale of 6.50 was torn, and aborted
checked     60.00    35.00, 4.00, 7.00                       the 7.00 is after the cutoff of the revoked Bar C
"""

import json
from operator import itemgetter

import pytest

from mesh.payments.views.wristbands.number import wristband_number
from tests.ondisk.figures import assert_same_json, table_rows
from tests.support.night.closing import tapmesh
from tests.support.processes.deployment import (
    Reader,
    peer_option,
    port_of,
    start_gateway,
    start_settlement,
)
from tests.support.processes.event import unpack_event
from tests.support.processes.programs import eventually, unwrap

BALANCES = [10_000, 5000 - 200, 4000 - 650, 6000 - 3900, 2000 - 300, 3000 - 800 - 1200]
ACCOUNTS = {
    "top_up_cash": 32_000,
    "card_liability": -sum(BALANCES),
    "venue_sales": -(500 + 1100 + 2000 + 3300 + 950 + 300 + 4600),
    "loss": (1500 + 1800 - 2000) + 950,
    "borne_by_venue": 300 + 450,
    "suspense": 700,
    "moved": 0,
}

RISKS = {"reimbursed": (0, 300), "unblocked": (0, 450), "open": (1200, 0), "overdrawn": (500, 1300), "lost": (0, 950)}
"""At risk and lost. The overdrawn guest may be owed 5.00."""


@pytest.fixture
def event(tmp_path):
    with unpack_event("73e99c44-disputed", tmp_path) as unpacked:
        unpacked.numbers = json.loads((tmp_path / "wristbands.json").read_bytes())
        yield unpacked


def assert_risks(event, cases):
    guests = {number: guest for guest, number in event.numbers.items()}
    numbers = [case.get("wristband") or wristband_number(bytes.fromhex(case["card"])) for case in cases]
    amounts = map(itemgetter("at_risk_minor", "lost_minor"), cases)
    assert dict(zip(map(guests.get, numbers), amounts, strict=True)) == RISKS


def test_ledger_and_devices_report_what_the_release_did(event):
    for command, device, recorded in json.loads((event.directory / "reports.json").read_bytes()):
        current = event.report(command, device)
        if key := {"cases list": "cases", "settlement show": "conflicts"}.get(command):
            assert_risks(event, current[0][key])
            for cases in (current[0][key], recorded[0][key]):
                cases.sort(key=itemgetter("card"))
                for case in cases:
                    del case["at_risk_minor"]  # The release included resolved cases, losses and reissues.
        assert_same_json(current, recorded, command)
    (ledger,) = event.report("settlement show", "settlement")
    assert (ledger["accounts"], [row["left_minor"] for row in ledger["left"]]) == (ACCOUNTS, BALANCES)
    (night,) = event.report("night", "bar-a")
    assert (night["is_complete"], night["money"]["on_wristbands_minor"]) == (True, sum(BALANCES))
    assert_risks(event, night["cases"])
    assert {(one["at_risk_minor"], one["lost_minor"]) for one in (ledger, night["totals"])} == {(1700, 3000)}
    event.run("settlement", "verify", "--dir", event.directory / "settlement")


def test_archive_verifies(event):
    root = event.directory / "gateway" / "root.pem"
    checked = json.loads(event.run("night", "verify", event.directory / "night-1.zip", "--root", root, "--json"))
    assert (checked["is_complete"], checked["report"]["money"]["on_wristbands_minor"]) == (True, sum(BALANCES))
    assert_risks(event, checked["report"]["cases"])


@pytest.mark.full
def test_archive_and_ledger_give_the_gateways_reports(event):
    gateway, archive = event.directory / "gateway", event.directory / "night-1.zip"
    for command in (("report",), ("settlement", "takings")):
        expected = event.run(*command, gateway, "--night", "1", "--json")
        assert event.run(*command, archive, "--root", gateway / "root.pem", "--night", "1", "--json") == expected
        assert event.run(*command, event.directory / "settlement", "--night", "1", "--json") == expected
    assert "add --root" in tapmesh("report", archive, code=2)


def test_night_shows_each_amount_once(event):
    text = event.run("night", "--dir", event.directory / "gateway")
    where_it_is = ["229.50", "0.00", "0.00", "0.00", "130.48", "359.98"]
    where_it_came_from = ["320.00", "2.98", "30.00", "7.00", "359.98"]
    expected = [[f"EUR {amount}"] for amount in (*where_it_is, *where_it_came_from)]
    assert table_rows(text)[: len(expected)] == expected
    assert "EUR 17.00" in unwrap(text), "at risk in the open cases"
    assert "100.00" not in text, "the balance of a reissued wristband is not at risk"


@pytest.mark.full
def test_second_night_continues(event):
    event.switch_rules("bar-a", "till")
    service = event.enter_context(start_settlement(event.directory / "settlement"))
    gateway = event.enter_context(start_gateway(event.directory / "gateway", port_of(service)))
    bar, till = Reader(event.directory / "bar-a", event), Reader(event.directory / "till", event)
    for reader in (bar, till):
        reader.start(peer_option(gateway))
        reader.request("open", "opened", "refused")  # The till may already have followed the bar.

    wristbands = ("lost-replacement", "reimbursed-replacement", "unblocked", "torn")
    assert [bar.tap("sale 1", one)["balance_minor"] for one in wristbands] == [9900, 4700, 3250, 1600]
    for wristband in ("lost", "reimbursed", "reimbursed-clone", "unblocked-clone", "open", "overdrawn-clone"):
        assert bar.tap("sale 1", wristband)["event"] == "red", wristband
    assert till.tap("payout", "torn")["amount_minor"] == 1600

    changed = {"top_up_cash": -1600, "card_liability": 400 + 1600, "venue_sales": -400}
    expected = {name: amount + changed.get(name, 0) for name, amount in ACCOUNTS.items()}
    eventually(lambda: event.report("settlement show", "settlement")[0]["accounts"] == expected)
    assert event.report("night --night 1", "gateway")[0]["is_complete"]
    event.run("settlement", "verify", "--dir", event.directory / "settlement")


@pytest.mark.full
def test_postgres_ledger_opens_whole_and_continues(event, database_address):
    event.move_to_postgres(database_address)
    test_ledger_and_devices_report_what_the_release_did(event)
    test_second_night_continues(event)
