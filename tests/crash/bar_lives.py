"""A real reader on a simulated disk, across power cuts. A "life" is one process lifetime.

`open_device`, the journal, the tap loop and the chip profile are production code. The chip, disk, power and time are
simulated (:mod:`tests.simulators.shell.machine`).
"""

import random
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import trio
import trio.testing

from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.errors import StorageError
from mesh.payments.entries.rules import RULES_LATEST
from mesh.payments.running.device import Device, open_device
from mesh.payments.views.config.automerge_document import ConfigFields, make_initial_change
from mesh.testing.disk import Disk, DiskVfs, Image
from mesh.testing.virtual.authority import EnrolledDevice, VenueAuthority
from mesh.testing.virtual.trace import Trace
from reader.chips.image import blank_image
from reader.chips.timing import Chip
from reader.orders.intent import OpenIntent
from reader.program.app import COMMANDS_WAITING_MAX, identity_of
from reader.program.disk_check import monitor_disk
from reader.program.journal import DeviceJournal, open_journal
from reader.program.tap_loop import TapLoop
from reader.tap.commands import Command, NewOrder
from reader.tap.events import Screen
from reader.tap.venue_views import VenueViews
from tests.simulators.shell.checkout import CheckoutHardware, EmulatedWristband, TearPoint
from tests.simulators.shell.machine import SimMachine
from tests.support.manager_pin import STORED_PIN

START_MINOR: Final = 2_000
"""The wristband's initial balance."""
ANSWER_S: Final = 5.0
AWAY_S: Final = 0.8
"""Two polls, so that the terminal notices that the wristband is gone."""
EVENT: Final = b"evnt"
CARD_ID_KEY: Final = bytes(16)
CARD_MAC_KEY: Final = bytes(range(16))


@dataclass
class Life:
    """The handles through which a test operates a running reader."""

    device: Device
    terminal: TapLoop
    counter: CheckoutHardware
    commands: trio.MemorySendChannel[Command]
    left_open: Sequence[OpenIntent]
    """Unresolved intents from earlier lives."""
    journal: DeviceJournal

    async def types(self, command: Command) -> None:
        since = len(self.counter.screens)
        self.commands.send_nowait(command)
        await self.counter.wait_for_screen(since, ANSWER_S)

    async def holds(
        self, band: EmulatedWristband, pull: TearPoint | None = None, *, after_bytes: int | None = None
    ) -> Screen | None:
        """Present a wristband and return the resulting screen, or None on timeout."""
        since = len(self.counter.screens)
        self.counter.present(band, pull, after_bytes=after_bytes)
        screen = await self.counter.wait_for_verdict(since, ANSWER_S)
        self.counter.remove_wristband()
        await trio.sleep(AWAY_S)
        return screen


type Person = Callable[[Life], Awaitable[None]]


async def nothing(life: Life) -> None:
    """A script that only starts the reader."""


class Bar:
    """One reader across restarts, each on a disk supplied by the test."""

    def __init__(self, vfs: DiskVfs, directory: Path, enrolled: EnrolledDevice | None = None) -> None:
        self._vfs = vfs
        venue = VenueAuthority()
        self.enrolled = enrolled or venue.device("bar A", Role.READER, Role.TILL, Role.MANAGER)
        self.other_bar = venue.device("bar B", Role.READER)
        self.has_peers = False
        self.trace = Trace()
        certificate = self.enrolled.certificate
        files = self.enrolled.write_directory(directory / certificate.name)
        self.machine = SimMachine(1, certificate, files, vfs, self.trace)
        self.screens: list[Screen] = []
        """All screens shown so far, across restarts."""

    @property
    def disk(self) -> Disk:
        return self.machine.disk

    def insert(self, disk: Disk) -> None:
        self.machine.disk = self._vfs.insert(disk)

    def live(self, person: Person) -> bool:
        """Run the reader until the script ends. Return False if a disk error or power cut stopped it."""
        self.machine.before_start()
        try:
            trio.run(self._live, person, clock=trio.testing.MockClock(autojump_threshold=0))
        except* StorageError:
            assert self.disk.is_off or self.disk.failed, "the disk is not to blame"
        return not self.disk.is_off and not self.disk.failed

    async def _live(self, person: Person) -> None:
        machine = self.machine
        with trio.CancelScope() as scope:
            machine.on_power_cut = scope.cancel
            async with open_device(machine.directory, surroundings=machine.surroundings) as device:
                await device.open_lane(Lane.MONEY)
                counter = CheckoutHardware(machine, random.Random(1), lambda green: None)
                venue = VenueViews(device.views, lambda log_id: log_id.hex(), has_peers=lambda: self.has_peers)
                journal = await open_journal(device)
                left_open = journal.open_intents
                identity = identity_of(device)
                # Scripts send the card terminal's results themselves.
                terminal = TapLoop(
                    counter,
                    journal,
                    venue,
                    identity,
                    counter,
                    machine.surroundings,
                    ask_card_terminal=lambda request: None,
                )
                send, receive = trio.open_memory_channel[Command](COMMANDS_WAITING_MAX)
                try:
                    async with trio.open_nursery() as nursery:
                        nursery.start_soon(monitor_disk, journal.storage, device, counter.show_foreign_tag)
                        nursery.start_soon(terminal.run, receive)
                        await person(Life(device, terminal, counter, send, left_open, journal))
                        nursery.cancel_scope.cancel()
                finally:
                    self.screens += counter.screens


@dataclass(frozen=True, slots=True)
class InitialState:
    """The initial state of each case: a synced disk and a funded wristband."""

    disk: Image
    logs: frozenset[bytes]
    band: EmulatedWristband


def prepare_venue(bar: Bar, chip: Chip, *, rules: int = RULES_LATEST) -> InitialState:
    """Publish the venue configuration and top up one wristband, using the reader as manager and till."""
    band, logs = EmulatedWristband("the wristband", blank_image(b"serial 1", chip)), list[bytes]()

    async def prepare(life: Life) -> None:
        control = await life.device.open_lane(Lane.CONTROL)
        fields = ConfigFields(
            name="Test venue",
            currency="EUR",
            exponent=2,
            zones=("north",),
            per_tap_cap_minor=5_000,
            event=EVENT,
            card_id_key=CARD_ID_KEY,
            card_mac_key=CARD_MAC_KEY,
            rules=rules,
            override_pin=STORED_PIN,
        )
        await life.device.append(Lane.CONTROL, Kind.VENUE_CHANGE, make_initial_change(control, fields))
        await life.device.append(Lane.CONTROL, Kind.DEVICE, bar.other_bar.certificate.der)
        await life.types(NewOrder(Operation.TOP_UP, START_MINOR))
        await life.holds(band)
        logs.extend(life.device.own_logs)

    assert bar.live(prepare)
    return InitialState(bar.disk.medium.at_rest(), frozenset(logs), band)
