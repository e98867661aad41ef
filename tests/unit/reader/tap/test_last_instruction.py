"""No tap completes an order after staff were told to give it up."""

import re
from copy import replace

import pytest

from mesh.core.kinds import Operation
from mesh.payments.entries.payment_methods import PaymentMethod
from reader.display import prompts
from reader.display.lines import notice_text
from reader.display.panel_parts import Choice
from reader.display.panels import steady_panel
from reader.payments.abilities import ALL_ABILITIES
from reader.payments.handler import Pay
from reader.tap.events import Amber, Cancel, TapNotice
from reader.tap.machine import GIVE_UP_NOTICES
from reader.tap.phases import Idle
from reader.tap.recovery import ReturnedEntries, apply_returned_entries
from tests.support.register.checkout import EUR, notices
from tests.support.register.tap_scenarios import ALL_NOTICES, balance

GIVES_UP = re.compile(r"(^|[:.] )(cancel(,| the)|do not (pay out|serve))", re.IGNORECASE)


@pytest.mark.parametrize("operation", [Operation.SALE, Operation.TOP_UP, Operation.PAYOUT, Operation.REISSUE])
def test_machine_knows_every_notice_that_gives_an_order_up(operation):
    for notice in ALL_NOTICES:
        text = notice_text(Amber(notice, b"tap", operation, 400), EUR)
        assert bool(GIVES_UP.search(text)) == (notice in GIVE_UP_NOTICES), text


def test_torn_tap_that_staff_must_cancel_is_not_resumed(world, bar):
    chip = world.chip(2000)
    tap_id = bar.sale(650)
    bar.hold(chip, away_after_write=True)
    misread = replace(chip, slots=[b"\xff" * len(slot) for slot in chip.slots])
    (red,) = bar.hold(misread)
    assert GIVES_UP.search(red.refusal.staff)
    assert notices(bar.hold(chip)) == [TapNotice.CANNOT_FOLLOW] and not bar.taps
    panel = steady_panel(bar.machine, EUR, ALL_ABILITIES)
    assert GIVES_UP.search(panel.staff) and panel.choices == (Choice.CANCEL,)
    bar.happens(Cancel())
    assert bar.aborts == [tap_id]


def test_top_up_that_staff_must_cancel_is_disarmed(world, bar):
    chip = world.chip(2000)
    bar.ring(Operation.TOP_UP, world.terms.caps.top_up_minor + 1)
    bar.happens(Pay(PaymentMethod.CARD))
    (enquiry,) = bar.hold(chip)
    assert enquiry.balance_minor == balance(bar, chip) == 2000
    assert notices(bar.happens(Cancel())) == [TapNotice.CANCELLED]


def test_order_is_disarmed_when_a_restored_register_says_not_to_charge(world, bar):
    tap_id = bar.sale(650)
    bar.hold(world.chip(2000), away_after_write=True)
    bar.sale(650)
    after, effects = apply_returned_entries(bar.machine, ReturnedEntries(taps={tap_id}))
    assert after.phase == Idle() and "do not charge" in effects[-1].screen.reason


def test_order_that_waits_for_a_disconnected_reader_is_not_given_up():
    abilities = replace(
        ALL_ABILITIES, has_antenna=False, is_antenna_lost=True, methods=frozenset({PaymentMethod.WRISTBAND})
    )
    assert prompts.RECONNECT in prompts.armed_prompt("Sale", Operation.SALE, abilities)
    assert prompts.RECONNECT in prompts.rest_prompt(Operation.SALE, abilities)
