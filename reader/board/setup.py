"""`tapmesh board setup`: check, enrol, write the settings, start the units, and check again.

Every step finds out what is left to do, so the command can be repeated after an interruption or with another option.
"""

import os
import socket
import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.core.join_code import JoinCode
from mesh.core.kinds import SELLING, Role
from mesh.payments.doctor.checks import ExaminedDevice, StoreSummary
from mesh.payments.formatting.labels import roles_text
from mesh.payments.service.program import ACCESS_POINT
from mesh.shell.identity.keys import read_device_certificates
from mesh.shell.net.interfaces import offered_addresses, own_addresses
from mesh.shell.net.network import Endpoint
from reader.board import access_point, clock, kiosk, links, mesh_radio, nfc, plan, power_cuts
from reader.board.device import BOARD_SETTINGS, BoardDevice, find_device
from reader.board.machine import BoardError, Machine
from reader.board.plan import Changes, Settings
from reader.board.wifi import WifiPlan, WifiRequest, apply_wifi, plan_wifi, release_radios
from reader.chips.radio import NO_DEVICE
from reader.screen.loopback import KEY_FILE, LOOPBACK
from reader.screen.page_server import LAUNCH_FILE

START_S_MAX: Final = 300.0
"""After an upgrade, a device may have to rebuild its checkpoint."""
SETTLE_S: Final = 3.0
"""A unit without a status socket counts as running once it has lasted this long."""
POLL_S: Final = 0.25
FISCAL_KEY_FILE: Final = "fiscal/api-key"
"""Exists once `tapmesh fiscal setup` has run."""
_REPEAT: Final = "sudo tapmesh board setup"


@dataclass(frozen=True, slots=True)
class SetupRequest:
    """The command line. None leaves something as it is."""

    code: JoinCode | None = None
    at: Endpoint | None = None
    changes: Changes = field(default_factory=dict)
    detects_nfc: bool = False
    """True to look for an NFC reader even if one is configured."""
    kiosk: bool | None = None
    wifi: WifiRequest = field(default_factory=WifiRequest)
    network_settings: links.Profile | None = None

    @property
    def gives_network_back(self) -> bool:
        return self.network_settings is links.Profile.NONE or False in {self.wifi.access_point, self.wifi.mesh_radio}


def set_up(machine: Machine, request: SetupRequest) -> bool:
    """Set the board up and report on it. Return True if it is ready."""
    with machine.exclusively():
        device = find_device(machine)
        if not device.exists and request.code is None and request.gives_network_back:
            _give_network_back(machine, device, request)
            return False
        return _Setup(machine, device, request).run()


def _give_network_back(machine: Machine, device: BoardDevice, request: SetupRequest) -> None:
    """Undo the network settings that a retired board has kept for its next event."""
    if request.network_settings is not None:
        links.install(machine, request.network_settings)
    release_radios(machine, request.wifi)
    if request.wifi.access_point is False and "phones" in (saved := device.saved_settings()):
        machine.write(BOARD_SETTINGS, plan.render_settings(plan.apply_changes(saved, {"phones": None})))
    machine.say(
        f"NOT READY: this board is not enrolled, so only its network options were applied. Next: {_REPEAT} CODE"
    )


class _Setup:
    def __init__(self, machine: Machine, device: BoardDevice, request: SetupRequest) -> None:
        self._machine, self._device, self._request = machine, device, request
        self._changes = dict(request.changes)
        if request.wifi.access_point is not None:
            self._changes["phones"] = access_point.PHONES if request.wifi.access_point else None
        saved = device.saved_settings()
        if not device.exists:  # Somebody may have removed the last event's device without retiring it.
            saved = plan.hardware_settings(saved, {}, frozenset())
        self._saved = plan.apply_changes(saved, self._changes)
        self._has_kiosk = kiosk.is_chosen(machine) if request.kiosk is None else request.kiosk
        self._problems: list[str] = []
        """Why the board is not ready, most specific first."""
        self._started: dict[str, str] = {}
        """The invocation id of each unit that should be running."""

    def run(self) -> bool:
        wifi = self._check()
        certificate = self._enrol()
        units = self._device.units.for_roles(certificate.roles)
        if not units:
            raise BoardError(f"{certificate.name} is enrolled only as a manager, so it has no program to run")
        self._write_settings(certificate.roles, units[-1])
        clock.set_up(self._machine, self._device)
        power_cuts.persist_journal(self._machine)
        self._start_network(wifi)
        if self._start_program(units):
            self._start_fiscal_agent(certificate.roles)
        self._machine.say("\nChecking the device with 'tapmesh doctor':")
        is_healthy = self._machine.run_doctor(self._device.directory)
        for line in self._next_steps(certificate.roles, units[-1]):
            self._machine.say(line)
        self._start_kiosk(certificate.roles)  # Last, because it takes over the screen that shows this output.
        self._check_units()
        if not is_healthy:
            self._problems.append(f"see the lines marked BAD above, then run '{_REPEAT}' again")
        verdict = f"READY: {certificate.name} is running, and starts by itself at every boot."
        self._machine.say(f"NOT READY: {self._problems[0]}." if self._problems else verdict)
        return not self._problems

    @property
    def _settings(self) -> Settings:
        return self._device.effective_settings(self._saved)

    # -- Checks that need no code ----------------------------------------------------------------------------------

    def _check(self) -> WifiPlan:
        machine, device, request = self._machine, self._device, self._request
        if request.code is None and not device.is_enrolled:
            state = "has not finished joining" if device.exists else "is not enrolled"
            raise BoardError(f"this board {state}: run '{_REPEAT} CODE' with its join code. Nothing was changed")
        device.require_no_foreign_process()
        self._require_effective(self._changes)
        if request.detects_nfc:
            self._require_effective({"device": None})
        has_access_point = self._saved.get("phones") == access_point.PHONES
        has_mesh = mesh_radio.is_chosen(machine) if request.wifi.mesh_radio is None else request.wifi.mesh_radio
        missing = kiosk.missing_packages(machine) if self._has_kiosk else []
        missing += machine.missing_packages(
            (access_point.PACKAGES if has_access_point else {}) | (mesh_radio.PACKAGES if has_mesh else {})
        )
        if missing:
            raise BoardError(
                f"Debian packages are missing. Run 'sudo apt-get install {' '.join(missing)}', then repeat this "
                "command. Nothing was changed"
            )
        if request.kiosk:
            kiosk.require_free_screen(machine)
        if (interface := self._changes.get("interface")) and not own_addresses([interface]):
            raise BoardError(f"no network interface of this board has the address {interface}. Nothing was changed")
        if has_mesh and "interface" in self._settings:
            raise BoardError(
                "the setting 'interface' would keep this device off the mesh: remove it with --interface none, or add "
                "--no-mesh-radio. Nothing was changed"
            )
        path = self._changes.get("device")
        if path and path != device.effective_settings(device.saved_settings()).get("device"):
            nfc.check_path(machine, path)
        return plan_wifi(machine, request.wifi, has_access_point=has_access_point, has_mesh=has_mesh)

    def _require_effective(self, changes: Changes) -> None:
        for path, own in self._device.own_settings().items():
            for key in plan.overridden_keys(changes, own):
                raise BoardError(
                    f"{path} sets {key} = {own[key]!r}, which takes precedence over this command. Change or remove "
                    "that line, or leave the option out. No setting was changed"
                )

    # -- Enrolment and settings ------------------------------------------------------------------------------------

    def _enrol(self) -> DeviceCertificate:
        device, request = self._device, self._request
        if device.exists:
            self._machine.give_to_service_user(device.directory)
        if request.code is not None:
            device.enrol(request.code, request.at, self._settings)
        root, certificate = read_device_certificates(device.directory)
        self._machine.say(
            f"This board is {certificate.name} ({roles_text(certificate)}), venue fingerprint {root.fingerprint}."
        )
        return certificate

    def _write_settings(self, roles: frozenset[Role], program_unit: str) -> None:
        machine, device = self._machine, self._device
        if "zone" in self._changes:
            self._require_effective({"zone": self._changes["zone"]})  # Joining may have set one.
        # A reader that sells without a screen is not restarted just to get one.
        wants_screen = self._has_kiosk or not machine.unit_state(program_unit).is_running
        if roles & SELLING:
            self._choose_nfc_reader(program_unit)
        if "interface" in self._changes:
            self._saved = plan.apply_changes(self._saved, {"listen": None})  # Derived from the interface below.
        defaults = plan.default_settings(roles, self._settings, wants_screen=wants_screen)
        self._saved = plan.apply_changes(self._saved, defaults)
        if self._settings != device.effective_settings(device.saved_settings()):
            machine.request_restart("program")
        machine.write(BOARD_SETTINGS, plan.render_settings(self._saved))
        kiosk.choose(machine, wanted=self._has_kiosk)

    def _choose_nfc_reader(self, program_unit: str) -> None:
        machine, settings = self._machine, self._settings
        path, problems = _text(settings, "device"), tuple[str, ...]()
        if path is None or self._request.detects_nfc:
            found = nfc.detect(machine, _text(settings, "printer"))
            if path is None and found.problems and machine.unit_state(program_unit).is_running:
                machine.stop([program_unit])  # It detects readers too, and may have opened this one.
                found = nfc.detect(machine, _text(settings, "printer"))
            path, problems = found.path or path, found.problems
            self._saved = plan.apply_changes(self._saved, {"device": path})
        if path is None:
            machine.say(
                "No NFC reader was found. The register starts without wristbands, and takes other payments. For a "
                "register that needs none, add --nfc none."
            )
            self._problems.append(f"no NFC reader was found. Plug it in, then run '{_REPEAT}' again")
        else:
            machine.say(f"NFC reader: {path}{', so no wristbands' if path == NO_DEVICE else ''}")
        for line in (*problems, *nfc.uart_advice(machine, path)):
            machine.say(line)

    # -- Units -----------------------------------------------------------------------------------------------------

    def _watch(self, unit: str) -> None:
        self._started[unit] = self._machine.unit_state(unit).invocation

    def _has_lasted(self, unit: str) -> bool:
        state = self._machine.unit_state(unit)
        return state.is_running and state.invocation == self._started[unit]

    def _start_network(self, wifi: WifiPlan) -> None:
        links.install(self._machine, self._request.network_settings)
        for unit in apply_wifi(self._machine, self._request.wifi, wifi, _text(self._settings, "texts") or "en"):
            self._watch(unit)

    def _start_program(self, units: list[str]) -> bool:
        """Return True once the program answers on its status socket."""
        machine, (*sockets, program) = self._machine, units
        for unit in sockets:
            machine.start(unit)
        with machine.pending_restart("program") as has_changed:
            if not machine.unit_state(program).is_running:
                machine.say(f"Starting {program}")
            elif has_changed:
                machine.say(f"Restarting {program} with the new settings")
            machine.start(program, anew=has_changed)
        self._watch(program)
        deadline = time.monotonic() + START_S_MAX
        while self._has_lasted(program):
            if machine.is_serving(self._device.directory):
                return True
            if time.monotonic() > deadline:
                self._problems.append(f"{program} is still starting. Follow it with 'journalctl -fu {program}'")
                break
            machine.pause(POLL_S)
        return False

    def _start_fiscal_agent(self, roles: frozenset[Role]) -> None:
        machine, directory = self._machine, self._device.directory
        if Role.SETTLEMENT not in roles:
            return
        if (directory / FISCAL_KEY_FILE).exists():
            machine.start(self._device.units.fiscal)
            self._watch(self._device.units.fiscal)
            return
        with machine.as_service_user():
            stored = ExaminedDevice(directory, None, time.time()).stored
        if isinstance(stored, StoreSummary) and stored.config is not None and stored.config.fiscal is not None:
            self._problems.append(
                f"this event must declare its sales. Run 'tapmesh fiscal setup' as the user tapmesh with --dir "
                f"{directory} (see docs/administration/fiscal.md), then '{_REPEAT}' again"
            )

    def _start_kiosk(self, roles: frozenset[Role]) -> None:
        unit = self._device.units.kiosk
        if self._has_kiosk and roles & SELLING:
            self._machine.start(unit)
            self._watch(unit)
        elif self._request.kiosk is False:
            self._machine.disable([unit])

    def _check_units(self) -> None:
        if len(self._started) > 1:
            self._machine.pause(SETTLE_S)
        failed = [unit for unit in self._started if not self._has_lasted(unit)]
        for unit in failed:
            self._machine.show_journal(unit)
        if failed:
            self._problems.insert(0, f"{failed[0]} does not run. Correct the cause above, then run '{_REPEAT}' again")

    # -- Report ----------------------------------------------------------------------------------------------------

    def _next_steps(self, roles: frozenset[Role], program_unit: str) -> Iterator[str]:
        yield ""
        if roles & SELLING:
            yield from self._register_steps()
        elif self._has_kiosk:
            yield "This device has no register, so the kiosk stays off."
        if self._saved.get("phones") == access_point.PHONES:
            yield f"Couriers: print {access_point.POSTER}. Only root can read it, because it has the Wi-Fi password."
        yield f"Status:   sudo -u tapmesh tapmesh status {self._device.directory}"
        yield f"Messages: sudo journalctl -fu {program_unit}"

    def _register_steps(self) -> Iterator[str]:
        settings, directory = self._settings, self._device.directory
        key_file, port = directory / KEY_FILE, settings.get("screen")
        if self._has_kiosk:
            yield "Register: on this board's screen. Ctrl+Alt+F1 returns to the console, and Ctrl+Alt+F7 goes back."
        elif port is not None and key_file.exists() and (directory / LAUNCH_FILE).exists():
            with self._machine.as_service_user():
                key = key_file.read_text("utf-8", "replace").strip()
            name = f"{socket.gethostname()}.local"
            host = min(offered_addresses(), key=lambda ip: ip == ACCESS_POINT[0], default=name)
            login = f"{os.environ.get('SUDO_USER', 'root')}@{host}"
            yield f"Register: http://{LOOPBACK}:{port}/#{key}"
            yield "          Keep this address secret. Open it in a browser on this board, or on another computer"
            yield f"          after 'ssh -L {port}:{LOOPBACK}:{port} {login}'. To show it at boot, add --kiosk."
        printer = _text(settings, "printer") or ""
        if printer.startswith("/") and not self._machine.path(printer).exists():
            yield f"Printer:  {printer} was not found. Plug the printer in and switch it on, or correct --printer."
        if "tablets" in settings:
            yield "Tablets:  on the register, touch More, Tablets, Pair a tablet."
        yield f"Orders:   echo 'sale 6.50' | sudo tee /run/tapmesh/{directory.name}.orders"


def _text(settings: Mapping[str, object], key: str) -> str | None:
    value = settings.get(key)
    return value if isinstance(value, str) else None
