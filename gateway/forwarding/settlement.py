"""Builds the `Replicator` that connects an open device to one settlement service."""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator
from contextlib import asynccontextmanager, suppress
from functools import partial
from random import Random
from typing import Final

import trio

from gateway.download_api import is_limited_to_essential
from gateway.forward import LocalHead
from gateway.forwarding.batch_publisher import BatchPublisher
from gateway.forwarding.downloader import Downloader
from gateway.forwarding.epochs import EpochTracker
from gateway.forwarding.fiscal_marks import FiscalAckRelay
from gateway.forwarding.replicator import Replicator
from gateway.forwarding.sender import SenderNotice, ServiceConnected, ServiceUnreachable
from gateway.settlement_api import OfferedBatch, offer_batch
from gateway.upstreams.settlement import SettlementAddress, SettlementClient
from mesh.core.chain import split_batch
from mesh.core.kinds import SELLING, Kind, Lane, Role
from mesh.core.log_flags import is_acknowledgement_log
from mesh.device.chunks import read_chunk
from mesh.errors import PeerError
from mesh.limits import UPSTREAM_POLL_S
from mesh.payments.entries.clocks import LEDGER
from mesh.payments.entries.release import UNSTATED, parse_release
from mesh.payments.entries.rules import RULES_INITIAL, RULES_LATEST
from mesh.payments.entries.wristband_record import key_id
from mesh.payments.formats.acknowledgement import decode_acknowledgement
from mesh.payments.running.device import Device
from mesh.ports import BatchSource
from mesh.replication.events import BatchImported
from mesh.replication.frontier import LogState
from mesh.shell.storage.store_file import StoreDamaged
from mesh.shell.system.alerts import Alert

_LONG_POLL_RETRY_S: Final = 5.0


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

    def money_heads(self) -> list[LocalHead]:
        return self.heads_of(log for log in self._device.node.frontier.logs.values() if log.genesis.lane is Lane.MONEY)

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

        def read_from(store: BatchSource) -> OfferedBatch | None:
            chunk = read_chunk(store, target.log_id, wanted, log_key) or read_chunk(store, target.log_id, path, log_key)
            # Send the entries even if no signature verifies: the service then reports this log and accepts the rest.
            chunk = chunk or store.read_batch(target.log_id, path[0])
            if chunk is None or chunk.next_seq - chunk.count != first_seq:
                return None
            # Compressing a whole upload at once, in the event loop, would delay taps.
            return offer_batch(target.log_id, log.genesis, split_batch(chunk.count, chunk.blob))

        # A selling device does not force an early flush, so that its disk writes stay batched.
        batch = await self._device.read_store(target.log_id, read_from, hurry=not self._sells)
        if batch is None:
            raise StoreDamaged(f"this device's copy is damaged at or after entry {first_seq}; run 'tapmesh doctor'")
        return batch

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
    get_deference_s: Callable[[], float],
    *,
    metered: bool = False,
) -> AsyncIterator[Replicator]:
    """Exchange logs with the service for the duration of the block.

    `on_rules_version` receives the newest accounting rules version that both the service and this program support.
    `get_deference_s` returns the time to leave to other devices, before another attempt and again before uploading.
    """
    client, metered = create_client(device, upstream), metered or is_limited_to_essential(device.certificate)
    connected, connections = trio.open_memory_channel[None](1)

    def on_notice(notice: SenderNotice) -> None:
        # A ledger that missed an upgrade may refuse every upload, and then its release is the explanation.
        if isinstance(notice, ServiceConnected | ServiceUnreachable):
            with suppress(trio.WouldBlock):
                connected.send_nowait(None)
        notify(notice)

    async def before_uploading() -> None:
        await trio.sleep(get_deference_s())

    publish = partial(device.append, Lane.CONTROL, Kind.SUCCESSION)
    epochs = EpochTracker(device.views, device.root, client.succession, publish, trio.current_time)
    relay = FiscalAckRelay(device, client, notify)
    logs = DeviceLogs(device)
    batches = BatchPublisher(device.views, device.root, client, logs, trio.current_time)
    sender = Replicator(
        logs,
        client,
        device.root,
        Random(device.surroundings.jitter(0, 1)),  # Only for retry jitter.
        on_notice,
        after_round=relay.poll_if_due,
        relays_statements=device.certificate.roles != {Role.MANAGER},
        epochs=epochs,
        author=device.trust.author,
        batches=batches,
        is_acknowledgement_log=logs.is_acknowledgement_log,
        has_postings=device.views.closes.has_postings,
        downloader=Downloader(device.node, device.root, client, logs.store, trio.current_time, metered=metered),
        is_revoked=lambda: device.is_revoked,
        before_uploading=before_uploading,
        get_retry_delay_s=get_deference_s,
        count_reports=lambda: device.reports_heard,
    )
    client.patience_s = sender.downloader.pace.patience_s

    def alerts() -> Iterator[Alert]:
        if text := epochs.warning():
            yield Alert("settlement", text)
        if errors := sender.downloader.errors():
            text = f"entries from the ledger at {upstream} were invalid, and were not stored ({errors[0]})"
            yield Alert("download", text, "Check the ledger with 'tapmesh settlement audit'")

    device.alerts.add_source(alerts)
    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(sender.run)
            nursery.start_soon(_serve_connections, device, upstream, sender, connections, on_rules_version)
            yield sender
            nursery.cancel_scope.cancel()
    finally:
        device.alerts.remove_source(alerts)
        await client.close()


def create_client(device: Device, upstream: SettlementAddress, *, long_polls: bool = False) -> SettlementClient:
    return SettlementClient(
        device.identity,
        upstream,
        is_revoked=lambda serial: serial in device.trust.revocations,
        on_revocation=device.apply_revocation,
        on_clock=lambda unix_ms: device.neighbours.clocks.on_device(LEDGER, unix_ms, trio.current_time()),
        long_polls=long_polls,
    )


async def _serve_connections(
    device: Device,
    upstream: SettlementAddress,
    sender: Replicator,
    connections: trio.MemoryReceiveChannel[None],
    on_rules_version: Callable[[int], Awaitable[None]],
) -> None:
    """Keep a second connection, because the sender's allows one request at a time. Renew it with the sender's."""

    async def serve() -> None:
        client, roles = create_client(device, upstream, long_polls=True), device.certificate.roles
        try:
            with suppress(PeerError):  # Retried after the next reconnection.
                await _learn_versions(device, client, on_rules_version)
            if Role.SETTLEMENT not in roles:  # A ledger's own gateway shows heartbeats to people, so it keeps polling.
                await _watch(sender, client)
        finally:
            sender.is_watching = False
            await client.close()

    await connections.receive()
    while True:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(serve)
            await connections.receive()
            nursery.cancel_scope.cancel()


async def _learn_versions(
    device: Device, client: SettlementClient, on_rules_version: Callable[[int], Awaitable[None]]
) -> None:
    """Ask at each connection, because an upgrade of the service ends the previous one."""
    status = await client.report("/v1/status")
    assert client.peer is not None
    release = parse_release(status["release"]) if "release" in status else UNSTATED
    device.ledger_releases[key_id(client.peer.log_key)] = release
    if Role.GATEWAY in device.certificate.roles:
        rules = status.get("rules")
        await on_rules_version(min(rules, RULES_LATEST) if type(rules) is int else RULES_INITIAL)


async def _watch(sender: Replicator, client: SettlementClient) -> None:
    """Wake the sender when the ledger changes. While that is not possible, the sender polls."""
    while (page := sender.downloader.page) is not None:
        if sender.is_active or not sender.reached or not sender.relays_statements:
            await trio.sleep(UPSTREAM_POLL_S / 2)
            continue
        sender.is_watching = True
        try:
            has_changed = await client.wait(page, metered=sender.downloader.planner.metered)
        except PeerError:
            sender.is_watching = False
            await trio.sleep(_LONG_POLL_RETRY_S)
            continue
        if has_changed:
            sender.wake()
