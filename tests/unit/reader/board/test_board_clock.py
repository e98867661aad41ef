"""A board takes the time and the time zone from the office that it joins."""

from contextlib import ExitStack

import pytest

from mesh.core.kinds import Role
from mesh.office import join_server
from mesh.payments.running.clock import CLOCK_SOCKET, TIMESYNCD_MARKER
from reader.board import clock
from reader.board.device import find_device
from reader.board.plan import CLOCK_UNIT
from tests.support.devices.clocks import DAY, ClockMachine
from tests.support.hardware.board import FakeBoard, running_office

SET_ZONE = "timedatectl set-timezone Europe/Berlin"


@pytest.fixture
def join(tmp_path, monkeypatch):
    """Return a function that enrols a slow machine, and returns it with its board and device."""
    with ExitStack() as stack:

        def joined(*roles, is_pc=False, office_zone="Europe/Berlin"):
            laptop = stack.enter_context(ClockMachine(is_pc=True, zone=office_zone))
            monkeypatch.setattr(join_server, "SYSTEM_RUNTIME", laptop.runtime)
            office = stack.enter_context(running_office(tmp_path / "event"))
            machine = stack.enter_context(ClockMachine(-100 * DAY, is_pc=is_pc))
            device = find_device(board := FakeBoard(machine.root))
            device.enrol(*office.invite("New", roles=frozenset(roles)), office.at, {})
            return machine, board, device

        yield joined


def set_up(machine, board, device):
    board.lines.clear()
    clock.set_up(board, device, machine.runtime)
    return "\n".join(board.lines)


def test_board_takes_time_and_zone_once(join):
    machine, board, device = join(Role.GATEWAY, Role.SETTLEMENT)
    output = set_up(machine, board, device)
    assert machine.is_off_by(0) and CLOCK_UNIT in board.enabled
    assert "changed from 2026-03-2" in output and "time zone to the office's, Europe/Berlin" in output
    machine.error_ms = DAY
    assert "changed" not in set_up(machine, board, device)
    assert (machine.steps, board.commands.count(SET_ZONE)) == (1, 1)


def test_laptop_is_left_alone(join):
    machine, board, device = join(Role.GATEWAY, Role.SETTLEMENT, is_pc=True)
    assert "left alone" in set_up(machine, board, device)
    clock.repair(board, device)
    assert not board.enabled and SET_ZONE not in board.commands


def test_network_time_is_kept_and_an_office_in_utc_gives_no_zone(join):
    machine, board, device = join(Role.READER, office_zone="Etc/UTC")
    machine.write(TIMESYNCD_MARKER)
    assert "was not changed: this machine has network time" in set_up(machine, board, device)
    assert machine.steps == 0 and not any("set-timezone" in command for command in board.commands)


def test_container_gets_the_zone_and_a_note(join):
    machine, board, device = join(Role.READER)
    (machine.root / CLOCK_SOCKET).unlink()
    assert "cannot be set on this machine" in set_up(machine, board, device)
    assert SET_ZONE in board.commands


def test_repair_enables_the_service_once(join):
    _, board, device = join(Role.READER)
    for _ in range(2):
        clock.repair(board, device)
    assert (board.enabled, dict(board.starts)) == ({CLOCK_UNIT}, {CLOCK_UNIT: 1})
