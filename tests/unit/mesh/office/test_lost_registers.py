"""The standard outcomes for what lost and stolen registers did. The guest has 200.00, and Bar A is the one to go."""

import pytest

from gateway.settlement.journal.accounts import Account
from mesh.core.kinds import Kind, Lane, Operation
from mesh.office.adjustments.manual import parse_party, plan_correction
from mesh.office.closing.plan import has_unsigned_outcomes, plan_closing
from mesh.payments.entries.sale import LineKind
from mesh.payments.entries.sighting import encode_sighting
from mesh.payments.views.wristbands.number import wristband_number
from tests.support.factory import Wristband
from tests.support.register.money_log import line
from tests.support.settlement.cash_event import CashEvent
from tests.support.settlement.trader_event import CASH

HOUR_MS = 3_600_000


@pytest.fixture
def event(tmp_path):
    return CashEvent(tmp_path, bars="ABC")


def lose(event, dead):
    event.late.add(dead)
    event.write_off(dead, without=dead.logs)


def settle(event):
    with event.holdings() as holdings:
        plan = plan_closing(holdings)
    for entry in plan.entries:
        event.office.append(*entry)
    with event.holdings() as holdings:
        assert not has_unsigned_outcomes(holdings)
    return plan


def balance(event, guest):
    with event.holdings() as holdings:
        return holdings.views.cards.account(guest.card).balance_minor


def revoke(event, stolen, *trusted_logs):
    cutoff = ((log, log.head_seq) for log in trusted_logs)
    event.office.append(Kind.REVOCATION, event.venue.revocation(stolen.device, *cutoff))


def top_up_small_chip(event):
    guest = Wristband(event.venue, 2, mac_key=bytes(16))
    guest.issue(event.till.log)
    guest.top_up(event.bars[0].log, 80_00)
    lose(event, event.bars[0])
    return guest


@pytest.mark.parametrize("is_sighting", [False, True], ids=["sale", "sighting"])
@pytest.mark.parametrize("is_before_theft", [True, False], ids=["before", "after"])
def test_top_up_stands_only_if_it_was_read_before_the_theft(event, is_before_theft, is_sighting):
    _, bar, kiosk = event.bars
    guest = top_up_small_chip(event)
    last_trusted = kiosk.open_log(Lane.TELEMETRY)
    event.clock_ms += HOUR_MS
    if is_sighting:
        bar.open_log(Lane.CONTROL).append(Kind.SIGHTING, encode_sighting(guest.sealed))
    else:
        guest.sell(bar.log, 5_00)
    event.clock_ms += HOUR_MS
    later = kiosk.open_log(Lane.TELEMETRY)
    revoke(event, kiosk, last_trusted, *([later] if is_before_theft else []))
    settle(event)
    assert balance(event, guest) == (80_00 if is_before_theft else 0) - (0 if is_sighting else 5_00)


def test_every_missing_register_must_have_been_in_honest_hands(event):
    _, bar, kiosk = event.bars
    guest = top_up_small_chip(event)
    guest.sell(bar.log, 5_00)
    revoke(event, kiosk, kiosk.open_log(Lane.TELEMETRY))
    revoke(event, event.till, event.till.log)
    settle(event)
    assert balance(event, guest) == -5_00


def test_slow_clock_does_not_date_a_forgery_before_the_theft(event):
    dead, bar, kiosk = event.bars
    last_trusted = kiosk.open_log(Lane.TELEMETRY)
    guest = Wristband(event.venue, 2, mac_key=bytes(16))
    event.clock_ms += HOUR_MS
    event.till.crash()
    event.guest.sell(event.till.log, 1_00)
    guest.issue(dead.log, 80_00)
    event.clock_ms -= 5 * HOUR_MS
    event.guest.sell(bar.log, 1_00)  # This is dated before the sale that it follows on the chip.
    guest.sell(bar.log, 5_00)
    lose(event, dead)
    revoke(event, kiosk, last_trusted)
    settle(event)
    assert balance(event, guest) == -5_00


@pytest.mark.parametrize("is_paid", [True, False], ids=["top-up", "balance sync"])
def test_credit_that_equals_the_chips_shortfall_counts(event, is_paid):
    """Both leave the same record, so they differ only in the money that arrives."""
    dead, bar, _ = event.bars
    guest = parse_party(f"wristband:{wristband_number(event.guest.card)}")
    with event.holdings() as holdings:
        event.office.append(*plan_correction(holdings, "20", parse_party("venue"), guest, "gift").entries[0])
    event.guest.top_up(dead.log, 20_00)
    event.guest.sell(bar.log, 5_00)
    lose(event, dead)
    settle(event)
    assert balance(event, event.guest) == 235_00
    event.enter(220_00 if is_paid else 200_00)
    assert event.journal().balances()[Account.DRAWERS] == (0 if is_paid else 20_00)


@pytest.mark.full
@pytest.mark.parametrize(
    ("operation", "received"),
    [(Operation.TOP_UP, 30), (Operation.REFUND, 0), (Operation.VOID, 0)],
    ids=["top-up", "goodwill or allowance", "void"],
)
def test_credits_that_leave_the_same_record_cost_only_the_venue_and_only_their_amount(event, operation, received):
    dead, bar, _ = event.bars
    event.run("assign", "Anna", "Bar A")
    untouched = event.guest.clone()
    event.guest.tap(dead.log, operation, 30_00, about=bytes(16) if operation is Operation.VOID else b"")
    assert event.guest.sealed == untouched.propose(dead.device, Operation.TOP_UP, 30_00).written
    event.guest.sell(bar.log, 5_00)
    lose(event, dead)
    settle(event)
    event.run("taken", "Bar A", "--cash", received, "--float", "0", "--card", "0")
    assert (balance(event, event.guest), event.due()) == (225_00, {"Anna": -100 * received})
    assert event.journal().balances()[Account.DRAWERS] == 30_00 - 100 * received


@pytest.mark.parametrize(("rules", "amounts"), [(8, (200_00, 0)), (7, (0, -200_00))])
def test_lost_tills_debit_of_a_whole_balance_without_approval_is_a_sale(tmp_path, rules, amounts):
    event = CashEvent(tmp_path, rules=rules)
    dead, bar = event.bars
    event.guest.sell(dead.log, 200_00)
    event.guest.top_up(bar.log, 5_00)
    lose(event, dead)
    settle(event)
    with event.holdings() as holdings:
        (posted,) = holdings.views.cards.adjustments()
    assert (posted.body.sales_minor, posted.body.top_ups_minor) == amounts


@pytest.mark.full
@pytest.mark.parametrize(("sold", "paid"), [(40_00, 30_00), (10_00, 10_00)])
def test_trader_is_paid_for_cups_after_a_cutoff_up_to_those_sold(event, sold, paid):
    stolen, bar, _ = event.bars
    event.run("assign", "Anna", "Bar A")
    bar.order(CASH, line(sold, 1900, LineKind.CUP_OUT))
    stolen.order(CASH, line(-30_00, 1900, LineKind.CUP_BACK))
    event.end()
    revoke(event, stolen)
    settle(event)
    assert event.due() == {"Anna": paid}

    cutoff = ((log, log.head_seq) for log in stolen.logs)
    event.office.append(Kind.REVOCATION, event.venue.revocation(stolen.device, *cutoff, number=2))
    settle(event)
    assert event.due() == {"Anna": 30_00}
