"""`tapmesh board repair`: bring the system files of a board that is already set up to this version.

The installer runs it after an upgrade. It needs no network, and restarts no device's program.
"""

from reader.board import access_point, clock, links, power_cuts
from reader.board.device import BOARD_SETTINGS, find_device
from reader.board.machine import Machine


def repair(machine: Machine) -> None:
    with machine.exclusively():
        if not machine.path(BOARD_SETTINGS).exists() or not (device := find_device(machine)).is_enrolled:
            return
        links.install(machine)
        power_cuts.persist_journal(machine)
        clock.repair(machine, device)
        if device.saved_settings().get("phones") == access_point.PHONES:
            access_point.repair(machine)
