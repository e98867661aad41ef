"""A user who has only a keyboard, in Chromium or Firefox."""

import json
from contextlib import contextmanager

from tests.support.browser.chromium import Chromium
from tests.support.browser.webdriver import Firefox

TABS_MAX = 120
_NAME = """(element => (element.ariaLabel || element.labels?.[0]?.innerText || element.innerText || "").trim())"""
_SETTLED = "document.readyState === 'complete' && !window.isLeft && !document.getElementById('working')"


@contextmanager
def open_keyboard(engine, find_program, profile, downloads):
    downloads.mkdir()
    if engine == "chromium":
        with Chromium(find_program("chromium"), profile) as browser:
            browser.call("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(downloads))
            tab = browser.open("about:blank")
            tab.call("Page.bringToFront")
            yield Keyboard(tab)
    else:
        preferences = {"browser.download.folderList": 2, "browser.download.dir": str(downloads)}
        preferences["browser.download.alwaysOpenPanel"] = False
        with Firefox() as browser:
            browser.open(find_program, profile, preferences).size(1280, 800)
            yield Keyboard(browser)


class Keyboard:
    """Controls are found by the beginning of their label."""

    def __init__(self, tab):
        self.tab = tab

    def focus(self, label, controls):
        is_reached = (
            f"document.activeElement.matches({controls!r}) && {_NAME}(document.activeElement).startsWith({label!r})"
        )
        has_label = f"[...document.querySelectorAll({controls!r})].some(e => {_NAME}(e).startsWith({label!r}))"
        self.tab.until(has_label)
        if not self.tab.run(f"[...document.querySelectorAll({controls!r})].some({self._follows(label)})"):
            self.tab.run("document.querySelector('a, button, input').focus()")  # Tab would leave for the toolbar.
        for _ in range(TABS_MAX):
            if self.tab.run(is_reached):
                return
            self.tab.press("Tab")
        raise AssertionError(f"Tab does not reach {label!r}: {self.text()}")

    def _follows(self, label):
        is_later = "document.activeElement.compareDocumentPosition(e) & Node.DOCUMENT_POSITION_FOLLOWING"
        return f"e => {_NAME}(e).startsWith({label!r}) && {is_later}"

    def type(self, label, text):
        """Replace a field's text, which Tab selects. A space toggles a checkbox or a radio button."""
        self.focus(label, "input")
        for key in text:
            self.tab.press(key)

    def pick(self, first, label):
        """Select a radio button. Tab reaches only the `first` of a group that has no selection."""
        self.type(first, " ")
        for _ in range(TABS_MAX):
            if self.tab.run(f"{_NAME}(document.activeElement).startsWith({label!r})"):
                return
            self.tab.press("ArrowDown")
        raise AssertionError(f"no radio button is labelled {label!r}")

    def choose_file(self, label, text):
        """Stand in for the system's file dialogue."""
        self.focus(label, "input")
        add = f"chosen.items.add(new File([{json.dumps(text)}], 'list.csv'))"
        self.tab.run(f"(chosen => {{ {add}; document.activeElement.files = chosen.files }})(new DataTransfer())")

    def activate(self, label):
        self.focus(label, "a, button")
        self.tab.press("Enter")

    def unfold(self, label):
        """Show the form behind an action."""
        self.focus(label, "summary")
        if not self.tab.run("document.activeElement.parentElement.open"):
            self.tab.press("Enter")

    def go(self, *labels):
        """Activate links or buttons, each of which leads to another page."""
        for label in labels:
            self.tab.run("window.isLeft = true")
            self.activate(label)
            self.tab.until(_SETTLED)

    def see(self, text):
        """Wait until the page shows a text, without reloading it. Return all of its text."""
        self.tab.until(f"{_SETTLED} && document.body.innerText.replace(/\\s+/g, ' ').includes({json.dumps(text)})")
        return self.text()

    def text(self):
        return " ".join(self.tab.run("document.body.innerText").split())
