"""What is due to traders, against sums worked out by hand. `due` also consults the ledger and the independent audit."""

import csv
from pathlib import Path

import pytest

from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind, Operation
from mesh.payments.entries.night_mark import NightEvent
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import LineKind, Order, SaleBody, Tender
from mesh.payments.entries.supplement import Supplement
from mesh.payments.entries.tap_body import decode_tap
from tests.support.factory import Wristband
from tests.support.register.money_log import line
from tests.support.settlement.trader_event import BEER, CARD, CASH, CUP, CUP_BACK, FRIES, TIP, VOUCHER, TraderEvent


@pytest.fixture
def event(tmp_path):
    event = TraderEvent(tmp_path)
    event.run("assign", "Anna", "Bar A")
    event.run("assign", "Ben", "Bar B")
    return event


@pytest.mark.parametrize(
    ("bought_with", "returned_as", "due"),
    [
        ("wristband", "wristband", {"Anna": 650, "Ben": 0}),
        ("wristband", "cash", {"Anna": 650, "Ben": 200}),
        ("cash", "wristband", {"Anna": -200, "Ben": 0}),
        ("cash", "cash", {"Anna": -200, "Ben": 200}),
    ],
)
def test_no_trader_gains_or_loses_by_a_cup(event, bought_with, returned_as, due):
    (a, b), payers = event.bars, {"wristband": event.guest, "cash": CASH}
    a.order(payers[bought_with], BEER, CUP)
    b.order(payers[returned_as], CUP_BACK)
    assert event.due() == due


@pytest.mark.full
def test_top_ups_and_payouts_at_a_traders_till_are_the_organisers(event):
    a, b = event.bars
    event.guest.top_up(a.log, 2000)
    a.log.append(Kind.SUPPLEMENT, Supplement(0, CARD).encode())
    event.guest.top_up(a.log, 3000)
    event.guest.tap(b.log, Operation.PAYOUT, 1200)
    assert event.due() == {"Anna": -5000, "Ben": 1200}


def test_commission_is_on_sales_by_every_method_but_not_on_deposits_or_tips(event):
    a, _ = event.bars
    sale = a.order(event.guest, BEER, BEER, CUP, TIP)
    a.order(event.guest, line(-650, 1900), refunds=sale)
    for method in (CASH, CARD, VOUCHER):
        a.order(method, FRIES)
    event.run("assign", "anna", "--commission", "12,5 %", "--commission-vat", "19")
    assert event.due()["Anna"] == 650 + 100 + 435 - 244 - 46  # 12.5 % of 19.55 is 2.44, and 19 % of that 0.46.
    evidence = Path(event.issue("Anna")["Anna"]["evidence"])
    rows = list(csv.DictReader(evidence.with_suffix(".csv").read_text("utf-8-sig").splitlines()))
    assert [
        (row["item"], row["vat_rate"], row["method"], row["gross"], row["vat"])
        for row in rows
        if row["section"] == "takings"
    ] == [
        ("sales", "19", "wristband", "13.00", "2.08"),
        *(("sales", "7", method, "4.35", "0.28") for method in ("cash", "card", "voucher")),
        ("refunds", "19", "wristband", "-6.50", "-1.04"),
        ("tips", "", "wristband", "1.00", "0.00"),
        ("deposits_charged", "19", "wristband", "2.00", "0.32"),
    ]
    assert sum(round(float(row["gross"]) * 100) for row in rows if row["section"] == "settlement") == 895
    event.run("assign", "Anna", "--on-net")
    assert event.due()["Anna"] == 650 + 100 + 435 - 221 - 42  # The net sales are 17.67.


@pytest.mark.full
def test_aborted_tap_and_a_sale_that_is_signed_again_next_night_are_not_paid(event):
    a, _ = event.bars
    torn = event.guest.clone()
    aborted = a.order(torn, BEER)
    a.log.abort(aborted.tenders[0].reference, torn.sealed)
    by_voucher = a.order(VOUCHER, FRIES)
    a.next_night()
    a.log.append(Kind.SALE, by_voucher.encode())
    event.run("assign", "Ben", "Bar A", "--from-night", "2")
    assert event.due() == {"Anna": 435, "Ben": 0}
    issued = event.issue()
    assert "must not count" not in event.verify(issued["Anna"]["evidence"])
    assert "That 1 entry with taps of EUR 0.00 must not count" in event.verify(issued["Ben"]["evidence"])


@pytest.mark.full
def test_bar_changes_hands_and_nights_sum_to_the_event(event):
    a, b = event.bars
    a.order(event.guest, BEER)
    b.order(event.guest, FRIES)
    for bar in (a, b, event.till):
        bar.next_night()
    a.order(event.guest, BEER, BEER)
    assert "Bar A belongs to Anna" in event.run("assign", "Ben", "Bar A", code=2)
    event.run("assign", "Ben", "Bar A", "--from-night", "2")
    event.run("assign", "Ben", "--commission", "10")
    event.run("pay", "Ben", "5.00")
    for bar in (a, b, event.till):
        bar.close()
    event.mark(NightEvent.EVENT_ENDED, 2)
    a.open()
    a.order(event.guest, FRIES)
    assert event.due() == {"Anna": 650, "Ben": 391 + 1170 + 391 - 500}
    nights = [event.issue("--night", night) for night in (1, 2, "corrections")]
    assert [sorted(night) for night in nights] == [["Anna", "Ben"], ["Ben"], ["Ben"]]
    assert [(night["Ben"]["paid_minor"], night["Ben"]["due_minor"]) for night in nights] == [
        *((391, 0), (109, 1061), (0, 391))
    ]
    for night in nights:
        assert "is valid" in event.verify(night["Ben"]["evidence"])


@pytest.mark.full
def test_revoked_reader_is_paid_as_in_the_ledger_but_a_thiefs_cash_does_not_count(event):
    a, _ = event.bars
    a.order(event.guest, BEER)
    cutoff = a.log, a.log.head_seq
    other = Wristband(event.venue, 2)
    other.issue(event.till.log, 1000)
    a.order(other, FRIES)
    other.top_up(a.log, 9000)
    a.order(CASH, CUP_BACK)
    event.office.append(Kind.REVOCATION, event.venue.revocation(a.device, cutoff))
    assert event.due()["Anna"] == 1085
    printed = event.verify(event.issue()["Anna"]["evidence"])
    assert "EUR 4.35 of the amount due, before commission, is from a revoked" in printed
    assert "left out because the device was revoked: 2." in printed


@pytest.mark.full
def test_statement_can_be_verified_although_a_thief_forked_the_bars_logs(event):
    a, _ = event.bars
    a.order(event.guest, BEER)
    money = a.log
    a.close()
    control = next(log for log in a.logs if log is not money)
    cutoff = event.venue.revocation(a.device, (money, money.head_seq), (control, control.head_seq))
    event.office.append(Kind.REVOCATION, cutoff)
    a.money, rival = money.fork(1), control.fork(1)
    event.logs += [a.money, rival]
    a.order(VOUCHER, FRIES)
    for _ in control.entries:
        rival.append(Kind.CLOSE, b"")
    assert event.due()["Anna"] == 1085
    printed = event.verify(event.issue()["Anna"]["evidence"])
    assert "EUR 4.35 of the amount due" in printed
    assert "(1 of 1 bar nights)" in printed


@pytest.mark.full
def test_thief_cannot_refund_a_traders_takings_away(event):
    a, _ = event.bars
    event.run("assign", "Anna", "--commission", "10")
    honest = a.order(event.guest, BEER, BEER)
    by_voucher = a.order(VOUCHER, FRIES)
    cutoff = a.log, a.log.head_seq
    other = Wristband(event.venue, 2)
    other.issue(event.till.log, 2000)
    a.order(other, line(-650, 1900), refunds=a.order(other, BEER, BEER))
    a.order(event.guest, line(-650, 1900), refunds=honest)
    a.order(VOUCHER, line(-435, 700), refunds=by_voucher)
    event.guest.tap(a.log, Operation.REFUND, 2000)
    tenders = (Tender(PaymentMethod.WRISTBAND, 100, other.sell(a.log, 100).tap_id), Tender(CASH, 750, b""))
    a.log.append(Kind.SALE, SaleBody(99, bytes(16), Order(b"", 0, 0, 0, (BEER, CUP)), tenders).encode())
    event.office.append(Kind.REVOCATION, event.venue.revocation(a.device, cutoff))
    assert event.due()["Anna"] == 1300 + 435 + 650 + 100 - 249
    assert event.overview()["excluded_owed_minor"] == -650 - 435 - 2000
    assert "EUR 7.50 of the amount due" in event.verify(event.issue()["Anna"]["evidence"])


@pytest.mark.full
def test_refund_of_the_previous_traders_sale_is_reported(event):
    a, b = event.bars
    sales = [bar.order(event.guest, BEER, CUP, TIP) for bar in (a, b)]
    for bar, sale in zip((a, b), sales, strict=True):
        bar.next_night()
        bar.order(CASH, line(-650, 1900), line(-200, 1900, LineKind.CUP_OUT), refunds=sale)
    assert event.overview()["warnings"] == []
    assert "grand total" in event.run("assign", "Ben", "Bar A", "--from-night", "2")
    note = "Bar A, Night 2: EUR 6.50 of the refunds are for sales from before the bar changed hands."
    assert event.overview()["warnings"] == [f"Warning: {note}"]
    assert note in event.run("statement", "--out", event.out)
    assert note in event.verify(event.issue()["Ben"]["evidence"])


@pytest.mark.full
def test_statement_waits_for_a_sale_that_a_wristband_shows_and_says_when_it_was_written_off(event):
    a, b = event.bars
    a.order(event.guest, BEER)
    a.close()
    assert not event.issue("--night", 1)["Anna"]["provisional"]
    a.order(event.guest, FRIES)
    event.logs.remove(a.log)
    a.logs.remove(a.log)
    b.order(event.guest, BEER)
    assert event.issue("--night", 1)["Anna"]["provisional"]
    event.write_off(a, 1)
    issued = event.issue("--night", 1)["Anna"]
    assert (issued["provisional"], issued["due_minor"]) == (True, 650), "until a manager posts that sale"
    assert "Any sales that it never synced are missing" in Path(issued["evidence"]).with_suffix(".html").read_text(
        "utf-8"
    )


@pytest.mark.full
@pytest.mark.parametrize(("rules", "due"), [(5, {"Anna": 435 - 200, "Ben": 200}), (6, {"Anna": 435, "Ben": 0})])
def test_a_refund_that_aborts_the_tap_of_an_earlier_night_cancels_its_deposit_too(tmp_path, rules, due):
    event = TraderEvent(tmp_path, "A", rules)
    (bar,) = event.bars
    bar.order(event.guest, FRIES)
    bar.order(event.guest, BEER, CUP)
    tap = decode_tap(decode_entry(bar.log.entries[-2]).body)
    bar.next_night()
    bar.log.abort(tap.tap_id, tap.written)
    order = Order(b"", 0, 0, 0, (line(-650, 1900), line(-200, 1900, LineKind.CUP_OUT)))
    tender = Tender(PaymentMethod.WRISTBAND, -850, tap.tap_id)
    bar.log.append(Kind.SALE, SaleBody(3, bytes(16), order, (tender,), (2).to_bytes(16)).encode())
    event.run("assign", "Anna", "Bar A")
    event.run("assign", "Ben", "Bar A", "--from-night", "2")
    assert event.due() == due
    for statement in event.issue().values():
        event.verify(statement["evidence"])
