"""Tap machine scenarios: orders, declines and torn writes."""

import re

import pytest

from mesh.core.kinds import Operation
from mesh.payments.entries.wristband_record import SIGNED_RECORD_BYTES
from mesh.payments.formats.offline_limits import Limit
from reader.display.lines import fields, format_line
from reader.tap.events import TapNotice
from reader.tap.phases import Armed, Idle, Unfinished
from reader.wristbands.authorisation import DeclineReason
from reader.wristbands.terms import VenueTerms
from tests.support.register.checkout import CAP_MINOR, EUR, Chip, Counter, greens, notices, reds
from tests.support.register.tap_scenarios import balance, declined, scenario
from tests.support.rules import make_wristbands_view
from tests.support.wording import Effect, Prompt

# --- The plain tap ----------------------------------------------------------------------------------------------


@pytest.mark.proves("S1.1", "S2.4", "S2.8")
@scenario
def test_a_sale_goes_green_once_and_the_card_and_the_ledger_agree(world, bar):
    chip = world.chip(2000)
    bar.sale(650)
    [green] = greens(bar.hold(chip))
    assert (green.balance_minor, green.intent.amount_minor, green.already_paid) == (1350, 650, False)
    assert balance(bar, chip) == 1350 and not bar.stored and isinstance(bar.machine.phase, Idle)


@scenario
def test_a_top_up_at_a_till_starts_a_blank_wristband(world, bar):
    chip = world.chip(0)
    bar.ring(Operation.TOP_UP, 2000)
    [green] = greens(bar.hold(chip))
    assert green.balance_minor == 2000 == balance(bar, chip)


@scenario
def test_an_order_waits_is_replaced_and_is_cancelled(world, bar):
    bar.sale(650)
    bar.sale(500)
    assert notices(bar.cancel()) == [TapNotice.CANCELLED]
    assert notices(bar.cancel()) == [TapNotice.NOTHING_TO_CANCEL]
    assert not greens(bar.hold(world.chip(2000)))


@scenario
def test_without_an_order_a_wristband_shows_its_balance(world, bar):
    bar.hold(world.chip(2000))
    bar.hold(world.chip(0))
    assert [getattr(screen, "balance_minor", None) for screen in bar.screens] == [2000, 0]


@scenario
def test_a_wristband_at_its_offline_limit_is_checked_and_the_order_waits_for_it(world, bar):
    chip = world.chip(60_000)
    for _ in range(3):
        bar.sale(CAP_MINOR)
        assert greens(bar.hold(chip))
    bar.sale(100)
    assert notices(bar.hold(chip)) == [TapNotice.CHECK_NEEDED]
    assert isinstance(bar.machine.phase, Armed)
    assert [request.limit for request in bar.asked] == [Limit.CEILING]


@scenario
def test_confirmation_without_a_question_shows_a_notice(world, bar):
    bar.mistype()
    bar.served()
    bar.not_served()
    for answer in (bar.served, bar.not_served):
        bar.sale(650)
        answer()
    bar.sale(650)
    bar.hold(world.chip(2000), torn_after=3)
    bar.served()
    bar.not_served()
    assert notices(bar.screens).count(TapNotice.NOTHING_TO_ANSWER) == 6


@scenario
def test_an_order_that_cannot_be_saved_is_declined_and_the_next_one_is_taken(world, bar):
    chip = world.chip(2000)
    bar.cannot_save = f"The storage is full. {Effect.NOTHING_CHARGED}."
    assert declined(bar, chip, 650) is DeclineReason.CANNOT_SAVE
    bar.cannot_save = ""
    bar.sale(650)
    assert greens(bar.hold(chip))


# --- Declines ---------------------------------------------------------------------------------------------------


@scenario
def test_a_sale_above_the_balance_is_declined_with_both_amounts(world, bar):
    assert declined(bar, world.chip(600), 650) is DeclineReason.NOT_ENOUGH_BALANCE
    assert re.findall(r"EUR \d+\.\d\d", reds(bar.screens)[0].refusal.staff) == ["EUR 6.00", "EUR 6.50"]


@pytest.mark.proves("S1.4")
def test_a_sale_above_the_cap_is_declined_and_one_at_the_cap_is_not(world, bar):
    chip = world.chip(20_000)
    assert declined(bar, chip, 5001) is DeclineReason.OVER_CAP
    bar.sale(5000)
    assert greens(bar.hold(chip))


def test_a_blank_wristband_must_be_topped_up_first(world, bar):
    assert declined(bar, world.chip(0), 650) is DeclineReason.NO_BALANCE_YET


def test_a_record_copied_to_another_chip_is_declined(world, bar):
    chip = world.chip(2000)
    assert declined(bar, Chip(b"another", list(chip.slots)), 650) is DeclineReason.OTHER_CHIP


def test_a_wristband_of_another_event_is_declined(world, bar):
    chip = world.chip(2000)
    world.terms = VenueTerms(b"next", bytes(16), EUR, CAP_MINOR, bytes(32))
    assert declined(bar, chip, 650) is DeclineReason.WRONG_EVENT


def test_reader_without_a_venue_configuration_declines(world, bar):
    chip = world.chip(2000)
    world.terms = None
    assert declined(bar, chip, 650) is DeclineReason.NO_VENUE_DOCUMENT


def test_corrupt_wristbands_are_declined_with_a_specific_reason(world, bar):
    chip = world.chip(2000)
    assert declined(bar, Chip(chip.uid, [b"\xff" * SIGNED_RECORD_BYTES] * 2), 650) is DeclineReason.UNREADABLE
    assert declined(bar, Chip(chip.uid, [chip.slots[0], chip.slots[0]]), 650) is DeclineReason.SLOTS_DISAGREE
    world.keys.clear()
    assert declined(bar, chip, 650) is DeclineReason.UNKNOWN_WRITER


@pytest.mark.proves("S1.18", "M4")
def test_a_clone_spent_at_two_bars_is_declined_at_the_third_naming_both_taps(world):
    chip = world.chip(2000)
    clone = chip.clone()
    partitioned = make_wristbands_view()
    world.fold(world._bank_log, 0, partitioned)
    bar, far = world.counter("bar A"), world.counter("bar C", view=partitioned)
    for counter, band in ((bar, chip), (far, clone)):
        counter.sale(650)
        assert greens(counter.hold(band))
    world.fold(far.log, 0)  # A courier delivers the log.
    third = world.counter("bar D")
    assert declined(third, clone, 650) is DeclineReason.HELD
    [red] = reds(third.screens)
    assert red.refusal.staff.startswith(f"{Prompt.DO_NOT_SERVE}. Send the guest to a till")
    assert "entry" not in red.refusal.staff
    assert all(words in red.refusal.detail for words in ("bar A (entry", "bar C (entry", "EUR 6.50 at risk"))
    assert red.refusal.detail in format_line(red, EUR) and fields(red)[1]["detail"] == red.refusal.detail
    assert {tap.tap_id for tap in red.refusal.taps} == {bar.taps[0], far.taps[0]}


@pytest.mark.proves("S1.18")
def test_a_clone_and_a_rolled_back_wristband_show_an_older_state_and_are_declined(world, bar):
    chip = world.chip(2000)
    clone = chip.clone()
    bar.sale(650)
    bar.hold(chip)
    assert declined(bar, clone, 500) is DeclineReason.OLDER_STATE
    assert "EUR 6.50 at bar A" in reds(bar.screens)[-1].refusal.detail
    bar.hold(clone)
    assert reds(bar.screens)[-1].basket is None


def test_clone_spent_at_a_partitioned_bar_is_declined(world, bar):
    chip = world.chip(2000)
    clone = chip.clone()
    partitioned = make_wristbands_view()
    world.fold(world._bank_log, 0, partitioned)
    far = world.counter("bar C", view=partitioned)
    far.sale(100)
    far.hold(clone)
    bar.sale(650)
    bar.hold(chip)
    assert declined(bar, clone, 500) is DeclineReason.COPY


def test_a_wiped_wristband_does_not_start_anew(world, bar):
    chip = world.chip(2000)
    wiped = Chip(chip.uid)
    bar.ring(Operation.TOP_UP, 500)
    [red] = reds(bar.hold(wiped))
    assert red.refusal.reason is DeclineReason.OLDER_STATE


# --- Torn taps --------------------------------------------------------------------------------------------------


@pytest.mark.proves("B5", "S1.17")
@pytest.mark.parametrize("count", [0, 1, 41, 42, 43, 105])
def test_a_torn_tap_writes_the_identical_record_when_held_again(world, bar, count):
    chip = world.chip(2000)
    tap_id = bar.sale(650)
    assert notices(bar.hold(chip, torn_after=count)) == [TapNotice.HOLD_AGAIN]
    written = bar.stored[tap_id].intent.written
    [green] = greens(bar.hold(chip))
    assert green.intent.tap_id == tap_id and written in chip.slots and bar.taps == [tap_id]
    assert balance(bar, chip) == 1350


@scenario
def test_a_card_pulled_away_after_the_write_commits_when_it_is_back(world, bar):
    chip = world.chip(2000)
    tap_id = bar.sale(650)
    bar.hold(chip, away_after_write=True)
    [green] = greens(bar.hold(chip))
    assert green.intent.tap_id == tap_id and bar.taps == [tap_id] and green.balance_minor == 1350


@scenario
def test_a_torn_tap_is_tried_again_until_it_holds_and_debits_once(world, bar):
    chip = world.chip(2000)
    bar.sale(650)
    for count in (0, 50, 90):
        bar.hold(chip, torn_after=count)
    bar.hold(chip, misread=True)
    assert isinstance(bar.machine.phase, Unfinished)
    bar.hold(chip)
    assert len(bar.taps) == 1 and balance(bar, chip) == 1350


@scenario
def test_another_wristband_is_not_charged_for_an_unfinished_order(world, bar):
    chip, other = world.chip(2000), world.chip(3000)
    bar.sale(650)
    bar.hold(chip, torn_after=20)
    before = list(other.slots)
    assert notices(bar.hold(other)) == [TapNotice.ANOTHER_WRISTBAND]
    assert other.slots == before


@scenario
def test_a_cancelled_torn_tap_is_aborted_and_the_next_order_has_its_own_tap(world, bar):
    chip = world.chip(2000)
    first = bar.sale(650)
    bar.hold(chip, torn_after=20)
    assert notices(bar.cancel()) == [TapNotice.CANCELLED]
    assert bar.aborts == [first] and not bar.stored
    second = bar.sale(500)
    bar.hold(chip)
    assert bar.taps == [second] and balance(bar, chip) == 1500


@scenario
def test_a_changed_order_aborts_the_torn_tap_and_goes_on_in_one_presentation(world, bar):
    chip = world.chip(2000)
    first = bar.sale(650)
    bar.hold(chip, torn_after=20)
    second = bar.sale(500)
    screens = bar.hold(chip)
    assert notices(screens) == [TapNotice.EARLIER_ORDER_NOT_CHARGED] and greens(screens)[0].intent.tap_id == second
    assert (bar.aborts, bar.taps) == ([first], [second]) and balance(bar, chip) == 1500


@scenario
def test_a_changed_order_is_kept_when_the_torn_tap_turns_out_paid(world, bar):
    chip = world.chip(2000)
    first = bar.sale(650)
    bar.hold(chip, away_after_write=True)
    second = bar.sale(500)
    assert greens(bar.hold(chip))[0].intent.tap_id == first
    assert isinstance(bar.machine.phase, Armed)
    bar.hold(chip)
    assert bar.taps == [first, second] and balance(bar, chip) == 850


@pytest.mark.proves("S1.16")
@scenario
def test_repeated_order_resumes_the_torn_tap(world, bar):
    chip = world.chip(2000)
    first = bar.sale(650)
    bar.hold(chip, away_after_write=True)
    bar.sale(650)
    bar.hold(chip)
    assert bar.taps == [first] and isinstance(bar.machine.phase, Idle) and balance(bar, chip) == 1350


@scenario
def test_a_changed_order_can_be_refused_after_the_abort(world, bar):
    chip = world.chip(2000)
    bar.sale(650)
    bar.hold(chip, torn_after=20)
    bar.sale(2500)
    assert reds(bar.hold(chip))[0].refusal.reason is DeclineReason.NOT_ENOUGH_BALANCE
    assert isinstance(bar.machine.phase, Idle)


@scenario
def test_a_torn_tap_whose_card_was_spent_elsewhere_is_aborted_without_fault(world, bar):
    other, chip = world.counter("bar B"), world.chip(2000)
    tap_id = bar.sale(650)
    bar.hold(chip, torn_after=20)
    other.sale(300)
    other.hold(chip)
    [red] = reds(bar.hold(chip))
    assert red.refusal.reason is DeclineReason.SPENT_ELSEWHERE and bar.aborts == [tap_id]
    assert world.conflicts() == 0 and balance(bar, chip) == 1700


@scenario
def test_wristband_used_since_is_charged_if_the_goods_were_served(world, bar):
    other, chip = world.counter("bar B"), world.chip(2000)
    tap_id = bar.sale(650)
    bar.hold(chip, away_after_write=True)
    other.sale(300)
    other.hold(chip)
    assert notices(bar.hold(chip)) == [TapNotice.ASK_SERVED]
    assert notices(bar.hold(chip)) == [TapNotice.ASK_SERVED]
    bar.sale(100)
    assert greens(bar.served())[0].intent.tap_id == tap_id
    assert world.conflicts() == 0 and balance(bar, chip) == 1050


@pytest.mark.parametrize("answer", [Counter.not_served, Counter.cancel])
def test_wristband_used_since_is_credited_if_the_goods_were_not_served(world, bar, answer):
    other, chip = world.counter("bar B"), world.chip(2000)
    tap_id = bar.sale(650)
    bar.hold(chip, away_after_write=True)
    other.sale(300)
    other.hold(chip)
    bar.hold(chip)
    answer(bar)
    assert bar.aborts == [tap_id] and not bar.taps and balance(bar, chip) == 1700


@scenario
def test_a_question_is_asked_for_an_earlier_order_too_and_the_new_one_waits(world, bar):
    other, chip = world.counter("bar B"), world.chip(2000)
    for answer in (Counter.not_served, Counter.cancel, Counter.served):
        bar.sale(200)
        bar.hold(chip, away_after_write=True)
        other.sale(100)
        other.hold(chip)
        bar.sale(150)
        assert notices(bar.hold(chip)) == [TapNotice.ASK_SERVED]
        answer(bar)
        assert isinstance(bar.machine.phase, Armed)
        bar.cancel()


@scenario
def test_torn_tap_is_not_retried_on_a_wristband_blocked_since(world, bar):
    other, chip = world.counter("bar B"), world.chip(2000)
    clone = chip.clone()
    tap_id = bar.sale(650)
    bar.hold(chip, torn_after=20)
    other.sale(300)
    other.hold(clone)
    [red] = reds(bar.hold(chip))
    assert red.refusal.reason is DeclineReason.OLDER_STATE and bar.aborts == [tap_id] and not bar.taps


@scenario
def test_unresolvable_torn_tap_is_never_committed(world, bar):
    other, chip = world.counter("bar B"), world.chip(2000)
    tap_id = bar.sale(650)
    bar.hold(chip, away_after_write=True)
    for _ in range(4):
        other.sale(100)
        other.hold(chip)
    assert notices(bar.hold(chip)) == [TapNotice.CANNOT_FOLLOW]
    assert tap_id in bar.stored and not bar.taps
    bar.sale(50)
    assert greens(bar.hold(chip))[0].intent.amount_minor == 50
    assert tap_id in bar.stored
