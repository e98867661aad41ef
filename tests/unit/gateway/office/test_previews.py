"""Previews say what will happen, with the amount, and Overview uses the pages' own words."""

import pytest

from mesh.payments.entries.night_mark import NightEvent
from mesh.payments.views.wristbands.number import wristband_number
from tests.support.browser.chromium import Chromium
from tests.support.browser.office import OfficeUser
from tests.support.factory import Wristband
from tests.support.night.logs import acknowledgements
from tests.support.office import running_office
from tests.support.settlement.refund_event import RefundEvent
from tests.support.settlement.trader_event import BEER, CASH, FRIES

pytestmark = pytest.mark.full
ASSIGN, PAY, RESOLVE = "/traders/assign", "/traders/pay", "/cases/resolve"


@pytest.fixture
def event(tmp_path, monkeypatch):
    monkeypatch.setattr("mesh.office.publishing._FIRST_S", 0)
    return RefundEvent(tmp_path)


@pytest.fixture
def debtor(event):
    """Tacos owes a commission of 0.65 on a cash sale."""
    event.run("assign", "Tacos", "--commission", "10")
    event.bar.order(CASH, BEER)
    event.deliver()
    return event


@pytest.fixture
def sign_in(event, tmp_path, stack, require_program):
    """Return a function that starts the office with the entries so far, and opens it in Chromium."""

    def start():
        event.deliver()
        office = stack.enter_context(running_office(event.home))
        browser = stack.enter_context(Chromium(require_program("chromium"), tmp_path / "profile"))
        user = OfficeUser(browser.open("about:blank"))
        user.tab.call("Page.bringToFront")
        user.sign_in(f"{office.origin}/#{office.token}")
        return office, user

    return start


def test_payment_follows_the_debt_and_is_recorded_once(debtor):
    with running_office(debtor.home) as office:
        preview = office.submit(office.get("/traders"), PAY, amount="0.65")
        assert "Tacos paid the organiser EUR 0.65" in preview.text
        assert "Before this, Tacos owes the organiser EUR 0.65. Afterwards, nothing is owed." in preview.text
        advance = office.submit(office.get("/traders"), PAY, amount="0.65", received="no")
        assert "Afterwards, Tacos owes the organiser EUR 1.30. Warning" in advance.text
        assert "EUR 0.65 from Tacos" in office.confirm(preview).text
        assert "out of date" in office.confirm(advance).text
        assert "Already recorded" in office.submit(office.get("/traders"), PAY, amount="0.65").text
    assert debtor.due() == {"Tacos": 0}


def test_payment_without_a_debt_needs_its_direction(event):
    event.run("assign", "Tacos")
    with running_office(event.home) as office:
        assert "choose who paid" in office.submit(office.get("/traders"), PAY, amount="5").text
        advance = office.submit(office.get("/traders"), PAY, amount="5", received="no").text
        assert "The organiser paid Tacos EUR 5.00" in advance and "Warning" not in advance


@pytest.mark.parametrize(("advance", "debt"), [("", "Tacos owed the organiser EUR 0.65"), ("4.25", "EUR 3.60 was due")])
def test_payment_beyond_the_debt_gets_a_caution(debtor, advance, debt):
    if advance:
        debtor.run("pay", "Tacos", advance, "--received")
    with running_office(debtor.home) as office:
        assert debt in office.submit(office.get("/traders"), PAY, amount="360").text
        assert "Warning" not in office.submit(office.get("/traders"), PAY, amount="0.50").text


def test_command_keeps_its_direction_and_prints_the_review(debtor):
    output = " ".join(debtor.run("pay", "Tacos", "0.65").split())
    assert "Afterwards, Tacos owes the organiser EUR 1.30. Warning" in output
    assert debtor.due() == {"Tacos": -1_30}


def test_commands_name_the_earlier_sales_that_move(event):
    def run(*words):
        return " ".join(event.run(*words).split())

    event.bars[1].order(event.guest, BEER)
    event.bars[1].next_night()
    event.bars[1].order(event.guest, FRIES)
    output = run("assign", "Anna", "Bar B")
    assert "Earlier sales of EUR 10.85 move from the organiser to Anna." in output
    assert "nothing is owed. Afterwards, the organiser owes Anna EUR 10.85." in output
    assert "EUR 4.35 move from Anna to Tacos" in run("assign", "Tacos", "Bar B", "--from-night", 2)
    event.issue()
    output = run("assign", "Anna", "--commission", "10")
    assert "from EUR 0.00 to EUR 0.65" in output and "statement for Anna no longer matches" in output
    assert "Earlier sales" not in output
    assert "EUR 6.50 move from Anna to the organiser" in run("unassign", "Bar B", "--night", 1)
    assert "Before this" not in run("assign", "Ben", "Bar B", "--from-night", 3)


def test_overview_names_the_corrections_and_this_office(event, sign_in):
    for register in (event.till, *event.bars):
        register.close()
    event.bar.open()
    event.buy(BEER)
    event.mark(NightEvent.EVENT_ENDED, 1)
    _, user = sign_in()
    text = user.see("This office is not connected to any device")
    assert "read the Corrections report" in text and "night 2" not in text.lower()


def test_assignment_and_payment_wait_for_their_previews(event, sign_in):
    event.bars[1].order(CASH, BEER)
    office, user = sign_in()
    user.open("/traders")
    user.toggle(ASSIGN, "bar", "Bar B")
    user.submit(ASSIGN, trader="Anna", rate="10")
    user.see("Earlier sales of EUR 6.50 move from the organiser to Anna")
    assert "Anna" not in office.get("/traders").text
    user.confirm()
    user.submit(PAY, amount="0.65")
    user.see("Anna paid the organiser EUR 0.65")
    user.confirm()
    user.see("Payment from the trader")


@pytest.mark.parametrize(
    ("is_paid", "effect"),
    [
        (True, "keeps the EUR 9.00 that the venue has already reimbursed, which was paid out and cannot be taken back"),
        (False, "loses EUR 9.00 that the venue had reimbursed"),
    ],
)
def test_refusal_says_what_becomes_of_an_earlier_reimbursement(event, is_paid, effect):
    event.guest.clone().sell(event.bar.log, 9_00)
    event.guest.sell(event.bars[1].log, 9_00)
    event.deliver()
    case = f"/cases/show?case={event.number}"
    with running_office(event.home) as office:
        preview = office.submit(office.get(case), RESOLVE, keep="reimburse")
        assert "gets EUR 9.00 back from the venue" in preview.text
        office.confirm(preview)
    if is_paid:
        heads = ((stall.log, stall.log.head_seq, 0) for stall in (event.till, *event.bars))
        event.logs.append(acknowledgements(event.venue, *heads))
        event.command("night", "write-off", "Till", "Bar A", "Bar B")
        event.command("night", "end-event")
        event.claim()
        event.command("payouts", "run", "--sign")
    with running_office(event.home) as office:
        text = office.submit(office.get(case), RESOLVE, keep="guest").text
    assert effect in text and "back from the venue" not in text


@pytest.mark.parametrize(
    ("late_top_up_minor", "effect"),
    [
        (0, "cancels a debt on wristband {old}, so the guest gets nothing to spend."),
        (2_00, "Wristband {new} gets EUR 2.00 back from Tacos, for a purchase at Bar A; the other EUR 4.50 cancels"),
    ],
)
def test_refund_of_a_finders_purchase_cancels_a_debt(event, late_top_up_minor, effect):
    finder, new = event.guest.clone(), Wristband(event.venue, 2)
    new.reissue(event.till.log, event.guest, event.guest.balance)
    if late_top_up_minor:
        finder.top_up(event.bar.log, late_top_up_minor)
    (sale,) = event.buy(BEER, payments=[(finder, 6_50)])
    output = event.refund(sale)
    assert effect.format(old=event.number, new=wristband_number(new.card)) in output
    assert ("Sync balance" in output) == bool(late_top_up_minor)
    assert event.balance() == 0
