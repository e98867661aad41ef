"""Real programs: a bar and a till show one access code, which a replacement then needs."""

import json
import re
import subprocess

import pytest

from mesh.payments.formats.access_code import parse_credentials
from tests.support.browser.chromium import Chromium
from tests.support.browser.inspected_screen import Gallery, InspectedScreen
from tests.support.browser.touch_screen import Fingers
from tests.support.hardware.network_printer import NetworkPrinter
from tests.support.processes.commands import TAPMESH, VENUE
from tests.support.processes.deployment import Reader, create_office, enrol, start_settlement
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


def replace_wristband(staff, number, *proof, prompt="Ask the guest for proof"):
    Fingers(staff.page).touch(Button.MORE, Button.WRISTBANDS, "Replace wristband", *number.replace("-", ""), "OK")
    staff.reads(prompt)
    Fingers(staff.page).touch(*proof)
    staff.touch("OK")


def check_receipt_has_no_code_for_the_next_guest(till, staff, code):
    till.present("stranger")
    staff.sees("plain", Headline.BALANCE)
    till.remove_wristband()
    Fingers(staff.page).touch(Button.MORE, Button.WRISTBANDS, "Last top-up receipt")
    staff.reads("tap the wristband first")
    assert code not in staff.text("body")
    staff.choose("Done")


def test_code_is_shown_on_request_and_guards_a_replacement(tmp_path, stack, require_program):
    office = create_office(tmp_path / "event")
    run_ok(VENUE, "edit", "--venue", office, "--guest-page", PAGE)
    (pin,) = re.findall(r"\d{8}", run_ok(VENUE, "pin", "--venue", office))
    service = stack.enter_context(start_settlement(enrol(office, "Ledger", "settlement")))
    directory, printer = enrol(office, "Entrance", "till"), NetworkPrinter(stack)
    till, bar = Reader(directory, stack), Reader(enrol(office, "Bar", "reader"), stack)
    till.start("--screen=0", printer.option, f"--upstream={service.until('ready')['address']}")
    browser, gallery = stack.enter_context(Chromium(require_program("chromium"), tmp_path / "profile")), Gallery(None)
    camera = require_program("zbarimg"), tmp_path / "screen.png"
    staff = InspectedScreen(browser.open(till.program.first("screen")["address"], 800, 480), gallery)

    number = till.tap("topup 20")["wristband"]
    first_link = scan_guest_link(staff, number, *camera)
    staff.choose("Receipt")
    staff.reads(f"Wristband {number}, access code")
    link = scan(staff, *camera)
    (code,) = re.findall(r"Access code (\S+)", staff.text(".receipt"))
    assert link.startswith(f"{PAGE}#{number.replace('-', '')}") and parse_credentials(link)[1] == code.replace("-", "")
    staff.choose("Print")
    assert first_link == link and link in printer.paper(f"Access code {code}")

    staff.choose("Done")
    assert "tap the wristband without an order first" in till.request("code", "refused")["reason"]
    check_receipt_has_no_code_for_the_next_guest(till, staff, code)
    assert "ask the guest for proof" in till.request(f"reissue {number}", "refused")["reason"]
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
    replace_wristband(staff, second, "Enter a PIN", *pin)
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


def test_offline_till_asks_once_for_the_managers_pin(tmp_path, stack, require_program):
    office = create_office(tmp_path / "event")
    (pin,) = re.findall(r"its code: (\d{8})", run_ok(VENUE, "edit", "--venue", office, "--new-pin"))
    till = Reader(enrol(office, "Entrance", "till"), stack)
    till.start("--screen=0")
    browser, gallery = stack.enter_context(Chromium(require_program("chromium"), tmp_path / "profile")), Gallery(None)
    staff = InspectedScreen(browser.open(till.program.first("screen")["address"], 800, 480), gallery)
    number = till.tap("topup 20", "lost")["wristband"]
    staff.reads(Headline.TOPPED_UP)

    replace_wristband(staff, number, *"00000000", prompt="Manager's PIN")
    staff.reads("Wrong manager's PIN")
    staff.reads("Manager's PIN")
    staff.touch(*pin, "OK")
    staff.sees("plain", Headline.BALANCE_TRANSFER)
    till.present()
    new = till.program.until("green")["wristband"]
    till.remove_wristband()
    Fingers(staff.page).touch(Button.MORE, Button.WRISTBANDS, "Payout")
    staff.reads(Prompt.OPENING_FLOAT)
    staff.touch(*"50", "OK")
    staff.sees("plain", "PAYOUT")
    till.present()
    assert till.program.until("red")["reason"] == "check_unanswered"
    staff.reads("which the office shows under Wristbands")
    till.remove_wristband()
    staff.touch(*pin, "OK")
    staff.sees("plain", "PAYOUT")
    till.present()
    assert till.program.until("green")["amount_minor"] == 2000
    assert pin not in json.dumps(till.program.seen)
    report = " ".join(run(TAPMESH, "night", "show", "--dir", till.directory).stdout.split())
    assert re.search(rf"replacement of {number} \(EUR 20.00.*approval and proof of ownership; payout of {new}", report)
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
