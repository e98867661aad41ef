"""The guest page beside the real office: each shows what the other has decided or received."""

import math
import re
from unittest.mock import Mock

import pytest

from mesh.office.payouts.guest_page import GuestPageClient, GuestPageError
from tests.support.browser.chromium import Chromium
from tests.support.browser.forms import Visitor
from tests.support.guest_page import IBAN, OTHER_IBAN, Guest, serving
from tests.support.night.closing import tapmesh
from tests.support.office import running_office
from tests.support.wording import ClaimStatus

pytestmark = pytest.mark.full
LATE = "other bank details arrived for"
SIMILAR_IBAN = "DE92500105175407323000"
"""Ends like `IBAN`."""


@pytest.fixture
def desk_with_page(ended, monkeypatch):
    monkeypatch.setattr("gateway.guest_page.server._REFRESH_S_MIN", math.inf)  # `publish` refreshes it instead.
    with serving(ended.event.open_page().server) as address:
        tapmesh("venue", "edit", "--venue", ended.venue, "--guest-page", address)
        ended.page_address = address
        yield ended


@pytest.fixture
def guest(desk_with_page):
    return Guest(desk_with_page.event)


@pytest.fixture
def phone(desk_with_page, require_program, tmp_path):
    with Chromium(require_program("chromium"), tmp_path / "profile", "--accept-lang=en") as browser:
        visitor = Visitor(browser.open(desk_with_page.page_address, 390, 844))
        visitor.sees_element("#sign-in")
        yield visitor


def publish(desk):
    desk.ledger_heads()
    desk.event.site.ledger.refresh()


def read(desk, guest):
    publish(desk)
    return guest.sign_in().text


def sign(desk):
    """Return the ids of a new run and of its only payment."""
    run = desk.json("run", "--sign")["run"]
    publish(desk)
    return run, desk.json("list", run)["payouts"][0]["payment_id"]


def bank_files(desk):
    return [path.read_text("utf-8") for path in desk.venue.with_name("bank").glob("*.xml")]


def test_typed_details_survive_a_wrong_code_going_back_and_a_signed_run(desk_with_page, phone):
    desk, credentials = desk_with_page, desk_with_page.event.credentials()

    def values(*fields):
        return [phone.page.run(f"document.getElementById({field!r}).value") for field in fields]

    phone.click("#sign-in button", number=credentials["number"], code="00000-00000")
    phone.sees_element("[role=alert]")
    assert values("number", "code") == [credentials["number"], "00000-00000"]
    phone.click("#sign-in button", code=credentials["code"])
    phone.sees_element("#claim")
    phone.click("#claim button", name="Ada", account=OTHER_IBAN)
    for leave in ("history.back()", "location.reload()", "document.querySelector('nav [lang=de]').click()"):
        phone.sees_element("#confirm")
        phone.do(leave)
        phone.sees_element("#claim")
        assert values("name", "account") == ["Ada", OTHER_IBAN]
        phone.click("#claim button")
    phone.sees_element("#confirm")
    phone.click("[value=confirm]")
    phone.sees("2606")
    assert phone.page.run("sessionStorage.length") == 0
    phone.click("nav [lang=en]")
    phone.sees(ClaimStatus.RECEIVED)

    phone.click("#claim button", name="Ada", account=IBAN)
    phone.sees_element("#confirm")
    sign(desk)
    phone.click("[value=confirm]")
    phone.sees("It came too late")
    assert "Left out and cancelled: 1 wristband" in desk.export() and not bank_files(desk)
    sign(desk)
    desk.export()
    (file,) = bank_files(desk)
    assert IBAN in file and OTHER_IBAN not in file


def test_browser_follows_an_imported_claim_through_the_offices_decisions(desk_with_page, phone):
    desk = desk_with_page

    def shows(*texts):
        publish(desk)
        phone.do("location.reload()")
        phone.sees_element("#history")
        notices = phone.page.run("[...document.querySelectorAll('.notice')].map((one) => one.innerText)")
        assert len(notices) == 1 and all(text in notices[0] for text in texts), notices

    phone.click("#sign-in button", **desk.event.credentials())
    phone.sees_element("#claim")
    desk.import_rows(f"Ann,{IBAN}")
    shows(ClaimStatus.RECEIVED, "Entered by the organiser", "ends in 3000")
    desk.run("reject", claim := desk.claims()["3000"]["claim"])
    shows("Claim rejected", "help@example.org")
    desk.run("choose", claim)
    shows(ClaimStatus.RECEIVED, "has confirmed", "ends in 3000")
    _, payment = sign(desk)
    shows("Being paid", "ends in 3000")
    desk.export()
    shows(ClaimStatus.SENT, "ends in 3000")
    desk.run("returned", payment)
    shows("Transfer returned", "ends in 3000")
    desk.run("retry", claim)
    shows("To be paid again", "ends in 3000")
    sign(desk)
    desk.export()
    shows(ClaimStatus.SENT, "ends in 3000")


@pytest.mark.parametrize("outcome", ["cancelled", "rejected"])
def test_office_is_warned_of_a_correction_after_the_export(desk_with_page, guest, outcome, monkeypatch):
    monkeypatch.setattr("gateway.office.pages.payouts._CLAIMS_ASSESSED_MAX", 0)  # As at a large event.
    desk = desk_with_page
    guest.claim(OTHER_IBAN)
    guest.submit("claim", name="Ada", account=IBAN)
    run, _ = sign(desk)
    desk.export()
    publish(desk)
    text = guest.submit("confirm", step="confirm").text
    assert "It came too late" in text and ClaimStatus.SENT in text and "ends in 2606" in text
    with running_office(desk.venue) as browser:
        fetched = browser.submit(browser.get("/payouts"), "/payouts/fetch")
        for page in (fetched, browser.get("/payouts")):
            assert f"{LATE} {desk.number}" in page.text and "use 'Cancel a rejected file'" in page.text
        assert "Arrived after signing" in browser.submit(page, "/payouts/claims").text
    assert LATE in desk.run("fetch") and LATE in desk.export()
    if outcome == "cancelled":
        desk.run("cancel", run, "--not-submitted")
        assert "ends in 3000" in read(desk, guest) and "too late" not in guest.page.text
    else:
        desk.run("reject", desk.claims()["3000"]["claim"])
        assert "Claim rejected" in read(desk, guest) and "ends in 2606" in guest.page.text
        assert desk.event.claims()[0].payee.account == OTHER_IBAN, "a restored office needs the claim that was paid"
    assert LATE not in desk.run("fetch")


@pytest.mark.parametrize("is_exported", [False, True])
def test_adding_and_choosing_a_late_claim_name_the_payout(desk_with_page, guest, is_exported):
    desk = desk_with_page
    guest.claim(OTHER_IBAN)
    sign(desk)
    if is_exported:
        desk.export()
    with running_office(desk.venue) as browser:
        added = browser.submit(browser.get("/payouts"), "/payouts/claim", number=desk.number, holder="Ann", iban=IBAN)
        assert LATE in added.text and LATE in browser.confirm(added).text
        claims = browser.submit(browser.get("/payouts"), "/payouts/claims")
        chosen = browser.submit(claims, "/payouts/decide", choose=(claim := desk.claims()["3000"]["claim"]))
        assert LATE in chosen.text
        browser.confirm(chosen)
        assert LATE in browser.get("/payouts").text
    assert LATE in desk.run("choose", claim)
    assert LATE not in desk.run("choose", desk.claims()["2606"]["claim"])


@pytest.mark.parametrize("decision", ["choose", "reject"])
def test_accounts_with_the_same_ending_are_told_apart(desk_with_page, guest, decision):
    desk, other = desk_with_page, Guest(desk_with_page.event)
    guest.claim(IBAN)
    other.claim(SIMILAR_IBAN)
    desk.run("fetch")
    assert "several claims" in read(desk, guest)
    first, second = desk.event.claims()
    desk.run(decision, (second if decision == "choose" else first).id.hex())
    for step in (lambda: None, lambda: sign(desk), desk.export):
        step()
        assert "Claim rejected" in read(desk, guest) and "ends in 3000" not in guest.page.text
        assert "rejected" not in read(desk, other) and "ends in 3000" in other.page.text
    assert "was for a different account" in guest.page.text


def test_rejected_duplicate_for_the_same_account_alarms_nobody(desk_with_page, guest):
    desk = desk_with_page
    guest.claim(IBAN)
    Guest(desk.event).claim(IBAN)
    desk.run("fetch")
    assert "several claims" not in read(desk, guest)
    desk.run("choose", desk.event.claims()[1].id.hex())
    sign(desk)
    desk.export()
    assert "rejected" not in read(desk, guest) and "ends in 3000" in guest.page.text


def test_corrected_return_keeps_its_date_and_leaves_the_new_claim_unused(desk_with_page, guest, monkeypatch):
    desk = desk_with_page
    monkeypatch.setattr("gateway.guest_page.overview.Wording._time", lambda _, time_ms, **options: f"{time_ms} ms")
    guest.claim(OTHER_IBAN)
    _, payment = sign(desk)
    desk.export()
    sent = re.search(r"released to the bank on \d+ ms", read(desk, guest))[0]
    desk.run("returned", payment)
    publish(desk)
    guest.claim(IBAN)
    desk.run("paid", payment)
    assert "Your latest claim was not used" in read(desk, guest) and "ends in 2606" in guest.page.text
    assert sent in guest.page.text


def test_back_leads_from_the_balance_to_the_form_after_a_wrong_code(desk_with_page, phone):
    credentials = desk_with_page.event.credentials()
    phone.click("#sign-in button", number=credentials["number"], code="00000-00000")
    phone.sees_element("[role=alert]")
    phone.click("#sign-in button", code=credentials["code"])
    phone.sees_element("#claim")
    phone.do("history.back()")
    phone.sees_element("#sign-in")


def test_claim_that_the_office_replaces_shows_as_competing_and_then_as_rejected(desk_with_page, guest):
    desk = desk_with_page
    guest.claim(OTHER_IBAN)
    desk.run("fetch")
    desk.import_rows(f"Ann,{OTHER_IBAN}")
    assert "several claims" not in read(desk, guest), "the account is the same"
    desk.import_rows(f"Ann,{IBAN}")
    assert "several claims" in read(desk, guest) and "will be transferred" not in guest.page.text
    desk.run("choose", desk.claims()["3000"]["claim"])
    assert all(text in read(desk, guest) for text in ("Claim rejected", "will be transferred", "ends in 3000"))
    assert "several claims" not in guest.page.text and "ends in 2606" not in guest.page.text


def test_claim_that_is_rejected_after_signing_is_not_being_paid(desk_with_page, guest):
    desk = desk_with_page
    guest.claim()
    sign(desk)
    desk.run("reject", desk.claims()["3000"]["claim"])
    assert "Claim rejected" in read(desk, guest) and "Being paid" not in guest.page.text
    desk.export()
    assert "Claim rejected" in read(desk, guest) and "37.00 EUR" in guest.page.text
    assert "rejected" not in guest.claim(OTHER_IBAN).text


def test_returned_claim_that_is_rejected_invites_no_new_one(desk_with_page, guest):
    desk = desk_with_page
    guest.claim()
    _, payment = sign(desk)
    desk.export()
    desk.run("returned", payment)
    desk.run("reject", desk.claims()["3000"]["claim"])
    assert "Claim rejected" in read(desk, guest) and "claim again" not in guest.page.text


def test_erasure_removes_the_endings_even_if_no_new_list_arrives(desk_with_page, guest, monkeypatch):
    desk = desk_with_page
    guest.claim(OTHER_IBAN)
    desk.import_rows(f"Ann,{IBAN}")
    store = desk.event.directory / "page/claims.db"
    assert b"2606" in store.read_bytes() and b"3000" in store.read_bytes()
    monkeypatch.setattr(GuestPageClient, "send_holds", Mock(side_effect=GuestPageError("unreachable")))
    desk.run("erase", "--all")
    assert b"2606" not in store.read_bytes() and b"3000" not in store.read_bytes()
