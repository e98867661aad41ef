"""No verdict, action or button is clipped on the smallest supported display, in any shipped language."""

import json
from copy import replace
from itertools import chain
from pathlib import Path

import pytest

from mesh.messages import _
from mesh.translations import LANGUAGES
from reader.display.panel_parts import CheckoutStatus, NightStatus, ScreenState
from reader.display.translation import load_translator
from reader.screen.page_protocol import encode_state
from tests.support.browser.chromium import Chromium
from tests.support.browser.layout import wrong
from tests.support.browser.scripted_page import EUR, still_page
from tests.support.browser.touch_screen import Fingers
from tests.support.register.price_lists import products
from tests.support.register.verdicts import AMOUNT, all_verdicts, with_long_values
from tests.support.wording import Button, Prompt

pytestmark = pytest.mark.full
FIND_CLIPPED = """((states) => states.flatMap((data) => {
  reader.onmessage({ data });
  const card = document.querySelector(".card").getBoundingClientRect();
  const isClipped = (part) => {
    const box = part.getBoundingClientRect(), frame = part.closest(".across .face")?.getBoundingClientRect() ?? card;
    const isTooHigh = part.matches(".say") && part.scrollHeight > part.clientHeight + 2;
    return isTooHigh || part.scrollWidth > part.clientWidth + 2
      || box.top < frame.top - 2 || box.bottom > frame.bottom + 2 || box.right > card.right + 2;
  };
  const parts = [...document.querySelectorAll(".card :is(.word, .sum, .breakdown, .say, .note, button)")];
  return parts.filter((part) => part.offsetParent && isClipped(part)).map((part) => part.textContent);
}))"""
FIND_OVERFULL_BUTTONS = """[...document.querySelectorAll("button")]
  .filter((button) => button.scrollWidth > button.clientWidth + 1).map((button) => button.textContent)"""


@pytest.fixture(scope="module")
def browser(tmp_path_factory, require_program):
    with Chromium(require_program("chromium"), tmp_path_factory.mktemp("profile")) as started:
        yield started


@pytest.fixture(scope="module")
def verdicts():
    return all_verdicts()


def encode(panel, translator):
    panel = replace(panel, amount=panel.amount and AMOUNT, offers=tuple((name, "x") for name, _ in panel.offers))
    panel = replace(panel, progress=panel.progress and (650, 19500), cash_minor=None)
    if panel.breakdown:
        panel = replace(panel, breakdown=tuple((_(label), "123.50") for label in ("Items", "Deposit", "Tip", "Paid")))
    checkout = CheckoutStatus(cash_due_minor=EUR.parse(AMOUNT) if "cash" in panel.choices else None)
    state = ScreenState(2, panel, None, "", EUR, 60, checkout=checkout, night=NightStatus(""))
    return encode_state(state, lambda text: with_long_values(translator.translate(text)))


@pytest.mark.parametrize("language", LANGUAGES)
@pytest.mark.parametrize("layout", ["across", "no price list", pytest.param("beside", marks=pytest.mark.soak)])
def test_no_verdict_is_clipped_at_800x480(browser, verdicts, language, layout):
    translator = load_translator(language, Path())
    states = sorted({encode(panel, translator) for panel in verdicts})
    assert len(states) > 200
    price_list = () if layout == "no price list" else products(8)
    with still_page(browser, price_list, size=(800, 480), look={"stands": layout}, texts=translator) as still:
        clipped = still.page.run(f"{FIND_CLIPPED}({json.dumps(states)})")
        assert not clipped, "\n".join(sorted(set(clipped)))
        too_long = encode(replace(verdicts[0], staff=f"{Prompt.DO_NOT_SERVE}. " * 300), translator)
        assert still.page.run(f"{FIND_CLIPPED}({json.dumps([too_long])})"), "the check must notice clipping"


@pytest.mark.parametrize("language", LANGUAGES[1:])
@pytest.mark.parametrize("count", [0, 8])
def test_translated_keys_and_menus_fit_at_800x480(browser, language, count):
    translator, found = load_translator(language, Path()), []
    with still_page(browser, products(count) if count else (), size=(800, 480), texts=translator) as still:
        visits = ((menu, Button.BACK) for menu in (Button.WRISTBANDS, Button.CASH_DRAWER, "Screen"))
        for label in (Button.MORE, *chain.from_iterable(visits), Button.TOP_UP):
            found += [*wrong(still.page), *still.page.run(FIND_OVERFULL_BUTTONS)]
            Fingers(still.page).touch(translator.catalogue[label])
        found += [*wrong(still.page), *still.page.run(FIND_OVERFULL_BUTTONS)]
    assert not found
