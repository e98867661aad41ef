"""The register's page where browsers differ: wake lock, the fallback for Safari 15, and very small windows."""

from contextlib import ExitStack

import pytest

from tests.support.browser.engines import open_tab
from tests.support.browser.touch_screen import Fingers
from tests.support.processes.commands import CATALOGUE
from tests.support.processes.deployment import Reader, create_office, enrol, publish_list
from tests.support.processes.panel_clock import hold_panels
from tests.support.wording import Button, Headline

__all__ = ["hold_panels"]

pytestmark = pytest.mark.full

DRINKS = [f"Drink {number}" for number in range(1, 15)]
RECORD_LOCKS = """(() => {
  window.locks = [];
  const { request } = WakeLock.prototype;
  WakeLock.prototype.request = async function (type) {
    const lock = await request.call(this, type);
    locks.push(lock);
    return lock;
  };
})()"""
HELD_LOCKS = "locks.filter((lock) => !lock.released).length"
BOXES = """[...document.querySelectorAll("main *")].filter((element) => element.offsetParent).flatMap((element) => {
  const { x, y, width, height } = element.getBoundingClientRect();
  return [x, y, width, height, parseFloat(getComputedStyle(element).fontSize)];
})"""
USES_CONTAINER_UNITS = r"""[...document.styleSheets].some(
  (sheet) => [...sheet.cssRules].some((rule) => /\dcq[wh]/.test(rule.cssText)))"""
REACHABLE_KEYS = """[...document.querySelectorAll(".keys button")].filter((key) => {
  const { x, y, width, height } = key.getBoundingClientRect();
  return Math.min(width, height) >= 24 && key.contains(document.elementFromPoint(x + width / 2, y + height / 2));
}).map((key) => key.firstChild.textContent)"""


@pytest.fixture
def open_register(tmp_path, require_program):
    """Start a reader, and return a function that opens its page."""
    office = create_office(tmp_path / "event")
    publish_list(office, CATALOGUE, "product;price;vat\n" + "".join(f"{name};3,50;20\n" for name in DRINKS))
    with ExitStack() as stack:
        reader = Reader(enrol(office, "Bar A", "reader"), stack)
        address = reader.start("--screen", "0").first("screen")["address"]

        def start(engine):
            tab = stack.enter_context(open_tab(engine, require_program, tmp_path / engine, address, (800, 480)))
            Fingers(tab).reads("Drink 1")
            return tab

        yield start


def reload_with(tab, script):
    """Reload a Chromium tab, running a script before the page's own."""
    tab.call("Page.enable")
    tab.call("Page.addScriptToEvaluateOnNewDocument", source=script)
    tab.reload()
    Fingers(tab).reads("Drink 1")


def test_webkit_keeps_the_screen_on_after_a_touch_and_again_after_a_release(open_register):
    tab = open_register("webkit")
    tab.run(RECORD_LOCKS)
    for _ in range(2):
        Fingers(tab).touch("Drink 1")
        tab.until(f"{HELD_LOCKS} === 1")
        Fingers(tab).touch("Drink 2")
        assert tab.run(HELD_LOCKS) == 1, "further touches add no lock"
        tab.run("locks.at(-1).release()")
    assert tab.errors() == []


def test_browser_without_wake_lock_asks_once_to_turn_auto_lock_off(open_register):
    tab = open_register("chromium")
    assert "auto-lock" not in tab.run("document.body.innerText")
    reload_with(tab, "delete Navigator.prototype.wakeLock")
    Fingers(tab).reads("Turn auto-lock off")
    tab.touch("dialog button")
    tab.until("!document.querySelector('dialog')")
    tab.reload()
    assert "auto-lock" not in tab.run("document.body.innerText")


def test_fallback_for_container_units_gives_the_same_layout(open_register):
    tab = open_register("chromium")

    def layouts():
        Fingers(tab).sees("plain", Headline.TO_PAY)
        Fingers(tab).reads("Drink 2")
        for size in ((1024, 768), (390, 844), (800, 480)):
            tab.resize(*size)
            tab.next_frame()
            # The card chooses its type size when it is drawn, and a timer may have drawn it during the resize.
            Fingers(tab).choose(Button.CASH)
            Fingers(tab).choose(Button.BACK)
            yield from tab.run(BOXES)

    Fingers(tab).touch("Drink 1", Button.PAY)
    native = list(layouts())
    assert tab.run(USES_CONTAINER_UNITS)
    reload_with(tab, "CSS.supports = () => false")
    tab.until(f"!{USES_CONTAINER_UNITS}")
    assert list(layouts()) == pytest.approx(native, abs=0.5)
    assert tab.errors() == []


def test_every_product_is_reachable_in_small_and_zoomed_windows(open_register):
    tab = open_register("chromium")
    for size in ((844, 340), (667, 290), (533, 320), (400, 240), (400, 380), (195, 422), (320, 330)):
        tab.resize(*size)
        tab.next_frame()
        reached = set()
        while not set(keys := tab.run(REACHABLE_KEYS)) <= reached:
            reached |= set(keys)
            if keys[-1].startswith("Next"):
                tab.touch(".keys .turn")
        assert reached >= set(DRINKS), size
