"""An open menu follows the reader."""

import json
from dataclasses import replace

import pytest

from mesh.payments.entries.catalogue import Product
from reader.display.panel_parts import Choice, Light, NightStatus, Panel
from reader.screen.page_protocol import RegisterInfo, encode_about
from tests.support.browser.chromium import Chromium
from tests.support.browser.scripted_page import still_page
from tests.support.browser.touch_screen import Fingers

pytestmark = pytest.mark.full

BAR = RegisterInfo("Bar", 22 * 60 + 47, False, 0, "", False, (Choice.SALE,), (), list="01" * 8)
BEER = Product(1, "Beer", "", 500, None)
READY = Panel(Light.PLAIN, "READY", choices=(Choice.SALE,))
PAID = Panel(Light.GREEN, "PAID", choices=(Choice.SALE, Choice.VOID))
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
    staff.touch("More")
    assert "Void last sale" not in staff.text(".keys")
    screen.says(PAID, seconds=3600)
    staff.reads("Void last sale")
    screen.says(READY)
    assert "Void last sale" not in staff.text(".keys")
    screen.says(PAID, seconds=3600)
    staff.touch("Void last sale")
    assert screen.said == ["void"]


def test_submenu_follows_the_night_and_the_drawer(screen):
    staff = Fingers(screen.page)
    staff.touch("More", "Cash drawer")
    staff.reads("Close the night")
    screen.says(READY, night=NightStatus("Night 1", opening="Open night 2"))
    staff.reads("Open night 2")
    screen.says(READY, night=NightStatus("Night 1", step=("Close night 1", "close"), opening="Open night 2"))
    staff.reads("Close the night")
    assert "Open night 2" in staff.text(".keys").partition("Close the night")[2]
    screen.page.run(f"answers['/about'] = {json.dumps(encode_about(replace(BAR, has_open_drawer=True)))}")
    screen.says(READY, seconds=3600)  # The page requests /about after a reply.
    staff.reads("Count and close")


def test_only_keys_that_have_just_moved_ignore_touches(screen):
    staff = Fingers(screen.page)
    staff.touch("Beer", "More")
    screen.page.run(f"void {RECORD_DISABLED_KEYS}")
    screen.says(replace(READY, staff="Something else"))
    assert screen.page.run("window.disabledKeys") is None, "an unchanged menu is not redrawn"
    screen.says(PAID, seconds=3600)
    staff.reads("Void last sale")  # It takes the place of "Remove item".
    assert screen.page.run("disabledKeys") == ["Void last sale", "Remove item", "Tip"]
    staff.touch("Remove item")
    staff.reads("1 Beer")
