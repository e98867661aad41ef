"""A page object for the reader's touch screen."""

import json
from typing import Any, Final

from tests.support.browser.tab import BrowserError, Tab

_FIND: Final = """[...document.querySelectorAll("button")].find((button) => button.offsetParent && !button.disabled
  && [button.firstElementChild, button].some((label) => label?.textContent.trim() === WORDS))"""
_HAS_STATE: Final = "document.querySelector('.guest .word span').getAttribute('elementtiming')"
"""The headline carries the number of the reader's state."""
TOUCH_GUARD_MS: Final = 260
"""The page ignores touches for about this long after its panel changes."""
_AIM: Final = """((button, { dataset }) => {
  delete dataset.missed;
  addEventListener("pointerdown", (event) => {
    if (button?.isConnected) return;
    event.stopImmediatePropagation();
    dataset.missed = "";
  }, { capture: true, once: true });
})(BUTTON, document.body)"""
"""Drops the next touch if the button was redrawn meanwhile, because nothing would show whether the page ignored it."""
_ATTEMPTS_MAX: Final = 10


class Fingers:
    def __init__(self, page: Tab, *, connects: bool = True) -> None:
        """Wait for the reader's first state, before which the page loses commands, unless it never `connects`."""
        self.page = page
        if connects:
            page.until(_HAS_STATE)

    def touch(self, *buttons: str) -> None:
        """Touch the buttons with these labels in order, waiting until each is visible and enabled."""
        for words in buttons:
            self.page.touch_at(*self._find(words))

    def choose(self, words: str) -> None:
        """Touch a panel button after the guard interval. That starts again at a change, as when a message expires."""
        for _ in range(_ATTEMPTS_MAX):
            self._find(words)
            self.page.run(_AIM.replace("BUTTON", _FIND.replace("WORDS", json.dumps(words))))
            self._wait_out_guard()
            self.page.touch_at(*self._find(words))
            if not self.page.run("'missed' in document.body.dataset"):
                return
        raise BrowserError(f"{words!r} was redrawn before every touch")

    def _wait_out_guard(self) -> None:
        self.page.run(f"new Promise((done) => setTimeout(done, {TOUCH_GUARD_MS}))")

    def _find(self, words: str) -> list[float]:
        box = self.page.until(f"{_FIND.replace('WORDS', json.dumps(words))}.getBoundingClientRect().toJSON()")
        return [box["x"] + box["width"] / 2, box["y"] + box["height"] / 2]

    def type(self, digits: str) -> None:
        """Enter digits on the keypad."""
        for digit in digits:
            self.page.touch(f".keypad [data-key='{digit}']")

    def sees(self, light: str, word: str) -> None:
        """Wait until the panel has this colour and headline."""
        shown = "document.querySelector('.guest .word span').textContent.toUpperCase()"
        self.page.until(f"document.querySelector('.faces').dataset.light === {light!r} && {shown} === {word.upper()!r}")

    def reads(self, words: str) -> None:
        """Wait until this text is visible."""
        self.page.until(f"document.body.innerText.replaceAll('\\u00a0', ' ').includes({json.dumps(words)})")

    def text(self, selector: str) -> Any:
        return self.page.run(f"document.querySelector({selector!r}).textContent.replaceAll('\\u00a0', ' ')")
