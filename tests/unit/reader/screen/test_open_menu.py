"""An open menu follows the reader."""

import json
from copy import replace

import pytest

from mesh.payments.entries.catalogue import Product
from reader.display.panel_parts import Choice, Light, NightStatus, Panel
from reader.screen.page_protocol import RegisterInfo, encode_about
from tests.support.browser.chromium import Chromium
from tests.support.browser.scripted_page import still_page
from tests.support.browser.touch_screen import Fingers
from tests.support.wording import Button, Headline

pytestmark = pytest.mark.full

BAR = RegisterInfo("Bar", 22 * 60 + 47, False, 0, "", False, (Choice.SALE,), (), list="01" * 8)
BEER = Product(1, "Beer", "", 500, None)
READY = Panel(Light.PLAIN, Headline.READY, choices=(Choice.SALE,))
PAID = Panel(Light.GREEN, Headline.PAID, choices=(Choice.SALE, Choice.VOID))
KEYS = "[...document.querySelectorAll('.keys button')]"
RECORD_DISABLED_KEYS = f"""new MutationObserver(() => {{
  window.disabledKeys = {KEYS}.filter((key) => key.disabled).map((key) => key.textContent);
}}).observe(document.querySelector(".keys"), {{ childList: true }})"""


@pytest.fixture(scope="module")
def browser(require_program, tmp_path_factory):
    with Chromium(require_program("chromium"), tmp_path_factory.mktemp("profile")) as started:
        yield started


@pytest.fixture
def screen(browser):
    with still_page(browser, [BEER], BAR, (800, 480)) as still:
        still.says(READY)
        yield still


def test_entry_comes_and_goes_with_the_readers_state(screen):
    staff = Fingers(screen.page)
    staff.touch(Button.MORE)
    assert Button.VOID_LAST_SALE not in staff.text(".keys")
    screen.says(PAID, seconds=3600)
    staff.reads(Button.VOID_LAST_SALE)
    screen.says(READY)
    assert Button.VOID_LAST_SALE not in staff.text(".keys")
    screen.says(PAID, seconds=3600)
    staff.touch(Button.VOID_LAST_SALE)
    assert screen.said == ["void"]


def test_submenu_follows_the_night_and_the_drawer(screen):
    staff = Fingers(screen.page)
    staff.touch(Button.MORE, Button.CASH_DRAWER)
    staff.reads("Close the night")
    screen.says(READY, night=NightStatus("Night 1", opening="Open night 2"))
    staff.reads("Open night 2")
    screen.says(READY, night=NightStatus("Night 1", step=("Close night 1", "close"), opening="Open night 2"))
    staff.reads("Close the night")
    assert "Open night 2" in staff.text(".keys").partition("Close the night")[2]
    screen.page.run(f"answers['/about'] = {json.dumps(encode_about(replace(BAR, has_open_drawer=True)))}")
    screen.says(READY, seconds=3600)  # The page requests /about after a reply.
    staff.reads(Button.COUNT_AND_CLOSE)


def test_only_keys_that_have_just_moved_ignore_touches(screen):
    staff = Fingers(screen.page)
    staff.touch("Beer", Button.MORE)
    screen.page.run(f"void {RECORD_DISABLED_KEYS}")
    screen.says(replace(READY, staff="Something else"))
    assert screen.page.run("window.disabledKeys") is None, "an unchanged menu is not redrawn"
    screen.says(PAID, seconds=3600)
    staff.reads(Button.VOID_LAST_SALE)  # It takes the place of "Remove item".
    assert screen.page.run("disabledKeys") == [Button.VOID_LAST_SALE, "Remove item", "Tip"]
    staff.touch("Remove item")
    staff.reads("1 Beer")
