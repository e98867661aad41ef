"""What finished books have checked, and what they say that they could not. The till has taken 200.00 in cash."""

import json

import pytest

from gateway.office.totals import TotalsPreview
from gateway.settlement.journal.accounts import Account
from gateway.settlement.journal.text import FINISHED, journal_caveats, journal_verdict
from mesh.core.kinds import Kind, Operation, Role
from mesh.payments.entries.manager_adjustment import Reason
from mesh.payments.entries.takings import CashAndCard
from mesh.payments.entries.till import TillAction
from mesh.payments.views.adjusting.unposted import Verdict
from tests.support.histories.adjustments import adjust
from tests.support.night.closing import tapmesh
from tests.support.office import running_office
from tests.support.register.money_log import line
from tests.support.settlement.cash_event import CashEvent
from tests.support.settlement.trader_event import BEER, CARD, CASH, Stall


@pytest.fixture
def event(tmp_path):
    return CashEvent(tmp_path)


def finish(event, balance=200_00):
    event.end()
    adjust(event.office, Reason.EXPIRY, bytes(16), card=event.guest.card, wristband_minor=-balance)


def lose(event, device):
    event.late.add(device)
    event.write_off(device, without=device.logs)


def sell_by_card(event):
    event.till.order(CARD, BEER)
    event.drawer.count(200_00)


def sell_and_refund_by_card(event):
    event.till.order(CARD, line(-650, 1900), refunds=event.till.order(CARD, BEER))
    event.drawer.count(200_00)


def keep_a_card_payment(event):
    event.keep(method=CARD)
    event.drawer.count(200_00)


def reject_a_kept_card_payment(event):
    keep_a_card_payment(event)
    event.decide(Verdict.REJECT)


def drop_cash(event):
    event.drawer.till(TillAction.TAKE_OUT, 150_00, note="safe")
    event.drawer.count(50_00)


def take_out_and_put_in(event):
    event.drawer.till(TillAction.TAKE_OUT, 150_00, note="safe")
    event.drawer.till(TillAction.PUT_IN, 150_00, note="change")
    event.drawer.count(200_00)


def replace_the_cash_by_a_float(event):
    event.drawer.till(TillAction.FLOAT, 100_00)
    event.drawer.count(100_00)


def count_nothing(event):
    pass


@pytest.mark.parametrize(
    "shift",
    [
        sell_by_card,
        sell_and_refund_by_card,
        keep_a_card_payment,
        reject_a_kept_card_payment,
        drop_cash,
        take_out_and_put_in,
        replace_the_cash_by_a_float,
        count_nothing,
    ],
)
def test_money_that_no_count_saw_needs_the_totals(event, shift):
    shift(event)
    finish(event)
    journal = event.journal()
    assert not journal.balances()[Account.DRAWERS]
    assert "enter the cash and card totals" in journal_verdict(journal)
    event.enter(200_00)
    assert not event.journal().totals.is_needed


@pytest.mark.full
def test_ledger_and_office_notice_card_payments_that_cancel_out(event):
    sell_and_refund_by_card(event)
    finish(event)
    event.upload()
    event.sync_office()
    for source in (event.ledger, event.home):
        books = json.loads(tapmesh("settlement", "journal", source, "--json"))
        assert (books["needs_totals"], books["finished"]) == (True, False)
    with running_office(event.home) as browser:
        assert "enter the cash and card totals" in browser.get("/summary").text


def test_counted_cash_needs_no_totals(event):
    event.drawer.count(200_00)
    event.drawer.till(TillAction.FLOAT, 100_00)  # The counted cash has gone to the safe.
    event.till.order(CASH, BEER)
    event.guest.tap(event.till.log, Operation.PAYOUT, 30_00)
    event.drawer.count(76_50)
    event.till.order(CASH, BEER)  # The next shift keeps the drawer as it is.
    event.drawer.count(83_00)
    finish(event, balance=170_00)
    assert journal_verdict(event.journal()).startswith("Finished: no guest, trader or shop is owed anything.")


@pytest.mark.full
def test_traders_card_payments_and_drawers_need_no_totals(event):
    event.run("assign", "Anna", "Bar A")
    event.bars[0].order(CARD, BEER)
    event.bars[0].order(CASH, BEER)
    event.drawer.count(200_00)
    finish(event)
    assert not event.journal().totals.is_needed


@pytest.mark.full
def test_cash_in_a_drawer_that_a_trader_took_over_needs_the_totals(event):
    for bar in (event.till, *event.bars):
        bar.next_night()
    event.run("assign", "Anna", "Till", "--night", "2")
    event.till.order(CASH, BEER)
    assert event.journal().totals.is_needed


@pytest.mark.parametrize(("shortage", "surplus"), [(0, 50_00), (30_00, 20_00), (50_00, 0), (60_00, 0)])
def test_lost_tills_surplus_is_a_debt_and_the_rest_is_unknown(event, shortage, surplus):
    event.guest.top_up(event.bars[0].log, 50_00)
    lose(event, event.bars[0])
    finish(event)
    notes = " ".join(TotalsPreview(event.journal(), CashAndCard(250_00 - shortage)).notes())
    assert ("owed to unknown guests" in notes) == bool(surplus)
    assert "No money is missing" not in notes
    event.enter(250_00 - shortage)
    journal = event.journal()
    assert journal.balances()[Account.DRAWERS] == max(0, shortage - 50_00)
    assert journal.balances()[Account.UNATTRIBUTED] == -surplus
    assert not any(journal.risks.values())
    assert journal_verdict(journal).startswith(FINISHED) == (not surplus)
    caveats = " ".join(journal_caveats(journal))
    assert "unknown amount may be owed for what lost devices never synced: guests' top-ups at Bar A" in caveats


def test_surplus_without_a_lost_till_is_no_debt(event):
    reader = Stall(event, "Bar C", event.venue.device("Bar C", Role.READER))
    reader.order(CASH, BEER)
    event.office.append(Kind.REVOCATION, event.venue.revocation(reader.device))
    event.late.add(reader)
    finish(event)
    event.enter(206_50)
    journal = event.journal()
    assert journal.balances()[Account.DRAWERS] == -6_50
    assert journal_verdict(journal).endswith("never synced: guests' refunds at Bar C.")
