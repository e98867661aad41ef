"""Offline bars and tills honour the adjustments that they know of, although the chip does not show them."""

from contextlib import closing

import pytest

from mesh.core.kinds import Kind, Operation
from mesh.payments.entries.manager_adjustment import GapExtent, ManagerAdjustment, Reason
from mesh.payments.entries.wristband_record import record_hash
from tests.support.register.partitions import Site


@pytest.fixture
def site(tmp_path):
    with closing(Site(tmp_path, velocity_taps_max=1000)) as site:
        site.reader("Till"), site.reader("Bar")
        yield site


@pytest.fixture(params=[False, True], ids=["signed", "MAC"])
def chip(site, request):
    return site.top_up(site.readers[0], 5000, is_small=request.param)


def adjust(site, chip, reason, amount_minor, subject=bytes(16), gap=None):
    body = ManagerAdjustment(reason=reason, subject=subject, card=chip.card, wristband_minor=amount_minor, gap=gap)
    site.publish(Kind.MANAGER_ADJUSTMENT, body.encode())


@pytest.mark.parametrize("reason", [Reason.PAID_BY_HAND, Reason.EXPIRY, Reason.CORRECTION])
def test_debited_money_is_neither_spent_nor_paid_out(site, chip, reason):
    till, bar = site.readers
    adjust(site, chip, reason, -2000)
    till.is_online = bar.is_online = False
    assert bar.hold(chip)[-1].balance_minor == 3000
    assert (bar.pay(chip, 3001), bar.pay(chip, 1000), till.pay(chip, 2001)) == (0, 1000, 0)
    assert (till.pay_out(chip), till.pay_out(chip), bar.pay(chip, 1)) == (2000, 0, 0)
    assert till.perform(chip, Operation.TOP_UP, 700) == bar.pay(chip, 700) == 700


def test_credit_reaches_the_chip_across_a_filled_gap(site, chip):
    till, dead = site.readers
    dead.is_online = False
    assert dead.pay(chip, 1000)
    record = till.presented(chip).view.record.encode()
    adjust(site, chip, Reason.MISSING_TAPS, -1000, record_hash(record)[:16], GapExtent(2, 2))
    adjust(site, chip, Reason.CORRECTION, 500)
    till.is_online = False
    assert till.pay(chip, 100)
    account = till.hold(chip)[-1].account
    assert (account.shortfall_minor, account.movable_minor) == (500, 4400)
    assert till.pay_out(chip) == 4400
    assert till.view.account(chip.card).balance_minor == till.presented(chip).view.record.balance == 0
