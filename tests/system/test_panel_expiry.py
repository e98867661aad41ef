"""A real reader's green light ends by itself. The other tests of its page hold the panels' clock."""

from contextlib import ExitStack

import pytest

from tests.support.browser.chromium import Chromium
from tests.support.browser.touch_screen import Fingers
from tests.support.processes.deployment import Reader, create_office, enrol
from tests.support.wording import Headline

SOUND_ALLOWED = "--autoplay-policy=no-user-gesture-required"
"""Otherwise a hint about sound takes the place of the last result."""


@pytest.mark.full
def test_result_gives_way_to_the_steady_panel(tmp_path, require_program):
    with ExitStack() as stack:
        bar = Reader(enrol(create_office(tmp_path / "event"), "Bar", "reader"), stack)
        address = bar.start("--screen=0", nfc=False).first("screen")["address"]
        browser = stack.enter_context(Chromium(require_program("chromium"), tmp_path / "profile", SOUND_ALLOWED))
        staff = Fingers(browser.open(address))
        bar.request("float 100")
        bar.request("sale 6.50")
        bar.request("cash", "paid")
        staff.reads(f"Last: {Headline.PAID}")
        staff.sees("plain", Headline.READY)
