"""The office's reports on paper."""

from tests.support.browser.chromium import Chromium
from tests.support.browser.office import OfficeUser
from tests.support.office import running_office
from tests.support.team_event import TeamEvent

DARK_THEME = [{"name": "prefers-color-scheme", "value": "dark"}]
CONTROLS = "[...document.querySelectorAll('#menu, button, .button')].filter((one) => one.checkVisibility()).length"


def test_summary_prints_in_black_with_its_warnings_and_without_controls(tmp_path, stack, require_program):
    event = stack.enter_context(TeamEvent(tmp_path))
    office = stack.enter_context(running_office(event.office))
    browser = stack.enter_context(Chromium(require_program("chromium"), tmp_path / "profile"))
    user = OfficeUser(browser.open("about:blank"))
    user.sign_in(f"{office.origin}/#{office.token}")
    user.tab.navigate(f"{office.origin}/summary")
    user.see_element("#summary")

    user.tab.call("Emulation.setEmulatedMedia", media="print", features=DARK_THEME)
    printed = user.text()
    assert printed.startswith("The event has not ended.")
    assert "Result so far EUR 35.00" in printed and "The figures are provisional" in printed
    assert user.tab.run(CONTROLS) == 0
    assert user.tab.run("getComputedStyle(document.body).color") == "rgb(0, 0, 0)"
    assert user.tab.run("getComputedStyle(document.querySelector('.scroll')).maxHeight") == "none"
