"""Accounting rules 7, a hosted ledger and one on PostgreSQL open whole, and continue. See `make_crew_event.py`.

A beer costs 6.00 plus 2.00 for the cup, and fries cost 4.00. Tess has the register Truck and the till Booth.

Guest  Paid in                         Bought  Then
ann    20.00                           a beer  has 4.00 left of an allowance of 10.00, which did not pay for the cup
bob    20.00 with the ticket           a beer  a manager refunded 3.00, and the bank paid him 15.00
cem    20.00                                   his wristband was blocked, and replaced with the PIN
deb    20.00                           fries   was credited 1.00; the closing accepted the interrupted void of a beer
eve    5.00, and 15.00 at a lost till  fries
fay    20.00                                   her wristband is blocked
"""

import json
import re
import subprocess

import pytest

from mesh.core.kinds import Kind
from mesh.office.backup import read_backup_time_ms
from mesh.office.hosted import HostedState, read_hosted_state
from mesh.payments.formats import tap_labels
from tests.ondisk.festival import TeamFestival, open_second_night
from tests.ondisk.make_crew_event import open_office, read_replacement_pin
from tests.ondisk.recorded_reports import assert_same_reports, totals
from tests.support.devices.stored_logs import inspect_directory
from tests.support.hardware.wristbands import until_gone
from tests.support.processes.deployment import peer_option
from tests.support.processes.event import unpack_event
from tests.support.processes.programs import eventually

pytestmark = pytest.mark.full
OWED = {"ann": 1800 + 400, "cem": 2000, "deb": 1700, "eve": 1600, "fay": 2000}
TOTALS = ("paid_in", "bank_payouts", "owed")
CORRECTIONS = {
    "Owed to guests (on wristbands)  EUR 95.00": "Owed to guests  EUR 91.00",
    "Sales settled  EUR 10.00": "Sales settled  EUR 21.00\nUnspent crew allowances  EUR 4.00",
    "Total  EUR 118.00": "Total  EUR 129.00",
    "- Wristband sales less refunds  10.00": "- Wristband sales less refunds  21.00",
    "Wristband sales less refunds  10.00": "Wristband sales less refunds  21.00\n- Credits  11.00",
    "Bar A  4.00  11.00  -7.00": "Bar A  4.00  0.00  11.00  -7.00",
    "Truck  28.00  9.00  19.00": "Truck  28.00  9.00  0.00  19.00",
    "No bar or till  0.00  2.00  -2.00": "No bar or till  0.00  2.00  0.00  -2.00",
    "Total  32.00  22.00  10.00": "Total  32.00  11.00  11.00  10.00",
    "Bar A  1  4.00  11.00  -7.00  105.00  0.00": "Bar A  1  4.00  0.00  4.00  11.00  105.00  0.00",
    "Booth  0  0.00  0.00  0.00  15.00  0.00": "Booth  0  0.00  0.00  0.00  0.00  15.00  0.00",
    "Truck  4  28.00  9.00  19.00  0.00  0.00": "Truck  4  28.00  9.00  19.00  0.00  0.00  0.00",
    "No bar or till  0  0.00  2.00  -2.00  0.00  0.00": "No bar or till  0  0.00  2.00  -2.00  0.00  0.00  0.00",
    "Total  5  32.00  22.00  10.00  120.00  0.00": "Total  5  32.00  11.00  21.00  11.00  120.00  0.00",
    "HOUR  5  32.00  11.00  21.00  105.00  0.00": "Hour  5  32.00  0.00  32.00  11.00  105.00  0.00",
    "Adjustments  0  0.00  11.00  -11.00  15.00  0.00": "Adjustments  0  0.00  11.00  -11.00  0.00  15.00  0.00",
    "Credits without receipt  -11.00  -11.00": "",
    "Total  10.00  6.78  3.22": "Total  21.00  17.78  3.22\nCredits  11.00",
    "Credits without receipt, no VAT stated  -11.00  -11.00": "",
    "Total  -3.00  -3.36  0.36": "Total  8.00  7.64  0.36\nCredits  11.00",
}
"""0.5 printed sales of 10.00, because it deducted the credits of 11.00, and owed ann her allowance."""


@pytest.fixture(params=["8ee07756", "f3c1a74c", "522575ca"])
def event(request, tmp_path, monkeypatch):
    monkeypatch.setenv("TZ", "UTC")
    with TeamFestival(unpack_event(f"{request.param}-crew", tmp_path).directory) as unpacked:
        unpacked.corrections = {} if request.param == "522575ca" else CORRECTIONS
        yield unpacked


def test_recording_has_every_new_entry_kind_and_label(event):
    stores = inspect_directory(event.directory / "gateway")
    entries = [seen.entry for log in stores.logs() for seen in stores.entries(log)]
    new_kinds = {kind for kind in Kind if Kind.BACKEND_PROGRESS <= kind <= Kind.MANAGER_REFUND}
    assert new_kinds <= {entry.kind for entry in entries}
    for label in (
        tap_labels.ALLOWANCE,
        tap_labels.PURCHASE_REFUND,
        tap_labels.CONFIRMED_OWNER,
        tap_labels.VOIDED_DEPOSITS,
        tap_labels.REPAID_DEPOSITS,
        tap_labels.with_goods(b"", 600),
    ):
        assert any(label in entry.body for entry in entries), label


def test_read_only_commands_print_what_the_release_printed(event):
    assert_same_reports(event, corrections=event.corrections)


@pytest.fixture
def restored(event, tmp_path):
    subprocess.run(["tar", "--extract", "--no-same-owner", "--file=hosted-backup.tar.gz"], cwd=tmp_path, check=True)
    return tmp_path / "event"


def test_moved_ledger_stays_moved_and_its_earlier_backup_opens(event, restored):
    assert read_hosted_state(event.directory / "office/ledger") is HostedState.MOVED
    assert read_hosted_state(restored / "ledger") is HostedState.COPIED
    assert read_backup_time_ms(restored) is not None
    (ledger,) = event.report("settlement show", restored / "ledger")
    assert ledger["accounts"]["top_up_cash"] == 2000


@pytest.mark.soak  # The office looks for devices until it times out.
def test_hosted_ledger_resumes_from_its_backup(event, restored):
    with open_office(event, venue=restored) as browser:
        browser.confirm(browser.submit(browser.get("/devices"), "/computer/resume", original_is_off="on"))
        browser.wait_for("/", "The ledger is running")


def test_office_keeps_its_files_and_the_till_honours_allowances_and_blocks(event, tmp_path):
    lost = json.loads((tmp_path / "office.json").read_bytes())["numbers"]["fay-lost"]
    shared = tmp_path / "office/team/address"
    shared.write_bytes(re.sub(rb"\d+]", b"0]", shared.read_bytes()))  # The recorded port may be in use.
    event.open()
    with open_office(event, peer_option(event.bar)) as browser:
        assert "https://127.0.0.1:" in browser.get("/team").text
        browser.wait_for("/payouts", "EUR 1.00 more than")
        browser.wait_for("/sales", "Beer")
        pin = read_replacement_pin(browser, lost)

    assert totals(event, *TOTALS) == [12000, 1500, sum(OWED.values())]
    event.publish("night", "end-event", "--undo", peer_option(event.bar))
    open_second_night(event)
    event.type("float 100", "drawer")
    with event.present("fay-lost"):
        assert event.bar.until("objection", "balance")["reason"] == "lost"
    until_gone(event.bar)
    assert event.tap(f"reissue {lost} override {pin}", "fay") == OWED["fay"]
    assert event.tap("order fries", "cem") == OWED["cem"] - 400
    assert event.tap("payout", "ann") == 400
    assert event.tap("order fries", "ann") == 0
    eventually(lambda: totals(event, *TOTALS) == [12000, 1500, sum(OWED.values()) - OWED["ann"] - 400])


@pytest.mark.parametrize("event", ["f3c1a74c", "522575ca"], indirect=True)
def test_postgres_ledger_reports_the_same_and_settles_a_new_sale_once(event, database_address):
    event.move_to_postgres(database_address)
    assert_same_reports(event, corrections=event.corrections)
    (before,) = event.report("settlement show", "settlement")

    event.open()
    event.publish("night", "end-event", "--undo", peer_option(event.bar))
    open_second_night(event)
    assert event.tap("order fries", "cem") == OWED["cem"] - 400
    event.wait_until_settled()

    (after,) = event.report("settlement show", "settlement")
    assert (after["taps"], after["sales_minor"]) == (before["taps"] + 1, before["sales_minor"] + 400)
    assert totals(event, *TOTALS) == [12000, 1500, sum(OWED.values()) - 400]
    event.run("settlement", "verify", "--dir", event.directory / "settlement")
