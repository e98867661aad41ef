"""The help desk blocks a wristband from a paired browser, and a real till then serves only its owner."""

import re

import pytest
import trio

from gateway.office.pages.blocks import describe_block
from mesh.office.state import load_office
from mesh.shell.net.network import Endpoint
from tests.support.browser.chromium import Chromium
from tests.support.browser.inspected_screen import Gallery, InspectedScreen
from tests.support.browser.touch_screen import Fingers
from tests.support.office import running_office
from tests.support.processes.commands import TAPMESH, VENUE
from tests.support.processes.deployment import Reader, create_office, enrol, stop
from tests.support.processes.programs import eventually, run_ok
from tests.support.wording import Button, Headline

pytestmark = pytest.mark.full


def test_block_survives_a_restart_and_the_owner_gets_a_replacement(tmp_path, stack, require_program):
    office = create_office(tmp_path / "event")
    till = Reader(enrol(office, "Entrance", "till"), stack)
    till.start()
    number = till.tap("topup 20")["wristband"]
    address = f"/wristbands?number={number}"
    peers = [Endpoint("127.0.0.1", till.program.first("ready")["port"])]
    with running_office(office, peers, shared=True) as laptop, laptop.paired("Hana", "help_desk") as desk:
        eventually(lambda: "Block lost wristband" in desk.get(address).text)
        assert f"Wristband {number} is blocked" in desk.submit(desk.get(address), "/wristbands/block").text
        eventually(lambda: "Registers that have this update: 1" in desk.get(address).text)
        (pin,) = re.findall(r"replacement PIN (\d{8})", desk.get(address).text)
        assert pin not in laptop.get("/changes").text

    stop(till.program)
    till.start("--screen=0")
    assert till.tap("payout")["reason"] == "lost"
    browser = stack.enter_context(Chromium(require_program("chromium"), tmp_path / "profile"))
    staff = InspectedScreen(browser.open(till.program.first("screen")["address"], 800, 480), Gallery(None))
    Fingers(staff.page).touch(Button.MORE, Button.WRISTBANDS, "Replace wristband", *number.replace("-", ""), "OK")
    staff.reads("Replacement PIN from the help desk")
    Fingers(staff.page).touch(*pin, "OK")
    staff.sees("plain", Headline.BALANCE_TRANSFER)
    till.present("replacement")
    assert till.program.until("green")["balance_minor"] == 2000


def test_replacement_pin_does_not_avoid_a_required_access_code(tmp_path, stack):
    office = create_office(tmp_path / "event")
    (manager_pin,) = re.findall(r"its code: (\d{8})", run_ok(VENUE, "edit", "--venue", office, "--reissue-code"))
    till = Reader(enrol(office, "Entrance", "till"), stack)
    till.start()
    top_up = till.tap("topup 20")
    number = top_up["wristband"]
    network = ("--no-mdns", "--interface=127.0.0.1", f"--peer=127.0.0.1:{till.program.first('ready')['port']}")
    run_ok(TAPMESH, "cases", "block", number, "--venue", office, *network)
    assert "was reported lost" in till.request(f"reissue {number}", "refused")["reason"]
    views = trio.run(lambda: load_office(office, read_only=True)).views
    pin = describe_block(views, bytes.fromhex(top_up["card"]))["pin"]
    assert "wrong manager's PIN" in till.request(f"reissue {number} override {pin}", "refused")["reason"]
    assert till.tap(f"reissue {number} override {manager_pin}", "replacement")["balance_minor"] == 2000
