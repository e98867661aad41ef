"""The real reader program with a PN532 on a pseudo-terminal that is unplugged and plugged in again."""

import json
import os
import shutil
from copy import replace

import pytest

from reader.chips.image import blank_image
from reader.chips.timing import Chip
from tests.support.hardware.nfc_reader import bar, outcome, venue
from tests.support.hardware.radio import Memory
from tests.support.hardware.serial_board import PtyBoard
from tests.support.hardware.wristbands import until_gone
from tests.support.processes.commands import DOCTOR, READER, STALL, STATUS
from tests.support.processes.deployment import LOCAL_OPTIONS
from tests.support.processes.programs import Program, run

__all__ = ["bar", "venue"]  # Fixtures.

pytestmark = pytest.mark.full
WRITE_DATA = b"\x90\x8d"


def test_reader_takes_cash_without_its_pn532_and_finishes_an_interrupted_tap(bar, stack, tmp_path):
    pty, band = PtyBoard(tmp_path / "usb-serial:1.0-port0"), Memory(blank_image(b"serial 1", Chip.NTAG424))
    stack.callback(pty.unplug)
    options = ("run", "--dir", bar.directory, "--device", f"tty:{pty.path}:pn532", *LOCAL_OPTIONS)
    reader = stack.enter_context(Program(READER, *options, "--wait-for-device"))
    assert "does not exist" in reader.until("nfc_lost")["reason"]
    assert "NFC reader is disconnected" in reader.request("topup 20.00", "refused")["reason"]
    pty.plug_in()
    reader.until("nfc_restored")
    reader.request("topup 20.00", "amber")
    pty.board.chip = band.on_antenna()
    assert outcome(reader)["balance_minor"] == 2000

    pty.unplug()
    assert "charged" not in reader.until("nfc_lost")["reason"]
    status = json.loads(run(STATUS, "--dir", bar.directory, "--json").stdout)
    assert "nfc" in [warning["code"] for warning in status["warnings"]]
    assert "nfc_reader_lost" in [fault["code"] for fault in status["faults"]]
    checks = json.loads(run(DOCTOR, "--dir", bar.directory, "--no-network", "--json").stdout)["checks"]
    (nfc,) = [check for check in checks if check["name"] == "nfc"]
    assert "disconnected" in nfc["found"]
    reader.request("status", "nfc_lost")
    reader.request("float 100", "drawer")
    assert "NFC reader is disconnected" in reader.request("sale 3.00", "amber")["staff"]
    reader.request("cash", "paid")
    pty.plug_in()
    reader.until("nfc_restored")
    # The wristband that has been lying there since its top-up must not pay for the next guest.
    reader.type("sale 6.50")
    assert [reader.until("amber", "green")["notice"] for _ in range(2)] == ["armed", "take_away"]
    pty.board.chip = None
    until_gone(reader)

    chip = band.on_antenna()

    def unplug_during_write(frame):
        if frame[1:3] == WRITE_DATA:
            pty.unplug()
        return chip.answer(frame)

    reader.request("sale 6.50", "amber")
    pty.board.chip = replace(chip, answer=unplug_during_write)
    assert reader.until("amber", "green")["notice"] == "hold_again"
    reader.until("nfc_lost")
    pty.board.chip = band.on_antenna()
    pty.plug_in()
    assert outcome(reader)["balance_minor"] == 1350
    status = json.loads(run(STATUS, "--dir", bar.directory, "--json").stdout)
    assert not {"nfc", "nfc_reader_lost"} & {one["code"] for one in (*status["faults"], *status["warnings"])}
    pty.unplug()
    reader.until("nfc_lost")
    reader.quit()


def test_doctor_reports_the_slow_line_of_a_running_reader(bar, stack, tmp_path, monkeypatch):
    pty = PtyBoard(tmp_path / "port")
    stack.callback(pty.unplug)
    pty.plug_in()
    options = ("run", "--dir", bar.directory, "--device", f"tty:{pty.path}:pn532", *LOCAL_OPTIONS)
    # nfcpy asks stty whether the port can go faster.
    (tmp_path / "stty").symlink_to(shutil.which("false"))
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    with Program(READER, *options) as reader:
        reader.request("sale 1.00", "amber")
        checks = json.loads(run(DOCTOR, "--dir", bar.directory, "--no-network", "--json").stdout)["checks"]
    (nfc,) = [check for check in checks if check["name"] == "nfc"]
    assert "115,200 baud" in nfc["found"] and "disable-bt" in nfc["todo"]


def test_malformed_device_path_is_not_waited_for(bar):
    refused = run(READER, "run", "--dir", bar.directory, "--device", "pscs", "--wait-for-device", *LOCAL_OPTIONS)
    assert refused.returncode == 2 and "invalid NFC reader path" in refused.stderr


def test_stall_opens_without_its_saved_reader_but_not_without_a_new_one(stack, tmp_path):
    pty, options = PtyBoard(tmp_path / "port"), ("open", tmp_path / "stall", "--json", "--no-browser", "--screen", "0")
    stack.callback(pty.unplug)
    device = ("--name", "Crêpes", "--device", f"tty:{pty.path}:pn532")
    assert run(STALL, *options, *device).returncode == 2
    pty.plug_in()
    with Program(STALL, *options, *device) as stall:
        stall.until("screen")
        stall.quit()
    pty.unplug()
    with Program(STALL, *options) as stall:
        stall.until("nfc_lost")
        stall.request("float 100", "drawer")
