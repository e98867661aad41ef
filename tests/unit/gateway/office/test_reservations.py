"""Releasing reserved money in the office."""

import re

import pytest

from mesh.core.kinds import Kind, Lane, Role
from mesh.payments.entries.night_mark import SignOff, SignOffType
from mesh.payments.entries.wristband_record import key_id, record_hash
from mesh.payments.formats.approval import Approval
from mesh.payments.formats.online_check import CheckResponse, CheckVerdict, sign_check_response
from mesh.payments.service.night import open_holdings
from tests.support.factory import LogWriter
from tests.support.night.closing import tapmesh
from tests.support.office import running_office
from tests.support.processes.programs import unwrap
from tests.support.settlement.mishap import Mishap

pytestmark = pytest.mark.full
RELEASE = "/wristbands/release"


@pytest.fixture
def event(tmp_path, monkeypatch):
    """Bar B has reserved 9.00 of the guest's money, and the till 30.00."""
    monkeypatch.setattr("mesh.office.publishing._FIRST_S", 0)
    event = Mishap(tmp_path)
    reserve(event, (event.other, 9_00), (event.till, 30_00))
    return event


def reserve(event, *amounts):
    service = event.venue.device("Ledger", Role.SETTLEMENT)
    answers = LogWriter(event.venue.device("Gate", Role.GATEWAY), Lane.CONTROL)
    band = event.guest
    for bar, amount_minor in amounts:
        holder = key_id(bar.device.certificate.log_key)
        approval = Approval(band.card, record_hash(band.sealed)[:16], holder, bytes(4), 0, amount_minor)
        der = service.certificate.der
        response = CheckResponse(band.card, approval.subject, CheckVerdict.ALLOWED, amount_minor, 1, der)
        answers.append(Kind.CHECK_ANSWER, sign_check_response(service.sign, response))
    event.logs.append(answers)
    event.deliver()


def reserved(event):
    with open_holdings(event.home / "manager") as holdings:
        return sorted(approval.amount_minor for approval in holdings.views.approvals.all_open())


def test_manager_releases_a_wristbands_money_after_a_preview_and_the_help_desk_cannot(event):
    address = f"/wristbands?number={event.number}"
    with running_office(event.home, shared=True) as browser:
        with browser.paired("Hal", "help_desk") as desk:
            assert RELEASE not in dict(desk.get(address).forms)
        with browser.paired("Mia", "manager") as manager:
            page, stale = manager.get(address), manager.get(address)
            preview = manager.submit(page, RELEASE)
            assert "Release EUR 39.00?" in preview.text and "First ask the register's staff" in preview.text
            assert "lost till" not in preview.text and reserved(event) == [9_00, 30_00]
            assert f"Released EUR 39.00 that was reserved on {event.number}." in manager.confirm(preview).text
            assert "no longer reserved" in manager.submit(stale, RELEASE).text
        assert "No money is reserved" in browser.get("/adjustments").text
    assert reserved(event) == []


def test_releasing_a_registers_reservations_leaves_the_others(event):
    with running_office(event.home) as browser:
        page = browser.get("/adjustments")
        assert "choose a wristband or a register" in browser.submit(page, RELEASE, device="").text.lower()
        assert "No device is named" in browser.submit(page, RELEASE, device="Nobody").text
        browser.confirm(browser.submit(page, RELEASE, device=event.other.device.certificate.fingerprint))
    assert reserved(event) == [30_00]


def test_button_in_a_row_releases_only_that_row(event):
    with running_office(event.home) as browser:
        rows = [
            fields for action, fields in browser.get("/adjustments").forms if action == RELEASE and "number" in fields
        ]
        titles = {re.search(r"Release EUR (\S+)\?", browser.post(RELEASE, fields).text)[1] for fields in rows}
    assert titles == {"9.00", "30.00"}


@pytest.mark.parametrize(
    ("amount_minor", "is_asked"), [(200_00, True), (30_00, False)], ids=["whole balance", "a part"]
)
def test_preview_warns_of_a_dead_tills_payout_if_the_closing_asks_about_it(tmp_path, amount_minor, is_asked):
    event = Mishap(tmp_path)
    reserve(event, (event.till, amount_minor))
    lost = SignOff(SignOffType.LOST, event.till.serial, 1, {}, "")
    event.office.append(Kind.SIGN_OFF, lost.encode())
    event.deliver()
    with running_office(event.home) as browser:
        page = browser.get(f"/wristbands?number={event.number}")
        preview = browser.submit(page, RELEASE)
    assert ("Reserved amounts: “Leave open”" in page.text) == is_asked
    assert ("may have paid this out in cash" in preview.text) == ("/closing#settle" in preview.links) == is_asked


def test_revocation_offers_the_release(event):
    printed = tapmesh("venue", "revoke", "Bar B", "--cut=held", "--yes", "--venue", event.home)
    assert "see 'tapmesh venue release --help'" in unwrap(printed)
    with running_office(event.home) as browser:
        preview = browser.submit(browser.get("/devices/remove?device=Till"), "/devices/revoke", keep="held")
    assert "/adjustments#reserved" in preview.links


def test_page_promises_no_release_of_a_silent_tills_payout_and_then_asks_for_the_choice(tmp_path, monkeypatch):
    monkeypatch.setattr("mesh.office.publishing._FIRST_S", 0)
    event = Mishap(tmp_path)
    reserve(event, (event.till, 200_00))
    address = f"/wristbands?number={event.number}"
    with running_office(event.home) as browser:
        silent = browser.get(address).text
    assert "If that till is written off, the organiser must choose" in silent and "Sync that till" in silent

    event.office.append(Kind.SIGN_OFF, SignOff(SignOffType.LOST, event.till.serial, 1, {}, "").encode())
    event.deliver()
    event.claim()
    with running_office(event.home, shared=True) as browser, browser.paired("Hal", "help_desk") as desk:
        page = browser.get(address).text
        assert "must choose, under Resolve open items, whether it paid" in desk.get(address).text
        preview = browser.submit(browser.get("/payouts"), "/payouts/run").text
    for text in (silent, page):
        assert "“Leave open” The payout stays on hold" in text and "Release it to" not in text
        assert "is payable" not in text
    history = tapmesh("cases", "history", event.number, event.home / "manager")
    run = tapmesh("payouts", "run", "--venue", event.home)
    for text in (page, preview, unwrap(history), unwrap(run)):
        assert "Choose whether it paid this out in cash" in text and "Sync that till" not in text
