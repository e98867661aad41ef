"""A manager's refund of a purchase, by command and from its row, and what it does to the books."""

import shutil
from pathlib import Path

import pytest

from gateway.settlement.journal.draft import due_to
from mesh.core.kinds import Kind, Lane, Operation
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.rules import RULES_REFUNDS
from mesh.payments.entries.sale import Order, SaleBody, Tender
from mesh.payments.formats.tap_labels import with_goods
from mesh.payments.views.wristbands.number import wristband_number
from reader.payments.refunds import negate_line
from tests.support.factory import Wristband
from tests.support.histories.adjustments import fill, settle
from tests.support.office import running_office
from tests.support.settlement.refund_event import RefundEvent, name_of
from tests.support.settlement.trader_event import BEER, CASH, CUP, CUP_BACK, FRIES, TIP
from tests.support.wording import Figure


@pytest.fixture(autouse=True)
def no_device_in_reach(monkeypatch):
    monkeypatch.setattr("mesh.office.publishing._FIRST_S", 0)


@pytest.fixture
def event(tmp_path):
    return RefundEvent(tmp_path)


def test_only_the_wristbands_share_of_the_goods_is_offered(event):
    guest = event.guest
    friend = Wristband(event.venue, 2)
    friend.issue(event.till.log, 20_00)
    event.buy(BEER, CUP, TIP)
    event.buy(BEER, CUP, CUP_BACK)
    event.buy(BEER, CUP_BACK)
    event.buy(CUP)
    event.buy(BEER, CUP, payments=[(guest, 5_00), (guest, 3_50)])
    event.buy(BEER, CUP, payments=[(guest, 5_00), (CASH, 3_50)])
    event.buy(BEER, CUP, payments=[(guest, 4_00), (friend, 4_50)])
    guest.sell(event.bar.log, 9_00)  # Its receipt has not arrived.
    assert sorted(event.offered(guest)) == sorted([6_50, 6_50, 4_50, 0, 6_50, 3_00, 2_00])
    assert event.offered(friend) == [4_50]


def test_lines_that_the_register_has_refunded_are_left_out(event):
    event.bar = event.bars[1]
    before = event.journal()
    (sale,) = event.buy(BEER, FRIES, CUP)
    void = event.guest.void(event.bar.log, sale, 8_50)
    order = Order(b"", 0, 0, 0, (negate_line(BEER), negate_line(CUP)))
    tender = Tender(PaymentMethod.WRISTBAND, -8_50, void.tap_id)
    event.bar.log.append(Kind.SALE, SaleBody(2, void.tap_id, order, (tender,), sale.tap_id).encode())
    assert "gets EUR 4.35" in event.refund(sale)
    assert event.journal() == before


@pytest.mark.parametrize(
    ("cash_before", "cash_after", "left_minor"), [(0, 0, 6_50), (1_00, 0, 5_50), (0, 1_00, 6_50), (50, 50, 6_50)]
)
def test_part_that_the_register_has_refunded_in_cash_is_left_out(event, cash_before, cash_after, left_minor):
    guest, friend = event.guest, Wristband(event.venue, 2)
    friend.issue(event.till.log, 20_00)
    friends_minor = 9_50 - cash_before - cash_after
    payments = [(CASH, cash_before), (guest, 10_00), (friend, friends_minor), (CASH, cash_after)]
    sale, friends = event.buy(BEER, BEER, BEER, payments=[payment for payment in payments if payment[1]])
    assert event.offered(guest) == [10_00]

    later_log = event.bar.open_log(Lane.MONEY)  # The register was restarted, and the guest is absent.
    void = friend.void(later_log, friends)
    tenders = (Tender(PaymentMethod.WRISTBAND, -friends_minor, void.tap_id), Tender(CASH, friends_minor - 13_00, b""))
    order = Order(b"", 0, 0, 0, (negate_line(BEER), negate_line(BEER)))
    later_log.append(Kind.SALE, SaleBody(2, void.tap_id, order, tenders, sale.tap_id).encode())

    assert (event.offered(guest), event.offered(friend)) == ([left_minor], [0])
    event.refund(sale)
    assert event.offered(guest) == [0]


@pytest.mark.parametrize("is_refund_first", [True, False])
def test_voided_deposit_does_not_lower_a_refund(event, is_refund_first):
    (sale,) = event.buy(BEER, CUP, BEER, CUP)
    if is_refund_first:
        event.refund(sale)
    void = event.guest.tap(event.bar.log, Operation.VOID, 8_50, tap_id=with_goods(b"v" * 16, 6_50), about=sale.tap_id)
    order = Order(b"", 0, 0, 0, (negate_line(BEER), negate_line(CUP)))
    tender = Tender(PaymentMethod.WRISTBAND, -8_50, void.tap_id)
    event.bar.log.append(Kind.SALE, SaleBody(2, void.tap_id, order, (tender,), sale.tap_id).encode())
    if not is_refund_first:
        event.refund(sale)
    assert event.books()[0] == 198_00


@pytest.mark.full
def test_trader_of_the_sale_bears_it_with_vat_and_commission(event):
    event.run("assign", "Tacos", "Bar A", "--commission", "10")
    event.run("assign", "Crepes", "Bar A", "--from-night", 2)
    (sale,) = event.buy(BEER, FRIES, CUP, TIP)
    for bar in (event.till, *event.bars):
        bar.next_night()
    assert f"Wristband {event.number} gets EUR 10.85 back from Tacos, for a purchase at Bar A." in event.refund(sale)
    assert event.due() == {"Tacos": 1_00, "Crepes": 0}
    assert event.journal()[due_to("Tacos")] == -1_00
    evidence = event.issue()["Tacos"]["evidence"]
    event.verify(evidence)
    rows = Path(evidence).with_suffix(".csv").read_text("utf-8-sig").splitlines()
    beer, fries = (row for row in rows if "manager_refunds" in row)
    assert "-6.50,-5.46,-1.04" in beer and "-4.35,-4.07,-0.28" in fries
    event.guest.void(event.bar.log, sale, 6_50)
    event.verify(event.issue()["Tacos"]["evidence"])


def test_organisers_refund_reverses_its_sales_and_vat(event):
    event.bar = event.bars[1]
    before = event.journal()
    (sale,) = event.buy(BEER, FRIES)
    assert "back from the organiser" in event.refund(sale)
    assert event.journal() == before


def test_two_offices_and_an_offline_bar_return_the_price_once(event, tmp_path):
    (sale,) = event.buy(BEER, BEER, CUP)
    for home, amount in (shutil.copytree(event.home, tmp_path / "copy"), "9"), (event.home, "8"):
        event.home = home
        event.refund(sale, amount)
        event.upload()
    assert event.journal()[Figure.OWED_TO_GUESTS] == -198_00
    event.guest.void(event.bar.log, sale, 6_50)
    assert event.journal()[Figure.OWED_TO_GUESTS] == -198_00
    event.guest.void(event.bar.log, sale, 8_50)
    assert event.journal()[Figure.OWED_TO_GUESTS] == -200_00


def test_command_refuses_what_does_not_fit_and_can_be_cancelled(event):
    (sale,) = event.buy(BEER)
    event.guest.void(event.bar.log, sale, 1_00)
    assert "EUR 5.50 of this purchase" in event.refund(sale, "5.51", code=2)
    assert "above 0" in event.refund(sale, "0", code=2)
    assert "no valid purchase 'abc'" in event.command("adjust", "refund", event.number, "abc", code=2)
    event.refund(sale, "2")
    assert "already recorded" in event.refund(sale, "2")
    event.command("adjust", "cancel", event.listed()[0]["id"])
    assert "gets EUR 5.50" in event.refund(sale)
    assert "left to refund" in event.refund(sale, code=2)
    assert event.books() == (200_00, 0, 0)


def test_earlier_rules_have_no_refunds(tmp_path):
    event = RefundEvent(tmp_path, rules=RULES_REFUNDS - 1)
    assert "need version 7" in event.refund(*event.buy(BEER), code=2)


@pytest.mark.parametrize("is_refund_first", [True, False])
def test_purchase_is_not_both_refunded_and_reimbursed(event, is_refund_first):
    (sale,) = event.buy(BEER)
    if is_refund_first:
        event.refund(sale, "4")
    event.command("cases", "resolve", event.number, "credit", "--from", name_of(sale))
    assert event.offered(event.guest) == [0]
    assert event.books() == (200_00, 0, 2_50 if is_refund_first else 6_50)


def test_refund_counts_only_while_a_revoked_bars_sale_is_charged(event):
    (sale,) = event.buy(BEER)
    event.refund(sale, "4")
    event.revoke_bar_a()
    assert event.books()[0] == 200_00
    settle(event.office, sale, wristband_minor=-6_50)
    assert event.books() == (197_50, 0, 2_50)


def test_void_that_only_the_wristband_shows_lowers_the_refund(event):
    (sale,) = event.buy(BEER)
    event.refund(sale)
    lost_log = event.bar.open_log(Lane.MONEY)
    event.logs.remove(lost_log)
    void = event.guest.void(lost_log, sale)
    fill(event.office, [void], serial=event.bar.serial, wristband_minor=6_50, sales_minor=-6_50)
    assert event.books() == (200_00, 0, 0)


@pytest.mark.full
def test_paired_manager_refunds_from_the_row_of_a_replaced_wristband(event):
    event.buy(BEER, CUP)
    new = Wristband(event.venue, 2)
    new.reissue(event.till.log, event.guest, event.guest.balance)
    event.deliver()
    address = f"/wristbands?number={event.number}"
    action = "/wristbands/refund"
    sentence = f"Wristband {wristband_number(new.card)} gets EUR 3.25 back from Tacos"
    with running_office(event.home, shared=True) as office:
        with office.paired("Hal", "help_desk") as help_desk:
            assert "Refund" not in help_desk.get(address).text
        with office.paired("Mia", "manager") as phone:
            page = phone.get(address)
            on_laptop = office.get(address)
            assert "At most EUR 6.50" in phone.submit(page, action, amount="8.50").text
            result = phone.confirm(phone.submit(page, action, amount="3.25"))
            assert sentence in result.text and "Sync balance" in result.text
            assert "Purchase refunded" in result.text and "Refunded: EUR 3.25" in result.text
            assert "already made" in office.submit(on_laptop, action, amount="3.25").text
            result = phone.confirm(phone.submit(result, action))
            assert sentence in result.text and action not in dict(result.forms)
            assert "EUR 198.00" in phone.get(f"/wristbands?number={new.card.hex()}").text
            assert sentence in phone.get("/changes").text
            assert "Refunds by a manager" in phone.get("/sales").text


def test_history_has_refunds_in_time_order_and_explains_one_that_no_longer_counts(event):
    (sale,) = event.buy(BEER)
    event.refund(sale)
    event.bar.log.time_ms = 4_000_000_000_000  # After the refund, which has the real time.
    event.guest.void(event.bar.log, sale)
    event.deliver()
    with running_office(event.home) as office:
        text = office.get(f"/wristbands?number={event.number}").text
    assert text.index("Bar A Sale") < text.index("Refund no longer counts") < text.index("Bar A Void")
