"""Bars, the shared office and rules 6 from shortly before 0.4 open whole, and continue.

A beer costs 6.50 at the organiser's bar Main, and 7.00 at Tess's Truck, plus 2.00 for the cup. The register Mobile,
which is no till, moved from Main to Truck after its first sale.

Guest  Paid in                    Bought         Then
ann    30.00 with the ticket      8.50 at Main   returned the cup at Truck; her transfer's return was corrected to paid
bob    20.00, and 10.00 offline                  his wristband was replaced before the 10.00 was known
cem    20.00                      9.00 at Truck  his transfer came back
deb    12.00 with the ticket                     has not loaded it

On the second night, bob buys a beer at Truck and returns the cup, and deb buys one at Main.
"""

import json
from contextlib import closing

import pytest

from mesh.shell.system.file_identity import identify_file
from tests.ondisk.festival import ACCOUNTS, TeamFestival, open_second_night
from tests.ondisk.figures import journal_postings
from tests.ondisk.recorded_reports import assert_same_reports, totals
from tests.support.hardware.wristbands import until_gone
from tests.support.office import OfficeBrowser
from tests.support.processes.deployment import peer_option
from tests.support.processes.event import unpack_event
from tests.support.processes.payouts import execute
from tests.support.processes.programs import eventually
from tests.support.ticket_shop import code_of, order

pytestmark = pytest.mark.full
TICKETS = {"ANN": "30.00", "DEB": "12.00"}
PAID_OUT = {"ann": 3000 - 850 + 200, "bob": 3000 - 900 + 200, "cem": 2000 - 900, "deb": 1200 - 850}
TOTALS = ("paid_in", "sold", "bank_payouts", "lost", "owed")
PAGES = {"Vera": ["/sales"], "Hugo": ["/sales", "/wristbands"], "Mona": ["/sales", "/wristbands", "/changes"]}


def download_journal(browser):
    browser.wait_for("/summary", "Import account numbers")
    return browser.get("/summary/csv").body


@pytest.fixture
def event(tmp_path, monkeypatch):
    monkeypatch.setenv("TZ", "UTC")
    with TeamFestival(unpack_event("632745f3-team", tmp_path).directory) as unpacked:
        yield unpacked


def test_read_only_commands_print_what_the_release_printed(event):
    bars = {"Main", "Truck", "Bar A", "Mobile", "wristband, cash", "wristband, card, voucher"}
    # The release said that Truck takes cards, although its register had no terminal.
    takes = "wristband, voucher; card only where a register has its own terminal setting"
    corrections = {"Truck  wristband, card, voucher  Mobile": f"Truck  {takes}  Mobile"}
    assert_same_reports(event, values={"12 per 10m", takes, *bars}, corrections=corrections)


def test_office_keeps_its_pairings_changes_and_account_numbers(event, tmp_path):
    # A copied pairing is void by design. An upgrade leaves the files in place, so name them as originals.
    for path in list((tmp_path / "office/team").iterdir()):
        user_id, _, suffix = path.name.split(".")
        path.rename(path.with_name(f"{user_id}.{identify_file(path).name}.{suffix}"))
    cookies = json.loads((tmp_path / "cookies.json").read_bytes())
    with event.share_office() as (organiser, address):
        journal = download_journal(organiser)
        assert journal_postings(journal) == journal_postings((tmp_path / "journal.csv").read_bytes())
        assert b",8400" in journal
        for name, pages in PAGES.items():
            with closing(OfficeBrowser(f"{address}#", certificate=event.certificate)) as browser:
                browser.http.cookies.update(cookies[name])
                assert [page for page in (*PAGES["Mona"], "/team") if browser.get(page).status == 200] == pages
        with organiser.paired("Nina", "viewer", event.certificate):
            changes = organiser.get("/changes").text
    for change in (
        "Vera is paired",
        "Mona Manager Record the delivery",
        "Reading the account numbers",
        "Nina is paired",
    ):
        assert change in changes


def sell_at_main(event):
    """The shop has split both tickets off into new orders, so only their pseudonymization IDs identify them."""
    event.import_orders(
        *([one._replace(split_from=name) for one in order(f"{name}2", credit)] for name, credit in TICKETS.items())
    )
    open_second_night(event)
    event.type("float 100", "drawer")
    assert "was loaded at" in event.type(f"ticket {code_of('ANN2')}", "refused")["reason"]
    assert event.scan("DEB2", "deb") == 1200
    assert event.tap("order beer", "deb") == PAID_OUT["deb"]
    with event.present("bob"):
        event.bar.until("balance")
    until_gone(event.bar)
    assert event.tap("correct", "bob") == 3000


def sell_at_truck(mobile):
    open_second_night(mobile)
    assert "sold at Main, for another seller" in mobile.type("back 1", "refused")["reason"]
    assert "this bar takes no cash" in mobile.type("float 50", "refused")["reason"]
    assert mobile.tap("order beer", "bob") == 2100
    assert mobile.tap("order cup back", "bob") == PAID_OUT["bob"]
    receipts = [mobile.type(f"receipt {number}", "receipt")["text"] for number in (1, 2, 4)]
    for detail in ("Tess", "1 Quay", "ATU13585627"):
        assert [detail in receipt for receipt in receipts] == [False, True, True]
    mobile.type("close", "closed")


def test_both_bars_sell_again_and_every_guest_is_paid_once(event, tmp_path):
    assert totals(event, *TOTALS) == [8000, 850 + 900 - 200, PAID_OUT["ann"], 0, 3000 + PAID_OUT["cem"]]
    event.numbers = json.loads((tmp_path / "office.json").read_bytes())["numbers"]
    event.switch_rules("bar", "mobile", "gate")
    event.open()
    mobile, gate = (event.start_register(device, *event.network) for device in ("mobile", "gate"))
    event.publish("night", "end-event", "--undo", *(peer_option(register.bar) for register in (event, mobile, gate)))
    sell_at_main(event)
    sell_at_truck(mobile)
    open_second_night(gate)
    gate.type("close", "closed")
    eventually(lambda: totals(event, "owed") == [sum(PAID_OUT.values()) - PAID_OUT["ann"]])
    event.close_night(2, 100)
    event.publish("night", "end-event")

    accounts = ACCOUNTS | {"cem": "IT60X0542811101000000123456"}
    event.claims = {guest: f"{guest.title()} Guest;{accounts[guest]};;;" for guest in PAID_OUT}
    event.import_claims(event.numbers, "bob", "cem", "deb")
    (exported,) = (run["run"] for run in json.loads(event.office("payouts", "list", "--json"))["runs"])
    event.publish("payouts", "run", "--sign")
    event.export("later", "--earlier-runs", exported)
    transfers = [*execute(tmp_path / "bank").values(), *execute(tmp_path / "later").values()]
    transfers.remove((ACCOUNTS["cem"], PAID_OUT["cem"]))  # It came back.
    assert sorted(transfers) == sorted((accounts[guest], minor) for guest, minor in PAID_OUT.items())
    eventually(lambda: totals(event, *TOTALS) == [9200, 2 * (850 + 900 - 200), sum(PAID_OUT.values()), 0, 0])
    (tess,) = json.loads(event.run("traders", "list", tmp_path / "office", "--json"))["traders"]
    assert (tess["sales_minor"], tess["due_minor"]) == (1400, 1400 - 140)
