"""The list of the latest payments, from real logs."""

import pytest

from gateway.office.latest_payments import PAYMENTS_MAX, read_latest_payments
from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind, Operation
from mesh.payments.entries.adjustment import Adjustment
from mesh.payments.entries.supplement import Supplement
from mesh.payments.formats.tap_labels import ALLOWANCE, with_prefix
from mesh.payments.views.night.wristbands import TapReader, examine_wristbands
from tests.support.factory import NOON_MS, Wristband
from tests.support.night.logs import HeldLogs, acknowledgements
from tests.support.register.money_log import line
from tests.support.settlement.trader_event import BEER, CARD, CUP_BACK, FRIES, TraderEvent

HOUR_MS = 3_600_000
NOW_MS = NOON_MS + 24 * HOUR_MS


@pytest.fixture
def event(tmp_path):
    return TraderEvent(tmp_path, bars="ABC")


def read(event, *more_logs, offsets_ms=None, **options):
    """Return the payments, and the number of entries that were read for them."""
    holdings = HeldLogs(event.venue, [*event.logs, *more_logs], **options)
    holdings.last_ms = {log.log_id: decode_entry(log.entries[-1]).time_ms for log in (*event.logs, *more_logs)}
    unposted = examine_wristbands(holdings, TapReader(holdings)).unposted
    holdings.entries_read = 0
    return read_latest_payments(holdings, unposted, offsets_ms or {}, NOW_MS), holdings.entries_read


def amounts(event, **options):
    payments, _ = read(event, **options)
    return [payment.amount_minor for payment in payments]


def test_each_kind_of_payment_is_listed_once(event):
    bar, guest = event.bars[0], event.guest
    sale = bar.order(guest, BEER)
    bar.log.append(Kind.SALE, sale.encode())  # Signed again after a restore.
    bar.order(CARD, FRIES)
    bar.order(guest, line(-650, 1900), refunds=sale)
    bar.order(guest, CUP_BACK)
    guest.void(bar.log, guest.sell(bar.log, 3_00))
    top_up = guest.top_up(bar.log, 20_00)
    bar.log.append(Kind.ADJUSTMENT, Adjustment(top_up=top_up.tap_id).encode())
    bar.log.append(Kind.SUPPLEMENT, Supplement(0).encode())
    guest.tap(bar.log, Operation.PAYOUT, 20_00)
    guest.tap(bar.log, Operation.PAYOUT, 5_00)
    guest.tap(bar.log, Operation.REFUND, 30_00, tap_id=with_prefix(bytes(16), ALLOWANCE))
    Wristband(event.venue, 2).reissue(bar.log, guest, guest.balance)

    payments, _ = read(event)
    assert [(one.label, one.amount_minor, one.methods, one.card == guest.card) for one in reversed(payments)] == [
        ("first top-up", 200_00, (), True),
        ("sale", 6_50, (), True),
        ("sale", 4_35, ("Card",), False),
        ("refund", -6_50, (), True),
        ("deposit return", -2_00, (), True),
        ("sale", 3_00, (), True),
        ("void", -3_00, (), True),
        ("top-up", 20_00, (), True),
        ("top-up void", -20_00, (), True),
        ("payout", -5_00, (), True),
        ("crew allowance", -30_00, (), True),
    ]


def test_sale_is_settled_only_once_its_receipt_is(event):
    bar = event.bars[0]
    bar.order(event.guest, BEER)
    bar.order(event.guest, FRIES)
    payments, _ = read(event, acknowledgements(event.venue, (bar.log, bar.log.head_seq - 1, 0)))
    assert [(one.amount_minor, one.is_settled) for one in payments] == [(4_35, False), (6_50, True), (200_00, False)]


def test_aborted_invalid_and_untrusted_entries_are_left_out(event):
    (first, second, _), guest = event.bars, event.guest
    aborted = guest.clone().sell(first.log, 1_00)
    first.log.abort(aborted.tap_id, aborted.written[:42])
    first.log.append(Kind.TAP, b"")
    first.log.append(Kind.SALE, b"")
    second.order(CARD, BEER)
    second.order(CARD, FRIES)
    assert amounts(event, contested=[(second.log.log_id, 2)]) == [6_50, 200_00]


def test_wrong_clock_is_corrected_or_else_pins_nothing(event):
    ahead, right, _ = event.bars
    ahead.log.time_ms = NOW_MS + 5 * HOUR_MS
    ahead.order(CARD, FRIES)
    right.order(CARD, BEER)
    assert amounts(event) == [6_50, 200_00, 4_35]
    assert amounts(event, offsets_ms={ahead.serial: 5 * HOUR_MS}) == [4_35, 6_50, 200_00]


def test_newest_of_all_registers_are_found_at_a_cost_that_does_not_follow_history(event):
    costs = []
    for numbers in (range(120), range(120, 360)):
        for sold in numbers:
            bar = event.bars[sold % 3 if sold % 5 else 0]
            bar.log.time_ms = NOON_MS + HOUR_MS + 10_000 * sold
            bar.order(event.guest, line(sold % 40 + 1, 1900))
        payments, entries_read = read(event)
        assert [one.amount_minor for one in payments] == [(sold - n) % 40 + 1 for n in range(PAYMENTS_MAX)]
        assert {one.card for one in payments} == {event.guest.card}
        costs.append(entries_read)
    assert costs[1] <= costs[0] <= 3 * (16 + 64)
