"""The device on a board: finding it, enrolling it, and its settings files."""

import hashlib
import json
import re
import shutil
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

from mesh.commands.output import most_severe_error
from mesh.commands.running import run_interruptible
from mesh.core.join_code import JoinCode
from mesh.errors import TapmeshError
from mesh.payments.doctor.settings import default_zone
from mesh.payments.formats.join import CodeAlreadyUsed
from mesh.payments.formats.programs import needs_zone
from mesh.payments.join.client import DeviceMismatch, join_venue
from mesh.payments.service.settings import SETTINGS_FILE, read_settings_file
from mesh.shell.identity.enrolment import REQUEST_FILE, VenueMismatch
from mesh.shell.identity.keys import CERTIFICATE_FILE, read_device_certificates
from mesh.shell.join.stream import ConnectionLost
from mesh.shell.net.network import Endpoint
from mesh.shell.storage.bootstrap import SAVED_BOOTSTRAP_FILE
from mesh.shell.storage.store import OWN_FILE, REPLICA_FILE
from mesh.shell.system.files import replace_advisory_file
from mesh.shell.system.lock import StoreInUse, is_locked
from mesh.shell.system.runtime import SYSTEM_RUNTIME
from reader.board.machine import BoardError, Machine
from reader.board.plan import Settings, Units

STATE: Final = "/var/lib/tapmesh"
BOARD_SETTINGS: Final = "/etc/tapmesh/board.toml"
MACHINE_SETTINGS: Final = "/etc/tapmesh/device.toml"
OFFICE_CLOCK_FILE: Final = "office-clock.json"
"""The office's time and time zone, from joining until setup has applied them: [boot id, time of the boot, zone]."""
_DEFAULT_NAME: Final = "device"
_USED_CODE_FILE: Final = "join-code.sha256"
"""Recognises the code that enrolled the device, so that repeating the command does not need the office."""
_INSTANCE_NAME: Final = re.compile(r"[A-Za-z0-9_.:-]+")
_NEXT_EVENT: Final = "run 'sudo tapmesh board retire' first, then repeat this command. Nothing was changed"


@dataclass(frozen=True, slots=True)
class BoardDevice:
    """The board's device directory, which need not exist yet."""

    machine: Machine
    directory: Path

    @property
    def units(self) -> Units:
        return Units(self.directory.name)

    @property
    def exists(self) -> bool:
        return _is_device(self.directory)

    @property
    def has_joined(self) -> bool:
        """False while the directory has only the keys of an enrolment request."""
        return any((self.directory / name).exists() for name in (CERTIFICATE_FILE, OWN_FILE, REPLICA_FILE))

    @property
    def is_enrolled(self) -> bool:
        """True once an enrolment has run to its end."""
        has_data = any((self.directory / name).exists() for name in (SAVED_BOOTSTRAP_FILE, OWN_FILE))
        return has_data and (self.directory / CERTIFICATE_FILE).exists()

    def saved_settings(self) -> Settings:
        return read_settings_file(self.machine.path(BOARD_SETTINGS))

    def own_settings(self) -> dict[Path, Settings]:
        """Return the owner's settings by file, in ascending precedence."""
        paths = (self.machine.path(MACHINE_SETTINGS), self.directory / SETTINGS_FILE)
        return {path: read_settings_file(path) for path in paths}

    def effective_settings(self, saved: Settings) -> Settings:
        return {key: value for layer in (saved, *self.own_settings().values()) for key, value in layer.items()}

    def require_no_foreign_process(self) -> None:
        """Refuse a device that somebody has started in a terminal."""
        programs = map(self.units.program, ("reader", "courier", "gateway", "settlement"))
        if is_locked(self.directory) and all(self.machine.unit_state(unit).is_stopped for unit in programs):
            raise BoardError(
                f"a program that was started by hand is using {self.directory}: stop it, then repeat this command. "
                "Nothing was changed"
            )

    def enrol(self, code: JoinCode, at: Endpoint | None, settings: Settings) -> None:
        """Join the code's event. On an enrolled board, check that the code is this device's."""
        interface = value if isinstance(value := settings.get("interface"), str) else None
        digest, used = hashlib.sha256(str(code).encode()).hexdigest().encode(), self.directory / _USED_CODE_FILE
        with self.machine.as_service_user():
            if used.exists() and used.read_bytes() == digest and not self._lacks_zone(settings):
                return
            with suppress(OSError):
                self.directory.rmdir()  # systemd creates an empty one for a unit that is started too early.
            self._join(code, at, interface)
            replace_advisory_file(used, digest)

    def _lacks_zone(self, settings: Settings) -> bool:
        """Such a device cannot start, so only joining again brings it a zone that the office has added since."""
        roles = read_device_certificates(self.directory)[1].roles
        return needs_zone(roles) and "zone" not in settings and default_zone(self.directory) is None

    def _join(self, code: JoinCode, at: Endpoint | None, interface: str | None) -> None:
        name = read_device_certificates(self.directory)[1].name if self.is_enrolled else None
        join = partial(join_venue, code, self.directory, at=at, interface=interface, report=self.machine.say)
        was_blank = not self.directory.exists()
        failure: TapmeshError | None = None
        try:
            clock = run_interruptible(join).clock
            saved = [SYSTEM_RUNTIME.since_start()[0], clock.boot_ms, clock.time_zone]
            replace_advisory_file(self.directory / OFFICE_CLOCK_FILE, json.dumps(saved).encode())
        except* TapmeshError as errors:
            failure = most_severe_error(errors)
        match failure:
            case None | StoreInUse():
                return  # If the device is running, the office has confirmed the code, and updates arrive by sync.
            case VenueMismatch():
                raise BoardError(f"this board still belongs to another event: {_NEXT_EVENT}") from failure
            case DeviceMismatch():
                current = "has begun to join as another device" if name is None else f"is already enrolled as {name}"
                raise BoardError(
                    f"this board {current}, and the code is for a different one. To replace it, {_NEXT_EVENT}"
                ) from failure
            case CodeAlreadyUsed() if was_blank:
                # The new keys can never be certified, and would tie the board to the name on that code.
                shutil.rmtree(self.directory, ignore_errors=True)
                raise failure
            case ConnectionLost() if name is None:
                raise ConnectionLost(f"{failure}. Repeat this command with the same code") from failure
            case _:
                if name is not None:
                    self.machine.say(
                        f"This board is already enrolled as {name}. To change its options, leave the code out. To move "
                        "it to another event, run 'sudo tapmesh board retire' first."
                    )
                raise failure


def find_device(machine: Machine) -> BoardDevice:
    """Return the board's device, however it was enrolled, or the place for a new one."""
    state = machine.path(STATE)
    found = sorted(path for path in state.glob("[!.]*") if _is_device(path))
    if len(found) > 1:
        raise BoardError(
            f"this machine has several devices ({', '.join(map(str, found))}), but 'tapmesh board' manages only one. "
            f"Use systemctl for them, or move those that you no longer use out of {state}. Nothing was changed"
        )
    directory = found[0] if found else state / _DEFAULT_NAME
    if not _INSTANCE_NAME.fullmatch(directory.name):
        raise BoardError(
            f"systemd cannot run a device in {directory}: rename it to {_DEFAULT_NAME!r}. Nothing was changed"
        )
    return BoardDevice(machine, directory)


def _is_device(directory: Path) -> bool:
    return any((directory / name).exists() for name in (CERTIFICATE_FILE, REQUEST_FILE, OWN_FILE, REPLICA_FILE))
