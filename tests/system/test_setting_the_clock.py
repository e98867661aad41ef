"""Running programs on a slow board: the time arrives from the office, or staff enter it."""

from contextlib import ExitStack

import pytest

from tests.support.browser.chromium import Chromium
from tests.support.browser.touch_screen import Fingers
from tests.support.processes.commands import STAFF, TAPMESH
from tests.support.processes.deployment import Reader, create_office, enrol, peer_option, publish_list
from tests.support.processes.nodes import until_note
from tests.support.processes.panel_clock import hold_panels
from tests.support.processes.programs import Program
from tests.support.wording import Button, Prompt, ShiftNotice

__all__ = ["hold_panels"]

SLOW_READER = "tests.support.devices.clocks:slow_reader"


def test_typed_time_is_checked_and_reaches_another_board(tmp_path, monkeypatch):
    monkeypatch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
    office = create_office(tmp_path / "event")
    with ExitStack() as stack:
        first, second = (Reader(enrol(office, name, "reader"), stack) for name in ("First", "Second"))
        peer = peer_option(first.start(nfc=False, command=SLOW_READER))
        second.start(peer, nfc=False, command=SLOW_READER)
        for typed, reason in (("2026-02-30 21:30", "valid date"), ("soon", "valid date"), ("2062-07-04 21:30", "year")):
            assert reason in str(first.request(f"clock {typed}", "refused"))
        assert "summer time" in str(first.request("clock 2027-03-28 02:30", "refused"))
        first.program.type("clock 2027-07-04 21:30")
        while "2027-07-04 21:30" not in first.program.until("clock")["text"]:
            pass
        until_note(second.program, "set this machine's clock to the time that staff entered, 2027-07-04 21:3")


@pytest.mark.full
def test_cashier_sets_the_clock_on_the_page_with_a_supervisors_approval(tmp_path, require_program):
    office = create_office(tmp_path / "event")
    publish_list(office, STAFF, "name;pin;supervisor\nAnna;4711;\nBen;8264;yes\n")
    with ExitStack() as stack:
        program = Reader(enrol(office, "Bar", "reader"), stack).start("--screen=0", nfc=False, command=SLOW_READER)
        browser = stack.enter_context(Chromium(require_program("chromium"), tmp_path / "profile"))
        staff = Fingers(browser.open(program.first("screen")["address"], 800, 480))

        def enter(prompt, digits, button):
            staff.reads(prompt)
            staff.type(digits)
            staff.touch(button)

        enter(Prompt.ENTER_PIN, "4711", Button.SIGN_IN)
        staff.reads(ShiftNotice.SIGNED_IN.format(name="Anna"))
        staff.touch(Button.MORE, "Screen", "Date and time")
        enter("Today's date", "20270704", "OK")
        enter("Time now", "2130", "OK")
        staff.reads("4 July 2027, 21:30")
        staff.touch("Set the clock")
        enter("Supervisor's PIN: Set the clock to 2027-07-04 21:30", "4711", "Approve")
        staff.reads("not a supervisor's PIN")
        enter("Supervisor's PIN: Set the clock to 2027-07-04 21:30", "8264", "Approve")
        staff.reads("This register's clock shows 2027-07-04 21:30.")


@pytest.mark.full
def test_slow_board_takes_the_time_from_the_running_office(tmp_path):
    office = create_office(tmp_path / "event")
    with ExitStack() as stack:
        bar = Reader(enrol(office, "Bar", "reader"), stack).start(nfc=False, command=SLOW_READER)
        options = ("--venue", office, "--port=0", "--join-port=0", "--interface=127.0.0.1", "--no-mdns", "--json")
        stack.enter_context(Program(TAPMESH, "office", *options, peer_option(bar)))
        until_note(bar, "set this machine's clock to")
