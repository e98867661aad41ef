"""Once the office can pay balances by bank, a till moves them only with the ledger's approval or a manager's PIN."""

from contextlib import closing
from functools import partial

import pytest

from gateway.settlement.accounting.authorisation import CheckDecision, decide_check
from mesh.core.kinds import Kind, Operation
from mesh.payments.entries.night_mark import NightEvent, NightMark
from mesh.payments.entries.wristband_record import record_hash
from mesh.payments.formats.online_check import CheckVerdict
from mesh.payments.views.payable import Hold, assess_payable
from reader.orders.intent import Basket
from reader.tap.events import Arm, TapNotice
from tests.support.register.checkout import greens, notices, reds
from tests.support.register.partitions import Site


@pytest.fixture
def site(tmp_path):
    with closing(Site(tmp_path)) as site:
        site.publish(Kind.NIGHT_MARK, NightMark(NightEvent.EVENT_ENDED, 1).encode())
        yield site


@pytest.fixture
def till(site):
    site.publish(Kind.DEVICE, site.service.certificate.der)
    return site.reader("Till")


def test_payouts_and_reissues_need_the_ledger(site, till):
    chip, new = site.top_up(till, 2000), site.world.chip(0)
    till.is_online = False
    assert not till.pay_out(chip) and not till.reissue(chip, new)
    assert ["the event has ended" in red.refusal.staff for red in reds(till.screens)] == [True, True]
    assert till.pay(chip, 500)
    till.is_online = True
    assert till.reissue(chip, new) == till.pay_out(new) == 1500


@pytest.mark.parametrize(("balance_minor", "is_paid"), [(15_000, True), (15_001, False)])
def test_manager_overrides_the_check_within_the_offline_limits(site, till, balance_minor, is_paid):
    chip = site.top_up(till, balance_minor)
    till.is_online = False
    till.happens(Arm(Basket(Operation.PAYOUT, 0, b"t" * 16, is_overridden=True)))
    assert bool(greens(till.hold(chip))) == is_paid


@pytest.mark.parametrize("is_answered", [True, False])
def test_override_waits_for_a_reachable_ledger(site, till, is_answered):
    chip, new = site.top_up(till, 2000), site.world.chip(0)
    till.happens(Arm(Basket(Operation.REISSUE, 2000, b"t" * 16, till.view.taps(chip.card)[-1][1], is_overridden=True)))
    assert notices(till.hold(new)) == [TapNotice.CHECK_NEEDED]
    if is_answered:
        site.sync()
    till.wait(1 if is_answered else 30)
    assert greens(till.hold(new))


def test_resumed_event_pays_out_offline(site, till):
    chip = site.top_up(till, 2000)
    site.publish(Kind.NIGHT_MARK, NightMark(NightEvent.EVENT_RESUMED, 1).encode())
    till.is_online = False
    assert till.pay_out(chip)


def test_event_without_a_ledger_pays_out_offline(site):
    site.publishes_standings = False  # Their log would tell the till of a settlement service.
    till = site.reader("Till")
    chip = site.top_up(till, 2000)
    till.is_online = False
    assert till.pay_out(chip)


def test_approved_payout_holds_back_the_bank_payout_until_its_tap_arrives(site, till):
    chip = site.top_up(till, 2000)
    assert till.pay_out(chip)
    assert assess_payable(site.gateway.views, chip.card, lambda *_: ()).holds == (Hold.RESERVED,)
    site.sync()
    payable = assess_payable(site.gateway.views, chip.card, lambda *_: ())
    assert (payable.amount_minor, payable.holds) == (0, ())


def test_ledger_approves_the_record_of_a_cancelled_sale(site, till):
    bar, chip = site.reader("Bar"), site.top_up(till, 2000)
    bar.sale(800)
    bar.hold(chip, torn_after=len(chip.slots[0]))
    bar.cancel()
    site.sync()
    assert till.presented(chip).view.record.balance == 1200
    decide = partial(decide_check, record_hash(till.presented(chip).view.record.encode()), 1200, has_gaps=False)
    assert decide(till.view.account(chip.card)) is None
    assert decide(till.view.account(chip.card), is_aborted=True) == CheckDecision(CheckVerdict.ALLOWED, 2000)
    assert till.pay_out(chip)
