"""Signing in and a supervisor's approval, on the register's page."""

from contextlib import ExitStack

import pytest

from mesh.payments.service.night import read_night
from tests.support.browser.chromium import Chromium
from tests.support.browser.touch_screen import Fingers
from tests.support.processes.commands import CATALOGUE, STAFF
from tests.support.processes.deployment import Reader, create_office, enrol, publish_list
from tests.support.processes.panel_clock import expire_panels, hold_panels
from tests.support.wording import Button, Headline, Prompt, ShiftNotice

__all__ = ["hold_panels"]


def enter(staff, prompt, digits, button):
    staff.reads(prompt)
    staff.type(digits)
    staff.touch(button)


@pytest.mark.full
def test_page_asks_for_a_cashier_and_then_for_a_supervisor(tmp_path, require_program):
    office = create_office(tmp_path / "event")
    publish_list(office, CATALOGUE, "product;price\nChampagne;90\n")
    publish_list(office, STAFF, "name;pin;supervisor\nAnna;4711;\nBen;8264;yes\n")
    with ExitStack() as stack:
        bar = Reader(enrol(office, "Bar", "reader", "till"), stack)
        browser = stack.enter_context(Chromium(require_program("chromium"), tmp_path / "profile"))
        staff = Fingers(browser.open(bar.start("--screen=0").first("screen")["address"], 800, 480))
        staff.reads(Prompt.ENTER_PIN)
        staff.touch(Button.BACK, Button.MORE, Button.WRISTBANDS)
        enter(staff, Prompt.ENTER_PIN, "4711", Button.SIGN_IN)
        staff.reads(ShiftNotice.SIGNED_IN.format(name="Anna"))

        staff.touch("Champagne", Button.MORE, "Discount", "On the house", Button.PAY)
        enter(staff, "Supervisor's PIN: On the house EUR 90.00", "4711", "Approve")
        staff.reads("not a supervisor's PIN")
        enter(staff, "Supervisor's PIN: On the house EUR 90.00", "8264", "Approve")
        bar.program.until("paid")
        staff.reads(Prompt.SERVE.format(items="1 Champagne"))

        staff.touch(Button.MORE, Button.WRISTBANDS, "Credit without receipt")
        staff.type("400")
        staff.touch("OK", "Yes, 400.00 is correct", "Goodwill")
        enter(staff, "Supervisor's PIN: Credit (goodwill) EUR 400.00", "8264", "Approve")
        staff.sees("plain", "CREDIT")
        bar.present()
        staff.sees("green", Headline.CREDITED)
    approved = [(one.cashier, one.approved_minor, one.supervisors) for one in read_night(bar.directory).giveaways]
    assert approved == [("Anna", 40_000, ("Ben",)), ("Anna", 9000, ("Ben",))]


@pytest.mark.full
def test_pin_that_is_typed_on_a_tills_keypad_is_not_shown_as_an_amount(tmp_path, require_program):
    office = create_office(tmp_path / "event")
    publish_list(office, STAFF, "name;pin\nAnna;4711\n")
    with ExitStack() as stack:
        till = Reader(enrol(office, "Till", "till"), stack)
        browser = stack.enter_context(Chromium(require_program("chromium"), tmp_path / "profile"))
        staff = Fingers(browser.open(till.start("--screen=0").first("screen")["address"], 800, 480))
        staff.reads(Prompt.ENTER_PIN)
        staff.touch(Button.BACK)
        staff.type("4711")
        staff.sees("plain", Headline.READY)
        staff.touch(Button.SIGN_IN)
        staff.reads(ShiftNotice.SIGNED_IN.format(name="Anna"))


@pytest.mark.full
def test_prompt_that_outlasts_its_request_approves_nothing(tmp_path, require_program):
    office = create_office(tmp_path / "event")
    publish_list(office, STAFF, "name;pin;supervisor\nAnna;4711;\nBen;8264;yes\n")
    with ExitStack() as stack:
        bar = Reader(enrol(office, "Bar", "reader"), stack)
        screen = bar.start("--screen=0", nfc=False).first("screen")
        bar.request("sign in 4711", "signed_in")
        bar.request("float 100")
        browser = stack.enter_context(Chromium(require_program("chromium"), tmp_path / "profile"))
        staff = Fingers(browser.open(screen["address"], 800, 480))
        staff.type("60")
        staff.touch(Button.PAY)
        staff.choose("60.00")
        staff.touch(Button.MORE, Button.VOID_LAST_SALE)
        staff.reads("Supervisor's PIN: Refund of a sale EUR 60.00")

        bar.program.kill()
        staff.reads("The register is not responding")
        bar.start(f"--screen={screen['port']}", nfc=False)
        staff.sees("plain", Headline.READY)
        enter(staff, "Supervisor's PIN: Refund of a sale EUR 60.00", "8264", "Approve")
        assert "nothing is waiting for approval" in bar.program.until("refused", "amber").get("reason", "")


@pytest.mark.full
def test_queue_of_crew_allowances(tmp_path, require_program):
    office = create_office(tmp_path / "event")
    publish_list(office, STAFF, "name;pin;supervisor\nAnna;4711;\nBen;8264;yes\n")
    with ExitStack() as stack:
        till = Reader(enrol(office, "Till", "till"), stack)
        browser = stack.enter_context(Chromium(require_program("chromium"), tmp_path / "profile"))
        staff = Fingers(browser.open(till.start("--screen=0").first("screen")["address"], 800, 480))
        enter(staff, Prompt.ENTER_PIN, "4711", Button.SIGN_IN)
        staff.reads(ShiftNotice.SIGNED_IN.format(name="Anna"))
        staff.touch(Button.MORE, Button.WRISTBANDS, "Crew allowance")
        enter(staff, "Allowance per person", "30", "OK")
        staff.touch("A queue of people")
        enter(staff, "Supervisor's PIN: Crew allowances of EUR 30.00 each", "8264", "Approve")
        staff.reads("Given so far: 0.")
        till.present()
        staff.sees("green", "ALLOWANCE ADDED")
        expire_panels()
        staff.reads("Given so far: 1.")
        staff.choose(Button.CANCEL)
        staff.reads("The allowances that were added remain valid.")
