"""`tapmesh board guest-page`: run the guest page as a service beside this machine's ledger, behind nginx.

The page has a user of its own, who may read the ledger's file but none of the device's keys.
"""

import json
import shutil
import time
from pathlib import Path
from typing import Final

from mesh.payments.service.preflight import load_preflight
from mesh.shell.net.network import Endpoint
from mesh.shell.system.files import read_secret_lines
from reader.board import nginx
from reader.board.device import BoardDevice, find_device
from reader.board.machine import BoardError, Machine

UNIT: Final = "tapmesh-guest-page.service"
STATE: Final = "/var/lib/private/tapmesh-guest-page"
_SETTINGS: Final = "/etc/tapmesh/guest-page.json"
_ENVIRONMENT: Final = "/etc/tapmesh/guest-page.env"
_LEDGER_FILE: Final = "settlement.db"
_ENDPOINT: Final = Endpoint("127.0.0.1", 7445)
_START_S_MAX: Final = 120.0
_POLL_S: Final = 0.25
# The service repeats this at each start, so that a restored ledger is readable too. SQLite gives the write-ahead log
# the permissions of its database.
_DROP_IN: Final = """# Written by 'tapmesh board guest-page'.
[Service]
StateDirectoryMode=0710
ExecStartPre=-/usr/bin/find {directory} -maxdepth 1 -type f -name {file}* -exec chmod 640 {{}} +
"""


def set_up(machine: Machine, settings: Path, domain: str | None, database: str | None) -> None:
    """Start the page now and at every boot, or raise `BoardError`. Repeating this is harmless."""
    with machine.exclusively():
        device = None if database else find_device(machine)
        ledger = str(database if device is None else device.directory / _LEDGER_FILE)
        if device is not None and not Path(ledger).exists():
            raise BoardError(
                "this machine has no ledger. Start it with 'sudo tapmesh board setup', or give a PostgreSQL address "
                "with --ledger. Nothing was changed"
            )
        parameters = {"settings_file": settings, "ledger_address": ledger, "state": machine.path(STATE)}
        load_preflight("guest-page").check(parameters | {"endpoint": _ENDPOINT})
        if domain is not None:
            nginx.require_certificate(machine, domain)
        text = "".join(read_secret_lines(settings, meaning="the guest page's settings"))
        machine.write_for("guest-page", _SETTINGS, f"{text}\n", private=True)
        quoted = json.dumps(ledger, ensure_ascii=False)
        machine.write_for("guest-page", _ENVIRONMENT, f"TAPMESH_LEDGER={quoted}\n", private=True)
        if device is not None:
            _share_ledger(device)
        _start(machine)
        if domain is not None:
            nginx.serve(machine, domain)
    address = f"http://{_ENDPOINT}/" if domain is None else f"https://{domain}/"
    if domain is None and nginx.served_domain(machine) is None:
        machine.say("Guests cannot reach it yet: add --domain, or put your own HTTPS proxy in front of it.")
    machine.say("At the office, run 'tapmesh payouts fetch' once: it tests the page, and sends it any printed codes.")
    machine.say(f"READY: the guest page runs on {address}, and starts by itself at every boot.")


def _drop_ins(device: BoardDevice) -> list[str]:
    """Each unit that uses the device's directory sets its mode when it starts."""
    units = {device.units.program(program) for program in ("gateway", "settlement", "reader", "dashboard")}
    return [f"/etc/systemd/system/{unit}.d/guest-page.conf" for unit in sorted({*units, device.units.fiscal})]


def _share_ledger(device: BoardDevice) -> None:
    machine = device.machine
    for path in _drop_ins(device):
        machine.write(path, _DROP_IN.format(directory=device.directory, file=_LEDGER_FILE))
    machine.systemctl("daemon-reload")
    with machine.as_service_user():
        for child in (child for child in device.directory.iterdir() if not child.is_symlink()):
            is_ledger = child.name.startswith(_LEDGER_FILE)
            child.chmod(0o640 if is_ledger else child.stat().st_mode & 0o700)
        device.directory.chmod(0o710)


def _start(machine: Machine) -> None:
    with machine.pending_restart("guest-page") as has_changed:
        machine.start(UNIT, anew=has_changed)
    started, deadline = machine.unit_state(UNIT), time.monotonic() + _START_S_MAX
    while started.is_running and machine.unit_state(UNIT) == started and time.monotonic() < deadline:
        if machine.is_listening(_ENDPOINT):
            return
        machine.pause(_POLL_S)
    machine.show_journal(UNIT)
    raise BoardError("the guest page does not run. Correct the cause above, then repeat this command")


def retire(device: BoardDevice, target: Path) -> None:
    """Stop the page if it read this device's ledger, and move its claims to the retired device in `target`."""
    machine = device.machine
    if str(device.directory) not in machine.read(_ENVIRONMENT):
        return
    machine.disable([UNIT])
    if machine.path(STATE).exists():
        shutil.move(machine.path(STATE), target / "guest-page")
    for path in (*_drop_ins(device), _SETTINGS, _ENVIRONMENT):
        machine.remove(path)
    machine.systemctl("daemon-reload")
    machine.say("The guest page is stopped.")
