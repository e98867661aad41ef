"""The four offline limits, their reset, and the velocity and online check trackers."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mesh.core.chain import validate_batch
from mesh.core.kinds import Operation, Role
from mesh.core.offline_limits import ConfiguredLimits, Limit
from mesh.core.online_check import CheckResponse, CheckVerdict
from mesh.entries.wristband_record import record_hash
from mesh.limits import CHECK_TIMEOUT_S, VELOCITY_SAMPLES_MAX
from reader.card import record_of
from reader.tap.events import Screen, TapNotice
from reader.tap.phases import Armed, Idle
from reader.wristbands.authorisation import DeclineReason
from reader.wristbands.offline_limits import OnlineCheckState, SettlementStatus, VelocityTracker
from reader.wristbands.online_checks import OnlineCheckTracker
from tests.counter import CAP_MINOR, Chip, Counter, World, greens, notices, reds
from tests.factory import LogWriter, Wristband

MINUTE_US = 60_000_000


def limited(world: World, **limits: int) -> None:
    assert world.terms is not None
    world.terms = replace(world.terms, stated=ConfiguredLimits(**limits))


def buy(bar: Counter, chip: Chip, amount_minor: int) -> list[Screen]:
    bar.sale(amount_minor)
    return bar.hold(chip)


def answer(chip: Chip, verdict: CheckVerdict = CheckVerdict.ALLOWED, allowed_minor: int = 0) -> CheckResponse:
    newest = max((slot for slot in chip.slots if any(slot)), key=lambda slot: record_of(slot).seq)
    return CheckResponse(chip.card, record_hash(newest), verdict, allowed_minor, 9, b"")


# -- Limits --------------------------------------------------------------------------------------------------------


@pytest.mark.proves("S1.5")
@pytest.mark.proves("S1.7")
def test_cumulative_ceiling_counts_what_was_spent_at_all_bars_together(world: World, bar: Counter) -> None:
    limited(world, offline_ceiling_minor=1000)
    other, chip = world.counter("bar B"), world.chip(5000)
    assert greens(buy(other, chip, 600)) and greens(buy(bar, chip, 400))
    assert notices(buy(bar, chip, 1)) == [TapNotice.CHECK_NEEDED]
    assert [request.limit for request in bar.asked] == [Limit.CEILING]
    assert bar.asked[0].record_hash == answer(chip).record_hash


@pytest.mark.proves("S1.21")
def test_taps_are_counted_by_the_wristbands_own_signed_seq(world: World, bar: Counter) -> None:
    limited(world, offline_taps_max=3)
    chip = world.chip(5000)
    for _ in range(3):
        assert greens(buy(bar, chip, 1))
    assert notices(buy(bar, chip, 1)) == [TapNotice.CHECK_NEEDED]
    assert bar.asked[0].limit is Limit.TAPS


def test_an_allowance_of_an_earlier_venue_period_runs_out(world: World, bar: Counter) -> None:
    chip = world.chip(5000)
    limited(world, period=1)
    assert greens(buy(bar, chip, 1))
    limited(world, period=2)
    assert notices(buy(bar, chip, 1)) == [TapNotice.CHECK_NEEDED]
    assert bar.asked[0].limit is Limit.PERIOD
    fresh = world.chip(5000)
    assert greens(buy(bar, fresh, 1)), "a wristband that was started in this period"


@pytest.mark.proves("S1.6")
def test_many_taps_in_a_short_time_are_checked(world: World, bar: Counter) -> None:
    limited(world, velocity_taps_max=4)
    chip = world.chip(5000)
    bar.backing = SettlementStatus(settled=True, recent_taps=3)
    assert greens(buy(bar, chip, 1))
    bar.backing = SettlementStatus(settled=True, recent_taps=4)
    assert notices(buy(bar, chip, 1)) == [TapNotice.CHECK_NEEDED], "settled or not"
    assert bar.asked[0].limit is Limit.VELOCITY


def test_a_top_up_waits_for_no_answer_where_one_can_be_had_later(world: World, bar: Counter) -> None:
    limited(world, offline_ceiling_minor=0, offline_taps_max=0, velocity_taps_max=1)
    chip = world.chip(5000)
    bar.ring(Operation.TOP_UP, 1000)
    assert greens(bar.hold(chip))


# -- Renewal -------------------------------------------------------------------------------------------------------


@pytest.mark.proves("S1.3")
def test_a_settled_record_begins_a_new_allowance(world: World, bar: Counter) -> None:
    limited(world, offline_ceiling_minor=1000, period=3)
    chip = world.chip(5000)
    assert greens(buy(bar, chip, 900))
    bar.backing = SettlementStatus(settled=True)
    (green,) = greens(buy(bar, chip, 800))
    written, read = record_of(green.intent.written), record_of(green.intent.witness)
    assert (written.offline_spent, written.allowance_seq, written.period) == (800, read.seq, 3)
    bar.backing = SettlementStatus()
    (green,) = greens(buy(bar, chip, 200))
    assert record_of(green.intent.written).offline_spent == 1000
    assert notices(buy(bar, chip, 1)) == [TapNotice.CHECK_NEEDED]


@pytest.mark.proves("S1.7")
def test_the_answer_lets_the_same_order_through_and_renews(world: World, bar: Counter) -> None:
    limited(world, offline_ceiling_minor=1000)
    chip = world.chip(5000)
    buy(bar, chip, 1000)
    assert notices(buy(bar, chip, 700)) == [TapNotice.CHECK_NEEDED]
    assert isinstance(bar.machine.phase, Armed)
    bar.backing = SettlementStatus(check_state=OnlineCheckState.WAITING)
    assert notices(bar.hold(chip)) == [TapNotice.CHECK_NEEDED] and len(bar.asked) == 1, "asked once"
    bar.backing = SettlementStatus(response=answer(chip, allowed_minor=4000))
    (green,) = greens(bar.hold(chip))
    assert (green.balance_minor, record_of(green.intent.written).offline_spent) == (3300, 700)


def test_the_venues_books_bound_what_an_answer_allows(world: World, bar: Counter) -> None:
    limited(world, offline_ceiling_minor=0)
    chip = world.chip(5000)
    bar.backing = SettlementStatus(response=answer(chip, allowed_minor=300))
    (red,) = reds(buy(bar, chip, 301))
    assert red.refusal.reason is DeclineReason.NOT_IN_THE_BOOKS and "EUR 3.00" in red.refusal.staff
    assert greens(buy(bar, chip, 300))


@pytest.mark.parametrize("verdict", list(CheckVerdict)[1:])
def test_refused_online_check_ends_the_order_with_its_reason(world: World, bar: Counter, verdict: CheckVerdict) -> None:
    limited(world, offline_ceiling_minor=0)
    chip = world.chip(5000)
    bar.backing = SettlementStatus(response=answer(chip, verdict))
    (red,) = reds(buy(bar, chip, 1))
    assert red.refusal.reason is DeclineReason.CHECK_REFUSED and "Nothing was charged" in red.refusal.staff
    assert isinstance(bar.machine.phase, Idle)


@pytest.mark.proves("S1.7")
@pytest.mark.parametrize(
    ("backing", "said"),
    [
        (SettlementStatus(is_reachable=False), "the office cannot be reached now"),
        (SettlementStatus(check_state=OnlineCheckState.UNANSWERED), "the office has not answered"),
    ],
)
def test_without_a_path_the_sale_is_declined_with_what_to_do(
    world: World, bar: Counter, backing: SettlementStatus, said: str
) -> None:
    limited(world, offline_ceiling_minor=0)
    chip = world.chip(5000)
    bar.backing = backing
    (red,) = reds(buy(bar, chip, 1))
    assert red.refusal.reason is DeclineReason.CHECK_UNANSWERED
    assert said in red.refusal.staff and "another payment" in red.refusal.staff
    assert len(bar.asked) == (backing.check_state is OnlineCheckState.NOT_YET), (
        "a courier may carry the question all the same"
    )
    assert isinstance(bar.machine.phase, Idle)


def test_usual_limits_follow_from_the_cap() -> None:
    assert ConfiguredLimits().with_cap(CAP_MINOR).ceiling_minor == 3 * CAP_MINOR
    assert ConfiguredLimits(offline_ceiling_minor=7).with_cap(CAP_MINOR).ceiling_minor == 7


# -- Pace ----------------------------------------------------------------------------------------------------------


def test_velocity_counts_sequence_growth_from_any_reader() -> None:
    pace = VelocityTracker()
    pace.on_read(b"card", 5, 0)
    assert pace.recent_taps(b"card", 9, MINUTE_US, 600) == 4
    pace.on_read(b"card", 9, MINUTE_US)
    assert pace.recent_taps(b"card", 10, 10 * MINUTE_US, 600) == 1, "the first reading is out of the window"
    assert pace.recent_taps(b"other", 10, MINUTE_US, 600) == 0


def test_velocity_adds_replicated_taps_before_the_first_read(world: World) -> None:
    log = LogWriter(world.venue.device("bar B", Role.READER, Role.TILL))
    band, pace = Wristband(world.venue, 7), VelocityTracker()
    band.issue(log, 5000)
    for at in range(3):
        band.sell(log, 100)
        pace.on_batch_received(validate_batch(log.log_id, log.entries[-1:]), at * MINUTE_US)
    assert band.record is not None
    assert pace.recent_taps(band.card, band.record.seq, 3 * MINUTE_US, 600) == 3
    pace.on_read(band.card, band.record.seq, 3 * MINUTE_US)
    assert pace.recent_taps(band.card, band.record.seq + 1, 4 * MINUTE_US, 600) == 4


def test_replicated_backlog_is_not_a_burst(world: World) -> None:
    log = LogWriter(world.venue.device("bar B", Role.READER, Role.TILL))
    band, pace = Wristband(world.venue, 7), VelocityTracker()
    band.issue(log, 5000)
    for _ in range(20):
        band.sell(log, 100)
    pace.on_batch_received(validate_batch(log.log_id, log.entries), 0)
    assert band.record is not None
    assert pace.recent_taps(band.card, band.record.seq, 1, 600) == 1


@given(st.lists(st.tuples(st.integers(0, 3), st.integers(0, 900)), max_size=60))
def test_velocity_at_one_reader_is_the_number_of_taps_in_the_window(visits: list[tuple[int, int]]) -> None:
    pace, now_s = VelocityTracker(), 0
    seqs, made = dict.fromkeys(range(4), 1), list[tuple[int, int]]()
    for number, pause_s in visits:
        now_s += pause_s
        card, now_us = bytes([number]), now_s * 1_000_000
        expected = sum(one == number and at > now_s - 600 for one, at in made)
        assert pace.recent_taps(card, seqs[number], now_us, 600) == expected
        pace.on_read(card, seqs[number], now_us)
        seqs[number] += 1
        made.append((number, now_s))


def test_velocity_tracker_is_bounded() -> None:
    pace = VelocityTracker()
    for at in range(VELOCITY_SAMPLES_MAX + 10):
        pace.on_read(at.to_bytes(8, "big"), 1, at)
    assert len(pace._expiry_queue) == len(pace._sightings) == VELOCITY_SAMPLES_MAX


# -- The desk ------------------------------------------------------------------------------------------------------


def test_check_timeout_is_reported_once_and_a_late_response_too(world: World, bar: Counter) -> None:
    limited(world, offline_ceiling_minor=0)
    chip = world.chip(5000)
    tap_id = bar.sale(1)
    bar.hold(chip)
    (request,) = bar.asked
    desk, patience_us = OnlineCheckTracker(), int(CHECK_TIMEOUT_S * 1_000_000)
    assert desk.state(request.card, request.record_hash, 0) is OnlineCheckState.NOT_YET
    desk.add(request, tap_id, 0)
    assert desk.awaited(tap_id) == request and desk.awaited(b"another order") is None
    assert desk.poll(None, patience_us - 1, 0) is None
    assert desk.state(request.card, request.record_hash, patience_us - 1) is OnlineCheckState.WAITING
    assert [desk.poll(None, patience_us, 0), desk.poll(None, patience_us, 0)] == [OnlineCheckState.UNANSWERED, None]
    assert desk.state(request.card, request.record_hash, patience_us) is OnlineCheckState.UNANSWERED
    assert desk.is_unresponsive(0), "the next guest need not wait ten seconds to hear the same"
    assert desk.state(request.card, request.record_hash, patience_us, acknowledged=1) is OnlineCheckState.UNKNOWN_THERE
    assert not desk.is_unresponsive(1)
    found = answer(chip, allowed_minor=1)
    assert [desk.poll(found, patience_us, 1), desk.poll(found, patience_us, 1)] == [OnlineCheckState.ANSWERED, None]
