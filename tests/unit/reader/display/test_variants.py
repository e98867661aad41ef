"""Messages fit the operation, the register's roles and the kind of screen."""

import re

import pytest

from mesh.core.kinds import Operation, Role
from mesh.messages import _, render, sentences, substitute
from reader.display import variants
from reader.display.lines import format_line
from reader.display.panels import steady_panel, transient_panel
from reader.display.translation import message_ids
from reader.payments.abilities import Abilities
from tests.support.register.checkout import EUR, World, reds

TABLES = (variants._WITHOUT_CHARGE, variants._FOR_VOID, variants._AT_A_TILL, variants._ON_PAGE)


def test_every_variant_replaces_a_message_and_needs_no_other_values():
    known = set(message_ids())
    for message_id, variant in (item for table in TABLES for item in table.items()):
        assert message_id in known
        assert set(re.findall(r"{\w+}", variant.id)) <= set(re.findall(r"{\w+}", message_id))
    assert not any("'" in variant.replace("'s ", " ") for variant in variants._ON_PAGE.values())


def test_substituted_text_stays_translatable():
    text = sentences(_("{a}!").format(a=_("x {n}").format(n="{1}")), "x {n}")
    changed = substitute(text, {"x {n}": _("y {n}")})
    assert (changed, render(changed, {"y {n}": "z {n}"})) == ("y {1}! x {n}", "z {1}! x {n}")


@pytest.mark.parametrize("operation", [Operation.SALE, Operation.REFUND, Operation.PAYOUT])
def test_only_a_payment_is_called_a_charge(operation):
    world = World()
    till, chip = world.counter("till"), world.chip()
    till.ring(operation, 500)
    (cancelled,) = till.cancel()
    till.ring(operation, 500)
    (torn,) = till.hold(chip, torn_after=50)
    panels = transient_panel(cancelled, EUR)[0], steady_panel(till.machine, EUR, Abilities())
    texts = [format_line(torn, EUR), *(text for panel in panels for text in (panel.staff, panel.attendee))]
    assert {"charged" in text for text in texts} == {operation is Operation.SALE}


@pytest.mark.parametrize(("role", "advice"), [(Role.READER, "Send the guest to a till"), (Role.TILL, "Replace this")])
def test_only_a_bar_sends_the_guest_to_a_till(role, advice):
    world = World()
    bar, chip = world.counter("bar"), world.chip()
    copy = chip.clone()
    bar.sale(100)
    bar.hold(chip)
    (red,) = reds(bar.hold(copy))
    assert advice in format_line(red, EUR, Abilities(frozenset({role})))
