"""Messages fit the operation, the register's roles and the kind of screen."""

import ast
import re

import pytest

from mesh.core.kinds import Operation, Role
from mesh.messages import _, adapt, render, sentences
from reader.display.lines import format_line
from reader.display.panels import steady_panel, transient_panel
from reader.display.translation import message_ids
from reader.messages import Situation
from reader.payments.abilities import Abilities
from tests.support.register.checkout import EUR, World, reds
from tools.texts import python_sources


def variants_in_source():
    """Yield the message id, the situation and the variant of each call of `vary`."""
    sources = (path.read_text("utf-8") for path in python_sources())
    for call in (node for source in sources if ".vary(" in source for node in ast.walk(ast.parse(source))):
        if isinstance(call, ast.Call) and getattr(call.func, "attr", None) == "vary":
            (keyword,) = call.keywords  # Babel extracts only the first.
            message = call
            while isinstance(message.func, ast.Attribute):
                message = message.func.value
            yield message.args[0].value, Situation(keyword.arg), keyword.value.value


def test_every_variant_is_translatable_and_needs_no_other_values():
    known, variants = set(message_ids()), list(variants_in_source())
    assert {situation for _id, situation, _variant in variants} == set(Situation)
    for message_id, situation, variant in variants:
        assert {message_id, variant} <= known
        assert set(re.findall(r"{.*?}", variant)) <= set(re.findall(r"{\w+}", message_id))
        if situation is Situation.ON_PAGE:
            assert "'" not in variant.replace("'s ", " "), "the page cannot name typed commands"


def test_adapted_text_stays_translatable_and_equal_english_is_left_alone():
    inner = _("x {n}").vary(at_till="y {n}").format(n="{1}")
    changed = adapt(sentences(_("{a}!").format(a=inner), _("x {n}").format(n=2)), Situation.AT_TILL)
    assert (changed, render(changed, {"y {n}": "z {n}"})) == ("y {1}! x 2", "z {1}! x 2")


def test_first_situation_with_a_variant_wins():
    message = _("plain").vary(no_charge="free").vary(for_ticket="ticket")
    assert adapt(message, Situation.AT_TILL, Situation.FOR_TICKET, Situation.NO_CHARGE) == "ticket"
    assert adapt(adapt(message, Situation.AT_TILL), Situation.NO_CHARGE) == "free"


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
