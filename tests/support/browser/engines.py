"""One way to open a page in Chromium, Firefox or WebKit."""

from contextlib import ExitStack, contextmanager

from tests.support.browser.chromium import Chromium
from tests.support.browser.webdriver import Firefox, WebKit

ENGINES = ("chromium", "firefox", "webkit")


@contextmanager
def open_tab(engine, find_program, profile, address, size):
    """Start a browser that accepts self-signed certificates, and yield its `Tab` with the address loaded.

    `find_program` returns a program's path, `profile` is the browser's directory, and `size` the exact viewport.
    """
    with ExitStack() as stack:
        if engine == "chromium":
            browser = stack.enter_context(Chromium(find_program("chromium"), profile, "--ignore-certificate-errors"))
            tab = browser.open("about:blank")
        elif engine == "firefox":
            tab = stack.enter_context(Firefox()).open(find_program, profile)
        else:
            tab = stack.enter_context(WebKit()).open(find_program, profile)
        tab.size(*size)
        tab.navigate(address)
        tab.watch_errors()
        tab.resize(*size)  # Waits until the viewport is exact.
        yield tab
