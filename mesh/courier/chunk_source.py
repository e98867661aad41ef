"""Run the decisions of :mod:`mesh.courier.exchange` against the stores of a running device, without delaying taps."""

import time
from collections.abc import Callable
from contextlib import closing
from itertools import batched
from typing import Final

import trio

from mesh.courier.chunk_index import ChunkIndex, Stores
from mesh.courier.exchange import DeviceState, Inventory, VisitPlan, plan_visit, read_servable
from mesh.courier.parcels import ChunkName
from mesh.courier.policy import Policy, snapshot_log, snapshot_logs
from mesh.courier.snapshot import LogSnapshot, Snapshot
from mesh.courier.summaries import Frontiers
from mesh.replication.frontier import LogState
from mesh.shell.devices.host import Host
from mesh.shell.storage.store import OWN_FILE, REPLICA_FILE, BatchStore, Durability

_LOGS_PER_STEP: Final = 32
_STEP_S: Final = 0.002
"""A plan looks for a tap to wait for after this much work."""


class ChunkSource:
    """Read access to one device's logs as chunks."""

    def __init__(self, device: Host, policy: Policy) -> None:
        self._device, self._policy = device, policy
        self.index = ChunkIndex(policy.amount_at_risk)
        self._one_plan = trio.CapacityLimiter(1)
        self._one_small_job = trio.CapacityLimiter(1)
        """For summaries and rounds over mobile data. Planning a walk can take seconds, and a check cannot wait."""
        self._admission_version = device.node.admission_version

    async def snapshot(self, include: Callable[[LogState], bool] = lambda log: True) -> Snapshot:
        """Return a snapshot of the logs to `include`. Its entries are committed to the stores."""
        logs: dict[bytes, LogSnapshot] = {}
        items = snapshot_logs(self._device.node, self._policy, include)
        for step in batched(items, _LOGS_PER_STEP):
            logs.update(step)
            await trio.lowlevel.checkpoint()
            await self._device.precedence.yield_to_tap()
        await self._device.replica.flushed()
        return logs

    async def summary(self, logs: Snapshot, bytes_max: int) -> bytes:
        return await trio.to_thread.run_sync(lambda: Frontiers(logs).summary(bytes_max), limiter=self._one_small_job)

    async def plan(self, state: DeviceState, phone: Inventory) -> VisitPlan:
        if self._admission_version != self._device.node.admission_version:  # A new cutoff may keep what was refused.
            self._admission_version = self._device.node.admission_version
            self.index.forget_received()
        limiter = self._one_small_job if phone.is_remote else self._one_plan
        return await self._in_background(lambda stores: plan_visit(state, phone, self.index, stores), limiter)

    async def is_stored(self, name: ChunkName) -> bool:
        """Return True if the device needs no upload of the chunk."""
        if self.index.was_received(name):
            return True
        log = self._log(name)
        return log is not None and await self._read(name, lambda stores: self.index.is_stored(stores, log.state, name))

    async def read(self, name: ChunkName) -> tuple[LogSnapshot, list[bytes]] | None:
        """Return the chunk's log and its encoded entries, or None if the chunk cannot be served."""
        log = self._log(name)
        if log is None:
            return None
        entries = await self._read(name, lambda stores: read_servable(self.index, stores, log.state, name))
        return None if entries is None else (log, entries)

    def _log(self, name: ChunkName) -> LogSnapshot | None:
        log = self._device.node.frontier.logs.get(name.log_id)
        return None if log is None else snapshot_log(log, self._policy)

    async def _read[Result](self, name: ChunkName, work: Callable[[Stores], Result]) -> Result:
        return await self._device.read_store(name.log_id, lambda store: work(lambda log_id: store))

    async def _in_background[Result](self, work: Callable[[Stores], Result], limiter: trio.CapacityLimiter) -> Result:
        """Run `work` in a thread. It has its own connections, so that peers and the prover need not wait for it."""
        device, pause_at = self._device, 0.0

        def connect(file: str) -> closing[BatchStore]:
            path = device.identity.directory / file
            return closing(BatchStore(path, Durability.PROCESS, vfs=device.surroundings.vfs, read_only=True))

        def run() -> Result:
            with connect(OWN_FILE) as own, connect(REPLICA_FILE) as replica:
                own.on_damage = replica.on_damage = device.damage.record

                def store_of(log_id: bytes) -> BatchStore:
                    nonlocal pause_at
                    if time.monotonic() >= pause_at:
                        trio.from_thread.run(device.precedence.yield_to_tap)
                        pause_at = time.monotonic() + _STEP_S
                    return own if log_id in device.own_logs else replica

                return work(store_of)

        return await trio.to_thread.run_sync(run, limiter=limiter)
