"""The interface of a browser tab, which the drivers in `chromium.py` and `webdriver.py` implement."""

import base64
import time
from abc import ABC, abstractmethod
from tempfile import TemporaryFile

from tests.support.deadline import DEADLINE_S

_POLL = """new Promise((done) => {
  const start = performance.now(), holds = () => { try { return CONDITION } catch { return false } };
  const look = () => {
    const value = holds(), waited = performance.now() - start;
    if (value || waited > 3000) done(value?.constructor === Object ? value : Boolean(value));
    else setTimeout(look, Math.min(5 + waited / 4, 50));
  };
  look();
})"""
_WATCH_ERRORS = """(() => {
  window.pageErrors = [];
  addEventListener("error", ({ message }) => pageErrors.push(message));
  addEventListener("unhandledrejection", ({ reason }) => pageErrors.push(`${reason}`));
  addEventListener("securitypolicyviolation", ({ violatedDirective }) => pageErrors.push(violatedDirective));
})()"""


class BrowserError(AssertionError):
    """The browser refused a command, or a script failed in the page."""


class ErrorLog:
    """A temporary file for the standard error of a browser's processes."""

    def __init__(self):
        self._file = TemporaryFile()  # noqa: SIM115 - the browser closes it
        self.fileno, self.close = self._file.fileno, self._file.close

    def error(self, summary):
        """Return an exception that quotes what the browser wrote."""
        self._file.seek(0)
        return BrowserError(f"{summary}. Its standard error:\n{self._file.read().decode(errors='replace')}")


class Tab(ABC):
    @abstractmethod
    def run(self, script):
        """Evaluate a JavaScript expression, awaiting it if it is a promise."""

    @abstractmethod
    def navigate(self, address):
        """Start loading an address."""

    @abstractmethod
    def size(self, width, height):
        """Set the viewport in CSS pixels."""

    @abstractmethod
    def touch_at(self, x, y):
        """Press and release the pointer at a position in the viewport, as trusted input."""

    @abstractmethod
    def screenshot(self):
        """Return a base64-encoded PNG of the viewport."""

    def until(self, condition):
        """Wait until a JavaScript expression is true, retrying across page loads. Return it if it is an object."""
        deadline = time.monotonic() + DEADLINE_S
        while time.monotonic() < deadline:
            try:
                if (value := self.run(_POLL.replace("CONDITION", condition))) is not False:
                    return value
            except BrowserError as error:
                if not any(word in str(error) for word in ("navigated", "context", "unload", "destroyed")):
                    raise
        raise BrowserError(f"{condition}: the page says {self.run('document.body.innerText')!r}")

    def resize(self, width, height):
        """Set the viewport in CSS pixels and wait for the new layout."""
        self.size(width, height)
        self.until(f"innerWidth === {width} && innerHeight === {height}")

    def next_frame(self):
        """Wait until the current content has been laid out and painted."""
        self.run("new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(() => done())))")

    def touch(self, selector):
        """Touch the middle of the first element that a CSS selector names, waiting until it is displayed."""
        box = self.until(f"document.querySelector({selector!r}).getClientRects()[0].toJSON()")
        self.touch_at(box["x"] + box["width"] / 2, box["y"] + box["height"] / 2)

    def picture(self, path):
        """Save a PNG screenshot."""
        path.write_bytes(base64.b64decode(self.screenshot()))

    def watch_errors(self):
        """Wait for an HTTP page to load, and collect its uncaught errors from then on."""
        self.until("location.protocol.startsWith('http') && document.readyState === 'complete' && !window.pageErrors")
        self.run(_WATCH_ERRORS)

    def errors(self):
        return self.run("pageErrors")

    def reload(self):
        """Reload a page whose errors are being watched. It must have had none."""
        assert self.errors() == []
        self.run("void setTimeout(() => location.reload(), 50)")  # The delay lets the driver respond first.
        self.watch_errors()
