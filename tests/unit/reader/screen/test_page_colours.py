"""Contrast and colour-blind legibility, computed from the shipped stylesheets."""

import re
from collections import defaultdict
from collections.abc import Iterator
from importlib import resources
from typing import Final

import pytest
from rich.console import Console

from mesh.core.kinds import Operation
from reader.display.panel_parts import Light, Panel, ScreenState
from reader.display.panels import transient_panel
from reader.orders.intent import Basket, Intent
from reader.payments.abilities import Abilities
from reader.screen.live import LiveScreen
from reader.screen.terminal_view import draw
from reader.tap.events import Amber, CommitEntry, Green, Red, Screen
from reader.wristbands.authorisation import DeclineReason, TapRefusal
from tests.support.browser.contrast import Colour, contrast
from tests.support.register.checkout import EUR, World, greens
from tests.support.register.tap_scenarios import ALL_NOTICES

READABLE: Final = 4.5
"""WCAG 2.2, 1.4.3: minimum text contrast."""
DISTINGUISHABLE: Final = 3.0
"""WCAG 2.2, 1.4.11: minimum non-text contrast."""
SHAPED: Final = (Light.GREEN, Light.RED, Light.AMBER)
LOOK: Final = resources.files("mesh.web").joinpath("look.css").read_text()
THEMES: Final = (":root", '[data-theme="light"]', '[data-theme="sun"]')
HTML: Final = resources.files("reader.screen").joinpath("page.html").read_text()

WHITE: Final[Colour] = (1.0, 1.0, 1.0)


def colour_variables(selector: str) -> dict[str, str]:
    [rule] = re.findall(rf"^{re.escape(selector)} \{{(.*?)\}}", LOOK, re.DOTALL | re.MULTILINE)
    return dict(re.findall(r"--([\w-]+): (#[0-9a-f]{3,6}|var\(--[\w-]+\))", rule))


def on_page(light: Light, theme: str) -> dict[str, Colour]:
    """The colours of the page under a light, as sRGB from 0 to 1; the card's are back, fore and soft."""
    found = colour_variables(":root") | colour_variables(theme) | colour_variables(".card")
    if light in SHAPED:
        found |= colour_variables(f'[data-light="{light.value}"]')

    def colour(text: str) -> Colour:
        if text.startswith("var"):
            return colour(found[text[6:-1]])
        red, green, blue = text[1:] if len(text) == 4 else (text[1:3], text[3:5], text[5:])
        return tuple(int(one * (2 // len(one)), 16) / 255 for one in (red, green, blue))

    return {name: colour(text) for name, text in found.items()}


def test_contrast_matches_wcag_reference_values():
    assert contrast(WHITE, (0, 0, 0)) == pytest.approx(21)
    assert contrast(WHITE, (0x76 / 255,) * 3) == pytest.approx(4.54, abs=0.01)


@pytest.mark.proves("S2.17")
@pytest.mark.parametrize("theme", THEMES)
@pytest.mark.parametrize("light", Light)
def test_panel_text_has_enough_contrast(light, theme):
    page = on_page(light, theme)
    for text, ground in (("fore", "back"), ("soft", "back")):
        assert contrast(page[text], page[ground]) >= READABLE, text


@pytest.mark.parametrize("theme", THEMES)
def test_keys_are_read_whether_they_are_lit_or_not(theme):
    page = on_page(Light.PLAIN, theme)
    for text, ground in (("ink", "key"), ("quiet", "key"), ("ink", "ground"), ("quiet", "ground"), ("on-lit", "lit")):
        assert contrast(page[text], page[ground]) >= READABLE, f"{text} on {ground}"
    assert contrast(page["lit"], page["key"]) >= DISTINGUISHABLE, "what is in the order is seen at a glance"


@pytest.mark.proves("S2.17")
@pytest.mark.parametrize("theme", THEMES)
def test_approval_and_decline_differ_in_luminance(theme):
    back = {light: on_page(light, theme)["back"] for light in Light}
    assert contrast(back[Light.GREEN], back[Light.RED]) >= DISTINGUISHABLE
    assert contrast(back[Light.AMBER], back[Light.RED]) >= DISTINGUISHABLE


@pytest.mark.proves("S2.17")
def test_each_light_has_a_shape_of_its_own_on_the_page_and_on_a_terminal():
    drawn = dict(re.findall(r'<symbol id="(\w+)"[^>]*>(.*?)</symbol>', HTML))
    assert drawn.keys() == {light.value for light in SHAPED}
    assert len(set(drawn.values())) == len(SHAPED)
    console = Console(force_terminal=True, color_system=None, width=80)
    rows = {draw(console, ScreenState(0, Panel(light, ""), None, "", EUR, None), 80, 24) for light in Light}
    assert len(rows) == len(Light), "without any colour"


def screens() -> Iterator[Screen]:
    """Yield every kind of approval, decline and notice."""
    world = World()
    bar = world.counter("bar A")
    bar.sale(650)
    [paid] = greens(bar.hold(world.chip(2000)))
    for operation in Operation:
        order = _as(paid.intent, operation)
        yield Green(order, 1350, 0.0, already_paid=False)
        yield Green(order, 1350, 0.0, already_paid=True)
        basket = Basket(operation, 650, b"t" * 16)
        for refused in (None, basket):
            yield Red(b"card", refused, TapRefusal(DeclineReason.HELD, "Held.", "To the till."))
        for notice in ALL_NOTICES:
            yield Amber(notice, b"t" * 16, operation, 650)


def _as(intent: Intent, operation: Operation) -> Intent:
    return Intent(
        intent.tap_id, intent.card, operation, 650, intent.witness, intent.written, intent.slot, intent.document
    )


@pytest.mark.proves("S2.17")
def test_each_title_has_one_colour():
    lights: defaultdict[str, set[Light]] = defaultdict(set)
    for screen in screens():
        shown = transient_panel(screen, EUR)
        if shown is not None and shown[0].light in SHAPED:
            lights[shown[0].title].add(shown[0].light)
    for panel in _steady_panels():
        if panel.light in SHAPED:
            lights[panel.title].add(panel.light)
    assert "" not in lights
    assert {light for seen in lights.values() for light in seen} == set(SHAPED)
    assert {word: seen for word, seen in lights.items() if len(seen) > 1} == {}


def _steady_panels() -> Iterator[Panel]:
    world = World()
    bar, other, chip = world.counter("bar A"), world.counter("bar B"), world.chip(2000)
    live = LiveScreen(lambda: bar.machine, lambda: EUR, Abilities, lambda: 0)
    bar.sale(650)
    bar.hold(chip, killed_before=CommitEntry)
    bar.restart()
    yield live.current().panel
    other.sale(100)
    other.hold(chip)
    bar.hold(chip)
    yield live.current().panel
