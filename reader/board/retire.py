"""`tapmesh board retire`: end a board's event, and keep its data and its hardware settings.

The device is examined while it runs, so that a refusal does not interrupt selling, and again once it has stopped,
because a sale can come in between. Moving its directory is the last step, so an interrupted command can be repeated.
"""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count
from pathlib import Path

from mesh.payments.service.settings import SETTINGS_FILE
from mesh.shell.system.files import rename_into_place, sync_directory
from mesh.shell.system.lock import is_locked
from mesh.translations import LANGUAGES
from reader.board import access_point, guest_page, kiosk, links, mesh_radio, plan
from reader.board.device import BOARD_SETTINGS, MACHINE_SETTINGS, STATE, BoardDevice, find_device
from reader.board.machine import BoardError, Machine
from reader.board.unsettled import Findings, examine, is_backend

_NEXT = "For the next event, run: sudo tapmesh board setup CODE"


def retire(machine: Machine, *, with_ledger: bool = False, force: bool = False) -> None:
    """Retire the board's device, or raise :class:`BoardError` and leave it running."""
    with machine.exclusively():
        device = find_device(machine)
        if not device.exists:
            machine.say(f"Retired already: this board belongs to no event. {_NEXT}")
            return
        device.require_no_foreign_process()
        own, has_joined = device.own_settings(), device.has_joined
        kept = plan.hardware_settings(
            device.saved_settings(), own[device.directory / SETTINGS_FILE], frozenset(LANGUAGES)
        )
        machine.give_to_service_user(device.directory)
        if not force:
            _require_backends_checkable(device)
        _require_settled(device, with_ledger=with_ledger, force=force)
        with _stopped(device):
            findings = _require_settled(device, with_ledger=with_ledger, force=force)
        # An access point that the owner configured by hand keeps running, because 'board setup' would not restart it.
        wifi = access_point.units(machine) if kept.get("phones") == access_point.PHONES else []
        machine.disable([mesh_radio.UNIT, *wifi, *device.units.all()][::-1])
        links.restore_laptop(machine)
        if machine.is_laptop():
            mesh_radio.uninstall(machine)
        machine.write(BOARD_SETTINGS, plan.render_settings(kept))
        target = _move_aside(device)
        guest_page.retire(device, target)
    for note in findings.notes:
        machine.say(note)
    if remaining := sorted(own[machine.path(MACHINE_SETTINGS)].keys() & {"zone", "peer", "upstream", "ledger"}):
        machine.say(f"{MACHINE_SETTINGS} still sets {', '.join(remaining)}: check that this suits the next event.")
    for obstacle in findings.obstacles:
        machine.say(f"Warning: {obstacle.problem}.")
    if has_joined:
        machine.say(f"The event's data and keys are in {target}. Nothing was deleted.")
    else:
        machine.say(f"This board never finished joining, so it has no sales. Its unused keys are in {target}.")
    machine.say(f"Retired{' with unfinished business: keep that directory' if findings.obstacles else ''}. {_NEXT}")


def _require_backends_checkable(device: BoardDevice) -> None:
    """Only a running program knows what its backends lack."""
    upstream = device.effective_settings(device.saved_settings()).get("upstream")
    upstreams = upstream if isinstance(upstream, list) else [str(upstream)]
    if any(map(is_backend, upstreams)) and not device.machine.is_serving(device.directory):
        raise BoardError(
            "this board forwards to a backend, and must be running to tell whether that has every sale. Run 'sudo "
            "tapmesh board setup', then repeat this command. Nothing was changed"
        )


def _require_settled(device: BoardDevice, *, with_ledger: bool, force: bool) -> Findings:
    machine = device.machine
    with machine.as_service_user():
        findings = examine(device.directory, with_ledger=with_ledger)
    if not findings.obstacles or force:
        return findings
    for obstacle in findings.obstacles:
        machine.say(f"{obstacle.problem}.\n  -> {obstacle.remedy}.")
    raise BoardError(
        "this board was not retired, and stays in its event. Resolve the points above, then repeat this command. If "
        "its programs are stopped, 'sudo tapmesh board setup' starts them"
    )


@contextmanager
def _stopped(device: BoardDevice) -> Iterator[None]:
    """Stop the device's units, and start them again if the block fails. The kiosk reconnects by itself."""
    machine, units = device.machine, device.units
    running = [unit for unit in units.all() if unit != units.kiosk and not machine.unit_state(unit).is_stopped]
    try:
        machine.stop(running)  # The socket comes first, or an order would start the reader again.
        if is_locked(device.directory):
            raise BoardError(f"another program is using {device.directory}: stop it. This board was not retired")
        yield
    except BaseException:
        for unit in running:
            machine.run("systemctl", "start", unit)
        raise


def _move_aside(device: BoardDevice) -> Path:
    machine, today = device.machine, time.strftime("%Y-%m-%d")
    retired = machine.path(STATE) / "retired"
    target = next(path for number in count(1) if not (path := retired / f"{today}-{number}").exists())
    kiosk.set_profile_aside(machine, target.name)
    with machine.as_service_user():
        retired.mkdir(exist_ok=True)
        rename_into_place(device.directory, target)
    sync_directory(device.directory.parent)
    return target
