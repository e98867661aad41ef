"""What a register says about an order before any wristband is tapped."""

from copy import replace

import pytest

from mesh.core.kinds import Operation
from mesh.payments.formats.offline_limits import ConfiguredLimits
from mesh.payments.views.wristbands.caps import TillTotals
from reader.display.lines import format_line
from reader.display.panels import steady_panel
from reader.orders.intent import Basket
from reader.payments.abilities import Abilities
from reader.payments.handler import Pay
from reader.wristbands.offline_limits import SettlementStatus
from tests.support.register.checkout import EUR, reds
from tests.support.register.orders import CASH, WRISTBAND, order, tenders


@pytest.mark.parametrize(
    ("operation", "amount", "limit", "enough", "reason"),
    [
        (Operation.TOP_UP, 2000, "top_up_cap_minor", 2000, "above the top-up limit"),
        (Operation.ISSUE, 2000, "till_top_ups_cap_minor", 2500, "EUR 19.99 left"),
        (Operation.REISSUE, 2000, "top_up_cap_minor", 2000, "to the office"),
        (Operation.REFUND, 2000, "credit_cap_minor", 2000, "limited to EUR 19.99"),
        (Operation.PAYOUT, 0, "till_payouts_cap_minor", 501, "EUR 0.00 left"),
        (Operation.PAYOUT, 0, "payout_cap_minor", 1, "switched off"),
    ],
)
def test_caps_need_no_wristband(world, operation, amount, limit, enough, reason):
    def obstacle(cap_minor):
        terms = replace(world.terms, stated=ConfiguredLimits(period=1, **{limit: cap_minor}))
        abilities = Abilities(terms=terms, till_totals=lambda: {1: TillTotals(500, 500, 500, 500)})
        return abilities.limit_obstacle(Basket(operation, amount, b""))

    assert reason in obstacle(enough - 1) and not obstacle(enough)


def test_balance_sync_counts_only_the_difference(world, bar):
    record = bar.presented(world.chip(50_000)).view.record
    sync = Basket(Operation.REISSUE, 50_650, b"", record.encode(), record.card)
    assert not Abilities(terms=world.terms).limit_obstacle(sync)


@pytest.mark.parametrize(("amount", "advice"), [(80_001, "Take another payment"), (-50_001, "Refund in cash")])
def test_order_beyond_any_wristband_asks_for_no_tap_and_takes_cash(world, bar, amount, advice):
    abilities = Abilities(terms=world.terms)
    text, panel = format_line(*order(bar, amount), EUR, abilities), steady_panel(bar.machine, EUR, abilities)
    assert advice in text and advice in panel.staff and "wristband" not in text + panel.attendee
    assert reds(bar.hold(world.chip(50_000)))
    bar.happens(Pay(CASH))
    assert tenders(bar) == [[(CASH, amount)]]


def test_split_fills_a_sale_entry_but_leaves_room_for_the_rest(world, bar):
    limits = ConfiguredLimits(offline_ceiling_minor=10_000, velocity_taps_max=20)
    chip, bar.backing = world.chip(10_000), SettlementStatus(is_reachable=False)
    world.terms = replace(world.terms, per_tap_cap_minor=100, stated=limits)
    order(bar, 1600)
    bar.happens(Pay(WRISTBAND, 1501))
    assert "too many taps" in reds(bar.hold(chip))[0].refusal.staff
    bar.happens(Pay(WRISTBAND))
    for _ in range(16):
        bar.hold(chip)
    assert tenders(bar) == [[(WRISTBAND, 100)] * 16]


@pytest.mark.parametrize("operation", [Operation.TOP_UP, Operation.ISSUE])
@pytest.mark.parametrize("has_terminal", [False, True])
def test_top_up_names_its_payment_method(bar, operation, has_terminal):
    abilities = Abilities(has_card_terminal=has_terminal)
    bar.ring(operation, 2000)
    panel = steady_panel(bar.machine, EUR, abilities)
    assert "in cash" in panel.attendee
    for text in (panel.staff, format_line(bar.screens[-1], EUR, abilities)):
        assert "Take cash." in text and ("For a card" in text) == has_terminal
