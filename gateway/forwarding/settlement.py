"""Builds the `Replicator` that connects an open device to one settlement service."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator
from contextlib import asynccontextmanager, suppress
from functools import partial
from random import Random

import trio

from gateway.forward import LocalHead
from gateway.forwarding.batch_publisher import BatchPublisher
from gateway.forwarding.downloader import Downloader
from gateway.forwarding.epochs import EpochTracker
from gateway.forwarding.fiscal_marks import FiscalAckRelay
from gateway.forwarding.replicator import Replicator
from gateway.forwarding.sender import SenderNotice, ServiceConnected
from gateway.settlement_api import OfferedBatch
from gateway.upstreams.settlement import SettlementAddress, SettlementClient
from mesh.core.kinds import SELLING, Kind, Lane
from mesh.core.log_flags import is_acknowledgement_log
from mesh.device.chunks import read_chunk
from mesh.errors import PeerError, StorageError
from mesh.payments.device.upgrades import UpgradeTracker
from mesh.payments.entries.clocks import LEDGER
from mesh.payments.entries.rules import RULES_INITIAL, RULES_LATEST
from mesh.payments.formats.acknowledgement import decode_acknowledgement
from mesh.payments.running.device import Device
from mesh.ports import BatchSource, Chunk
from mesh.replication.events import BatchImported
from mesh.replication.frontier import LogState
from mesh.shell.system.alerts import Alert


class DeviceLogs:
    """Implements `gateway.forwarding.sender.LocalLogs` for an open device."""

    def __init__(self, device: Device) -> None:
        self._device = device
        self._sells = bool(device.certificate.roles & SELLING)
        self._heads: dict[tuple[bytes, int], LocalHead] = {}
        """By log and branch. Few logs change between two rounds, and creating thousands of objects delays taps."""

    def heads(self) -> list[LocalHead]:
        return self.heads_of(self._device.node.frontier.logs.values())

    def heads_of(self, logs: Iterable[LogState]) -> list[LocalHead]:
        heads = []
        for log in logs:
            log_id = log.log_id
            for branch in log.branches.values():
                if branch.attached:
                    known = self._heads.get((log_id, branch.number))
                    if known is None or known.head is not branch.head:
                        known = self._heads[log_id, branch.number] = LocalHead(log_id, branch.number, branch.head)
                    heads.append(known)
        return heads

    def lane(self, log_id: bytes) -> Lane | None:
        log = self._device.node.frontier.logs.get(log_id)
        return None if log is None else log.genesis.lane

    def is_acknowledgement_log(self, log_id: bytes) -> bool:
        return is_acknowledgement_log(self._device.node.frontier.logs[log_id].genesis)

    async def read(self, target: LocalHead, first_seq: int, last_seq: int) -> OfferedBatch:
        await self._device.precedence.yield_to_tap()
        log = self._device.node.frontier.logs[target.log_id]
        wanted, path = (log.path(log.branches[target.branch], first_seq, end) for end in (last_seq, target.head.seq))
        log_key = log.genesis.certificate.log_key

        def read_from(store: BatchSource) -> Chunk | None:
            chunk = read_chunk(store, target.log_id, wanted, log_key) or read_chunk(store, target.log_id, path, log_key)
            # Send the entries even if no signature verifies: the service then reports this log and accepts the rest.
            return chunk or store.read_batch(target.log_id, path[0])

        # A selling device does not force an early flush, so that its disk writes stay batched.
        chunk = await self._device.read_store(target.log_id, read_from, hurry=not self._sells)
        if chunk is None:
            raise StorageError(
                f"log {target.log_id.hex()} is missing entry {first_seq}, although it is in the index. Nothing "
                f"upstream is affected; check this device's disk"
            )
        return OfferedBatch(target.log_id, chunk.count, chunk.blob)

    async def store(self, imported: BatchImported) -> None:
        """Hand a downloaded batch to the node, without delaying a tap or outrunning the disk."""
        await trio.lowlevel.checkpoint()
        await self._device.replica.wait_for_room()
        await self._device.precedence.yield_to_tap()
        self._device.post(imported)
        await self._device.wait_for_comparisons()

    async def publish(self, ack: bytes) -> None:
        view = self._device.views.receipts
        with self._device.views.changing:
            # A gateway also publishes a changed verdict on the same entries. Readers, being many, do not.
            is_known = view.is_redundant(decode_acknowledgement(ack)) if self._sells else view.contains(ack)
        if not is_known:
            await self._device.append(Lane.CONTROL, Kind.RECEIPT, ack)

    async def publish_batch(self, batch: bytes) -> None:
        await self._device.append(Lane.CONTROL, Kind.ACK_BATCH, batch)

    def has_check_response(self, response: bytes) -> bool:
        return self._device.views.checks.holds(response)

    async def publish_check_response(self, response: bytes) -> None:
        await self._device.append(Lane.CONTROL, Kind.CHECK_ANSWER, response)


@asynccontextmanager
async def open_sender(
    device: Device,
    upstream: SettlementAddress,
    notify: Callable[[SenderNotice], None],
    on_rules_version: Callable[[int], Awaitable[None]],
    *,
    metered: bool = False,
) -> AsyncIterator[Replicator]:
    """Exchange logs with the service for the duration of the block.

    `on_rules_version` receives the newest accounting rules version that both the service and this program support.
    """
    client = create_client(device, upstream)
    connected, connections = trio.open_memory_channel[None](1)

    def on_notice(notice: SenderNotice) -> None:
        if isinstance(notice, ServiceConnected):
            with suppress(trio.WouldBlock):
                connected.send_nowait(None)
        notify(notice)

    publish = partial(device.append, Lane.CONTROL, Kind.SUCCESSION)
    epochs = EpochTracker(device.views, device.root, client.succession, publish, trio.current_time)
    relay = FiscalAckRelay(device, client, notify)
    logs, upgrades = DeviceLogs(device), UpgradeTracker(device.node.frontier.logs, device.trust.revocations)
    batches = BatchPublisher(device.views, device.root, client, logs, upgrades.outdated, trio.current_time)
    sender = Replicator(
        logs,
        client,
        device.root,
        Random(),  # Only for retry jitter.
        on_notice,
        after_round=relay.poll_if_due,
        epochs=epochs,
        author=device.trust.author,
        batches=batches,
        is_acknowledgement_log=logs.is_acknowledgement_log,
        has_postings=device.views.closes.has_postings,
        downloader=Downloader(device.node, device.root, client, logs.store, trio.current_time, metered=metered),
        is_revoked=lambda: device.is_revoked,
    )

    def alerts() -> Iterator[Alert]:
        if text := epochs.warning():
            yield Alert("settlement", text)
        yield from (Alert("acknowledgements", *warning) for warning in batches.warnings())
        if errors := sender.downloader.errors():
            text = f"entries from the ledger at {upstream} were invalid, and were not stored ({errors[0]})"
            yield Alert("download", text, "Check the ledger with 'tapmesh settlement audit'")

    device.uplinks.append(sender)
    device.alerts.add_source(alerts)
    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(sender.run)
            nursery.start_soon(_query_rules_version, device, upstream, connections, on_rules_version)
            yield sender
            nursery.cancel_scope.cancel()
    finally:
        device.uplinks.remove(sender)
        device.alerts.remove_source(alerts)
        await client.close()


def create_client(device: Device, upstream: SettlementAddress) -> SettlementClient:
    return SettlementClient(
        device.identity,
        upstream,
        is_revoked=lambda serial: serial in device.trust.revocations,
        on_revocation=device.apply_revocation,
        on_clock=lambda unix_ms: device.neighbours.clocks.on_device(LEDGER, unix_ms, trio.current_time()),
    )


async def _query_rules_version(
    device: Device,
    upstream: SettlementAddress,
    connections: trio.MemoryReceiveChannel[None],
    on_rules_version: Callable[[int], Awaitable[None]],
) -> None:
    """Ask for the service's rules version after each connection. The venue cannot adopt newer rules without it."""
    async for _ in connections:
        if device.views.rules.known(device.certificate.serial) >= RULES_LATEST:
            return
        # Use a separate connection, because the sender's allows one request at a time.
        client = create_client(device, upstream)
        try:
            rules = (await client.report("/v1/status")).get("rules")
        except PeerError:
            continue  # Retried after the next reconnection.
        finally:
            await client.close()
        if type(rules) is int and rules > RULES_INITIAL:
            await on_rules_version(min(rules, RULES_LATEST))
