"""The rest of a refund whose guest has left reaches the account once, at the bar or in the closing."""

from dataclasses import replace

import pytest

from gateway.settlement.journal.reading import read_journal
from reader.orders.intent import next_basket
from reader.payments.refunds import plan_refund
from reader.tap import events
from tests.simulators.people.money.scenes import after
from tests.simulators.people.money.standard_outcomes import close
from tests.support.register.checkout import greens
from tests.support.register.orders import BEER, CUP_BACK, sale_of


def leave_during_refund(event):
    """Ann pays for a beer with a cup and 3.00. The beer is refunded, and she leaves with 3.00 of the 5.00."""
    bar, chip = event.devices[-1], event.people[0, ""].chips[-1]
    bar.enter(events.Arm(next_basket(replace(sale_of([BEER, CUP_BACK], []), nonce=b"s" * 16))))
    bar.present(chip)
    bar.enter(events.Arm(next_basket(plan_refund(bar.checkout.machine.last_sale, b"r" * 16, [BEER]))))
    bar.present(chip)
    bar.enter(events.Cancel(abandons_refund=True))
    bar.restart()
    return bar, chip


@pytest.mark.full
@pytest.mark.parametrize("returns", ["never", "at once", "next night", "after the closing"])
def test_rest_is_paid_once(returns):
    with after("top_up=20") as event:
        bar, chip = leave_during_refund(event)
        if returns == "next night":
            bar.close_night()
            bar.open_night()
        if returns in {"at once", "next night"}:
            assert greens(bar.present(chip))[0].balance_minor == 22_00
        assert close(event) == (22, {})
        if returns == "after the closing":
            event.venue.sync()
            assert not greens(bar.present(chip))
        summary = read_journal(event.office).summary
        assert (summary.owed_minor, summary.sold_minor, summary.lost_minor) == (22_00, -2_00, 0)
