"""Refunds: their allocation to payments, their cashier, and the direction that staff are told."""

from copy import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mesh.core.kinds import Kind
from mesh.limits import SALE_TENDERS_MAX
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import LineKind
from mesh.payments.entries.supplement import Supplement
from reader.display.lines import fields
from reader.display.panel_parts import Choice
from reader.display.panels import steady_panel
from reader.orders.intent import next_basket
from reader.orders.order import OrderPayment
from reader.payments.abilities import Abilities
from reader.payments.handler import Pay
from reader.payments.refunds import plan_refund, splits_token
from reader.tap import events
from reader.tap.events import TapNotice
from tests.support.register.checkout import EUR, greens, notices, reds
from tests.support.register.orders import (
    BEER,
    CARD,
    CASH,
    CUP,
    CUP_BACK,
    CUPS_BACK,
    FRIES,
    TIP,
    WRISTBAND,
    line,
    refund_lines,
    ring,
    sale_of,
    settled,
    shown,
    tenders,
    told,
)
from tests.support.register.tap_scenarios import balance, scenario

VOUCHER = PaymentMethod.VOUCHER


@pytest.mark.parametrize(
    ("lines", "payments", "refunded", "expected"),
    [
        ([BEER, CUPS_BACK], [(WRISTBAND, -700)], [BEER], []),
        ([BEER, CUPS_BACK], [(CASH, -700)], [CUPS_BACK], [(CASH, 1200)]),
        ([BEER, CUP_BACK], [(CARD, 300)], [BEER], [(CARD, -300)]),
        ([BEER, FRIES], [(CASH, 300), (WRISTBAND, 100), (CASH, 400)], [BEER], [(CASH, -500)]),
        ([BEER, CUP_BACK], [(VOUCHER, 300)], [CUP_BACK], []),
        ([BEER, CUP], [(VOUCHER, 500), (CASH, 200)], [BEER], None),
        ([BEER, CUP], [(VOUCHER, 500), (CASH, 200)], [CUP], [(CASH, -200)]),
        ([BEER, FRIES], [(VOUCHER, 500), (CASH, 300)], [FRIES], [(CASH, -300)]),
        ([BEER, FRIES], [(VOUCHER, 500), (VOUCHER, 300)], [FRIES], [(VOUCHER, -300)]),
        ([BEER, FRIES, CUP, CUP], [(VOUCHER, 800), (CASH, 400)], [FRIES], None),
        ([BEER, CUP, CUP_BACK], [(VOUCHER, 500)], [BEER, CUP_BACK], None),
    ],
)
def test_allocation(lines, payments, refunded, expected):
    """An expected value of None means that the refund is refused."""
    sale = sale_of(lines, payments)
    refund = plan_refund(sale, b"r" * 16, refunded)
    due = [(payment.kind, payment.amount_minor) for payment in refund.refunds_due]
    assert (None if splits_token(refund, sale) else due) == expected


def test_uncovered_rest_fits_into_the_sale_entry():
    sale = sale_of([BEER, line(LineKind.CUP_BACK, -340)], [(WRISTBAND, 10)] * SALE_TENDERS_MAX)
    assert len(plan_refund(sale, b"r" * 16, [BEER]).refunds_due) == SALE_TENDERS_MAX - 1
    assert len(plan_refund(sale, b"r" * 16).refunds_due) == SALE_TENDERS_MAX


@given(st.lists(st.sampled_from([BEER, FRIES, TIP, CUP, CUP_BACK, CUPS_BACK]), min_size=1, max_size=6), st.data())
def test_partial_refunds_move_one_way_keep_vouchers_on_goods_and_can_be_completed(lines, data):
    sale = sale_of(lines, [])
    for method in data.draw(st.lists(st.sampled_from([VOUCHER, VOUCHER, WRISTBAND]), max_size=3)):
        redeemed = sum(paid.amount_minor for paid in sale.payments if paid.kind is VOUCHER)
        limit = min(sale.remaining_minor, sale.goods_minor - redeemed) if method is VOUCHER else sale.remaining_minor
        if limit > 0:
            amount = min(limit, data.draw(st.sampled_from([200, 300, 500])))
            sale = sale.with_payment(OrderPayment(method, amount, bytes([len(sale.payments)])))
    sale = sale.with_payment(OrderPayment(CASH, sale.remaining_minor))
    while left := list(data.draw(st.permutations(sale.content.lines))):
        count = data.draw(st.integers(1, len(left)))
        refund = plan_refund(sale, b"r" * 16, left[:count])
        if splits_token(refund, sale):
            count, refund = len(left), plan_refund(sale, b"r" * 16)
            assert not splits_token(refund, sale), "all that is left can always be refunded"
        assert all(due.amount_minor * refund.total_minor > 0 for due in refund.refunds_due)
        assert abs(sum(due.amount_minor for due in refund.refunds_due)) <= abs(refund.total_minor)
        returned = {due.reference: due.amount_minor for due in refund.refunds_due if due.amount_minor < 0}
        payments = [
            replace(one, amount_minor=one.amount_minor + returned.get(one.reference, 0)) for one in sale.payments
        ]
        sale = replace(sale, content=replace(sale.content, lines=tuple(left[count:])), payments=tuple(payments))
        assert 0 <= sum(paid.amount_minor for paid in payments if paid.kind is VOUCHER) <= sale.goods_minor


@scenario
def test_refund_has_its_own_cashier_and_a_supplement_directly_before_its_sale(world, bar):
    chip = world.chip(2000)
    ring(bar, BEER)
    bar.hold(chip)
    bar.happens(events.VoidLast(b"v" * 16, cashier=7, begun_ms=99))
    bar.hold(chip, killed_before=events.CommitEntry)
    bar.restart()
    bar.hold(chip)
    assert (bar.sales[1].order.cashier, bar.sales[1].order.begun_ms) == (7, 99)
    ring(bar, BEER, FRIES)
    bar.happens(Pay(WRISTBAND, 500))
    bar.hold(chip)
    bar.happens(Pay(CASH))
    bar.happens(events.VoidLast(b"w" * 16, cashier=8))
    bar.happens(Pay(CASH))
    bar.cancel()
    refunds = [kinds for kinds in bar.transactions if Kind.SUPPLEMENT in kinds]
    assert refunds == [[Kind.GIVEAWAY, kind, Kind.SUPPLEMENT, Kind.SALE] for kind in (Kind.TAP, Kind.ABORT)]
    assert bar.supplements == [Supplement(7), Supplement(8)]


@scenario
def test_void_of_a_free_order_completes_at_once(world, bar):
    ring(bar, CUP, CUP_BACK)
    assert "nothing to refund" in told(bar.void_last())
    assert tenders(bar) == [[], []] and notices(bar.void_last()) == [TapNotice.NOTHING_TO_VOID]


@scenario
def test_staff_choose_the_method_for_the_rest_that_no_payment_covers(world, bar):
    chip = world.chip(2000)
    ring(bar, BEER, CUP_BACK)
    bar.hold(chip)
    refund_lines(bar, BEER)
    assert "EUR 2.00 still to refund. Tap a wristband, or type 'cash'" in told(bar.hold(chip))
    assert notices(bar.cancel()) == [TapNotice.FINISH_FIRST] and not bar.stored
    [screen] = settled(bar.happens(Pay(CASH)))
    assert shown(screen).staff == "Refund EUR 2.00 in cash. Refunded: EUR 3.00 by wristband."
    assert tenders(bar)[1] == [(WRISTBAND, -300), (CASH, -200)]


@scenario
def test_torn_rest_of_a_refund_is_not_paid_in_cash_too(world, bar):
    for trouble in ({"torn_after": 10}, {"away_after_write": True}):
        chip = world.chip(2000)
        ring(bar, BEER, CUP_BACK)
        bar.hold(chip)
        bar.happens(events.Arm(next_basket(plan_refund(bar.machine.last_sale, chip.card * 2, [BEER]))))
        bar.hold(chip)
        bar.hold(chip, **trouble)
        assert notices(bar.cancel()) == [TapNotice.COUNTS_AS_PAID]
        assert not settled(bar.happens(Pay(CASH))) and tenders(bar)[-1] == [(WRISTBAND, -300), (WRISTBAND, -200)]
        assert greens(bar.hold(chip))[0].balance_minor == balance(bar, chip) == 2200 and not bar.stored


@scenario
def test_sale_is_not_refunded_again_while_a_refund_of_it_is_torn(world, bar):
    chip = world.chip(2000)
    ring(bar, BEER, FRIES)
    bar.hold(chip)
    refund_lines(bar, BEER)
    bar.hold(chip, away_after_write=True)
    bar.cancel()
    assert notices(bar.void_last()) == notices(refund_lines(bar, BEER, FRIES)) == [TapNotice.NOT_WITHOUT_WRISTBAND]
    assert greens(bar.hold(chip))[0].balance_minor == balance(bar, chip) == 1700


@scenario
def test_guest_who_owes_money_for_a_refund_pays_in_parts_and_gets_change(world, bar):
    ring(bar, CUPS_BACK)
    bar.happens(Pay(CASH))
    assert "The guest must pay EUR 12.00 back: collect it" in told(bar.void_last())
    assert steady_panel(bar.machine, EUR, Abilities()).title == "REPAYMENT"
    assert not greens(bar.hold(world.chip(2000))), "a wristband on the reader is not charged by accident"
    assert "EUR 7.00 still to pay" in told(bar.happens(Pay(CASH, 500)))
    bar.restart()
    [screen] = settled(bar.happens(Pay(CASH, 1000)))
    assert "EUR 12.00 repaid by the guest" in told([screen]) and screen.change_minor == 300
    assert (shown(screen).title, shown(screen).staff) == ("REPAID", "Change EUR 3.00.")
    assert tenders(bar)[1] == [(CASH, 500), (CASH, 700)]


@scenario
def test_deposit_on_a_wristband_is_paid_back_by_that_wristband_or_by_another_method(world, bar):
    chip = world.chip(100)
    ring(bar, CUPS_BACK)
    bar.hold(chip)
    assert "repayment of EUR 12.00: the guest pays" in told(bar.void_last())
    assert notices(bar.hold(world.chip(2000))) == [TapNotice.NOT_THE_ONE_THAT_PAID]
    [green] = greens(bar.hold(chip))
    assert (shown(green).title, shown(green).staff, balance(bar, chip)) == ("REPAID", "Nothing to hand over.", 100)
    ring(bar, CUPS_BACK)
    bar.hold(chip)
    other = world.counter("bar B")
    other.sale(1000)
    other.hold(chip)
    bar.void_last()
    assert reds(bar.hold(chip)) and settled(bar.happens(Pay(CASH)))
    assert tenders(bar)[-1] == [(CASH, 1200)]


@scenario
def test_card_terminal_screens_of_a_refund_never_ask_for_a_charge(world, bar):
    ring(bar, BEER)
    bar.happens(Pay(CARD))
    bar.happens(events.CardCharged())
    bar.void_last()
    assert "Refund of EUR 5.00 to the card" in told(bar.happens(Pay(CARD)))
    assert "Refund of EUR 5.00 to the card" in told(bar.cancel())
    assert steady_panel(bar.machine, EUR, Abilities()).title == "CARD REFUNDED?"
    assert "was not refunded" in told(bar.happens(events.CardNotCharged()))
    assert "WAS refunded" in told(bar.terminal_said(events.CardCharged(), bar.at_terminal[-1][1]))
    bar.happens(Pay(CARD))
    [screen] = settled(bar.happens(events.CardCharged()))
    assert fields(screen)[1]["change_minor"] == 0 and shown(screen).staff == "Refunded: EUR 5.00 by card."


@pytest.mark.parametrize(
    ("item", "method", "voids", "console", "page"),
    [
        (BEER, CASH, True, "REFUNDED before the restart. Hand over EUR 5.00 in cash", "Hand over EUR 5.00 in cash"),
        (CUP_BACK, CASH, False, "REFUNDED before the restart. Hand over EUR 2.00", "Hand over EUR 2.00 in cash"),
        (BEER, CARD, True, "REFUNDED before the restart. Do not refund it again", "Do not refund it again"),
        (CUP_BACK, CASH, True, "REPAID by the guest", "do not charge again. Nothing to hand over"),
        (BEER, WRISTBAND, True, "void of EUR 5.00 was completed", "was completed"),
        (CUP_BACK, WRISTBAND, True, "repayment of EUR 2.00 was completed", "was completed"),
    ],
)
def test_reminder_after_a_restart_tells_the_direction(world, bar, item, method, voids, console, page):
    chip = world.chip(2000)

    def pay(killed_before: type[events.Effect] | None = None) -> None:
        if method is WRISTBAND:
            bar.hold(chip, killed_before=killed_before)
        elif method is CARD:
            bar.happens(Pay(CARD))
            bar.happens(events.CardCharged(), killed_before=killed_before)
        else:
            bar.happens(Pay(method), killed_before=killed_before)

    ring(bar, item)
    if voids:
        pay()
        bar.void_last()
    pay(events.Show)
    text, panel = told(bar.restart()), steady_panel(bar.machine, EUR, Abilities(has_antenna=False))
    assert console in text and page in panel.staff and Choice.SERVED in panel.choices
    assert "serve " not in f"{text} {panel.staff}".lower()
    if method is WRISTBAND:
        assert "ALREADY DONE" in told(bar.hold(chip))
