"""Readers and tills decline a wristband whose balance went to a bank account."""

import pytest

from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.payments.entries.bank_payout import BankPayout, PayoutMethod, PayoutReversal, ReversalReason
from reader.wristbands.authorisation import DeclineReason
from tests.support.factory import LogWriter
from tests.support.register.checkout import greens, reds
from tests.support.register.tap_scenarios import declined, scenario


class Office:
    def __init__(self, world):
        self.view, self.log = world.view, LogWriter(world.device("office", Role.MANAGER), Lane.CONTROL)
        world.fold(self.log, 0)

    def sign(self, kind, body):
        log = self.log
        log.append(kind, body.encode())
        self.view.fold_payout(
            log.log_id, log.head_seq, log.head_id, {Role.MANAGER}, body.encode(), kind=kind, time_ms=0
        )
        return log.head_id[:16]

    def pay(self, chip, amount_minor):
        body = BankPayout(bytes(16), bytes(16), chip.card, amount_minor, PayoutMethod.TRANSFER, bytes(32))
        return self.sign(Kind.BANK_PAYOUT, body)


@scenario
def test_a_wristband_is_declined_until_its_transfer_is_returned(world, bar):
    chip, office = world.chip(2000), Office(world)
    payout = office.pay(chip, 2000)
    assert declined(bar, chip, 100) is DeclineReason.PAID_OUT
    office.sign(Kind.PAYOUT_REVERSAL, PayoutReversal(chip.card, payout, ReversalReason.RETURNED))
    bar.sale(100)
    assert greens(bar.hold(chip))[0].balance_minor == 1900


@pytest.mark.parametrize("operation", [None, Operation.TOP_UP, Operation.PAYOUT, Operation.REFUND])
def test_a_till_declines_it_and_offers_no_reissue(world, bar, operation):
    chip = world.chip(2000)
    Office(world).pay(chip, 2000)
    if operation is not None:
        bar.ring(operation, 0 if operation is Operation.PAYOUT else 500)
    [red] = reds(bar.hold(chip))
    assert (red.refusal.reason, red.account.movable_minor, bar.taps) == (DeclineReason.PAID_OUT, 0, [])


def test_a_till_offers_to_reissue_a_late_credit(world, bar):
    chip = world.chip(2000)
    Office(world).pay(chip, 1500)
    assert reds(bar.hold(chip))[0].account.movable_minor == 500


@scenario
def test_a_payout_in_doubt_stops_cash_payouts_but_not_sales(world, bar):
    chip, office = world.chip(2000), Office(world)
    office.pay(chip, 2000)
    world.view.contest(office.log.log_id, 1)
    bar.sale(100)
    assert greens(bar.hold(chip))
    bar.ring(Operation.PAYOUT, 0)
    assert reds(bar.hold(chip))[0].refusal.reason is DeclineReason.PAID_OUT
