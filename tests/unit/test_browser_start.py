"""A browser that does not start fails its test with its own error message."""

import pytest

from tests.support.browser.engines import open_tab
from tests.support.browser.tab import BrowserError

FAILS = "echo 'No usable sandbox!' >&2; exit 1"
WORKING_DISPLAY = "echo 99"


@pytest.mark.parametrize(
    ("engine", "failing"),
    [("chromium", "chromium"), ("firefox", "firefox-esr"), ("webkit", "Xvfb"), ("webkit", "WebKitWebDriver")],
)
def test_error_of_a_browser_that_does_not_start_is_shown(engine, failing, tmp_path):
    def stand_in(name):
        path = tmp_path / name
        path.write_text(f"#!/bin/sh\n{FAILS if name == failing else WORKING_DISPLAY}\n")
        path.chmod(0o755)
        return str(path)

    tab = open_tab(engine, stand_in, tmp_path / "profile", "about:blank", (800, 480))
    with pytest.raises(BrowserError, match="No usable sandbox!"), tab:
        pass
