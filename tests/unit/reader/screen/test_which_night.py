"""Without a staff list, a closed register asks which night it is before an order reopens it."""

from copy import replace

import pytest

from mesh.payments.entries.catalogue import Product
from reader.display.panel_parts import Choice, Light, NightStatus, Panel
from reader.screen.page_protocol import RegisterInfo
from tests.support.browser.chromium import Chromium
from tests.support.browser.scripted_page import still_page
from tests.support.browser.touch_screen import Fingers
from tests.support.wording import Button, Headline

pytestmark = pytest.mark.full

MAY = (Choice.SALE, Choice.TOP_UP)
TILL = RegisterInfo("Till", 22 * 60 + 47, False, 0, "", False, MAY, (), list="01" * 8)
BEER = Product(1, "Beer", "", 500, None)
READY = Panel(Light.PLAIN, Headline.READY, choices=MAY)
CLOSED = NightStatus("Night 1 closed", opening="Open night 2", staying="Still night 1")


@pytest.fixture(scope="module")
def browser(require_program, tmp_path_factory):
    with Chromium(require_program("chromium"), tmp_path_factory.mktemp("profile")) as started:
        yield started


@pytest.fixture
def screen(browser):
    with still_page(browser, [BEER], TILL) as still:
        still.says(READY, night=CLOSED)
        yield still


def test_order_waits_until_the_next_night_is_open(screen):
    Fingers(screen.page).touch("Beer", Button.PAY, "Open night 2")
    assert screen.said == ["open"]
    screen.says(READY, night=NightStatus("Night 2"))
    (order,) = screen.said
    assert "#1" in order


def test_order_is_kept_if_staff_go_back_or_the_night_does_not_open(screen):
    staff = Fingers(screen.page)
    staff.touch("Beer", Button.PAY, Button.BACK, Button.PAY, "Open night 2")
    screen.says(READY, night=CLOSED)
    assert screen.said == ["open"]
    staff.touch(Button.PAY, "Still night 1")
    (order,) = screen.said
    assert "#1" in order


def test_top_up_from_the_menu_asks_too(screen):
    staff = Fingers(screen.page)
    staff.touch(Button.MORE, Button.TOP_UP, "4", "0", "OK", "Open night 2")
    screen.says(READY, night=NightStatus("Night 2"))
    assert screen.said == ["open", "topup 40.00"]


def test_typed_amount_survives_the_question(browser):
    with still_page(browser, about=replace(TILL, list="")) as screen:
        screen.says(READY, night=CLOSED)
        Fingers(screen.page).touch("4", "0", Button.TOP_UP, "Open night 2")
        screen.says(READY, night=NightStatus("Night 2"))
        assert screen.said == ["open", "topup 40.00"]


@pytest.mark.parametrize(
    ("about", "night"),
    [(replace(TILL, has_staff=True), CLOSED), (TILL, replace(CLOSED, step=("Close night 1", "close")))],
    ids=["asked at the sign-in", "already reopened"],
)
def test_question_is_not_repeated(browser, about, night):
    with still_page(browser, [BEER], about) as screen:
        screen.says(READY, night=night)
        Fingers(screen.page).touch("Beer", Button.PAY)
        assert len(screen.said) == 1
