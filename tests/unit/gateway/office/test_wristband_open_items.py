"""A wristband's page says what the closing will do about a kept top-up."""

import pytest

from mesh.core.kinds import Kind, Operation
from mesh.errors import LocalError
from mesh.payments.entries.end import UnfinishedTap
from mesh.payments.entries.kept_top_up import KeptTopUp
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.wristband_block import WristbandBlock
from mesh.payments.views.wristbands.number import wristband_number
from tests.support.factory import Wristband
from tests.support.office import running_office
from tests.support.settlement.mishap import Mishap

CAUSE = "Till, night 1: top-up EUR 50.00. Staff said that they kept the payment."
CHOICE = "As things stand, the closing chooses: Interrupted top-ups and refunds: “Accept”"
RESULT = "After the closing, EUR 250.00 is payable"


@pytest.fixture
def event(tmp_path, monkeypatch):
    monkeypatch.setattr("mesh.office.publishing._FIRST_S", 0)
    monkeypatch.setattr("mesh.office.manager.collect_closed_devices", lambda: None)  # Slow in pytest.
    event = Mishap(tmp_path)
    torn = UnfinishedTap(b"t" * 16, Operation.TOP_UP, 50_00, event.guest.card)
    event.till.log.append(Kind.KEPT_TOP_UP, KeptTopUp(torn, PaymentMethod.CASH).encode())
    return event


def test_help_desk_sees_it_during_the_event_in_each_language_and_on_the_replacement(event):
    replacement, bystander = Wristband(event.venue, 2), Wristband(event.venue, 3)
    replacement.reissue(event.other.log, event.guest, event.guest.balance)
    bystander.issue(event.till.log, 10_00)
    event.deliver()
    address = f"/wristbands?number={wristband_number(replacement.card)}"
    with running_office(event.home, shared=True) as laptop, laptop.paired("Hana", "help_desk") as desk:
        for _ in range(2):  # The first visit must not leave its drafts in the snapshot.
            page = desk.get(address).text
            assert CAUSE in page and f"( {event.number} )" in page and f"{CHOICE} {RESULT}." in page
        page = desk.get(f"/wristbands?number={event.number}").text
        assert CAUSE in page and f"{RESULT} on the replacement, {wristband_number(replacement.card)}" in page
        assert "As things stand" not in desk.get(f"/wristbands?number={wristband_number(bystander.card)}").text
        assert "The closing decides it, unless the guest returns to a till." in desk.get("/overview").text
        german, french = (desk.get(f"{address}&lang={language}").text for language in ("de", "fr"))
    assert "Unterbrochene Aufladungen" in german and "Abend 1: Aufladung EUR 50,00" in german
    assert "Nach dem Abschluss sind EUR 250,00 auszahlbar." in german
    assert "Après la clôture, le montant à verser est de EUR 250,00." in french


def test_statement_has_the_verdict_then_the_reason_once_then_the_closing_and_then_the_terms(event):
    event.deliver()
    with running_office(event.home, shared=True) as laptop, laptop.paired("Hana", "help_desk") as desk:
        page = desk.get(f"/wristbands?number={event.number}").text
    parts = ["would pay EUR 200.00", "Up to EUR 50.00 more is held back", CAUSE, CHOICE, RESULT, "Payable with a valid"]
    assert [page.count(part) for part in parts] == [1] * len(parts)
    assert sorted(parts, key=page.index) == parts
    assert "The organiser settles this" not in page


def test_amount_after_the_closing_is_no_promise_while_another_hold_remains(event):
    event.office.append(Kind.WRISTBAND_BLOCK, WristbandBlock(event.guest.card, event.till.log.time_ms + 1).encode())
    event.deliver()
    with running_office(event.home) as browser:
        page = browser.get(f"/wristbands?number={event.number}").text
    assert "reported lost" in page and f"{RESULT}. A payout also waits for the other reason above." in page


@pytest.mark.parametrize(
    ("failing", "shown"),
    [("preview_guest", "Bank payout"), ("payout_fields", "Block lost wristband"), ("TapWording", "Or a top-up at")],
)
def test_page_names_an_error_and_shows_what_it_could_read(event, monkeypatch, failing, shown):
    def fail(*arguments):
        raise LocalError("the disk is unreadable")

    monkeypatch.setattr(f"gateway.office.pages.cases.{failing}", fail)
    event.deliver()
    with running_office(event.home) as browser:
        page = browser.get(f"/wristbands?number={event.number}").text
    assert "disk is unreadable" in page and shown in page
