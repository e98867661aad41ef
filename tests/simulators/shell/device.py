"""A device of the shell simulator, restarted after every power cut or disk failure.

Everything between the disk and the transport is production code: `open_device` with its stores, verifier and prover,
the network layer and the tap loop. Only the machine underneath is simulated.
"""

import random
from collections.abc import Iterable
from functools import partial
from typing import Final

import trio

from mesh.core.kinds import Lane
from mesh.errors import StorageError
from mesh.payments.running.device import Device, open_device
from mesh.payments.running.notices import DeviceNotice, DoubleSpendDetected, ForkDetected
from mesh.payments.service.notice_text import author_name
from mesh.shell.net.network import Endpoint, Network, NetworkSettings
from reader.program.app import COMMANDS_WAITING_MAX, identity_of, verify_acknowledgements
from reader.program.journal import open_journal
from reader.program.tap_loop import TapLoop, no_card_terminal
from reader.program.telemetry import publish_latency
from reader.tap.commands import Command
from reader.tap.events import Green, Screen
from reader.tap.venue_views import VenueViews
from tests.simulators.shell.checkout import CheckoutHardware
from tests.simulators.shell.invariants import DurabilityMonitor, MonitoredLinks, MonitoredVenue, require
from tests.simulators.shell.machine import ChangeSignal, SimMachine
from tests.simulators.shell.split_payments import RunningCheckout, ScriptedOrder, SimCashier
from tests.simulators.shell.transport import MemoryNetwork, MemoryTransport

BOOT_S: Final = (2.0, 20.0)
"""The time from the end of a process to the next start."""


class ShellHost:
    """Supervises the production program on a simulated machine.

    `device` is set while the program runs, as are `terminal` and `checkout` if the device sells.
    """

    def __init__(
        self,
        machine: SimMachine,
        network: MemoryNetwork,
        monitor: DurabilityMonitor,
        zone: str,
        *,
        sells: bool,
        rng: random.Random,
        staff: SimCashier,
    ) -> None:
        self.machine, self.monitor, self.zone, self.sells = machine, monitor, zone, sells
        self.staff = staff
        self.device: Device | None = None
        self.terminal: TapLoop | None = None
        self.checkout: CheckoutHardware | None = None
        self.screens: list[Screen] = []
        """The screens shown by earlier processes."""
        self.tears = 0
        self.reported_conflicts: set[bytes] = set()
        """Ids of the wristbands whose double spend this device has reported to staff."""
        self.changed = ChangeSignal()
        self.queue = trio.Lock()
        """Serialises the guests at this checkout."""
        self._network, self._rng = network, rng
        self._scope = trio.CancelScope()
        self._restart_requested = False
        self._commands: trio.MemorySendChannel[Command] | None = None

    @property
    def name(self) -> str:
        return self.machine.name

    @property
    def opened(self) -> Device:
        """The running production device. Fails if it is down."""
        assert self.device is not None, f"{self.name} is not up"
        return self.device

    def command(self, command: Command) -> None:
        """Enter a staff command. It is dropped if the device is down."""
        if self._commands is not None and self.machine.is_on:
            self.machine.note(f"staff enter {type(command).__name__}", detail=str(command))
            self._commands.send_nowait(command)

    def all_screens(self) -> list[Screen]:
        """Return the screens shown by all processes, including the current one."""
        return [*self.screens, *(self.checkout.screens if self.checkout else ())]

    async def complete_orders(self, orders: Iterable[ScriptedOrder], patience_s: float) -> None:
        """Complete the orders in sequence across power cuts, waiting up to `patience_s` for each restart."""
        async with self.queue:
            for order in orders:
                while await self.wait_until_up(patience_s):
                    terminal, checkout = self.terminal, self.checkout
                    assert terminal is not None and checkout is not None, "the device has no checkout"
                    running = RunningCheckout(terminal, checkout, self.command, partial(self._is_running, checkout))
                    if await order.complete(running, self.staff, self.all_screens):
                        break

    def _is_running(self, checkout: CheckoutHardware) -> bool:
        return self.checkout is checkout and self.machine.is_on

    async def wait_until_up(self, seconds: float) -> bool:
        """Wait until the program is running. Return False on timeout."""
        with trio.move_on_after(seconds):
            while self.device is None or not self.machine.is_on:
                await self.changed.wait()
            return True
        return False

    async def run(self) -> None:
        """Run the program, restarting it whenever it ends, until cancelled."""
        while True:
            try:
                await self._run_process()
            except* StorageError:
                if self.machine.is_on and not self.machine.has_failed:
                    raise
            finally:
                self._clear_process()
            await trio.sleep(self._rng.uniform(*BOOT_S))
            if self._restart_requested:
                self._restart_requested = False
            elif self.machine.is_on and self.machine.has_failed:
                self.machine.next_process()
            else:
                require(not self.machine.is_on, "a device runs while it has power", f"{self.name} ended by itself")
                self.machine.boot()

    def restart(self) -> None:
        """Shut the program down cleanly and let :meth:`run` start it again."""
        self.machine.note("is stopped")
        self._restart_requested = True
        self._clear_process()
        self._scope.cancel()

    def _clear_process(self) -> None:
        if self.checkout is not None:
            self.screens += self.checkout.screens
            self.tears += self.checkout.tears
        self.device = self.terminal = self.checkout = self._commands = None
        self.changed.set()

    async def _run_process(self) -> None:
        machine = self.machine
        machine.before_start()
        with trio.CancelScope() as self._scope:
            machine.on_power_cut = self._scope.cancel
            async with open_device(machine.directory, zone=self.zone, surroundings=machine.surroundings) as device:
                machine.note(f"is open with {device.entries_held} entries")
                transport = MemoryTransport(self._network, machine, device.root)
                network = Network(device, NetworkSettings(Endpoint(self.name, 0)), machine.note, transport)
                notices = device.subscribe()
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(self._consume_notices, notices)
                    await nursery.start(network.run)
                    # No data can bypass the monitor, because no handshake completes this quickly.
                    device.links = MonitoredLinks(network, self.monitor, device)
                    if self.sells:
                        await self._open_checkout(device, nursery)
                    self.device = device
                    self.changed.set()
                    await trio.sleep_forever()

    async def _open_checkout(self, device: Device, nursery: trio.Nursery) -> None:
        venue = MonitoredVenue(
            VenueViews(device.views, lambda log_id: author_name(device, log_id), device.surroundings.monotonic_us),
            device,
        )

        def before_approval(approval: Green) -> None:
            self.monitor.check(device, approval.intent.tap_id)
            venue.before_approval(approval)

        await device.open_lane(Lane.MONEY)
        self.checkout = CheckoutHardware(self.machine, self._rng, before_approval)
        journal = await open_journal(device)
        surroundings = self.machine.surroundings
        self.terminal = TapLoop(
            self.checkout,
            journal,
            venue,
            identity_of(device),
            self.checkout,
            surroundings,
            ask_card_terminal=no_card_terminal,
            precedence=device.precedence,
        )
        self._commands, receive = trio.open_memory_channel[Command](COMMANDS_WAITING_MAX)
        nursery.start_soon(self.terminal.run, receive)
        nursery.start_soon(verify_acknowledgements, device)
        nursery.start_soon(publish_latency, self.terminal.recorder, device)

    async def _consume_notices(self, notices: trio.MemoryReceiveChannel[DeviceNotice]) -> None:
        async for notice in notices:
            match notice:
                case DoubleSpendDetected(conflict, proof):
                    self.machine.note(f"reports a conflict on {conflict.card.hex()}", proof)
                    if self.machine.is_on:
                        self.reported_conflicts.add(conflict.card)
                case ForkDetected(log_id, from_seq):
                    require(False, "no honest device forks", f"{self.name}: log {log_id.hex()} from {from_seq}")
                case _:
                    self.machine.note(type(notice).__name__)
