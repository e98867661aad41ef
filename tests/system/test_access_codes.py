"""Real programs without a network: a bar and a till show one access code, which a replacement then needs."""

import json
import re
import subprocess

import pytest

from mesh.office.manager import as_manager
from mesh.office.sign_off import end_event
from mesh.payments.formats.access_code import parse_credentials
from tests.support.browser.chromium import Chromium
from tests.support.browser.inspected_screen import Gallery, InspectedScreen
from tests.support.browser.touch_screen import Fingers
from tests.support.hardware.network_printer import NetworkPrinter
from tests.support.processes.commands import TAPMESH, VENUE
from tests.support.processes.deployment import Reader, create_office, enrol
from tests.support.processes.panel_clock import expire_panels, hold_panels
from tests.support.processes.programs import run, run_ok
from tests.support.wording import Button, Headline, Prompt

__all__ = ["hold_panels"]

pytestmark = pytest.mark.full
PAGE = "https://balance.example.org/"


def scan(staff, zbarimg, picture):
    staff.inspect()
    staff.page.picture(picture)
    return subprocess.check_output([zbarimg, "--quiet", "--raw", "--nodbus", picture], text=True).strip()


def until_guest_link(staff, number):
    """The link follows the green light."""
    staff.page.until("document.querySelector('.faces').dataset.light === 'green'")
    expire_panels()
    staff.reads(f"Wristband {number}, access code")


def scan_guest_link(staff, number, *camera):
    until_guest_link(staff, number)
    link = scan(staff, *camera)
    assert link.startswith(f"{PAGE}#{number.replace('-', '')}")
    staff.choose("Done")
    return link


def replace_wristband(staff, number, *proof):
    Fingers(staff.page).touch(
        Button.MORE, Button.WRISTBANDS, "Replace wristband", *number.replace("-", ""), "OK", *proof
    )
    staff.touch("OK")


def test_code_is_shown_on_request_and_guards_a_replacement(tmp_path, stack, require_program):
    office = create_office(tmp_path / "event")
    output = run_ok(VENUE, "edit", "--venue", office, "--guest-page", PAGE, "--reissue-code")
    (pin,) = re.findall(r"its code: (\d{8})", output)
    directory, printer = enrol(office, "Entrance", "till"), NetworkPrinter(stack)
    till, bar = Reader(directory, stack), Reader(enrol(office, "Bar", "reader"), stack)
    till.start("--screen=0", printer.option)
    browser, gallery = stack.enter_context(Chromium(require_program("chromium"), tmp_path / "profile")), Gallery(None)
    camera = require_program("zbarimg"), tmp_path / "screen.png"
    staff = InspectedScreen(browser.open(till.program.first("screen")["address"], 800, 480), gallery)

    number = till.tap("topup 20")["wristband"]
    first_link = scan_guest_link(staff, number, *camera)
    staff.choose("Receipt")
    staff.reads("access code")
    link = scan(staff, *camera)
    (code,) = re.findall(r"Access code (\S+)", staff.text(".receipt"))
    assert link.startswith(f"{PAGE}#{number.replace('-', '')}") and parse_credentials(link)[1] == code.replace("-", "")
    staff.choose("Print")
    assert first_link == link and link in printer.paper(f"Access code {code}")

    staff.choose("Done")
    assert "tap the wristband without an order first" in till.request("code", "refused")["reason"]
    assert "ask the guest for the access code" in till.request(f"reissue {number}", "refused")["reason"]
    for mistyped in (code, pin, f"reissue {number} {pin}", f"topup {code}", f"float {link}"):
        till.request(mistyped, "refused")
    assert "unknown command" in till.request(f"reisue {number} code {code}", "refused")["reason"]
    staff.reads("Unknown command")
    replace_wristband(staff, number, "Enter access code", *code.replace("-", ""))
    staff.sees("plain", Headline.BALANCE_TRANSFER)
    till.present("second")
    second = till.program.until("green")["wristband"]
    till.remove_wristband()
    scan_guest_link(staff, second, *camera)
    replace_wristband(staff, second, "Manager override", *pin)
    staff.sees("plain", Headline.BALANCE_TRANSFER)
    till.present("third")
    assert till.program.until("green")["balance_minor"] == 2000

    # The bar has not heard of the replacement.
    bar.start("--screen=0")
    at_bar = InspectedScreen(browser.open(bar.program.first("screen")["address"], 800, 480), gallery)
    bar.present()
    at_bar.sees("plain", Headline.BALANCE)
    assert code not in at_bar.text("body")
    at_bar.choose("Access code")
    at_bar.reads(f"Wristband {number}, access code {code}")
    assert scan(at_bar, *camera) == link

    report = run(TAPMESH, "night", "show", "--dir", directory, "--json")
    (problem,) = (one for one in json.loads(report.stdout)["problems"] if one["code"] == "reissue_override")
    assert f"{second} (EUR 20.00" in problem["text"] and number not in problem["text"]
    logged = json.dumps([till.program.seen, bar.program.seen]).upper()
    assert not any(secret in logged for secret in (code, code.replace("-", ""), pin))
    assert not {name: problems for name, problems in gallery.problems.items() if problems}


def test_offline_payout_after_the_event_needs_the_managers_pin(tmp_path, stack, require_program):
    office = create_office(tmp_path / "event")
    (pin,) = re.findall(r"its code: (\d{8})", run_ok(VENUE, "edit", "--venue", office, "--reissue-code"))
    enrol(office, "Ledger", "settlement")
    as_manager(office, end_event)
    till = Reader(enrol(office, "Entrance", "till"), stack)
    till.start("--screen=0")
    browser, gallery = stack.enter_context(Chromium(require_program("chromium"), tmp_path / "profile")), Gallery(None)
    staff = InspectedScreen(browser.open(till.program.first("screen")["address"], 800, 480), gallery)
    till.tap("topup 20")
    staff.reads(Headline.TOPPED_UP)

    Fingers(staff.page).touch(Button.MORE, Button.WRISTBANDS, "Payout")
    staff.reads(Prompt.OPENING_FLOAT)
    staff.touch(*"50", "OK")
    staff.sees("plain", "PAYOUT")
    till.present()
    assert till.program.until("red")["reason"] == "check_unanswered"
    staff.reads("the event has ended")
    till.remove_wristband()
    staff.touch(Button.MORE, Button.WRISTBANDS, "Payout with PIN", *pin, "OK")
    staff.sees("plain", "PAYOUT")
    till.present()
    assert till.program.until("green")["amount_minor"] == 2000
    assert pin not in json.dumps(till.program.seen)
    assert not {name: problems for name, problems in gallery.problems.items() if problems}


def test_guest_link_faces_the_guest_and_leaves_when_the_next_order_is_entered(tmp_path, stack, require_program):
    office = create_office(tmp_path / "event")
    run_ok(VENUE, "edit", "--venue", office, "--guest-page", PAGE)
    till = Reader(enrol(office, "Entrance", "reader", "till"), stack)
    till.start("--screen=0")
    browser = stack.enter_context(Chromium(require_program("chromium"), tmp_path / "profile"))
    staff = InspectedScreen(browser.open(till.program.first("screen")["address"], 800, 480), Gallery(None))
    till.request("float 100")
    for image, touches in (("first", ["7"]), ("second", [Button.MORE, Button.TOP_UP])):
        until_guest_link(staff, till.tap("topup 20", image)["wristband"])
        Fingers(staff.page).touch(*touches)
        assert staff.page.run("document.querySelector('.qr').hidden") and "access code" not in staff.text("body")
    second = stack.enter_context(Chromium(require_program("chromium"), tmp_path / "second profile"))
    facing = InspectedScreen(second.open(till.program.first("screen")["address"], 800, 480), Gallery(None))
    Fingers(staff.page).touch("20")
    staff.sees("plain", "TOP-UP")
    till.present("third")
    facing.sees("green", Headline.TOPPED_UP)
    expire_panels()
    facing.page.until("!document.querySelector('.qr').hidden")
    assert scan(facing, require_program("zbarimg"), tmp_path / "screen.png").startswith(f"{PAGE}#")
    facing.reads("Scan this to get your balance back")
