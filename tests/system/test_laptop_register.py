"""A laptop's register, with a PN532 that it must detect on a pseudo-terminal."""

import json
import os
import signal
from pathlib import Path

import pytest
import trio

from gateway.office.pages.this_computer import host_ledger, host_register
from mesh.core.kinds import Role
from mesh.shell.system.lock import read_lock_owner
from reader.chips.image import blank_image
from reader.chips.timing import Chip
from tests.support import office as pages
from tests.support.devices.joining import make_event
from tests.support.hardware.board import running_office
from tests.support.hardware.nfc_reader import outcome
from tests.support.hardware.radio import Memory
from tests.support.hardware.serial_board import IN_LIST_PASSIVE_TARGET, UsbAdapter
from tests.support.hardware.wristbands import until_gone
from tests.support.processes.commands import DOCTOR, READER, STATUS, TAPMESH, VENUE
from tests.support.processes.deployment import HOST
from tests.support.processes.programs import Program, eventually, run

pytestmark = pytest.mark.full
BOTH = frozenset({Role.READER, Role.TILL})
LOCAL = (f"--interface={HOST}", "--no-mdns", "--screen=0", "--json")


@pytest.fixture
def adapter(tmp_path, stack, monkeypatch):
    """A laptop with an empty home and a browser that saves what it is given. The adapter is not plugged in yet."""
    for name in ("dev", "home"):
        (tmp_path / name).mkdir()
    (browser := tmp_path / "browser").write_text(f'#!/bin/sh\ncp "${{1#file://}}" {tmp_path}/browsed\n')
    browser.chmod(0o755)
    monkeypatch.setenv("BROWSER", f"{browser} %s")
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    monkeypatch.delenv("XDG_STATE_HOME")
    monkeypatch.setenv("TAPMESH_HARDWARE_ROOT", str(tmp_path))
    adapter = UsbAdapter(tmp_path / "dev/ttyUSB0")
    stack.callback(adapter.unplug)
    return adapter


def wristband():
    return Memory(blank_image(bytes(range(8)), Chip.NTAG213))


def faults(directory):
    return [fault["code"] for fault in json.loads(run(STATUS, "--dir", directory, "--json").stdout)["faults"]]


def wait_until_polled(adapter):
    polls = adapter.board.commands[IN_LIST_PASSIVE_TARGET]
    eventually(lambda: adapter.board.commands[IN_LIST_PASSIVE_TARGET] > polls + 3)


def registers():
    return sorted(Path.home().glob(".local/state/tapmesh/registers/*"))


def test_one_command_joins_sells_and_starts_again_without_the_office(adapter, tmp_path, stack, monkeypatch):
    with running_office(tmp_path / "event") as office:
        (code,) = office.invite("Garden bar", roles=BOTH)
        command = (TAPMESH, "reader", "open", str(code), f"--at={office.at}", *LOCAL)
        register = stack.enter_context(Program(*command))
        address = register.until("screen")["address"]
    browsed = tmp_path / "browsed"
    eventually(lambda: browsed.exists() and address.replace("#", "?upright#") in browsed.read_text())
    (directory,) = registers()

    assert "plug it in" in register.first("nfc_lost")["reason"]
    register.request("float 100", "drawer")
    assert "NFC" not in register.request("sale 3.00", "amber")["staff"]
    register.request("cash", "paid")
    assert "nfc_reader_lost" not in faults(directory)

    band = wristband()
    adapter.plug_in()
    register.until("nfc_restored")
    register.request("topup 20.00", "amber")
    adapter.board.chip = band.on_antenna()
    assert outcome(register)["balance_minor"] == 2000
    adapter.board.chip = None
    until_gone(register)  # Otherwise the restarted register would first show the top-up again.

    register.kill()
    assert adapter.rate == 921_600
    monkeypatch.chdir(tmp_path / "home")
    register = stack.enter_context(Program(*command))
    register.request("sale 4.00", "amber")
    wait_until_polled(adapter)
    adapter.board.chip = band.on_antenna()
    assert outcome(register)["balance_minor"] == 1600

    adapter.unplug()
    register.until("nfc_lost")
    assert "nfc_reader_lost" in faults(directory)
    register.quit()
    register = stack.enter_context(Program(*command))
    register.until("nfc_lost")
    assert "nfc_reader_lost" in faults(directory)
    assert "the NFC reader is disconnected" in register.request("sale 3.00", "amber")["staff"]


def test_another_events_code_never_starts_the_old_register(adapter, tmp_path):
    with running_office(tmp_path / "old") as office:
        (code,) = office.invite("Bar")
        with Program(TAPMESH, "reader", "open", str(code), f"--at={office.at}", *LOCAL) as register:
            register.until("ready")
    (old,) = registers()
    with running_office(tmp_path / "new") as office:
        (code,) = office.invite("New bar")
        command = (TAPMESH, "reader", "open", *str(code).split("-"), f"--at={office.at}", *LOCAL)
        assert "different venues" in run(*command, "--dir", old).stderr
        with Program(*command) as register:
            assert register.until("ready")["name"] == "New bar"
        (unused,) = office.invite("Third bar")
    refused = run(TAPMESH, "reader", "open", str(unused), f"--at={office.at}", "--dir", old, *LOCAL)
    assert refused.returncode == 2 and "firewall" in refused.stderr


def test_servers_code_is_refused_and_stays_valid(adapter, tmp_path):
    with running_office(tmp_path / "event") as office:
        (code,) = office.invite("Server", roles=frozenset({Role.GATEWAY, Role.SETTLEMENT}))
        refused = run(TAPMESH, "reader", "open", str(code), f"--at={office.at}", *LOCAL)
        assert refused.returncode == 2 and "not a register" in refused.stderr and not registers()
        assert trio.run(office.join, code, tmp_path / "server").certificate.name == "Server"


def test_both_slips_show_the_command_only_for_a_register(tmp_path):
    venue = trio.run(make_event, tmp_path / "event")
    with pages.running_office(venue) as browser:
        for kind in ("bar", "server"):
            slip = browser.submit(browser.get("/devices"), "/devices/add", name=kind, kind=kind).text
            assert (f"tapmesh reader open {pages.read_join_slip(slip)[1]}" in slip) == (kind == "bar")
    (tmp_path / "list.csv").write_text("name,roles,zone\nDesk,till,north\nUplink,gateway,north\n")
    run(VENUE, "enrol", "--from", tmp_path / "list.csv", "--venue", venue, "--page", tmp_path / "codes.html")
    _, desk, uplink = (tmp_path / "codes.html").read_text().split("<li>")
    assert "tapmesh reader open" in desk and "tapmesh reader open" not in uplink


def test_office_names_a_silent_board_and_its_register_survives_a_slow_line_and_a_kill(adapter, tmp_path):
    venue = trio.run(make_event, tmp_path / "event")
    host_ledger(venue)
    host_register(venue)
    with pages.running_office(venue) as browser:
        hosted = browser.office.hosting.register
        browser.wait_for("/", "plug it in")
        adapter.fastest = 0
        adapter.plug_in()
        assert "UART (HSU)" in browser.wait_for("/", "ttyUSB0").text
        assert not hosted.has_had_reader and "nfc_reader_lost" not in faults(hosted.directory)

        adapter.unplug()
        adapter.fastest = 115_200
        adapter.plug_in()
        browser.wait_for("/", "stopped responding at 921,600 baud")
        adapter.replug()
        wait_until_polled(adapter)
        eventually(lambda: hosted.has_had_reader and hosted.nfc_problem is None)

        os.kill(int(read_lock_owner(hosted.directory)), signal.SIGKILL)
        eventually(lambda: hosted.url is None)
        wait_until_polled(adapter)
        assert adapter.rate == 115_200


def test_hardware_test_detects_the_reader(adapter, tmp_path):
    adapter.plug_in()
    adapter.board.chip = wristband().on_antenna()
    done = run(READER, "hardware-test", "--pulls", "0", "--report", tmp_path / "report.json")
    assert done.returncode == 0, done.stdout + done.stderr
    assert f"tty:{adapter.path}:pn532" in json.loads((tmp_path / "report.json").read_text()).values()


def test_doctor_and_warm_up_detect_the_reader(adapter, tmp_path):
    with running_office(tmp_path / "event") as office:
        trio.run(office.join, *office.invite("Bar"), tmp_path / "bar")
    adapter.plug_in()
    checks = json.loads(run(DOCTOR, "--dir", tmp_path / "bar", "--no-network", "--json").stdout)["checks"]
    (nfc,) = [check for check in checks if check["name"] == "nfc"]
    assert nfc["found"].startswith(f"tty:{adapter.path}:pn532 answers")
    assert "no wristband present" in run(READER, "warm", "--dir", tmp_path / "bar").stdout
