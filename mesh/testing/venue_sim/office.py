"""The `tapmesh venue` commands on a simulated office (administration host).

Key distribution, revocation cutoffs and configuration changes are production code. The certificate registry is not
simulated. Unlike a real office, this one stays connected between commands.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from typing import Final

from mesh.core.chain import EntryBatch
from mesh.core.kinds import Kind, Lane
from mesh.office.cutoff.history import read_history
from mesh.office.cutoff.plan import plan_cutoff
from mesh.payments.running.key_distribution import distribute_keys, rotate
from mesh.payments.views.config.automerge_document import BadEdit, ConfigEdit, make_change
from mesh.replication.frontier import Segment
from mesh.testing.venue_sim.device import SimDevice
from mesh.testing.venue_sim.process import SimProcess
from mesh.testing.venue_sim.world import World
from mesh.testing.virtual.authority import EnrolledDevice
from mesh.testing.virtual.coroutines import wait_for
from mesh.testing.virtual.store import MemoryStore

COMMIT_POLL_S: Final = 0.02
PUBLISH_TIMEOUT_S: Final = 10.0
REPLICAS_BEFORE_RESTORE: Final = 2
"""Two replicas are required because a fault may still destroy one."""


class CommandInterrupted(Exception):
    """The office's process ended during a command."""


class ManagerAdapter:
    """Gives a simulated process the part of :class:`mesh.payments.running.device.Device` that office commands use."""

    def __init__(self, process: SimProcess) -> None:
        self._process = process
        self.certificate = process.enrolled.certificate
        self.node, self.views, self.trust = process.node, process.views, process.views.trust

    async def append(self, lane: Lane, kind: Kind, body: bytes) -> EntryBatch:
        """Append an entry and wait until it is durable."""
        committed: list[EntryBatch] = []
        self._process.append(lane, kind, body, done=committed.append)
        await self._wait_for(lambda: committed)
        return committed[0]

    async def open_lane(self, lane: Lane) -> bytes:
        """Return the id of this process's log in a lane, opening the log if necessary."""
        head = self._process.logs.heads.get(lane)
        return (head or await self.append(lane, Kind.GENESIS, b"")).log_id

    async def read_entries(self, log_id: bytes, segments: Sequence[Segment]) -> list[bytes]:
        store = self._process.store_of(log_id)
        return [entry for segment in segments for entry in store.read_entries(log_id, segment)]

    async def distribute_keys(self) -> None:
        process = self._process
        await distribute_keys(self, process.enrolled.link_key.private_bytes_raw(), process.rng.randbytes)

    async def publish(self) -> None:
        """Synchronise with a peer, then distribute missing keys, as `tapmesh venue publish` does."""
        world = self._process.world
        deadline = world.clock.now + PUBLISH_TIMEOUT_S
        await self._wait_for(lambda: self._process.synced_at or world.clock.now >= deadline)
        if self._process.synced_at:
            await self.distribute_keys()

    async def _wait_for(self, condition: Callable[[], object]) -> None:
        await wait_for(self._process.world.clock, lambda: condition() or not self._process.alive, COMMIT_POLL_S)
        if not self._process.alive:
            raise CommandInterrupted


class SimOffice:
    """Runs one command at a time on a manager's device and publishes the result."""

    def __init__(self, world: World, device: SimDevice) -> None:
        self._world, self._device = world, device
        self._backup = device.storage.own.copy(), device.storage.replica.copy()
        self._locked = False

    async def rotate_bundle_key(self) -> None:
        await self._run(lambda manager: rotate(manager, self._device.rng.randbytes))

    async def revoke(self, device: EnrolledDevice) -> None:
        """Revoke a device with a cutoff at what this office stores of it, and rotate the bundle key."""
        serial = device.certificate.serial

        async def command(manager: ManagerAdapter) -> None:
            if serial not in manager.trust.revocations:
                cutoff = dict(plan_cutoff(await read_history(manager, serial), None).cutoff)
                self._world.truth.revoked[serial] = cutoff
                await manager.append(Lane.CONTROL, Kind.REVOCATION, self._world.authority.revoke(device, cutoff))
            elif manager.views.bundle_keys.current() is not None:
                return
            await rotate(manager, self._device.rng.randbytes)

        await self._run(command)

    async def enrol(self, device: EnrolledDevice) -> MemoryStore:
        """Publish a new device's certificate and keys; return its bootstrap bundle."""

        async def command(manager: ManagerAdapter) -> None:
            await manager.append(Lane.CONTROL, Kind.DEVICE, device.certificate.der)
            await manager.distribute_keys()

        await self._run(command)
        return self._device.storage.own.copy()

    async def edit(self, edit: ConfigEdit) -> None:
        """Change the venue configuration."""

        async def command(manager: ManagerAdapter) -> None:
            log_id = await manager.open_lane(Lane.CONTROL)
            with suppress(BadEdit):  # An interrupted attempt has already made the change.
                change = make_change(manager.views.venue.changes(), log_id, edit)
                await manager.append(Lane.CONTROL, Kind.VENUE_CHANGE, change)

        await self._run(command)

    async def upgrade_rules(self, rules: int) -> None:
        """Raise the version of the accounting rules. Every simulated device supports the newest."""
        await self.edit(ConfigEdit(rules=rules))
        self._world.truth.rules = rules

    async def restore(self) -> None:
        """Replace both stores with the backup taken before opening, once the office's decisions are published."""
        device = self._device
        async with self._lock():
            await wait_for(self._world.clock, lambda: device.is_up and self._is_published())
            device.power_cut(0.0)
            device.storage.own, device.storage.replica = (store.copy() for store in self._backup)

    def _is_published(self) -> bool:
        others = [device for device in self._world.honest if device is not self._device and not device.is_lost]
        wanted = min(REPLICAS_BEFORE_RESTORE, len(others))
        return all(
            sum(ids <= other.storage.replica.ids_of(log_id) for other in others) >= wanted
            for log_id, ids in self._device.storage.own.entry_ids().items()
        )

    async def _run(self, command: Callable[[ManagerAdapter], Awaitable[object]]) -> None:
        """Run a command in a new process, and therefore in a new log; repeat it if a fault interrupts it."""
        device = self._device
        async with self._lock():
            while True:
                await wait_for(self._world.clock, lambda: device.is_up)
                device.restart()
                assert device.process is not None
                with suppress(CommandInterrupted):
                    manager = ManagerAdapter(device.process)
                    await command(manager)
                    await manager.publish()
                    return

    @asynccontextmanager
    async def _lock(self) -> AsyncIterator[None]:
        await wait_for(self._world.clock, lambda: not self._locked)
        self._locked = True
        try:
            yield
        finally:
            self._locked = False
