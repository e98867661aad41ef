"""The four offline limits, their reset, and the velocity and online check trackers."""

from copy import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mesh.core.chain import validate_batch
from mesh.core.kinds import Operation, Role
from mesh.limits import CHECK_TIMEOUT_S, VELOCITY_SAMPLES_MAX
from mesh.payments.device.connection import Connection
from mesh.payments.entries.wristband_record import record_hash
from mesh.payments.formats.offline_limits import ConfiguredLimits, Limit
from mesh.payments.formats.online_check import CheckResponse, CheckVerdict
from reader.card import record_of
from reader.tap.events import Screen, TapNotice
from reader.tap.phases import Armed, Idle
from reader.wristbands.authorisation import DeclineReason
from reader.wristbands.offline_limits import OnlineCheckState, SettlementStatus, VelocityTracker
from reader.wristbands.online_checks import OnlineCheckTracker
from tests.support.factory import LogWriter, Wristband
from tests.support.register.checkout import CAP_MINOR, Chip, Counter, World, greens, notices, reds
from tests.support.wording import Effect

MINUTE_US = 60_000_000


def set_limits(world: World, **limits: int) -> None:
    world.terms = replace(world.terms, stated=ConfiguredLimits(**limits))


def buy(bar: Counter, chip: Chip, amount_minor: int) -> list[Screen]:
    bar.sale(amount_minor)
    return bar.hold(chip)


def check_response(chip: Chip, verdict: CheckVerdict = CheckVerdict.ALLOWED, allowed_minor: int = 0) -> CheckResponse:
    newest = max((slot for slot in chip.slots if any(slot)), key=lambda slot: record_of(slot).seq)
    return CheckResponse(chip.card, record_hash(newest), verdict, allowed_minor, 9, b"")


# -- Limits --------------------------------------------------------------------------------------------------------


@pytest.mark.proves("S1.5")
@pytest.mark.proves("S1.7")
def test_cumulative_ceiling_counts_what_was_spent_at_all_bars_together(world, bar):
    set_limits(world, offline_ceiling_minor=1000)
    other, chip = world.counter("bar B"), world.chip(5000)
    assert greens(buy(other, chip, 600)) and greens(buy(bar, chip, 400))
    assert notices(buy(bar, chip, 1)) == [TapNotice.CHECK_NEEDED]
    assert [request.limit for request in bar.asked] == [Limit.CEILING]
    assert bar.asked[0].record_hash[:16] == check_response(chip).record_hash[:16]


@pytest.mark.proves("S1.21")
def test_taps_are_counted_by_the_wristbands_own_signed_seq(world, bar):
    set_limits(world, offline_taps_max=3)
    chip = world.chip(5000)
    for _ in range(3):
        assert greens(buy(bar, chip, 1))
    assert notices(buy(bar, chip, 1)) == [TapNotice.CHECK_NEEDED]
    assert bar.asked[0].limit is Limit.TAPS


def test_offline_limits_expire_after_two_periods(world, bar):
    chip = world.chip(5000)
    set_limits(world, period=1)
    assert greens(buy(bar, chip, 1))
    set_limits(world, period=2)
    assert notices(buy(bar, chip, 1)) == [TapNotice.CHECK_NEEDED]
    assert bar.asked[0].limit is Limit.PERIOD
    fresh = world.chip(5000)
    assert greens(buy(bar, fresh, 1)), "a wristband that was started in this period"


@pytest.mark.proves("S1.6")
def test_many_taps_in_a_short_time_are_checked(world, bar):
    set_limits(world, velocity_taps_max=4)
    chip = world.chip(5000)
    bar.backing = SettlementStatus(settled=True, recent_taps=3)
    assert greens(buy(bar, chip, 1))
    bar.backing = SettlementStatus(settled=True, recent_taps=4)
    assert notices(buy(bar, chip, 1)) == [TapNotice.CHECK_NEEDED], "settled or not"
    assert bar.asked[0].limit is Limit.VELOCITY


def test_top_up_needs_no_online_check_while_the_service_is_reachable(world, bar):
    set_limits(world, offline_ceiling_minor=0, offline_taps_max=0, velocity_taps_max=1)
    chip = world.chip(5000)
    bar.ring(Operation.TOP_UP, 1000)
    assert greens(bar.hold(chip))


# -- Renewal -------------------------------------------------------------------------------------------------------


@pytest.mark.proves("S1.3")
def test_acknowledged_record_resets_the_offline_limits(world, bar):
    set_limits(world, offline_ceiling_minor=1000, period=3)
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
def test_approved_check_completes_the_order_and_resets_the_limits(world, bar):
    set_limits(world, offline_ceiling_minor=1000)
    chip = world.chip(5000)
    buy(bar, chip, 1000)
    assert notices(buy(bar, chip, 700)) == [TapNotice.CHECK_NEEDED]
    assert isinstance(bar.machine.phase, Armed)
    bar.backing = SettlementStatus(check_state=OnlineCheckState.WAITING)
    assert notices(bar.hold(chip)) == [TapNotice.CHECK_NEEDED] and len(bar.asked) == 1, "asked once"
    bar.backing = SettlementStatus(response=check_response(chip, allowed_minor=4000))
    (green,) = greens(bar.hold(chip))
    assert (green.balance_minor, record_of(green.intent.written).offline_spent) == (3300, 700)


def test_ledger_balance_caps_an_approved_check(world, bar):
    set_limits(world, offline_ceiling_minor=0)
    chip = world.chip(5000)
    bar.backing = SettlementStatus(response=check_response(chip, allowed_minor=300))
    (red,) = reds(buy(bar, chip, 301))
    assert red.refusal.reason is DeclineReason.NOT_IN_THE_BOOKS and "EUR 3.00" in red.refusal.staff
    assert greens(buy(bar, chip, 300))


@pytest.mark.parametrize("verdict", list(CheckVerdict)[1:])
def test_refused_online_check_ends_the_order_with_its_reason(world, bar, verdict):
    set_limits(world, offline_ceiling_minor=0)
    chip = world.chip(5000)
    bar.backing = SettlementStatus(response=check_response(chip, verdict))
    (red,) = reds(buy(bar, chip, 1))
    assert red.refusal.reason is DeclineReason.CHECK_REFUSED and Effect.NOTHING_CHARGED in red.refusal.staff
    assert isinstance(bar.machine.phase, Idle)


@pytest.mark.proves("S1.7")
@pytest.mark.parametrize(
    ("backing", "message"),
    [
        (SettlementStatus(is_reachable=False, connection=Connection.NO_NETWORK), "there is no connection"),
        (SettlementStatus(is_reachable=False, connection=Connection.NO_LEDGER), "the ledger is unreachable"),
        (SettlementStatus(is_reachable=False, connection=Connection.COURIER), "the ledger is unreachable"),
        (SettlementStatus(is_reachable=False), "the server has not responded"),
        (SettlementStatus(check_state=OnlineCheckState.UNANSWERED), "the server has not responded"),
    ],
)
def test_unanswered_check_declines_the_sale_with_advice(world, bar, backing, message):
    set_limits(world, offline_ceiling_minor=0)
    chip = world.chip(5000)
    bar.backing = backing
    (red,) = reds(buy(bar, chip, 1))
    assert red.refusal.reason is DeclineReason.CHECK_UNANSWERED
    assert message in red.refusal.staff and "another payment" in red.refusal.staff
    assert len(bar.asked) == (backing.check_state is OnlineCheckState.NOT_YET), (
        "a courier may carry the question all the same"
    )
    assert isinstance(bar.machine.phase, Idle)


def test_default_ceiling_derives_from_the_cap():
    assert ConfiguredLimits().with_cap(CAP_MINOR).ceiling_minor == 3 * CAP_MINOR
    assert ConfiguredLimits(offline_ceiling_minor=7).with_cap(CAP_MINOR).ceiling_minor == 7


# -- Velocity ------------------------------------------------------------------------------------------------------


def test_velocity_counts_sequence_growth_from_any_reader():
    velocity = VelocityTracker()
    velocity.on_read(b"card", 5, 0)
    assert velocity.recent_taps(b"card", 9, MINUTE_US, 600) == 4
    velocity.on_read(b"card", 9, MINUTE_US)
    assert velocity.recent_taps(b"card", 10, 10 * MINUTE_US, 600) == 1, "the first reading is out of the window"
    assert velocity.recent_taps(b"other", 10, MINUTE_US, 600) == 0


def test_velocity_adds_replicated_taps_before_the_first_read(world):
    log = LogWriter(world.venue.device("bar B", Role.READER, Role.TILL))
    band, velocity = Wristband(world.venue, 7), VelocityTracker()
    band.issue(log, 5000)
    for at in range(3):
        band.sell(log, 100)
        velocity.on_batch_received(validate_batch(log.log_id, log.entries[-1:]), at * MINUTE_US)
    assert velocity.recent_taps(band.card, band.record.seq, 3 * MINUTE_US, 600) == 3
    velocity.on_read(band.card, band.record.seq, 3 * MINUTE_US)
    assert velocity.recent_taps(band.card, band.record.seq + 1, 4 * MINUTE_US, 600) == 4


def test_replicated_backlog_is_not_a_burst(world):
    log = LogWriter(world.venue.device("bar B", Role.READER, Role.TILL))
    band, velocity = Wristband(world.venue, 7), VelocityTracker()
    band.issue(log, 5000)
    for _ in range(20):
        band.sell(log, 100)
    velocity.on_batch_received(validate_batch(log.log_id, log.entries), 0)
    assert velocity.recent_taps(band.card, band.record.seq, 1, 600) == 1


@given(st.lists(st.tuples(st.integers(0, 3), st.integers(0, 900)), max_size=60))
def test_velocity_at_one_reader_is_the_number_of_taps_in_the_window(visits):
    velocity, now_s = VelocityTracker(), 0
    seqs, history = dict.fromkeys(range(4), 1), list[tuple[int, int]]()
    for number, pause_s in visits:
        now_s += pause_s
        card, now_us = bytes([number]), now_s * 1_000_000
        expected = sum(one == number and at > now_s - 600 for one, at in history)
        assert velocity.recent_taps(card, seqs[number], now_us, 600) == expected
        velocity.on_read(card, seqs[number], now_us)
        seqs[number] += 1
        history.append((number, now_s))


def test_velocity_tracker_is_bounded():
    velocity = VelocityTracker()
    for at in range(VELOCITY_SAMPLES_MAX + 10):
        velocity.on_read(at.to_bytes(8, "big"), 1, at)
    assert len(velocity._expiry_queue) == len(velocity._sightings) == VELOCITY_SAMPLES_MAX


# -- Online checks -------------------------------------------------------------------------------------------------


def test_check_timeout_is_reported_once_and_a_late_response_too(world, bar):
    set_limits(world, offline_ceiling_minor=0)
    chip = world.chip(5000)
    tap_id = bar.sale(1)
    bar.hold(chip)
    (request,) = bar.asked
    checks, timeout_us = OnlineCheckTracker(), int(CHECK_TIMEOUT_S * 1_000_000)
    assert checks.state(request.card, request.record_hash, 0) is OnlineCheckState.NOT_YET
    checks.add(request, tap_id, 0)
    assert checks.awaited(tap_id) == request and checks.awaited(b"another order") is None
    assert checks.poll(None, timeout_us - 1, 0) is None
    assert checks.state(request.card, request.record_hash, timeout_us - 1) is OnlineCheckState.WAITING
    assert [checks.poll(None, timeout_us, 0), checks.poll(None, timeout_us, 0)] == [OnlineCheckState.UNANSWERED, None]
    assert checks.state(request.card, request.record_hash, timeout_us) is OnlineCheckState.UNANSWERED
    assert checks.is_unresponsive(0), "the next guest need not wait ten seconds to hear the same"
    assert checks.state(request.card, request.record_hash, timeout_us, acknowledged=1) is OnlineCheckState.UNKNOWN_THERE
    assert not checks.is_unresponsive(1)
    found = check_response(chip, allowed_minor=1)
    assert [checks.poll(found, timeout_us, 1), checks.poll(found, timeout_us, 1)] == [OnlineCheckState.ANSWERED, None]
