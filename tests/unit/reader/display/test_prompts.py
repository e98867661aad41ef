"""Prompts and buttons offer only what the register accepts, in every state and for every combination of abilities."""

import re
from copy import replace
from functools import cache
from itertools import product

import pytest

from mesh.core.kinds import Role
from mesh.payments.views.register.voucher_number import make_voucher_number
from reader.display.lines import format_line
from reader.display.panel_parts import order_choices
from reader.display.panels import steady_panel, transient_panel
from reader.payments.abilities import Abilities
from reader.payments.handler import Pay, PaymentNotice
from reader.payments.table import FLOAT, HANDLERS
from reader.screen.command_parser import parse_command
from reader.screen.help import checkout_help, register_help
from reader.tap import events
from reader.tap.events import TapNotice
from reader.tap.machine import handle
from reader.tap.phases import Armed, Idle
from reader.tap.state import waiting_notice
from tests.support.register.checkout import EUR, MAC_KEY, World
from tests.support.register.orders import (
    BEER,
    CARD,
    CASH,
    CUP_BACK,
    CUPS_BACK,
    FRIES,
    WRISTBAND,
    refund_lines,
    ring,
)

BAR, TILL = frozenset({Role.READER}), frozenset({Role.TILL})
VOUCHER = f"voucher {make_voucher_number(MAC_KEY, 100, 1)}"
TYPED = {"part": "part 1.00", "voucher number": f"voucher {make_voucher_number(MAC_KEY, 100, 2)}"}
REFUSALS = {TapNotice.FINISH_FIRST, TapNotice.NOTHING_TO_PAY, TapNotice.NOTHING_TO_CANCEL, TapNotice.NOTHING_TO_ANSWER}
ASKS_FOR_TAP = re.compile(
    r"hold (?:a|another|your|the|it|that)\b|another wristband,|(?:type '|touch )wristband", re.IGNORECASE
)
BEGINNINGS = {
    "sale": ([BEER, FRIES], ["tap"]),
    "declined": ([BEER, FRIES], ["tap a poor wristband", "cash"]),
    "paid in three parts and voided": ([BEER, FRIES], ["part 1", "tap", "cash 1", "card", "charged", "void", "cancel"]),
    "paid by voucher and wristband, voided": ([BEER], [VOUCHER, "tap", "void", "tap", "restart"]),
    "paid by wristband and cash, voided": ([BEER], ["part 1", "tap", "cash", "void", "cash", "restart"]),
    "one item of a split sale refunded": ([BEER, FRIES], ["part 6", "tap", "cash", "back beer", "cash", "restart"]),
    "cups alone, then voided": ([CUPS_BACK], ["cash", "void"]),
    "cups and a small drink, then voided": ([FRIES, CUPS_BACK], ["card", "charged", "void"]),
    "cups onto a wristband, then voided": ([CUPS_BACK], ["tap", "void"]),
    "beer refunded without its returned cup": ([BEER, CUP_BACK], ["tap", "back beer", "tap", "restart"]),
}
"""Orders at a fully equipped register. The walk starts after each step, as if it had restarted with other abilities."""


@cache
def starting_points():
    world, points = World(), []
    bar = world.counter("bar")
    for lines, steps in BEGINNINGS.values():
        bar.half, chip = None, world.chip(2000)
        bar.restart()
        actions = {
            "tap": lambda chip=chip: bar.hold(chip),
            "tap a poor wristband": lambda: bar.hold(world.chip(100)),
            "void": bar.void_last,
            "back beer": lambda: refund_lines(bar, BEER),
            "restart": bar.restart,
        }
        screens = ring(bar, *lines)
        for step in [*steps, None]:
            points.append((bar.machine, [screen for screen in screens if isinstance(screen, events.Amber)], chip))
            if step is not None:
                screens = actions[step]() if step in actions else bar.happens(parse_command(step, EUR))
    return bar, [(state, screens, bar.card_read(chip)) for state, screens, chip in points]


def due(state):
    phase = state.phase
    return phase.basket if isinstance(phase, Armed) else phase.unpaid if isinstance(phase, Idle) else None


def check_texts(state, screens, abilities, read, context):
    console = [format_line(screen, EUR, abilities) for screen in screens]
    panels = [shown[0] for screen in screens if (shown := transient_panel(screen, EUR, abilities))]
    panels.append(steady_panel(state, EUR, abilities))
    if isinstance(state.phase, Armed):
        console.append(format_line(waiting_notice(state), EUR, abilities))
    for text in (*console, *(text for panel in panels for text in (panel.attendee, panel.staff))):
        assert abilities.has_card_terminal or "'card'" not in text, text
        assert abilities.has_open_drawer or "'cash'" not in text or "float 100" in text, text
        assert not abilities.has_open_drawer or "float" not in text, text
        assert "voucher" not in text.replace("by voucher", "") or "eturn the voucher" in text, text
        if ASKS_FOR_TAP.search(text):
            assert abilities.has_antenna, text
            if due(state) is not None:
                armed = state if isinstance(state.phase, Armed) else handle(state, Pay(WRISTBAND), context)[0]
                assert isinstance(handle(armed, read, context)[1][0], events.StoreIntent), text


def choose(state, line, abilities, context):
    """Apply an offered command, which must be accepted. Return the next state and its screens."""
    event = parse_command(line, EUR)
    assert not (isinstance(event, Pay) and HANDLERS[event.method].obstacle(abilities)), line
    after, effects = handle(state, event, context)
    screens = [effect.screen for effect in effects if isinstance(effect, events.Show)]
    for notice in (screen.notice for screen in screens if isinstance(screen, events.Amber)):
        assert notice not in REFUSALS and not isinstance(notice, PaymentNotice), (line, notice)
    if isinstance(event, Pay) and event.method is WRISTBAND:
        assert abilities.can_tap(after.phase.basket.operation), line
    return after, screens


def walk(state, screens, abilities, read, context, depth):
    check_texts(state, screens, abilities, read, context)
    choices, basket = steady_panel(state, EUR, abilities).choices, due(state)
    if basket is not None and basket.order is not None and basket.order.required_method in {None, CASH}:
        assert ("cash" if abilities.has_open_drawer else FLOAT) in choices
    for choice in set(choices) - {*order_choices(abilities), "void", "receipt"} if depth else ():
        following = replace(abilities, has_open_drawer=True) if choice == FLOAT else abilities
        line = "cash" if choice == FLOAT else TYPED.get(choice, choice)
        walk(*choose(state, line, following, context), following, read, context, depth - 1)


@pytest.mark.proves("C17")
@pytest.mark.parametrize("roles", [BAR, TILL, BAR | TILL], ids=["bar", "till", "both"])
def test_every_offered_choice_is_accepted_and_no_text_names_an_absent_method(roles):
    bar, points = starting_points()
    around = bar.around()
    for equipment in product((True, False), repeat=4):
        abilities = Abilities(roles, *equipment)
        terms = replace(around.terms, card_mac_key=MAC_KEY if abilities.has_voucher_key else None)
        context = replace(around, terms=terms, device=replace(around.device, roles=roles), voucher_uses=lambda _: ())
        for state, screens, read in points:
            walk(state, screens, abilities, read, context, 1)


def test_refund_to_a_card_names_the_missing_terminal(bar):
    ring(bar, BEER)
    bar.happens(Pay(CARD))
    bar.happens(events.CardCharged())
    [armed] = bar.void_last()
    line = format_line(armed, EUR, Abilities(has_card_terminal=False))
    assert "EUR 5.00 by card cannot be refunded now. No card terminal is set up here" in line


def test_help_lists_only_commands_that_the_register_accepts():
    def words(abilities, *, has_more):
        rows = checkout_help(abilities) + register_help(
            abilities, has_prices=has_more, has_staff=has_more, has_printer=has_more
        )
        return {command.split()[0] for row in rows for command in row.split(", ")}

    stall = Abilities(has_antenna=False, has_open_drawer=False, has_card_terminal=False, has_voucher_key=False)
    everything, till_commands = words(Abilities(), has_more=True), {*order_choices(Abilities(TILL)), "ticket"}
    assert everything - words(Abilities(BAR), has_more=True) == till_commands
    assert everything - words(stall, has_more=True) == {*till_commands, "code", "part", "card", "voucher"}
    assert everything - words(Abilities(), has_more=False) == {"order", "1", "same", "sign", "approve", "print"}
    assert words(Abilities(TILL), has_more=True) & {"order", "same", "sale"} == {"order"}
