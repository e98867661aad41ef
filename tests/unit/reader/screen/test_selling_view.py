"""The register's first page: whose products it has, their colours, and the language of its amounts."""

import colorsys
import json
import re
from copy import replace

import pytest

from mesh.payments.entries.catalogue import Catalogue, Product
from reader.display.panel_parts import Light, Panel
from reader.display.translation import load_translator
from reader.screen.page_protocol import RegisterInfo, encode_about, encode_prices
from tests.support.browser.chromium import Chromium
from tests.support.browser.contrast import contrast
from tests.support.browser.scripted_page import still_page
from tests.support.browser.touch_screen import Fingers
from tests.support.wording import Button, Headline

DRINKS = [Product(number, f"Beer 0.{number}", f"Tap {number % 5}", 450, 1900) for number in range(1, 14)]
CREPE = Product(14, "Crêpe", "Food", 600, 700, bars=("Crêperie",))
ABOUT = RegisterInfo("Bar 2", 22 * 60 + 47, True, 0, "Anna", False, ("sale",), ("cash",), list="01" * 8)


def test_trader_opens_on_its_own_products_and_can_still_sell_the_others():
    def prices(bar, is_trader):
        return json.loads(encode_prices(Catalogue((*DRINKS, CREPE)), [1], ["Till 1", bar], is_trader))

    assert prices("Crêperie", True)["often"] == [14]
    assert [row[0] for row in prices("Crêperie", True)["products"]] == [14, *range(1, 14)]
    assert prices("Crêperie", False)["often"] == prices("Grill", True)["often"] == [*range(1, 13)]


@pytest.fixture(scope="module")
def browser(require_program, tmp_path_factory):
    with Chromium(require_program("chromium"), tmp_path_factory.mktemp("profile")) as started:
        yield started


@pytest.mark.full
def test_german_page_shows_commas_and_sends_points(browser, tmp_path):
    german = load_translator("de", tmp_path)
    with still_page(browser, about=replace(ABOUT, list=""), size=(800, 480), texts=german) as still:
        staff = Fingers(still.page)
        assert staff.text(".status b") == "Bar 2" and staff.text(".cashier") == "Anna"
        staff.touch("6", ",", "5")
        staff.reads("6,50")
        staff.touch("Zahlen")
        still.says(Panel(Light.PLAIN, Headline.TO_PAY, "EUR 6.50", choices=("cash", "cancel")))
        staff.choose("6,50")
        assert still.said == ["sale 6.50", "cash 6.50"]


@pytest.mark.full
def test_each_category_has_a_colour_that_is_legible_and_unlike_a_verdict(browser):
    def parse(colour):
        return [int(channel) / 255 for channel in re.findall(r"\d+", colour)[:3]]

    styles = """[...document.querySelectorAll(".key.category")].map((key) => getComputedStyle(key))
        .map((style) => [style.color, style.backgroundColor, style.boxShadow])"""
    with still_page(browser, DRINKS[:10], ABOUT, (800, 480)) as still:
        Fingers(still.page).reads("Beer 0.1")
        for theme in ("dark", "light", "sun"):
            still.page.run(f"document.documentElement.dataset.theme = '{theme}'")
            keys = still.page.run(styles)
            assert keys[:5] == keys[5:] and len(set(map(tuple, keys))) == 5
            for text, fill, stripe in (map(parse, key) for key in keys):
                assert contrast(text, fill) >= 7.4 and contrast(stripe, fill) >= 3
                hue, saturation, _value = colorsys.rgb_to_hsv(*stripe)
                assert saturation == 0 or 190 < hue * 360 < 315


@pytest.mark.full
def test_top_up_button_follows_the_nfc_reader_and_takes_the_typed_amount(browser):
    def announce(may):
        still.page.run(f"answers['/about'] = {json.dumps(encode_about(replace(cash_only, may=may)))}")
        still.says(Panel(Light.PLAIN, Headline.READY, staff="The NFC reader has changed.", choices=may), 4)

    cash_only = replace(ABOUT, list="")
    with still_page(browser, about=cash_only) as still:
        staff = Fingers(still.page)
        staff.type("30")
        announce(("sale", "topup"))
        staff.touch(Button.TOP_UP)
        assert still.said == ["topup 30.00"]
        announce(("sale",))
        staff.reads(Button.PAY)
        assert Button.TOP_UP not in staff.text(".sell")
