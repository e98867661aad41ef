"""A register that reaches other devices but no ledger, and the reasons that its declines give."""

from copy import replace

import pytest

from mesh.core.kinds import Operation
from mesh.payments.device.connection import Connection
from mesh.payments.formats.offline_limits import ConfiguredLimits, Limit
from reader.payments.handler import Pay
from reader.tap.events import CardCharged, TapNotice
from reader.wristbands.offline_limits import SettlementStatus
from reader.wristbands.refusal import DeclineReason
from tests.support.register.checkout import greens, notices, reds
from tests.support.register.orders import CARD, told

NO_LEDGER = SettlementStatus(connection=Connection.NO_LEDGER)


@pytest.fixture
def spent(world, bar):
    """An empty wristband that has spent its whole offline limit."""
    world.terms = replace(world.terms, stated=ConfiguredLimits(offline_ceiling_minor=1000))
    chip = world.chip(1000)
    assert greens(tap(bar, chip, Operation.SALE, 1000))
    return chip


def tap(bar, chip, operation, amount_minor):
    bar.ring(operation, amount_minor)
    return bar.hold(chip)


def test_top_up_that_could_not_be_spent_is_declined_at_once(bar, spent):
    bar.backing = NO_LEDGER
    (red,) = reds(tap(bar, spent, Operation.TOP_UP, 500))
    assert red.refusal.reason is DeclineReason.CHECK_UNANSWERED
    assert red.refusal.explanation == (
        "Return any cash taken. Try again later. This top-up could not be spent offline, and the ledger is unreachable."
    )


@pytest.mark.parametrize("connection", [Connection.NO_LEDGER, Connection.NO_NETWORK])
def test_staff_who_have_charged_a_card_are_not_told_to_take_no_money(bar, spent, connection):
    bar.backing = SettlementStatus(connection=connection)
    bar.ring(Operation.TOP_UP, 500)
    bar.happens(Pay(CARD))
    bar.happens(CardCharged(b"77"))
    shown = told(reds(bar.hold(spent)))
    assert "Cancel the top-up." in shown and "refund the card" in shown and "Return any cash taken" not in shown


def test_top_up_is_not_blamed_on_a_tap_limit_that_it_would_only_reach(world, bar):
    world.terms = replace(world.terms, stated=ConfiguredLimits(offline_taps_max=1))
    chip, bar.backing = world.chip(100), NO_LEDGER
    (red,) = reds(tap(bar, chip, Operation.TOP_UP, 500))
    assert "This top-up could not be spent offline" in red.refusal.explanation
    assert greens(tap(bar, chip, Operation.SALE, 100))


def test_top_up_of_a_blocked_wristband_names_the_block(world, bar):
    chip, bar.backing = world.chip(500), replace(NO_LEDGER, is_blocked_elsewhere=True)
    (red,) = reds(tap(bar, chip, Operation.TOP_UP, 500))
    assert "This wristband was reported as copied" in red.refusal.explanation


def test_top_up_waits_for_a_check_during_a_takeover(bar, spent):
    bar.backing = SettlementStatus(connection=Connection.CONNECTING)
    assert notices(tap(bar, spent, Operation.TOP_UP, 500)) == [TapNotice.CHECK_NEEDED]


@pytest.mark.parametrize("connection", [Connection.ONLINE, Connection.COURIER])
def test_top_up_is_taken_where_the_limits_will_renew(bar, spent, connection):
    bar.backing = SettlementStatus(connection=connection)
    assert greens(tap(bar, spent, Operation.TOP_UP, 500))


def test_top_up_is_taken_if_a_cent_of_it_can_be_spent(world, bar):
    world.terms = replace(world.terms, stated=ConfiguredLimits(offline_ceiling_minor=1000))
    chip, bar.backing = world.chip(999), NO_LEDGER
    assert greens(tap(bar, chip, Operation.TOP_UP, 500))
    assert greens(tap(bar, chip, Operation.SALE, 1000))


@pytest.mark.parametrize(("amount_minor", "is_taken"), [(300, False), (301, True)])
def test_top_up_must_cover_the_overdraft_of_a_doubtful_wristband(world, bar, amount_minor, is_taken):
    chip, bar.backing = world.chip(100), replace(NO_LEDGER, account_minor=-300, has_other_history=True)
    assert bool(greens(tap(bar, chip, Operation.TOP_UP, amount_minor))) == is_taken


@pytest.mark.parametrize("operation", [Operation.TOP_UP, Operation.ISSUE])
@pytest.mark.parametrize(("ceiling_minor", "is_taken"), [(0, False), (1, True)])
def test_first_top_up_is_declined_if_nothing_may_be_spent_offline(world, bar, operation, ceiling_minor, is_taken):
    world.terms = replace(world.terms, stated=ConfiguredLimits(offline_ceiling_minor=ceiling_minor))
    bar.backing = NO_LEDGER
    assert bool(greens(tap(bar, world.chip(0), operation, 500))) == is_taken


def test_sale_still_waits_for_its_check(world, bar):
    world.terms = replace(world.terms, stated=ConfiguredLimits(offline_ceiling_minor=0))
    chip, bar.backing = world.chip(500), NO_LEDGER
    assert notices(tap(bar, chip, Operation.SALE, 1)) == [TapNotice.CHECK_NEEDED]


def test_outage_waives_no_check_of_a_payout(world, bar):
    chip, bar.backing = world.chip(500), replace(NO_LEDGER, account_minor=0)
    assert notices(tap(bar, chip, Operation.PAYOUT, 0)) == [TapNotice.CHECK_NEEDED]


@pytest.mark.parametrize(
    ("doubt", "reason"),
    [
        ({"account_minor": 0, "has_other_history": True}, "This reader cannot confirm the balance"),
        ({"account_minor": -15_000}, "This reader cannot confirm the balance"),
        ({"is_blocked_elsewhere": True}, "This wristband was reported as copied or replaced"),
        ({"unsettled_minor": 10**6}, "This wristband has reached its offline spending limit"),
    ],
)
def test_decline_names_a_limit_only_if_it_is_reached(world, bar, doubt, reason):
    world.terms = replace(world.terms, stated=ConfiguredLimits(offline_ceiling_minor=15_000))
    chip, bar.backing = world.chip(5000), replace(NO_LEDGER, is_reachable=False, **doubt)
    (red,) = reds(tap(bar, chip, Operation.SALE, 900))
    assert red.refusal.explanation.endswith(f"{reason}, and the ledger is unreachable.")
    assert [request.limit for request in bar.asked] == [Limit.CEILING], "released ledgers know no other value"
