"""The PIN prompt on a page whose requests for `/about` are answered late, as on a tablet with a weak signal."""

import pytest

from reader.display.panel_parts import Choice, Light, Panel
from reader.screen.page_protocol import RegisterInfo
from tests.support.browser.chromium import Chromium
from tests.support.browser.scripted_page import still_page
from tests.support.browser.touch_screen import Fingers
from tests.support.wording import Button, Headline, Prompt

MAY = (Choice.SALE, Choice.TOP_UP)
SIGNED_OUT = RegisterInfo("Till", 22 * 60 + 47, False, 0, "", True, MAY, ("cash",), has_staff=True)
DELAY_ANSWERS = """void (late = [], fetch = (path) => new Promise((answer) => late.push(
    () => answer({ ok: true, json: async () => JSON.parse(answers[path]) }))))"""


@pytest.mark.full
def test_cashier_is_not_asked_for_the_pin_again_by_an_outdated_answer(tmp_path, require_program):
    with Chromium(require_program("chromium"), tmp_path) as browser, still_page(browser, about=SIGNED_OUT) as screen:
        staff = Fingers(screen.page)
        staff.reads(Prompt.ENTER_PIN)
        screen.page.run(DELAY_ANSWERS)
        # The page requests /about after a reply.
        screen.says(Panel(Light.PLAIN, Headline.READY, choices=MAY), seconds=60)
        staff.type("4711")
        staff.touch(Button.SIGN_IN)
        screen.says(Panel(Light.PLAIN, "SIGNED IN", choices=MAY), seconds=60)
        screen.page.run("late[0]()")

        staff.touch(Button.MORE, Button.TOP_UP)
        staff.type("40")
        staff.touch("OK")
        assert screen.said == ["sign in 4711", "topup 40.00"]
