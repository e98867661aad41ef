"""A simulated device: the disk, location and power state that outlive its processes.

Each boot starts a `SimProcess`, a peer manager and, on bars and tills, a checkout. A power cut ends them, tears any NFC
write in progress, loses unsynced disk writes and resets all connections.
"""

import random
from collections.abc import Callable
from typing import Protocol

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import SELLING
from mesh.replication.contacts import Address, Contact
from mesh.replication.overlay import LINKS_WANTED
from mesh.testing.scenario import LinkQuality
from mesh.testing.venue_sim.card_terminal import SimCardTerminal
from mesh.testing.venue_sim.checkout import SimCheckout
from mesh.testing.venue_sim.peer_manager import SimPeerManager, address_of
from mesh.testing.venue_sim.process import ProcessEnvironment, SimProcess
from mesh.testing.virtual.authority import EnrolledDevice
from mesh.testing.virtual.storage import SimStorage
from mesh.testing.virtual.store import BatchPool
from reader.tap.events import Screen


class DeviceEnvironment(ProcessEnvironment, Protocol):
    """The part of `World` that a device uses."""

    batch_pool: BatchPool
    devices: dict[str, SimDevice]

    def make_process(self, device: SimDevice) -> SimProcess: ...

    def network_changed(self) -> None: ...

    def on_screen(self, device: SimDevice, screen: Screen) -> None: ...

    def on_booted(self, device: SimDevice) -> None: ...


class SimDevice:
    def __init__(
        self,
        world: DeviceEnvironment,
        enrolled: EnrolledDevice,
        zone: str,
        rng: random.Random,
        *,
        fsync_ms: tuple[float, float],
        links_wanted: int = LINKS_WANTED,
        quality: LinkQuality | None = None,
        name: str | None = None,
    ) -> None:
        """`name` defaults to the certificate's. Set it to distinguish a clone that has the same keys."""
        self.world = world
        self.enrolled = enrolled
        self.name = enrolled.certificate.name if name is None else name
        self.zone = zone
        self.zone_names: dict[str, str] = {}
        """New names of renamed zones in this device's settings. `zone` stays the physical location."""
        self.rng = rng
        self.network_quality = quality
        self._accepted = 0
        self.storage = SimStorage(world.clock, rng, fsync_ms, world.batch_pool)
        self.storage.on_failure = self.crash
        self.process: SimProcess | None = None
        self.checkout: SimCheckout | None = None
        self.card_terminal = SimCardTerminal(world.clock, random.Random(f"{self.name} {rng.random()}"))
        self.program: Callable[..., SimProcess] = SimProcess
        """The process class to start at boot. Adversaries replace it."""
        self.boots = 0
        self.broken_durability_claims = 0
        """Replicated logs that lost entries in a power cut after the device had reported them durable."""
        self.is_lost = False
        """True if the device has failed permanently."""
        self.is_honest = True
        self.clock_offset_ms = 0
        self.links_wanted = links_wanted
        self.peer_manager: SimPeerManager | None = None
        self.address = address_of(self.name, zone)
        self.static_peers: tuple[Address, ...] = ()
        self.saved_contacts: tuple[Contact, ...] = ()
        self.saved_hints: tuple[Contact, ...] = ()

    @property
    def certificate(self) -> DeviceCertificate:
        return self.enrolled.certificate

    @property
    def zone_name(self) -> str:
        """The zone that the device announces."""
        return self.zone_names.get(self.zone, self.zone)

    @property
    def accepted(self) -> int:
        """The number of new entries received, across all restarts."""
        return self._accepted + (0 if self.process is None else self.process.accepted)

    @property
    def sells(self) -> bool:
        return bool(self.certificate.roles & SELLING)

    @property
    def is_up(self) -> bool:
        return self.process is not None

    # -- Power -----------------------------------------------------------------------------------------------------

    def boot(self) -> None:
        """Start a process from the stored state, unless the device is running or lost."""
        if self.is_lost or self.process is not None:
            return
        process = self.process = self.world.make_process(self)
        self.boots += 1
        self.world.trace.note(self.world.clock.now_us, self.name, "boot")
        process.start()
        if self.process is not process:
            return
        self._start_peer_manager(process)
        if self.sells:
            self.checkout = SimCheckout(
                process, self.rng, lambda screen: self.world.on_screen(self, screen), self.card_terminal
            )
        self.world.on_booted(self)

    def power_cut(self, off_s: float | None) -> None:
        """Cut the power for `off_s` seconds, or permanently if None."""
        if self.process is None:
            return
        if self.checkout is not None:
            self.checkout.on_power_loss()
        claimed = self.process.claimed_durable
        # This must precede `_end_process`, which discards the commit in progress that may yet survive.
        self.storage.power_cut()
        self._end_process("power cut")
        heights = {log_id: self.storage.replica.height(log_id) for log_id in claimed}
        self.broken_durability_claims += sum((heights[log_id] or 0) < seq for log_id, seq in claimed.items())
        self._schedule_boot(off_s)

    def crash(self, off_s: float = 2.0) -> None:
        """Kill the process and restart it after `off_s` seconds, as a service manager does."""
        if self.process is None:
            return
        if self.checkout is not None:
            self.checkout.on_power_loss()
        self._end_process("crash")
        self._schedule_boot(off_s)

    def restart(self) -> None:
        """Stop the program and start it again at once. A device that is off stays off."""
        if self.process is not None:
            self.switch_off()
            self.boot()

    def switch_off(self) -> None:
        """Stop the program until the next :meth:`boot`."""
        if self.process is None:
            return
        if self.checkout is not None:
            self.checkout.on_power_loss()
        self._end_process("stop")

    def _end_process(self, reason: str) -> None:
        process, self.process, self.checkout, self.peer_manager = self.process, None, None, None
        assert process is not None
        self._accepted += process.accepted
        self.world.trace.note(self.world.clock.now_us, self.name, reason)
        process.end()
        for link in list(process.links.values()):
            self.world.network.reset(link.end.connection)

    def _schedule_boot(self, off_s: float | None) -> None:
        if off_s is None:
            self.is_lost = True
            return
        self.world.clock.after(off_s, self.boot)

    # -- Peers -----------------------------------------------------------------------------------------------------

    def schedule_discovery(self) -> None:
        if self.peer_manager is not None:
            self.peer_manager.schedule_discovery()

    def move_to(self, zone: str) -> None:
        """Carry the device to another zone, and tell its program so."""
        self.peer_manager = None
        self._relocate(zone)
        if self.process is not None:
            self.process.on_moved(self.zone_name)
            self._start_peer_manager(self.process)

    def roam_to(self, zone: str) -> None:
        """Carry the device to another zone's network. It goes on announcing the zone that it had."""
        if zone != self.zone:
            self.zone_names[zone] = self.zone_name
            self._relocate(zone)

    def _relocate(self, zone: str) -> None:
        self.zone, self.address = zone, address_of(self.name, zone)
        for link in [] if self.process is None else list(self.process.links.values()):
            self.world.network.reset(link.end.connection)
        self.world.network_changed()

    def _start_peer_manager(self, process: SimProcess) -> None:
        self.peer_manager = SimPeerManager(self, process, self.world.devices)
        self.peer_manager.start()
