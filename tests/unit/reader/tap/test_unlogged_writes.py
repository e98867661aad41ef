"""Torn credits, cash payouts and logged records, with real checkouts and a real ledger."""

from contextlib import closing

import pytest

from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.payments.entries.end import EndBody
from mesh.payments.entries.manager_adjustment import GapExtent, ManagerAdjustment, Reason
from mesh.payments.entries.rules import RULES_ADJUSTMENTS, RULES_LATEST
from mesh.payments.entries.sighting import encode_sighting
from mesh.payments.entries.wristband_record import record_hash
from mesh.payments.views.adjusting.search import TapSearch
from mesh.payments.views.adjusting.unposted import Verdict
from mesh.payments.views.payable import Hold, assess_payable
from mesh.payments.views.register.day import business_days
from mesh.payments.views.unfinished_top_ups import unfinished_top_ups
from mesh.payments.views.wristbands.losses import LossReason, explain_losses
from reader.payments.handler import Pay
from reader.program.closing import unfinished_taps
from reader.tap import checkout, events
from reader.tap.events import TapNotice
from reader.tap.phases import Idle, Unfinished
from reader.wristbands.authorisation import DeclineReason
from tests.support.factory import LogWriter
from tests.support.register.checkout import greens, notices, reds
from tests.support.register.orders import CARD
from tests.support.register.partitions import Site
from tests.support.register.tap_scenarios import balance


@pytest.fixture
def site(tmp_path, request):
    rules = getattr(request, "param", RULES_LATEST)
    with closing(Site(tmp_path, rules=rules, velocity_taps_max=1000)) as site:
        site.reader("Till"), site.reader("Bar")
        yield site


@pytest.fixture(params=[False, True], ids=["signed", "MAC"])
def chip(site, request):
    return site.top_up(site.readers[0], 2000, is_small=request.param)


def tear(reader, chip, operation, amount_minor, *, by_card=False):
    reader.ring(operation, amount_minor)
    if by_card:
        reader.happens(Pay(CARD))
        reader.happens(events.CardCharged(b"77"))
    reader.hold(chip, away_after_write=True)


def cash_minor(till):
    ((day, _),) = business_days(map(decode_entry, till.log.entries[1:]))
    return day.expected_minor


def by_bank(site, chip):
    site.sync()
    logs = {log.log_id: log for log in site.gateway.counts}
    payable = assess_payable(site.gateway.views, chip.card, lambda log_id, seq: [logs[log_id].entries[seq]])
    return payable.amount_minor, payable.holds


def look(till, chip):
    till.hold(chip)
    till.tick()


def logged(till):
    return sum(decode_entry(data).kind == Kind.SIGHTING for data in till.control.entries)


@pytest.mark.parametrize("by_card", [False, True], ids=["cash", "card"])
@pytest.mark.parametrize("steps", ["restart", "cancel", "cancel served restart"])
def test_torn_top_up_is_posted_once_a_bar_has_read_it(site, chip, steps, by_card):
    till, bar = site.readers
    tear(till, chip, Operation.TOP_UP, 5000, by_card=by_card)
    for step in steps.split():
        getattr(till, step)()
    assert not till.tick() and bar.pay(chip, 1000)
    site.sync()
    assert notices(till.tick()) == [TapNotice.CREDIT_POSTED]
    assert till.machine.phase == Idle() and not till.restart() and not till.tick()
    assert by_bank(site, chip) == (6000, ()) and cash_minor(till) == (2000 if by_card else 7000)
    assert till.pay_out(chip) == 6000


def test_torn_void_is_posted_behind_another_torn_tap(site, chip):
    till, bar = site.readers
    other = site.top_up(till, 2000)
    assert bar.pay(chip, 800)
    bar.void_last()
    bar.hold(chip, away_after_write=True)
    tear(bar, other, Operation.SALE, 100)
    look(till, chip)
    look(till, other)
    site.sync()
    assert notices(bar.tick()) == [TapNotice.CREDIT_POSTED] and not bar.tick()
    assert isinstance(bar.machine.phase, Unfinished) and bar.machine.last_sale is None
    assert by_bank(site, chip) == (2000, ())


def test_only_a_trusted_read_posts_a_top_up(site, chip):
    till, bar = site.readers
    tear(till, chip, Operation.TOP_UP, 5000)
    look(bar, chip)
    assert bar.pay(chip, 1000)
    site.sync()
    site.revoke(bar.signer)
    assert not till.tick() and balance(till, chip) == 2000


def test_posted_top_up_replaces_a_managers_adjustment(site, chip):
    till, bar = site.readers
    tear(till, chip, Operation.TOP_UP, 5000)
    gap = {"subject": record_hash(bar.presented(chip).view.sealed)[:16], "card": chip.card, "gap": GapExtent(2, 2)}
    assert bar.pay(chip, 1000)
    credit = ManagerAdjustment(reason=Reason.MISSING_TAPS, wristband_minor=5000, top_ups_minor=5000, **gap)
    site.publish(Kind.MANAGER_ADJUSTMENT, credit.encode())
    assert balance(till, chip) == 6000 and till.tick()
    assert by_bank(site, chip) == (6000, ())


@pytest.mark.parametrize(("spent_minor", "owed_minor", "lost_minor"), [(0, 2000, 0), (500, 1500, 0), (3000, 0, 1000)])
def test_returned_top_up_is_not_paid_out(site, chip, spent_minor, owed_minor, lost_minor):
    till, bar = site.readers
    tear(till, chip, Operation.TOP_UP, 5000)
    restored = dict(till.stored)
    till.cancel()
    assert notices(till.not_served()) == [TapNotice.MONEY_RETURNED]
    assert not spent_minor or bar.pay(chip, spent_minor)
    assert by_bank(site, chip) == (owed_minor, ()) and not till.tick() and cash_minor(till) == 2000
    assert [till.pay_out(chip), till.pay_out(chip)] == [owed_minor, 0]
    site.sync()
    assert not bar.pay(chip, 100)
    losses = explain_losses(till.view.account(chip.card), (), lambda log: False, has_gaps=False)
    assert [loss[1:3] for loss in losses] == [(LossReason.INVALID_CREDIT, lost_minor)] * bool(lost_minor)
    till.stored.update(restored)
    till.restart()
    assert not till.tick()


def cancel_and_repeat_sale(site, chip):
    till, bar = site.readers
    tear(bar, chip, Operation.SALE, 800)
    bar.cancel()
    assert bar.pay(chip, 800)
    site.sync()
    return till


def test_payout_returns_a_cancelled_sale(site, chip):
    till = cancel_and_repeat_sale(site, chip)
    assert till.pay_out(chip) == 1200 and by_bank(site, chip) == (0, ()) and cash_minor(till) == 800


@pytest.mark.parametrize("step", ["tick", "cancel", "restart"])
def test_payout_survives_a_torn_balance_sync(site, chip, step):
    till = cancel_and_repeat_sale(site, chip)
    tear(till, chip, Operation.PAYOUT, 0)
    getattr(till, step)()
    till.hold(chip), till.hold(chip)
    site.sync()  # The ledger approves the payout.
    paid = [green.intent.amount_minor for green in greens(till.hold(chip))]
    assert (paid, till.pay_out(chip)) == (([1200], 0) if step == "tick" else ([], 1200))


def test_payout_does_not_return_a_missing_sale_that_a_cancelled_one_hides(site, chip):
    till, bar = site.readers
    far = site.reader("Far bar")
    far.is_online = False
    assert far.pay(chip, 500)
    tear(bar, chip, Operation.SALE, 800)
    bar.cancel()
    site.sync()
    assert till.pay_out(chip) == 700


@pytest.mark.parametrize("is_refusal", [False, True], ids=["balance check", "refusal"])
def test_lost_cash_payout_is_not_paid_again_by_bank(site, chip, is_refusal):
    till, lost = site.readers
    lost.is_online = False
    assert lost.pay_out(chip) == 2000
    if is_refusal:
        till.ring(Operation.PAYOUT, 0)
        assert reds(till.hold(chip))[0].refusal.reason is DeclineReason.NOTHING_TO_PAY_OUT
    else:
        till.hold(chip)
    assert not logged(till), "the result is shown first"
    till.tick()
    look(till, chip)
    assert logged(till) == 1 and by_bank(site, chip) == (0, (Hold.MISSING_TAPS,))
    for _ in range(2):
        assert [missing.spent_minor for missing in site.ledger.reports.missing_taps()] == [2000]
        site.restart_ledger()
    lost.is_online = True
    assert by_bank(site, chip) == (0, ())


def test_till_logs_only_unexplained_records_up_to_a_limit(site, chip, monkeypatch):
    monkeypatch.setattr(checkout, "SIGHTINGS_LOGGED_MAX", 2)
    till, bar = site.readers
    look(till, chip)
    assert bar.pay(chip, 100) and till.pay(chip, 100) and not till.tick() and not logged(till)
    for expected in (1, 2, 2):
        assert bar.pay(chip, 100)
        look(till, chip)
        assert logged(till) == expected


@pytest.mark.parametrize("site", [RULES_ADJUSTMENTS], indirect=True)
def test_sighting_must_be_well_formed_and_under_rules_5_a_tills(site, chip):
    till, bar = site.readers
    bar.is_online = False
    assert bar.pay(chip, 100)
    log = LogWriter(site.world.device("Only a reader", Role.READER), Lane.CONTROL)
    site.gateway.append(log, Kind.SIGHTING, encode_sighting(till.presented(chip).view.sealed))
    till.replica.append(till.control, Kind.SIGHTING, encode_sighting(bytes(50)))
    assert by_bank(site, chip) == (2000, ()) and not site.ledger.reports.missing_taps()


def accept_unfinished(site, till):
    site.publish(Kind.DEVICE, till.signer.certificate.der)
    till.replica.append(till.control, Kind.END, EndBody(None, unfinished_taps(till.machine.open_intents)).encode())
    site.sync()
    (found,) = TapSearch(site.gateway.views, lambda *_: ()).find()
    site.publish(Kind.MANAGER_ADJUSTMENT, found.decide(Verdict.ACCEPT).encode())


def assert_owed(site, chip, amount_minor):
    assert by_bank(site, chip) == (amount_minor, ()) and not list(unfinished_top_ups(site.gateway.views))
    assert site.ledger.reports.wristband_balances()[chip.card] == amount_minor


@pytest.mark.parametrize("by_card", [False, True], ids=["cash", "card"])
@pytest.mark.parametrize("steps", ["restart", "cancel served"])
@pytest.mark.parametrize("is_written", [True, False], ids=["written", "unwritten"])
def test_credited_top_up_counts_once_when_the_guest_returns(site, is_written, steps, by_card):
    till, bar = site.readers
    chip = site.top_up(till, 2000)
    assert bar.pay(chip, 500)
    tear(till, chip if is_written else chip.clone(), Operation.TOP_UP, 5000, by_card=by_card)
    for step in steps.split():
        getattr(till, step)()
    accept_unfinished(site, till)
    assert_owed(site, chip, 6500)
    assert not reds(till.hold(chip)) and not till.restart()
    assert_owed(site, chip, 6500)
    assert till.pay_out(chip) == 6500


def test_credited_top_up_that_an_offline_till_completes_counts_once(site, chip):
    till, bar = site.readers
    tear(till, chip.clone(), Operation.TOP_UP, 5000)
    till.cancel(), till.served()
    assert bar.pay(chip, 500)
    pull, till.replica.pull = till.replica.pull, lambda other: None
    accept_unfinished(site, till)
    assert_owed(site, chip, 6500)
    assert notices(till.hold(chip)) == [TapNotice.TOP_UP_COMPLETED] and not till.machine.open_intents
    till.replica.pull = pull
    assert_owed(site, chip, 6500)
    assert till.pay_out(chip) == 6500


def test_credited_top_up_counts_once_when_a_bar_reads_it_and_the_till_is_off(site, chip):
    till, bar = site.readers
    tear(till, chip, Operation.TOP_UP, 5000)
    accept_unfinished(site, till)
    assert bar.pay(chip, 500) and by_bank(site, chip)[0] == 6500
    (gap,) = TapSearch(site.gateway.views, lambda log_id, seq: [bar.log.entries[seq]]).find()
    site.publish(Kind.MANAGER_ADJUSTMENT, gap.draft.encode())
    assert_owed(site, chip, 6500)


@pytest.mark.parametrize("is_online", [True, False])
@pytest.mark.parametrize("cause", [Reason.CORRECTION, Reason.OWN_PURCHASES, Reason.MISSING_TAPS, "not kept"])
def test_only_the_usable_balance_is_shown_and_limits_a_top_up(site, cause, is_online):
    till, lost = site.readers
    chip = site.top_up(till, 2000)
    if cause == "not kept":
        tear(till, chip, Operation.TOP_UP, 18_000)
        till.cancel(), till.not_served(), site.sync()
    else:
        is_gap = cause is Reason.MISSING_TAPS
        site.readers.remove(lost)
        assert (lost if is_gap else till).perform(chip, Operation.TOP_UP, 18_000)
        fields = {"gap": GapExtent(2, 2)} if is_gap else {"wristband_minor": -18_000}
        subject = record_hash(till.presented(chip).view.sealed)[:16]
        adjustment = ManagerAdjustment(reason=cause, subject=subject, card=chip.card, **fields)
        site.publish(Kind.MANAGER_ADJUSTMENT, adjustment.encode())
    assert till.pay(chip, 500) and till.pay_out(chip) == 1500
    (shown,) = till.hold(chip)
    assert shown.balance_minor == shown.account.lines[0].balance_minor == 0
    site.sync()
    till.is_online = is_online
    till.ring(Operation.TOP_UP, 1000)
    assert greens(till.hold(chip))
    assert [green.balance_minor for green in greens(till.screens)[-3:]] == [1500, 0, 1000]
