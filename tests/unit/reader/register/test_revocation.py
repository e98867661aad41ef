"""Taps and payments that are under way when a register learns of its revocation."""

import pytest

from mesh.core.kinds import Operation
from mesh.core.revocation import parse_revocation
from mesh.payments.entries.payment_methods import PaymentMethod
from reader.card import read_card
from reader.display.lines import format_line
from reader.orders.intent import next_basket
from reader.orders.order import order_for_amount
from reader.payments.handler import Pay
from reader.register.revocation import starts_payment
from reader.tap.events import Arm
from tests.support.register.checkout import EUR, greens, reds


def revoke(world, bar):
    bar._counter._identity.trust.revoke(parse_revocation(world.venue.revocation(bar.signer), world.venue.root))


@pytest.mark.parametrize("operation", [Operation.SALE, Operation.TOP_UP])
@pytest.mark.parametrize("is_torn", [False, True])
def test_unwritten_wristband_is_left_usable(world, bar, operation, is_torn):
    chip = world.chip(2000)
    bar.ring(operation, 500)
    if is_torn:
        bar.hold(chip, torn_after=10)
    revoke(world, bar)
    assert "revoked" in format_line(reds(bar.hold(chip))[0], EUR)
    assert not bar.taps and not bar.stored
    other = world.counter("bar B")
    other.sale(100)
    assert greens(other.hold(chip))[0].balance_minor == 1900


def test_tap_that_reached_the_wristband_is_recorded(world, bar):
    chip = world.chip(2000)
    bar.sale(500)
    bar.hold(chip, away_after_write=True)
    revoke(world, bar)
    assert greens(bar.hold(chip)) and len(bar.taps) == 1


def test_cancelled_reissue_is_not_written_afterwards(world, bar):
    lost, new = world.chip(2000), world.chip(300)
    bar.ring(Operation.REISSUE, 2000, read_card(tuple(lost.slots), world.keys_by_id).record.encode())
    bar.hold(new, torn_after=10)
    bar.cancel()
    revoke(world, bar)
    before = list(new.slots)
    assert not greens(bar.hold(new)) and new.slots == before


def test_started_refund_may_be_completed_but_a_partly_paid_sale_may_not(world, bar):
    chip, cash = world.chip(2000), Pay(PaymentMethod.CASH)
    bar.happens(Arm(next_basket(order_for_amount(900, bytes(range(16)), 0))))
    bar.happens(Pay(PaymentMethod.CASH, 300))
    assert bar.machine.partial and starts_payment(cash, bar.machine)
    bar.hold(chip)
    bar.void_last()
    assert starts_payment(cash, bar.machine)
    bar.hold(chip)
    revoke(world, bar)
    assert not starts_payment(cash, bar.machine)
    bar.happens(cash)
    assert bar.machine.partial is None and len(bar.sales) == 2
