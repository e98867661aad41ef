"""A round above the per-tap cap of 50.00 is paid in several taps."""

import re
from contextlib import closing
from copy import replace

import pytest

from mesh.payments.entries.sale import LineKind
from mesh.payments.formats.offline_limits import ConfiguredLimits
from reader.display.lines import format_line
from reader.display.panels import steady_panel
from reader.payments.abilities import Abilities
from reader.payments.handler import Pay
from reader.tap import events
from reader.tap.events import TapNotice
from reader.wristbands.offline_limits import SettlementStatus
from reader.wristbands.refusal import DeclineReason
from tests.support.register.checkout import EUR, greens, notices, reds
from tests.support.register.orders import CASH, WRISTBAND, line, order, refund_lines, ring, shown, tenders
from tests.support.register.partitions import Site
from tests.support.wording import Prompt


def panel(bar):
    return steady_panel(bar.machine, EUR, Abilities(terms=bar.world.terms))


def balance(bar, chip):
    on_chip = bar.presented(chip).usable_minor
    assert bar.view.account(chip.card).balance_minor == on_chip
    return on_chip


def test_screens_state_the_total_each_tap_and_the_rest(world, bar):
    chip, first = world.chip(12_000), "Tap 3 times: EUR 50.00 now, EUR 61.00 after that."
    (armed,) = order(bar, 11_100)
    assert first in format_line(armed, EUR, Abilities(terms=world.terms))
    assert (panel(bar).amount, panel(bar).attendee) == ("EUR 111.00", first)
    assert panel(bar).staff == "Split into taps of up to EUR 50.00."
    assert notices(bar.hold(chip)) == [TapNotice.STILL_TO_PAY]
    assert panel(bar).attendee == "Tap 2 times: EUR 50.00 now, EUR 11.00 after that."
    assert panel(bar).staff == "Tap again: EUR 50.00 of EUR 111.00 paid."
    assert not greens(bar.hold(chip))
    assert (panel(bar).amount, panel(bar).attendee) == ("EUR 11.00", "Tap again to pay the rest.")
    assert "Total paid: EUR 111.00." in shown(*bar.hold(chip)).staff
    assert tenders(bar) == [[(WRISTBAND, 5000), (WRISTBAND, 5000), (WRISTBAND, 1100)]] and balance(bar, chip) == 900


def test_cash_pays_all_of_it_or_a_part(world, bar):
    order(bar, 6100)
    bar.happens(Pay(CASH))
    order(bar, 6100)
    bar.happens(Pay(CASH, 1000))
    bar.hold(world.chip(6000))
    bar.hold(world.chip(100))
    assert tenders(bar) == [[(CASH, 6100)], [(CASH, 1000), (WRISTBAND, 5000), (WRISTBAND, 100)]]


def test_low_balance_is_declined_before_the_first_part_and_can_pay_a_share(world, bar):
    chip = world.chip(5500)
    order(bar, 6100)
    (red,) = reds(bar.hold(chip))
    assert re.findall(r"EUR \d+\.\d\d", red.refusal.staff) == ["EUR 55.00", "EUR 61.00"]
    assert balance(bar, chip) == 5500
    bar.happens(Pay(WRISTBAND, red.available_minor))
    bar.hold(chip)
    bar.hold(chip)
    bar.happens(Pay(CASH))
    assert tenders(bar) == [[(WRISTBAND, 5000), (WRISTBAND, 500), (CASH, 600)]]


@pytest.mark.parametrize(
    "limit", [{"offline_ceiling_minor": 10_000}, {"offline_taps_max": 2}, {"velocity_taps_max": 2}]
)
def test_offline_limits_apply_to_the_whole_round_before_its_first_part(world, bar, limit):
    chip = world.chip(20_000)
    world.terms = replace(world.terms, stated=ConfiguredLimits(**limit))
    bar.backing = SettlementStatus(is_reachable=False)
    order(bar, 10_001)
    (red,) = reds(bar.hold(chip))
    assert red.refusal.reason is DeclineReason.CHECK_UNANSWERED and balance(bar, chip) == 20_000
    order(bar, 10_000)
    bar.hold(chip)
    assert greens(bar.hold(chip))


def test_round_above_the_offline_ceiling_is_paid_after_an_online_check(tmp_path):
    with closing(Site(tmp_path)) as site:
        bar = site.reader("A")
        chip = site.top_up(bar, 30_000)
        order(bar, 20_000)
        assert notices(bar.hold(chip)) == [TapNotice.CHECK_NEEDED]
        for _ in range(4):
            site.sync()
            bar.hold(chip)
        assert tenders(bar) == [[(WRISTBAND, 5000)] * 4] and not bar.replica.views.approvals.open(chip.card)


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("trouble", [{"torn_after": 10}, {"away_after_write": True}])
def test_every_part_may_be_torn(world, bar, trouble, restarts):
    chip = world.chip(12_000)
    order(bar, 11_100)
    for _ in range(3):
        assert notices(bar.hold(chip, **trouble)) == [TapNotice.HOLD_AGAIN]
        if restarts:
            bar.restart()
        bar.hold(chip)
    assert len(tenders(bar)) == 1 and balance(bar, chip) == 900


def test_rest_is_split_after_a_restart(world, bar):
    chip = world.chip(12_000)
    order(bar, 11_100)
    bar.hold(chip, killed_before=events.Show)
    bar.restart()
    assert panel(bar).attendee == "Please pay." and "wristband" in panel(bar).choices
    bar.happens(Pay(WRISTBAND))
    bar.hold(chip)
    assert greens(bar.hold(chip)) and balance(bar, chip) == 900


@pytest.mark.parametrize(("taps", "undo"), [(1, "cancel"), (2, "cancel"), (3, "void_last")])
def test_cancel_and_void_refund_every_part(world, bar, taps, undo):
    chip = world.chip(12_000)
    order(bar, 11_100)
    for _ in range(taps):
        bar.hold(chip)
    getattr(bar, undo)()
    for _ in range(taps):
        assert panel(bar).attendee == f"{Prompt.TAP_WRISTBAND}."
        bar.hold(chip)
    assert balance(bar, chip) == 12_000 and bar.machine.partial is None


def test_cancellation_without_the_wristband_shows_what_was_refunded(world, bar):
    order(bar, 8000)
    bar.hold(world.chip(12_000))
    bar.cancel()
    assert shown(*bar.cancel()).amount == "EUR 50.00"


def test_cancellation_tells_the_guest_that_cash_comes_back(bar):
    order(bar, 8000)
    bar.happens(Pay(CASH, 1000))
    cancelled = shown(*bar.cancel())
    assert (cancelled.amount, cancelled.attendee) == ("EUR 10.00", "You will get this amount back.")


def test_refund_of_one_line_spans_two_parts(world, bar):
    chip, wine = world.chip(6100), line(LineKind.GOODS, 2100)
    ring(bar, line(LineKind.GOODS, 4000), wine)
    bar.hold(chip)
    bar.hold(chip)
    refund_lines(bar, wine)
    bar.hold(chip)
    assert greens(bar.hold(chip)) and balance(bar, chip) == 2100
