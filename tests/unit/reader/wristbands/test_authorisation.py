"""Authorisation against forged balances, unbacked payouts, till caps and unspendable top-ups."""

from copy import replace

import pytest

from mesh.core.chain import parse_genesis, validate_batch
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.payments.entries.wristband_record import record_hash
from mesh.payments.formats.acknowledgement import Acknowledgement, sign_acknowledgement
from mesh.payments.formats.offline_limits import ConfiguredLimits, Limit
from mesh.payments.formats.online_check import CheckResponse, CheckVerdict
from mesh.payments.running.device import open_device
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.wristbands.caps import TillTotals
from reader.card import ValidWristband
from reader.tap.events import Screen, TapNotice
from reader.tap.venue_views import VenueViews
from reader.wristbands.authorisation import DeclineReason
from reader.wristbands.offline_limits import OnlineCheckState, SettlementStatus
from tests.support.factory import LogWriter, Venue, Wristband
from tests.support.register.checkout import CAP_MINOR, Chip, Counter, greens, notices, reds
from tests.support.rules import config_log

CEILING_MINOR = 3 * CAP_MINOR


def perform(counter: Counter, chip: Chip, operation: Operation, amount_minor: int = 0) -> list[Screen]:
    counter.ring(operation, amount_minor)
    return counter.hold(chip)


def approval(counter: Counter, chip: Chip, allowed_minor: int) -> CheckResponse:
    view = counter.presented(chip).view
    assert isinstance(view, ValidWristband)
    return CheckResponse(chip.card, record_hash(view.record.encode()), CheckVerdict.ALLOWED, allowed_minor, 9, b"")


# -- Sales -------------------------------------------------------------------------------------------------------------


@pytest.mark.proves("C2", "S1.7")
@pytest.mark.parametrize("is_small", [False, True], ids=["ISO-DEP", "NTAG"])
def test_rewritten_forged_balance_stops_at_the_ceiling(world, bar, is_small):
    """Models one wristband that is repeatedly rewritten with a stolen key, which resets its offline counters."""
    spent = 0
    for _ in range(9):
        forged = world.chip(40_000, is_small=is_small)
        bar.backing = SettlementStatus(settled=False, account_minor=100 - spent)
        spent += sum(green.intent.amount_minor for green in greens(perform(bar, forged, Operation.SALE, CAP_MINOR)))
    assert spent == CEILING_MINOR
    assert notices(bar.screens)[-1] is TapNotice.CHECK_NEEDED and bar.asked[-1].limit is Limit.CEILING


# -- Payouts -----------------------------------------------------------------------------------------------------------


@pytest.mark.proves("C2")
def test_payout_above_the_known_balance_needs_an_online_check(world, bar):
    chip = world.chip(4000)
    bar.backing = SettlementStatus(account_minor=3999)
    assert notices(perform(bar, chip, Operation.PAYOUT)) == [TapNotice.CHECK_NEEDED]
    bar.backing = SettlementStatus(response=approval(bar, chip, 4000), account_minor=3999)
    assert greens(bar.hold(chip))
    bar.backing = SettlementStatus(account_minor=4000)
    assert greens(perform(bar, world.chip(4000), Operation.PAYOUT))


@pytest.mark.proves("C2")
def test_payout_is_declined_if_the_online_check_is_undecided(world, bar):
    bar.backing = SettlementStatus(check_state=OnlineCheckState.UNKNOWN_THERE, account_minor=0)
    (red,) = reds(perform(bar, world.chip(4000), Operation.PAYOUT))
    assert red.refusal.reason is DeclineReason.CHECK_UNANSWERED and "Do not pay out" in red.refusal.staff
    assert "another payment" not in red.refusal.staff


def test_offline_payout_is_subject_to_the_offline_limits(world, bar):
    bar.backing = SettlementStatus(is_reachable=False, account_minor=0)
    assert greens(perform(bar, world.chip(CEILING_MINOR), Operation.PAYOUT))
    (red,) = reds(perform(bar, world.chip(CEILING_MINOR + 1), Operation.PAYOUT))
    assert red.refusal.reason is DeclineReason.CHECK_UNANSWERED
    assert "Do not pay out" in red.refusal.staff and "till" not in red.refusal.attendee


# -- Caps --------------------------------------------------------------------------------------------------------------


@pytest.mark.proves("C2")
def test_till_keeps_its_cap_on_a_payout_whatever_the_service_answers(world, bar):
    rich = world.chip(10 * CAP_MINOR + 1)
    bar.backing = SettlementStatus(response=approval(bar, rich, 1_000_000))
    (red,) = reds(perform(bar, rich, Operation.PAYOUT))
    assert red.refusal.reason is DeclineReason.OVER_TILL_CAP
    assert "payout limit of EUR 500.00" in red.refusal.staff and "Do not pay out" in red.refusal.staff


def test_till_puts_no_more_on_a_wristband_than_its_cap(world, bar):
    assert greens(perform(bar, world.chip(0), Operation.TOP_UP, 10 * CAP_MINOR))
    for operation in (Operation.TOP_UP, Operation.ISSUE):
        (red,) = reds(perform(bar, world.chip(0), operation, 10 * CAP_MINOR + 1))
        assert red.refusal.reason is DeclineReason.OVER_TILL_CAP and "smaller amount" in red.refusal.staff


VENUE = Venue("Caps")
TILL = VENUE.device("till", Role.READER, Role.TILL)
SETTLEMENT = VENUE.device("settlement", Role.SETTLEMENT)


async def test_till_totals_survive_a_restart(tmp_path):
    directory, band = TILL.write_directory(tmp_path / "till"), Wristband(VENUE, 1)
    counts = []
    for amount in (2000, 500):
        async with open_device(directory) as device:
            tap = band.propose(TILL, Operation.TOP_UP, amount)
            await device.append(Lane.MONEY, Kind.TAP, tap.encode())
            band.sealed = tap.written
            counts.append(device.views.cash.signed(device.own_logs, period=0))
    assert counts[1] == {0: TillTotals(top_up_minor=2000, till_top_ups_minor=2500)}


@pytest.mark.parametrize(("before", "left"), [(100, "EUR 0.50"), (200, "EUR 0.00")])
def test_till_at_its_top_up_cap_still_pays_out(world, bar, before, left):
    chip = world.chip(1000)
    world.terms = replace(world.terms, stated=ConfiguredLimits(till_top_ups_cap_minor=150))
    bar.signed = {0: TillTotals(till_top_ups_minor=before)}
    (red,) = reds(perform(bar, chip, Operation.TOP_UP, 51))
    assert red.refusal.reason is DeclineReason.OVER_TILL_CAP
    assert f"this one has {left} left" in red.refusal.staff and "another till" in red.refusal.staff
    assert greens(perform(bar, chip, Operation.PAYOUT))


# -- Acknowledgements -- -----------------------------------------------------------------------------------------------


class Bar:
    """A reader's views with all entries of these logs and their acknowledgements."""

    def __init__(self, *logs: LogWriter) -> None:
        self.views = DeviceViews(VENUE.root)
        self.venue = VenueViews(self.views, lambda log_id: log_id.hex())
        for log in (config_log(VENUE), *logs):
            genesis = parse_genesis(log.entries[0], VENUE.root)
            self.views.fold(validate_batch(log.log_id, log.entries), genesis, None)
            self.views.receipts.fold(acknowledge(log))
        while self.views.receipts.verify_next():
            pass

    def backing(self, band: Wristband) -> SettlementStatus:
        assert band.record is not None
        return self.venue.settlement_status(band.card, band.record)


def acknowledge(log: LogWriter) -> bytes:
    receipt = Acknowledgement(
        log_id=log.log_id,
        head_seq=log.head_seq,
        head_id=log.head_id,
        count=len(log.entries),
        sum_minor=0,
        verified_up_to=0,
        set_aside_count=0,
        set_aside=(),
        store_epoch=bytes(16),
        certificate=SETTLEMENT.certificate.der,
    )
    return sign_acknowledgement(SETTLEMENT.sign, receipt)


@pytest.mark.proves("C2")
def test_receipt_for_a_sale_does_not_renew_money_that_was_made_up():
    log, band = LogWriter(TILL), Wristband(VENUE, 2)
    band.issue(log, 100)
    band.tap(LogWriter(TILL, number=7), Operation.TOP_UP, 500_000)  # in no log that others ever see
    band.sell(log, 50)
    assert Bar(log).backing(band).settled, "there was money for it"
    band.sell(log, 5000)
    backing = Bar(log).backing(band)
    assert (backing.settled, backing.account_minor) == (False, -4950)


def test_new_top_up_compensates_for_a_lost_one():
    log, band = LogWriter(TILL), Wristband(VENUE, 3)
    band.issue(log, 2000)
    band.top_up(LogWriter(TILL, number=8), 1000)
    band.sell(log, 2500)
    assert not Bar(log).backing(band).settled
    band.top_up(log, 2000)
    assert Bar(log).backing(band).settled


# -- Top-ups that could not be spent -----------------------------------------------------------------------------------


def test_till_takes_no_money_that_could_not_be_spent_there(world, bar):
    chip = world.chip(20_000)
    bar.backing = SettlementStatus(is_reachable=False)
    (red,) = reds(perform(bar, chip, Operation.TOP_UP, 1000))
    assert "Return any cash taken" in red.refusal.staff and "keep your money" in red.refusal.attendee
    assert not bar.taps and len(bar.asked) == 1, "a courier may carry the question"
    assert greens(perform(bar, world.chip(14_999), Operation.TOP_UP, 1000))
    bar.backing = SettlementStatus()
    assert greens(perform(bar, chip, Operation.TOP_UP, 1000)), "the office will answer when it is spent"


def test_wristband_of_two_periods_ago_is_not_topped_up_where_nobody_can_renew_it(world, bar):
    chip = world.chip(1000)
    world.terms = replace(world.terms, stated=ConfiguredLimits(period=2))
    bar.backing = SettlementStatus(is_reachable=False)
    (red,) = reds(perform(bar, chip, Operation.TOP_UP, 1000))
    assert "offline for too long" in red.refusal.staff
    bar.backing = SettlementStatus(settled=True, is_reachable=False)
    assert greens(perform(bar, chip, Operation.TOP_UP, 1000))


def test_unbacked_balance_needs_an_online_check_before_a_top_up(world, bar):
    """A till died with a top-up: at a limit the service has no answer about this wristband."""
    chip = world.chip(CEILING_MINOR + 2)
    assert greens(perform(bar, chip, Operation.SALE, 1))
    bar.backing = SettlementStatus(account_minor=CEILING_MINOR)
    assert notices(perform(bar, chip, Operation.TOP_UP, 1000)) == [TapNotice.CHECK_NEEDED]
    bar.backing = replace(bar.backing, check_state=OnlineCheckState.UNKNOWN_THERE)
    (red,) = reds(bar.hold(chip))
    assert "Return any cash taken" in red.refusal.staff
    bar.cancel()
    assert greens(perform(bar, chip, Operation.REFUND, 100)), "what is given back costs the guest nothing"
