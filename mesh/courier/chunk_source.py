"""Connect the chunk index to the storage of a running device."""

from __future__ import annotations

from functools import partial

import trio

from mesh.core.chain import Genesis
from mesh.core.entry import entry_id, verify_signature
from mesh.core.kinds import Lane
from mesh.courier.chunk_index import ChunkedChain, ChunkIndex
from mesh.courier.exchange import has_seq_range
from mesh.courier.parcels import TIP_BYTES, ChunkName
from mesh.errors import PeerError
from mesh.replication.frontier import Segment
from mesh.shell.devices.device import Device
from mesh.shell.storage.store import BatchStore


class ChunkSource:
    """Read access to one device's logs as chunks."""

    def __init__(self, device: Device) -> None:
        self._device = device
        self.index = ChunkIndex()
        self._index_lock = trio.Lock()

    async def update_index(self) -> None:
        """Index the entries stored since the last call and verify their acknowledgements, pausing for taps."""
        async with self._index_lock:
            for log in list(self._device.node.frontier.logs.values()):
                for chain, path in self.index.unindexed_segments(log):
                    await self._device.precedence.yield_to_tap()
                    await self._device.read_store(log.log_id, partial(_extend_from_store, chain, path))
                with self._device.views.changing:
                    self._device.views.receipts.verify(log.log_id)

    def lane(self, name: ChunkName) -> Lane | None:
        """Return the lane of the chunk's log, or None if the log is unknown."""
        log = self._device.node.frontier.logs.get(name.log_id)
        return None if log is None else log.genesis.lane

    def author_name(self, log_id: bytes) -> str:
        return self._device.node.frontier.logs[log_id].genesis.certificate.name

    def is_settled(self, name: ChunkName) -> bool:
        """Return True if the settlement service has acknowledged the whole chunk."""
        return self._device.views.receipts.covers(name.log_id, name.last_seq)

    async def is_stored(self, name: ChunkName) -> bool:
        """Return True if the device already has the chunk, as identified by the id of its last entry."""
        if not self.index.is_known(name) and has_seq_range(self._device.node.frontier, name):
            entries = await self._device.read_entry(name.log_id, name.last_seq)
            if any(entry_id(entry)[:TIP_BYTES] == name.tip for entry in entries):
                self.index.mark_received(name)
        return self.index.is_known(name)

    async def read(self, name: ChunkName) -> tuple[Genesis, list[bytes]] | None:
        """Return the log's genesis and the chunk's encoded entries, or None if the chunk cannot be served."""
        log = self._device.node.frontier.logs.get(name.log_id)
        if log is None:
            return None
        for path in self.index.paths(log, name):
            entries = await self._device.read_entries(name.log_id, path)
            if entry_id(entries[-1])[:TIP_BYTES] != name.tip:
                continue
            try:
                await self._device.surroundings.in_thread(
                    partial(verify_signature, entries[-1], log.genesis.certificate.log_key)
                )
            except PeerError:
                # Receivers would reject the bad last signature. The chunk is offered again once it has grown.
                return None
            return log.genesis, entries
        return None


def _extend_from_store(chain: ChunkedChain, path: list[Segment], store: BatchStore) -> None:
    chain.extend([entry for segment in path for entry in store.read_entries(chain.log_id, segment)])
