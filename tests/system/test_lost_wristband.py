"""The help desk blocks a wristband from a paired browser, and a real till then serves only its owner."""

import re
import signal

import pytest
import trio
from click.testing import CliRunner

from gateway.office.pages.blocks import describe_block
from mesh.cli import main
from mesh.office.manager import manager_holdings
from mesh.office.publishing import PublishingRound
from mesh.office.state import load_office
from mesh.payments.formats.currency import Currency
from mesh.payments.running.device import Device
from mesh.shell.net.network import Endpoint
from reader.program.stall import make_stall
from tests.support.browser.chromium import Chromium
from tests.support.browser.inspected_screen import Gallery, InspectedScreen
from tests.support.browser.touch_screen import Fingers
from tests.support.manager_pin import manager_pin
from tests.support.office import running_office
from tests.support.processes.commands import TAPMESH
from tests.support.processes.deployment import Reader, create_office, enrol, ledger_report, start_settlement, stop
from tests.support.processes.programs import eventually, run_ok
from tests.support.wording import Button, Effect, Headline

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
    staff.reads("Reported lost: manager's PIN")  # The help desk's does not stand in for the ledger.
    Fingers(staff.page).touch(*manager_pin(office), "OK")
    staff.sees("plain", Headline.BALANCE_TRANSFER)
    till.present("replacement")
    assert till.program.until("green")["balance_minor"] == 2000


def test_help_desks_pin_replaces_a_blocked_wristband_with_the_ledgers_approval(tmp_path, stack, require_program):
    office = create_office(tmp_path / "event")
    service = stack.enter_context(start_settlement(enrol(office, "Ledger", "settlement")))
    till = Reader(enrol(office, "Entrance", "till"), stack)
    till.start("--screen=0", f"--upstream={service.until('ready')['address']}")
    top_up = till.tap("topup 20")
    number = top_up["wristband"]
    eventually(lambda: ledger_report(office.with_name("ledger"))["left"])
    browser = stack.enter_context(Chromium(require_program("chromium"), tmp_path / "profile"))
    staff = InspectedScreen(browser.open(till.program.first("screen")["address"], 800, 480), Gallery(None))
    Fingers(staff.page).touch(Button.MORE, Button.WRISTBANDS, "Replace wristband", *number.replace("-", ""), "OK")
    staff.reads("Ask the guest for proof")

    network = ("--no-mdns", "--interface=127.0.0.1", f"--peer=127.0.0.1:{till.program.first('ready')['port']}")
    run_ok(TAPMESH, "cases", "block", number, "--venue", office, *network)
    views = trio.run(lambda: load_office(office, read_only=True)).views
    pin = describe_block(views, bytes.fromhex(top_up["card"]))["pin"]
    Fingers(staff.page).touch("Old wristband was just tapped")
    staff.reads("Replacement PIN from the help desk")
    Fingers(staff.page).touch(*pin, "OK")
    staff.sees("plain", Headline.BALANCE_TRANSFER)
    till.present("replacement")
    assert till.program.until("green")["balance_minor"] == 2000


def test_command_fetches_blocks_and_publishes_with_one_load_of_the_manager(tmp_path, stack, monkeypatch):
    office = create_office(tmp_path / "event")
    till = Reader(enrol(office, "Entrance", "till"), stack)
    till.start()
    number = till.tap("topup 20")["wristband"]  # The office has not heard of it yet.
    loaded, load = [], Device.load
    monkeypatch.setattr(Device, "load", lambda device, *stores: loaded.append(device) or load(device, *stores))
    monkeypatch.setattr("mesh.office.publishing._NEXT_S", 0)
    network = ("--no-mdns", "--interface=127.0.0.1", f"--peer=127.0.0.1:{till.program.first('ready')['port']}")
    result = CliRunner().invoke(main, ["cases", "block", number, f"--venue={office}", *network])
    assert "Published to Entrance." in result.output and Effect.NOT_PUBLISHED not in result.output, result.output
    assert len(loaded) == 1
    assert till.tap("topup 20")["event"] == "red"


@pytest.mark.parametrize(
    "command", [("block", "{}"), ("credit-top-up", "{}", "5", "--till=Entrance")], ids=["one load", "two loads"]
)
def test_ctrl_c_during_the_fetch_signs_nothing(tmp_path, stack, monkeypatch, command):
    office = create_office(tmp_path / "event")
    till = Reader(enrol(office, "Entrance", "till"), stack)
    till.start()
    number = till.tap("topup 20")["wristband"]
    fetch = PublishingRound.run

    async def interrupted(publishing):
        await fetch(publishing)
        signal.raise_signal(signal.SIGINT)
        await trio.sleep_forever()

    monkeypatch.setattr(PublishingRound, "run", interrupted)
    monkeypatch.setattr("mesh.office.publishing._NEXT_S", 0)
    network = ("--no-mdns", "--interface=127.0.0.1", f"--peer=127.0.0.1:{till.program.first('ready')['port']}")
    words = (word.format(number) for word in command)
    result = CliRunner().invoke(main, ["cases", *words, f"--venue={office}", *network])
    assert (result.exit_code, result.output.split()[-1]) == (1, "Aborted!"), result.output
    with manager_holdings(office) as holdings:
        cards = holdings.views.cards
        (card,) = cards.cards()
        assert not holdings.views.blocks.all_blocked(cards) and not cards.account(card).claims


def test_command_names_the_registers_that_may_lack_a_block(tmp_path, stack, monkeypatch):
    office = create_office(tmp_path / "event")
    till, bar = Reader(enrol(office, "Entrance", "till"), stack), Reader(enrol(office, "Bar", "reader"), stack)
    till.start()
    number = till.tap("topup 20")["wristband"]
    peer = f"--peer=127.0.0.1:{till.program.first('ready')['port']}"
    bar.start(peer)
    bar.program.until("in_step")
    stop(bar.program)
    monkeypatch.setattr("mesh.office.publishing._NEXT_S", 0)
    options = (f"--venue={office}", "--no-mdns", "--interface=127.0.0.1", peer)
    for undo in ((), ("--undo",)):
        output = CliRunner().invoke(main, ["cases", "block", number, *undo, *options]).output
        assert "may not have this change yet:\n    Bar\n" in output, output

    listed = CliRunner().invoke(main, ["venue", "revoke", "manager", "--list", options[0]]).output
    assert f" block of wristband {number}" in listed and f" unblock of wristband {number}" in listed, listed


def test_stall_replaces_by_number_and_pays_out_without_a_pin(tmp_path, stack):
    trio.run(make_stall, tmp_path / "stall", "Stall", Currency("EUR", 2), ())
    stall = Reader(tmp_path / "stall", stack)
    stall.start()
    number = stall.tap("topup 20", "lost")["wristband"]
    assert stall.replace(f"reissue {number}", "new")["balance_minor"] == 2000
    paid = stall.tap("payout", "new")
    assert (paid["event"], paid["amount_minor"]) == ("green", 2000)
