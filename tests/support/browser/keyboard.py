"""A user who has only a keyboard, in Chromium or Firefox."""

import json
from contextlib import contextmanager

from tests.support.browser.chromium import Chromium
from tests.support.browser.webdriver import Firefox

PRESSES_MAX = 120
_NAME = """(element => (element.ariaLabel || element.labels?.[0]?.innerText || element.innerText || "").trim())"""
_FOLDED = "details:not([open]) > :not(summary)"
_SETTLED = "document.readyState === 'complete' && !window.isLeft && !document.getElementById('working')"


@contextmanager
def open_tab(engine, find_program, profile, downloads):
    """Yield a tab that takes keys, and saves files in the new directory `downloads`."""
    downloads.mkdir()
    if engine == "chromium":
        with Chromium(find_program("chromium"), profile) as browser:
            browser.call("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(downloads))
            tab = browser.open("about:blank")
            tab.call("Page.bringToFront")
            yield tab
    else:
        preferences = {"browser.download.folderList": 2, "browser.download.dir": str(downloads)}
        preferences["browser.download.alwaysOpenPanel"] = False
        with Firefox() as browser:
            browser.open(find_program, profile, preferences).size(1280, 800)
            yield browser


def _test(selector, naming):
    """Return a JavaScript function that recognises a control. One without a label is of no use to a keyboard's user."""
    return f"((e) => e.matches({selector!r}) && {_NAME}(e) !== '' && {_NAME}(e).includes({naming!r}))"


class Keyboard:
    """Controls are found by a CSS selector. `naming` is a part of the label, such as a device's name."""

    def __init__(self, tab):
        self.tab = tab
        self.clicks = 0  # What a mouse would have needed for the links, buttons, choices and folded forms.

    def focus(self, selector, naming=""):
        """Press Tab until a control has the focus, first unfolding whatever hides it."""
        is_wanted = _test(selector, naming)
        controls = f"[...document.querySelectorAll({selector!r})].filter({is_wanted})"
        self.tab.until(f"document.querySelector({selector!r}) !== null")
        while self.tab.run(f"[...document.querySelectorAll({selector!r})].every((e) => e.closest({_FOLDED!r}))"):
            self._unfold(selector)
        self.tab.until(f"{controls}.length > 0")
        self._tab_to(is_wanted)

    def _unfold(self, selector):
        is_outermost = f"!e.closest({_FOLDED!r}) && !e.parentElement.open"
        hides_control = f"e.parentElement.contains(document.querySelector({selector!r}))"
        self._tab_to(f"((e) => e.matches('summary') && {is_outermost} && {hides_control})")
        self._click("Enter")

    def _tab_to(self, is_wanted):
        is_later = "document.activeElement.compareDocumentPosition(e) & Node.DOCUMENT_POSITION_FOLLOWING"
        if self.tab.run(f"{is_wanted}(document.activeElement)"):
            return
        if not self.tab.run(f"[...document.querySelectorAll('*')].some((e) => {is_wanted}(e) && {is_later})"):
            self.tab.run("document.querySelector('a, button, input').focus()")  # Tab would leave for the toolbar.
        self._press_until("Tab", is_wanted)

    def _press_until(self, key, is_wanted):
        for _ in range(PRESSES_MAX):
            if self.tab.run(f"{is_wanted}(document.activeElement)"):
                return
            self.tab.press(key)
        raise AssertionError(f"{key} does not reach {is_wanted}: {self.text()}")

    def _click(self, key):
        self.tab.press(key)
        self.clicks += 1

    def type(self, selector, text):
        """Replace a field's text, which Tab selects."""
        self.focus(selector)
        for key in text:
            self.tab.press(key)

    def tick(self, selector, naming=""):
        """Toggle a checkbox, or select a radio button that Tab reaches."""
        self.focus(selector, naming)
        self._click(" ")

    def pick(self, group, selector="input", naming=""):
        """Select a radio button. Tab reaches only one of a group, and the arrow keys the others."""
        self.tick(group)
        self._press_until("ArrowDown", _test(selector, naming))

    def choose_file(self, selector, text):
        """Stand in for the system's file dialogue."""
        self.focus(selector)
        add = f"chosen.items.add(new File([{json.dumps(text)}], 'list.csv'))"
        self.tab.run(f"(chosen => {{ {add}; document.activeElement.files = chosen.files }})(new DataTransfer())")

    def activate(self, selector, naming=""):
        self.focus(selector, naming)
        self._click("Enter")

    def go(self, selector, naming=""):
        """Activate a link or button that leads to another page."""
        self.tab.run("window.isLeft = true")
        self.activate(selector, naming)
        self.tab.until(_SETTLED)

    def see(self, text):
        """Wait until the page shows a text, without reloading it. Return all of its text."""
        self.tab.until(f"{_SETTLED} && document.body.innerText.replace(/\\s+/g, ' ').includes({json.dumps(text)})")
        return self.text()

    def see_element(self, selector):
        """Wait until the page shows an element, without reloading it. Return the element's text."""
        element = f"document.querySelector({selector!r})"
        found = self.tab.until(f"{_SETTLED} && {element}.getClientRects().length > 0 && {{text: {element}.innerText}}")
        return " ".join(found["text"].split())

    def text(self):
        return " ".join(self.tab.run("document.body.innerText").split())
