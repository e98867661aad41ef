"""A board's clock: the service that sets it, and the office's time and time zone (docs/administration/network.md)."""

import json
import time
from contextlib import suppress
from typing import Final

import trio

from mesh.core.kinds import Role
from mesh.payments.device.time_source import STEP_MS_MIN
from mesh.payments.formats.join import is_time_zone_name
from mesh.payments.formatting.labels import format_local_time
from mesh.payments.running import clock
from mesh.shell.identity.keys import read_device_certificates
from mesh.shell.system.runtime import SYSTEM_RUNTIME, Runtime
from mesh.values import replace
from reader.board.device import OFFICE_CLOCK_FILE, BoardDevice
from reader.board.machine import Machine
from reader.board.plan import CLOCK_UNIT

_UNSET_ZONES: Final = frozenset({"UTC", "Etc/UTC"})
"""The default of servers and containers, which says nothing about the event's location."""


def set_up(machine: Machine, device: BoardDevice, runtime: Runtime = SYSTEM_RUNTIME) -> None:
    """Let an enrolled board take its time from the mesh, and apply what the office said when it joined.

    A clock or zone that cannot be set is reported, and is not an error.
    """
    if _keeps_own_clock(machine, device):
        machine.disable([CLOCK_UNIT])
        machine.say("Clock: this is a laptop or the ledger's PC, so its clock and time zone are left alone.")
        return
    runtime = replace(runtime, root=machine.root)
    machine.start(CLOCK_UNIT)
    if clock.has_clock_service(runtime):
        machine.say("Clock: without network time, this board takes the time from the office or from other devices.")
    else:
        machine.say(f"Clock: it cannot be set on this machine, because {CLOCK_UNIT} does not run, as in a container.")
    path, saved = device.directory / OFFICE_CLOCK_FILE, None
    with machine.as_service_user(), suppress(OSError, ValueError):
        saved = json.loads(path.read_bytes())
    match saved:
        case [boot_id, int(boot_ms), zone]:
            if isinstance(zone, str) and is_time_zone_name(zone) and zone not in _UNSET_ZONES:
                _set_zone(machine, zone, runtime)
            if boot_id == runtime.since_start()[0] and clock.has_clock_service(runtime):
                _set_time(machine, boot_ms, runtime)
        case _:
            pass
    path.unlink(missing_ok=True)  # Repeating setup must not undo a later change.


def repair(machine: Machine, device: BoardDevice) -> None:
    """Enable the clock service on a board that an earlier release set up. Running programs find it by themselves."""
    is_disabled = machine.run("systemctl", "is-enabled", CLOCK_UNIT).stdout.startswith("disabled")
    if is_disabled and not _keeps_own_clock(machine, device):
        machine.start(CLOCK_UNIT)
        machine.say(f"Clock: enabled {CLOCK_UNIT}, so that this board can take the time from other devices.")


def _keeps_own_clock(machine: Machine, device: BoardDevice) -> bool:
    if machine.is_laptop():
        return True
    is_pc = not machine.path(clock.DEVICE_TREE).exists()
    return is_pc and Role.SETTLEMENT in read_device_certificates(device.directory)[1].roles


def _set_zone(machine: Machine, zone: str, runtime: Runtime) -> None:
    if zone == clock.read_time_zone(runtime):
        return
    done = machine.run("timedatectl", "set-timezone", zone)
    if done.returncode:
        machine.say(f"Clock: the office's time zone, {zone}, could not be set: {done.stderr.strip()}")
    else:
        machine.say(f"Clock: changed the time zone to the office's, {zone}.")


def _set_time(machine: Machine, boot_ms: int, runtime: Runtime) -> None:
    if abs(boot_ms - clock.read_boot_ms(runtime)) < STEP_MS_MIN:
        return
    before_ms = runtime.unix_ms()
    try:
        trio.run(clock.request_step, runtime, boot_ms)
    except clock.ClockNotSet as error:
        machine.say(f"Clock: it differs from the office's, and was not changed: {error}.")
    else:
        time.tzset()
        before, after = format_local_time(before_ms), format_local_time(runtime.unix_ms())
        machine.say(f"Clock: changed from {before} to the office's time, {after}.")
