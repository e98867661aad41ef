"""Recovery of the tap machine after a crash at each step of a tap."""

import pytest

from reader.orders.intent import decode_intent
from reader.tap import events
from reader.tap.machine import UnexpectedTapEvent
from reader.tap.phases import Idle
from reader.tap.recovery import ReturnedEntries, apply_returned_entries
from tests.support.register.checkout import greens, notices
from tests.support.register.tap_scenarios import balance, scenario


@pytest.mark.proves("S1.17", "B5")
@pytest.mark.parametrize("effect", [events.WriteSlot, events.ReadBack, events.CommitEntry])
def test_killed_in_the_middle_and_restarted_the_tap_is_finished_once(world, bar, effect):
    chip = world.chip(2000)
    tap_id = bar.sale(650)
    bar.hold(chip, killed_before=effect)
    assert notices(bar.restart()) == [events.TapNotice.UNFINISHED_AT_START]
    [green] = greens(bar.hold(chip))
    assert green.intent.tap_id == tap_id and bar.taps == [tap_id] and balance(bar, chip) == 1350
    assert not bar.stored


@pytest.mark.proves("S1.16")
@scenario
def test_paid_before_a_restart_is_served_and_not_debited_again(world, bar):
    chip = world.chip(2000)
    tap_id = bar.sale(650)
    bar.hold(chip, killed_before=events.Show)
    assert notices(bar.restart()) == [events.TapNotice.PAID_BEFORE_RESTART]
    [green] = greens(bar.hold(chip))
    assert green.already_paid and bar.taps == [tap_id] and balance(bar, chip) == 1350
    assert not greens(bar.hold(chip)) and not bar.stored


@scenario
def test_repeating_an_order_paid_before_a_restart_does_not_charge_again(world, bar):
    chip = world.chip(2000)
    bar.sale(650)
    bar.hold(chip, killed_before=events.Show)
    bar.restart()
    bar.sale(650)
    assert greens(bar.hold(chip))[0].already_paid and isinstance(bar.machine.phase, Idle)
    assert len(bar.taps) == 1


def test_paid_before_a_restart_is_done_when_staff_has_seen_it(world, bar):
    chip = world.chip(2000)
    bar.sale(650)
    bar.hold(chip, killed_before=events.Show)
    bar.restart()
    assert notices(bar.served()) == [events.TapNotice.PAID_SEEN]
    second = bar.sale(650)
    assert greens(bar.hold(chip))[0].intent.tap_id == second and balance(bar, chip) == 700


def test_crash_before_dropping_the_intent_repeats_green_without_a_debit(world, bar):
    chip = world.chip(2000)
    bar.sale(650)
    assert greens(bar.hold(chip, killed_before=events.DropIntent))
    bar.restart()
    assert greens(bar.hold(chip))[0].already_paid and balance(bar, chip) == 1350


def test_an_abort_cut_off_by_a_kill_leaves_the_tap_open(world, bar):
    chip = world.chip(2000)
    tap_id = bar.sale(650)
    bar.hold(chip, killed_before=events.WriteSlot)
    bar.restart()
    assert notices(bar.cancel()) == [events.TapNotice.CANCELLED]
    assert bar.aborts == [tap_id] and notices(bar.restart()) == []


@scenario
def test_each_open_tap_waits_for_its_own_wristband(world, bar):
    first, second = world.chip(2000), world.chip(3000)
    one = bar.sale(650)
    bar.hold(first, away_after_write=True)
    two = bar.sale(500)
    bar.hold(second, torn_after=30)
    bar.restart()
    assert notices(bar.hold(first)) == [events.TapNotice.ANOTHER_WRISTBAND]
    assert greens(bar.hold(second))[0].intent.tap_id == two
    assert greens(bar.hold(first))[0].intent.tap_id == one
    assert bar.taps == [two, one] and not bar.stored


@scenario
def test_without_an_order_open_taps_are_settled_by_what_their_card_shows(world, bar):
    other, last = world.counter("bar B"), world.chip(5000)
    chips = [world.chip(2000) for _ in range(3)]
    for chip, written in zip(chips, (False, True, True), strict=True):
        bar.sale(650)
        bar.hold(chip, away_after_write=written, torn_after=None if written else 30)
    bar.sale(100)
    bar.hold(last)
    assert isinstance(bar.machine.phase, Idle)
    other.sale(100)
    other.hold(chips[2])
    assert notices(bar.hold(chips[0])) == [events.TapNotice.EARLIER_ORDER_NOT_CHARGED]
    assert greens(bar.hold(chips[1]))
    assert notices(bar.hold(chips[2])) == [events.TapNotice.ASK_SERVED]


def test_intent_round_trips(world, bar):
    tap_id = bar.sale(650)
    bar.hold(world.chip(2000), torn_after=1)
    intent = bar.stored[tap_id].intent
    assert decode_intent(intent.encode()) == intent


def test_unexpected_event_raises_and_changes_nothing(bar):
    before = bar.machine
    for event in (events.CommitDurable(), events.GreenShown(), events.SlotWritten()):
        with pytest.raises(UnexpectedTapEvent):
            bar.happens(event)
    assert bar.machine == before


@pytest.mark.parametrize("outcome", ["taps", "aborted_taps"])
def test_torn_tap_from_a_backup_is_dropped_once_its_lost_outcome_returns(world, bar, outcome):
    tap_id = bar.sale(650)
    bar.hold(world.chip(2000), killed_before=events.CommitEntry)
    bar.restart()
    assert apply_returned_entries(bar.machine, ReturnedEntries(**{outcome: {b"another tap"}})) == (bar.machine, ())
    after, effects = apply_returned_entries(bar.machine, ReturnedEntries(**{outcome: {tap_id}}))
    assert (after.phase, after.open_intents, effects[0]) == (Idle(), (), events.DropIntent(tap_id))
