"""The page with a mouse and a keyboard, whose input the browser itself generates."""

import pytest

from reader.display.panel_parts import Light, Panel
from reader.screen.page_protocol import RegisterInfo
from tests.support.browser.chromium import Chromium
from tests.support.browser.scanner import scan, type_keys
from tests.support.browser.scripted_page import still_page
from tests.support.browser.touch_screen import Fingers
from tests.support.register.price_lists import products
from tests.support.wording import Button, Headline

KEY_CODES = {"Enter": 13, "Tab": 9, " ": 32}
BAR = RegisterInfo("Bar", 22 * 60 + 47, False, 0, "", False, ("sale",), ("cash", "card"), has_open_drawer=True)


@pytest.fixture(scope="module")
def browser(require_program, tmp_path_factory):
    with Chromium(require_program("chromium"), tmp_path_factory.mktemp("profile")) as started:
        yield started


def use_mouse(page):
    def click_at(x, y):
        for kind in ("mousePressed", "mouseReleased"):
            page.call("Input.dispatchMouseEvent", type=kind, x=x, y=y, button="left", clickCount=1)

    page.touch_at = click_at


def press(page, *keys, repeats=0):
    for key in keys:
        event = {"key": key, "windowsVirtualKeyCode": KEY_CODES.get(key) or ord(key)}
        text = {"Enter": "\r", "Tab": ""}.get(key, key)
        for count in range(1 + repeats):
            page.call("Input.dispatchKeyEvent", type="keyDown", text=text, autoRepeat=count > 0, **event)
        page.call("Input.dispatchKeyEvent", type="keyUp", **event)


def tab_to(page, label):
    for _ in range(60):
        press(page, "Tab")
        if (
            page.run("document.activeElement.matches('button') && document.activeElement.firstChild.textContent")
            == label
        ):
            return
    pytest.fail(f"Tab does not reach {label}")


@pytest.mark.full
@pytest.mark.parametrize("has_mouse", [True, False])
def test_enter_confirms_and_never_repeats_the_last_button(browser, has_mouse):
    with still_page(browser, products(8)) as still:
        page, staff = still.page, Fingers(still.page)
        if has_mouse:
            use_mouse(page)
        staff.touch(Button.MORE, Button.CASH_DRAWER, "Cash in")
        staff.type("250")
        press(page, " ", "Enter")
        assert still.said == ["put in 250.00"]

        tab_to(page, "Beer 0.4")
        staff.touch("Radler 0.4", "Cup back", "Cup back")
        press(page, " ", "Enter")
        assert [command.partition("~1367 ")[2] for command in still.said] == [f"1 #2, 2 #{products(8)[-1].number} back"]


@pytest.mark.full
def test_keyboard_alone_operates_the_page(browser):
    with still_page(browser, products(8)) as still:
        page = still.page
        tab_to(page, "Radler 0.4")
        press(page, "Enter", repeats=3)
        press(page, " ")
        tab_to(page, Button.PAY)
        press(page, "Enter")
        assert [command.partition("~1367 ")[2] for command in still.said] == ["2 #2"]

        for label in (Button.MORE, Button.CASH_DRAWER, "Cash in", "2"):
            tab_to(page, label)
            press(page, "Enter")
        press(page, "5", "0", "Enter")
        assert still.said == ["put in 250.00"]


@pytest.mark.full
def test_numeric_keypad_types_digits_without_num_lock(browser):
    with still_page(browser, about=BAR) as still:
        for code, key in (("Numpad1", "End"), ("Numpad2", "ArrowDown"), ("NumpadDecimal", "Delete"), ("Numpad5", "5")):
            still.page.call("Input.dispatchKeyEvent", type="keyDown", code=code, key=key)
        press(still.page, "Enter")
        assert still.said == ["sale 12.50"]


@pytest.mark.full
def test_enter_does_not_charge_a_guest_who_may_be_topping_up(browser):
    with still_page(browser) as still:
        press(still.page, "2", "0", "Enter")
        Fingers(still.page).touch(Button.TOP_UP)
        assert still.said == ["topup 20.00"]


@pytest.mark.full
@pytest.mark.parametrize("many", [0, 8])
def test_foreign_barcode_neither_reaches_a_keypad_nor_pays(browser, many):
    with still_page(browser, products(many) if many else ()) as still:
        page, staff = still.page, Fingers(still.page)
        if many:
            staff.touch("Beer 0.4")
        for code in ("A4C7-1", "47-1", "471X", "47.1.1", "4006381333931"):
            scan(page, code)
            assert still.said == [f"scan {code} {code}"]
        type_keys(page, [*"AB 471", "Enter"], pause_s=0)
        assert still.said == ["scan AB471 AB471"]
        for keys, codes in (("1 47", ["147"]), (["S", "Tab", *"47"], ["S47"]), (["B", "Enter", *"47"], ["B", "47"])):
            type_keys(page, ["Escape", *keys, "Enter"], pause_s=0)
            assert still.said == [f"scan {code} {code}" for code in codes]
        staff.touch(Button.MORE, Button.CASH_DRAWER, "Cash in")
        type_keys(page, "4C71", pause_s=0)  # This scanner sends no Enter.
        assert staff.text(".typed") == ""
        type_keys(page, ["Enter"])
        assert still.said == ["scan 4C71 4C71"]


@pytest.mark.full
def test_person_types_amounts_and_numbers_and_corrects_a_slip(browser):
    with still_page(browser, about=BAR) as still:
        page, staff = still.page, Fingers(still.page)
        type_keys(page, [*"12,5", "Enter"])
        assert still.said == ["sale 12.50"]
        staff.touch(Button.MORE, Button.CASH_DRAWER, "Cash in")
        type_keys(page, ["q", "Backspace", *"75", "Enter"])
        assert still.said == ["put in 75.00"]
        still.says(Panel(Light.PLAIN, Headline.TO_PAY, "EUR 6.50", choices=("cash", "voucher number")))
        staff.touch(Button.MORE, "Voucher")
        type_keys(page, [*"6500-0482-9301-6529-5926", "Enter"])
        assert still.said == ["voucher 65000482930165295926"]
