"""A wristband's page says what the closing will do about a kept top-up."""

import pytest

from mesh.core.kinds import Kind, Operation
from mesh.payments.entries.end import UnfinishedTap
from mesh.payments.entries.kept_top_up import KeptTopUp
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.views.wristbands.number import wristband_number
from tests.support.factory import Wristband
from tests.support.night.logs import acknowledgements
from tests.support.office import running_office
from tests.support.settlement.mishap import Mishap

PROMISE = (
    "Till, night 1: top-up EUR 50.00. Staff said that they kept the payment. "
    "As things stand, the closing chooses “Accept”. It credits the guest EUR 50.00."
)
TWICE = "If that was for the same loss, the guest gets EUR 50.00 twice."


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
            assert f"( {event.number} ). {PROMISE}" in desk.get(address).text
        assert PROMISE in desk.get(f"/wristbands?number={event.number}").text
        assert "Open items" not in desk.get(f"/wristbands?number={wristband_number(bystander.card)}").text
        assert "The closing decides it, so give no credit without receipt for it." in desk.get("/overview").text
        german, french = (desk.get(f"{address}&lang={language}").text for language in ("de", "fr"))
    assert "Unterbrochene Aufladungen" in german and "Abend 1: Aufladung EUR 50,00" in german
    assert "„Anerkennen“. Er schreibt dem Gast EUR 50,00 gut." in german
    assert "Elle crédite le client de EUR 50,00." in french


def test_credit_without_receipt_is_named_before_and_after_signing(event):
    event.guest.tap(event.other.log, Operation.REFUND, 50_00)
    heads = ((stall.log, stall.log.head_seq, 0) for stall in (event.till, event.other))
    event.logs.append(acknowledgements(event.venue, *heads))
    event.command("night", "write-off", "Till", "Bar A", "Bar B")
    event.command("night", "end-event")
    address = f"/wristbands?number={event.number}"
    with running_office(event.home) as browser:
        page = browser.get(address).text
        assert TWICE in page and "It credits the guest EUR 50.00." in page
        preview = browser.submit(browser.get("/closing"), "/closing/settle")
        assert TWICE in preview.text
        browser.confirm(preview)
        page = browser.get(address).text
        assert TWICE in page and "As things stand" not in page
        assert "made up for the same loss 50.00" in browser.get("/summary").text
    assert event.balance() == 300_00
