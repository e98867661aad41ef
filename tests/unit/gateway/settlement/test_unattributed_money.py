"""Money that unknown guests may have paid at a lost till. The organiser's own till has taken 200.00 in cash."""

import json

import pytest

from gateway.settlement.journal.accounts import Account
from gateway.settlement.journal.text import balance_tables, journal_rows, result_minor
from mesh.core.codec import encode
from mesh.core.kinds import Kind
from mesh.errors import PeerError
from mesh.office.adjustments.manual import parse_party, plan_correction
from mesh.payments.entries.unattributed import Unattributed, decode_unattributed
from mesh.payments.views.adjusting.unposted import Verdict
from mesh.payments.views.wristbands.number import wristband_number
from tests.support.night.closing import tapmesh
from tests.support.night.logs import acknowledgements
from tests.support.office import running_office
from tests.support.register.money_log import line
from tests.support.settlement.cash_event import CashEvent
from tests.support.settlement.trader_event import CASH

pytestmark = pytest.mark.full


@pytest.fixture
def event(tmp_path):
    return CashEvent(tmp_path)


def lose(event):
    dead = event.bars[0]
    event.late.add(dead)
    event.write_off(dead, without=dead.logs)
    event.end()


def lose_top_up(event):
    event.guest.top_up(event.bars[0].log, 50_00)
    lose(event)
    event.enter(250_00)


def owed(event):
    return -event.journal().balances()[Account.UNATTRIBUTED]


def credit_on_receipt(event, amount):
    guest = parse_party(f"wristband:{wristband_number(event.guest.card)}")
    with event.holdings() as holdings:
        plan = plan_correction(holdings, amount, parse_party("till:Bar A"), guest, "receipt 7", replaces="Bar A")
    event.office.append(*plan.entries[0])


def adjust(event, *arguments):
    return tapmesh("adjust", *arguments, "--yes", "--venue", event.home, "--no-mdns")


def sync_office(event):
    arrived = (log for log in event.logs if log not in event.bars[0].logs)
    event.logs.append(acknowledgements(event.venue, *((log, log.head_seq, 0) for log in arrived)))
    event.sync_office()


def test_surplus_is_owed_and_no_income(event):
    lose_top_up(event)
    journal = event.journal()
    assert balance_tables(journal)["Owed"]["Owed to unknown guests"] == 50_00
    assert result_minor(journal) == 0
    numbers = {"owedtounknownguests": ("Owed to unknown guests", "1705")}
    (row,) = (row for row in journal_rows(journal, numbers) if Account.UNATTRIBUTED in row)
    assert (row[6], row[-1]) == ("50.00", "1705")


def test_recovered_disk_ends_the_debt(event):
    lose_top_up(event)
    event.late.clear()
    assert owed(event) == 0
    assert event.journal().balances()[Account.GUESTS] == -250_00


def test_credit_on_a_receipt_lowers_the_debt_and_costs_nothing(event):
    lose_top_up(event)
    credit_on_receipt(event, "30")
    assert (owed(event), result_minor(event.journal())) == (20_00, 0)


@pytest.mark.parametrize(("received", "debt"), [(250_00, 50_00), (200_00, 0)], ids=["honest", "forged"])
def test_rejected_top_up_is_owed_if_its_money_arrived(event, received, debt):
    stolen = event.bars[0]
    event.guest.top_up(stolen.log, 50_00)
    event.office.append(Kind.REVOCATION, event.venue.revocation(stolen.device))
    event.end()
    event.decide(Verdict.REJECT)
    event.enter(received)
    assert (owed(event), result_minor(event.journal())) == (debt, 0)


def test_command_expires_and_restores_the_debt(event):
    lose_top_up(event)
    sync_office(event)
    assert "The debt of EUR 50.00 to unknown guests of lost tills expires." in adjust(event, "expire")
    event.upload()
    books = json.loads(tapmesh("settlement", "journal", event.ledger, "--json"))
    assert (books["finished"], books["result_minor"]) == (True, 250_00)
    assert "Nothing was signed." in adjust(event, "expire")

    adjust(event, "restore", wristband_number(event.guest.card))
    assert owed(event) == 0
    assert "Restored the debt to unknown guests." in adjust(event, "restore")
    assert (owed(event), result_minor(event.journal())) == (50_00, 0)


def test_page_expires_the_debt_alone(event):
    event.guest.sell(event.till.log, 200_00)
    lose_top_up(event)
    sync_office(event)
    with running_office(event.home) as browser:
        assert "let the rest expire" in browser.get("/summary").text
        preview = browser.submit(browser.get("/adjustments"), "/adjustments/expire")
        assert "EUR 50.00 of the debt to unknown guests has expired" in browser.confirm(preview).text
    assert owed(event) == 0


def test_expiry_covers_only_what_was_owed_then(event):
    lose_top_up(event)
    event.office.append(Kind.UNATTRIBUTED, Unattributed(None, 1000, 50_00).encode())
    event.enter(270_00)
    assert (owed(event), result_minor(event.journal())) == (20_00, 50_00)
    credit_on_receipt(event, "40")
    assert (owed(event), result_minor(event.journal())) == (0, 30_00)


@pytest.mark.parametrize("is_top_up", [True, False], ids=["guest's top-up", "trader's cash sale"])
def test_excess_in_a_traders_lost_till_harms_neither_guest_nor_trader(event, is_top_up):
    dead = event.bars[0]
    event.run("assign", "Anna", "Bar A")
    if is_top_up:
        event.guest.top_up(dead.log, 50_00)
    else:
        dead.order(CASH, line(50_00, 1900))
    lose(event)
    event.run("taken", "Bar A", "--cash", "150", "--float", "100", "--card", "0")
    assert (owed(event), event.due()) == (50_00, {"Anna": 0})
    if is_top_up:
        credit_on_receipt(event, "50")
    else:
        event.office.append(Kind.UNATTRIBUTED, Unattributed(None, 1000, 50_00).encode())
    assert (owed(event), event.due()) == (0, {"Anna": -50_00 if is_top_up else 0})
    assert result_minor(event.journal()) == 0


def test_page_offers_to_count_a_lost_till_without_credits(event):
    lose(event)
    sync_office(event)
    event.run("assign", "Anna", "Bar A")
    with running_office(event.home) as browser:
        assert "Only a count can show whether guests paid" in browser.get("/traders").text


def test_agreed_excess_is_owed_and_charges_the_trader_once(event):
    dead, bar = event.bars
    event.run("assign", "Anna", "Bar A")
    event.guest.top_up(dead.log, 20_00)
    event.guest.sell(bar.log, 5_00)
    event.guest.top_up(dead.log, 50_00)
    lose(event)
    event.decide()
    event.run("taken", "Bar A", "70")
    assert (owed(event), event.due()) == (50_00, {"Anna": -70_00})
    assert event.journal().unknown_amounts["takings"] == [dead.device.certificate]
    credit_on_receipt(event, "30")
    assert (owed(event), event.due()) == (20_00, {"Anna": -70_00})


def test_entry_ignores_further_fields_and_needs_its_own():
    assert decode_unattributed(encode([[], 7, 50_00, "later"])) == Unattributed(None, 7, 50_00)
    with pytest.raises(PeerError, match="must be"):
        decode_unattributed(encode([[], 7]))
