"""A venue whose devices run the production programs on simulated machines, in one process and on virtual time.

Registers run `reader.program.app.serve`, from the typed line to the stores. Only the disk, the network transport and
the antenna are simulated, as in `tests.simulators.shell`.
"""

import math
import random
from copy import replace
from dataclasses import dataclass
from functools import cache
from pathlib import Path

import trio

from mesh.core.kinds import Kind, Lane, Role
from mesh.errors import StorageError
from mesh.payments.entries.catalogue import Catalogue, Product
from mesh.payments.entries.staff import Cashier, StaffList, hash_pin
from mesh.payments.formats.offline_limits import ConfiguredLimits
from mesh.payments.running.device import open_device
from mesh.payments.service.program import Program, ProgramOptions
from mesh.payments.views.config.automerge_document import make_initial_change
from mesh.shell.net.network import Endpoint, Network, NetworkSettings
from mesh.testing.disk import simulated_disk
from mesh.testing.virtual.authority import VenueAuthority
from mesh.testing.virtual.trace import Trace
from reader.program.app import ScreenOptions, serve
from reader.program.equipment import EquipmentOptions
from tests.simulators.shell.checkout import CheckoutHardware
from tests.simulators.shell.machine import SimMachine
from tests.simulators.shell.transport import MemoryNetwork, MemoryTransport
from tests.support.manager_pin import STORED_PIN
from tests.support.rules import make_config

CUP, GLASS = 7, 8
PRODUCTS = (
    Product(1, "Beer", "", 653, 1900, deposit=CUP, staff_minor=301),
    Product(2, "Wine", "", 789, 1900, deposit=GLASS),
    Product(3, "Fries", "", 441, 1900, away_rate=700, staff_minor=200),
    Product(4, "Soup", "", 517, 550),
    Product(5, "Water", "", 0, 700),
    Product(6, "Sticker", "", 102, None),
    Product(CUP, "Cup", "", 200, 1900),
    Product(GLASS, "Glass", "", 333, None),
)
CASHIERS = ("Anna", "Bert", "Cleo", "Dana", "Emil")
"""In the order of their numbers, from 1."""
REGISTERS = (
    ("Bar A", Role.READER, Role.TILL),
    ("Bar B", Role.READER),
    ("Bar B", Role.READER, Role.TILL),
    ("Till", Role.TILL),
)
VOUCHER_KEY = b"m" * 16
UNLIMITED = 10**6
CONFIG = make_config(
    zones=("field",),
    per_tap_cap_minor=20_000,
    event=b"2031",
    limits=ConfiguredLimits(UNLIMITED, 200, 200, top_up_cap_minor=UNLIMITED, payout_cap_minor=UNLIMITED),
    card_mac_key=VOUCHER_KEY,
    override_pin=STORED_PIN,
)
OPENING_MS = 1_940_860_800_000
"""2031-07-03 16:00 UTC."""
SLOT_MS = 300_000
QUIET_S = 0.4
"""Longer than one poll of the antenna, after which a register has nothing more to show."""
VIRTUAL_TIMEOUT_S = 120
STAFF_EVENTS = {
    *("amber", "green", "red", "paid", "refused", "balance"),
    *("report", "receipt", "top_up_receipt", "drawer", "signed_in", "closed"),
}


def pin_of(name):
    return str(4711 + CASHIERS.index(name))


@cache
def _cashier(name, pin=None):
    return Cashier(1 + CASHIERS.index(name), name, hash_pin(pin or pin_of(name), bytes(16)))


class WallClock:
    """Gives each visit its own five minutes, so that none spans two hours."""

    def __init__(self):
        self._slot_ms, self._since_s = OPENING_MS, 0.0

    def next_slot(self):
        self._slot_ms, self._since_s = self._slot_ms + SLOT_MS, trio.current_time()

    def now_ms(self):
        return self._slot_ms + min(SLOT_MS - 1, round(1000 * (trio.current_time() - self._since_s)))


@dataclass(frozen=True)
class Screen:
    """One event of a register's console, in both its forms."""

    event: str
    text: str
    fields: dict

    @property
    def name(self):
        return self.fields.get("notice", self.event)


async def _sell(program, antenna):
    await serve(program, antenna, ScreenOptions(), EquipmentOptions("by hand"), ())


class Host:
    """A device that starts again after each power cut. It also serves as its program's `Output`."""

    def __init__(self, venue, enrolled, directory, vfs):
        self.certificate = enrolled.certificate
        self.bar, self.serial, self.roles = self.certificate.name, self.certificate.serial, self.certificate.roles
        self.directory = enrolled.write_directory(directory / str(self.serial))
        self.machine = SimMachine(f"{venue.seed}/{self.serial}", self.certificate, self.directory, vfs, Trace(None))
        self.machine.name = f"{self.bar} {self.serial}"
        self.machine.surroundings = replace(
            self.machine.surroundings, unix_ms=venue.clock.now_ms, checkpoint_entries=64
        )
        self.device = self.antenna = self._keyboard = None
        self.body = _sell
        """What a register's next process does."""
        self._venue, self._screens, self._scope = venue, [], trio.CancelScope()

    def emit(self, event, text, /, **fields):
        if self.machine.is_on and event in STAFF_EVENTS:
            self._venue.transcript.append(f"{self.machine.name}: {' '.join(text.replace('--', '').split())}")
            self._screens.append(Screen(event, text, fields))

    reply = emit

    async def type(self, line):
        """Type a line, and return the screens that follow."""
        self._venue.transcript.append(f"{self.machine.name}> {line}")
        self._keyboard.send_nowait(line)
        return await self._read_screens()

    async def present(self, wristband, tear_at=None):
        """Hold a wristband to the reader, take it away, and return the screens that follow."""
        self._venue.transcript.append(f"{self.machine.name}> ({wristband.name})")
        self.antenna.present(wristband, tear_at)
        screens = await self._read_screens()
        self.antenna.remove_wristband()
        await trio.sleep(2 * QUIET_S)
        return screens

    async def cut_power(self):
        self.machine.cut_power()
        return await self._read_screens()

    async def _read_screens(self):
        """Wait for a response. A power cut appears as a `restart` screen, followed by the screens of the restart."""
        boots = self.machine.power_cuts
        await until(lambda: self._screens or self.machine.power_cuts > boots)
        await trio.sleep(QUIET_S)
        self.machine.disk.cut_at = None
        if not self.machine.is_on or self.machine.power_cuts > boots:
            await self._venue.synchronise()
            await trio.sleep(QUIET_S)
        screens, self._screens = self._screens, []
        return screens

    async def run(self):
        while True:
            try:
                await self._run_program()
            except* StorageError:
                if self.machine.is_on:
                    raise
            self.device = None
            await trio.sleep(1)
            if not self.machine.is_on:
                self._venue.transcript.append(f"{self.machine.name}: POWER CUT")
                self._screens.append(Screen("restart", "", {}))
                self.machine.boot()

    def restart(self):
        self.device = None
        self._scope.cancel()

    async def _run_program(self):
        machine = self.machine
        machine.before_start()
        with trio.CancelScope() as self._scope:
            machine.on_power_cut = self._scope.cancel
            async with (
                open_device(self.directory, zone="field", surroundings=machine.surroundings) as device,
                trio.open_nursery() as nursery,
            ):
                transport = MemoryTransport(self._venue.network, machine, device.root)
                network = Network(device, NetworkSettings(Endpoint(machine.name, 0)), transport=transport)
                await nursery.start(network.run)
                self._keyboard, typed = trio.open_memory_channel(math.inf)
                self.device, self.antenna = device, CheckoutHardware(machine, random.Random(self._venue.seed), None)
                if Role.MANAGER not in self.roles:
                    options = ProgramOptions(device.identity.directory, None, None, (), False, None, True, False)
                    await self.body(Program(device, network, self, options, typed), self.antenna)

    def write_stores(self):
        """Copy the simulated disk into the device's directory, where the commands can read it."""
        for path, data in self.machine.disk.medium.at_rest().items():
            Path(path).write_bytes(data)


class Venue:
    def __init__(self, seed, directory, resources, registers=REGISTERS):
        self.seed, self.clock, self.network = seed, WallClock(), MemoryNetwork(seed)
        self.transcript = []
        """Every typed line and screen, to explain a failure."""
        self.authority = VenueAuthority("Riverside")
        self.office, *self.registers = self._hosts = [
            Host(self, self.authority.device(*device), directory, resources.enter_context(simulated_disk()))
            for device in (("office", Role.MANAGER), *registers)
        ]

    async def open(self, nursery, **settings):
        """Start the devices, and publish the configuration, the certificates and the price list."""
        for host in self._hosts:
            nursery.start_soon(host.run)
        await until(lambda: self.office.device)
        office = self.office.device
        change = make_initial_change(await office.open_lane(Lane.CONTROL), replace(CONFIG, **settings))
        await office.append(Lane.CONTROL, Kind.VENUE_CHANGE, change)
        for host in self._hosts:
            await office.append(Lane.CONTROL, Kind.DEVICE, host.certificate.der)
        await office.append(Lane.CONTROL, Kind.CATALOGUE, Catalogue(PRODUCTS).encode())
        await self.synchronise()
        for host in self.registers:  # A clean shutdown makes the configuration durable, as enrolment does.
            host.restart()
        await self.synchronise()

    async def publish_staff(self, names, supervisors=None, **pins):
        office = self.office.device
        replaced = tuple(staff.digest for staff in office.views.staff.rivals())
        staff = StaffList(bytes(16), tuple(_cashier(name, pins.get(name)) for name in names), replaced)
        if supervisors is not None:
            staff = replace(staff, supervisors=frozenset(_cashier(name).number for name in supervisors))
            await office.append(Lane.CONTROL, Kind.SUPERVISORS, staff.encode_supervisors())
        await office.append(Lane.CONTROL, Kind.STAFF, staff.encode())
        await self.synchronise()

    async def synchronise(self):
        """Wait until every device is running and has every entry."""
        await until(
            lambda: (
                all(host.device and host.machine.is_on for host in self._hosts)
                and len({host.device.node.frontier.digest() for host in self._hosts}) == 1
            )
        )

    async def close(self):
        """Let the stores commit what they have received, and make them available to the commands."""
        await self.synchronise()
        for host in self._hosts:
            await host.device.replica.flushed()
            host.write_stores()


async def until(condition):
    with trio.fail_after(VIRTUAL_TIMEOUT_S):
        while not condition():  # noqa: ASYNC110 - virtual time
            await trio.sleep(0.1)
