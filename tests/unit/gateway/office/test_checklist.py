"""The checklist of a new event. tests/system follows its test sale to the ledger."""

import pytest
import trio

from gateway.office.backup_status import BACKUP_PENDING_FILE
from mesh.payments.formats.currency import Currency
from reader.program.stall import make_stall
from tests.support.backups import back_up_in_office
from tests.support.guest_page import create_office
from tests.support.office import running_office
from tests.support.team_event import TeamEvent

UNFOLDED = 'id="setup" class="panel" open'
PIN_LINK = '<a class="button" href="/wristbands/pin">'


def test_new_event_has_no_alarm_and_ticks_its_steps(tmp_path):
    venue, _ = create_office(tmp_path / "event")
    with running_office(venue) as browser:
        page = browser.get("/")
        assert UNFOLDED in page.html
        assert "Prices Next" in page.text
        assert "Done" not in page.text
        assert "amber" not in page.html
        assert PIN_LINK in page.html

        browser.confirm(browser.submit(browser.get("/lists"), "/lists/prices", list=b"product,price\nTea,2\n"))
        page = browser.get("/")
        assert "Prices Done The price list has 1 product." in page.text
        assert "Staff Optional" in page.text
        assert "Bars and devices Next" in page.text

        browser.confirm(browser.submit(browser.get("/lists"), "/lists/staff", list=b"name,pin\nAda,4821\n"))
        browser.submit(browser.get("/devices"), "/devices/add", name="Bar A", kind="bar")
        back_up_in_office(browser)
        page = browser.get("/")
        assert "Staff Done 1 cashier" in page.text
        assert "Bars and devices Check Waiting to join: Bar A." in page.text
        assert "Backup Done" in page.text
        assert "Test sale Not yet" in page.text


def test_stall_is_not_told_of_a_managers_pin(tmp_path):
    trio.run(make_stall, tmp_path / "stall", "Stall", Currency("EUR", 2), ())
    with running_office(tmp_path / "stall" / "office") as browser:
        assert PIN_LINK not in browser.wait_for("/", "Get ready for the first night").html


@pytest.mark.full
def test_laptop_without_a_reader_is_offered_cash_and_a_rehearsal_without_an_alarm(tmp_path, monkeypatch):
    monkeypatch.setenv("TAPMESH_DEVICE", "none")
    with running_office(tmp_path / "event") as browser:
        browser.submit(browser.first_page, "/create", name="Riverside")
        browser.wait_for("/", "Sell for cash")
        register = browser.office.hosting.register
        register.nfc_problem = "no NFC reader was found"
        page = browser.get("/")
        assert "Try wristbands in a rehearsal" in page.text
        assert "uses up sample wristbands" in page.text
        assert "this computer has the only copy" in page.text
        assert '<p class="note">No NFC reader was found' in page.html

        register.has_had_reader = True
        page = browser.get("/")
        assert "Top up a wristband" in page.text
        assert "Sell for cash" not in page.text
        assert '<p class="warning">No NFC reader was found' in page.html


def test_unsettled_sale_is_not_ticked_and_hides_no_problem(tmp_path):
    with TeamEvent(tmp_path) as event, running_office(event.office, shared=True) as browser:
        page = browser.wait_for("/", "Test sale Check")
        assert UNFOLDED not in page.html
        assert "sample wristbands" not in page.text
        assert event.cloned_number in page.text
        with browser.paired("Manager", "manager") as phone:
            assert "Test sale" not in phone.get("/").text


def test_after_the_first_sale_the_checklist_folds_and_the_missing_backup_needs_action(tmp_path):
    with TeamEvent(tmp_path) as event, running_office(event.office) as browser:
        (event.office / BACKUP_PENDING_FILE).touch()
        page = browser.wait_for("/", "Test sale Check")
        assert UNFOLDED not in page.html
        assert page.text.index("Zones") < page.text.index("Get ready")
        assert "This event has no backup yet" in page.html.partition('id="more-warnings"')[0]
        back_up_in_office(browser)
        assert "no backup" not in browser.get("/").text


def test_rehearsal_that_cannot_start_leaves_the_office_running(tmp_path, monkeypatch):
    with TeamEvent(tmp_path) as event, running_office(event.office) as browser:
        monkeypatch.setattr("sys.executable", str(tmp_path / "removed-python"))
        browser.submit(browser.get("/rehearsal"), "/rehearsal/start")
        assert "removed-python" in browser.wait_for("/rehearsal", "The rehearsal stopped").text
