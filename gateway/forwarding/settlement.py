"""Forwarding what a device holds to one settlement service. Wiring only; `gateway.forwarding.manager` has all
upstreams."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from functools import partial
from random import Random

import trio

from gateway.forward import LocalHead
from gateway.forwarding.epochs import EpochTracker
from gateway.forwarding.fiscal_marks import FiscalAckRelay
from gateway.forwarding.sender import Sender, SenderNotice, ServiceConnected
from gateway.settlement_api import OfferedBatch
from gateway.upstreams.settlement import SettlementAddress, SettlementClient
from mesh.core.acknowledgement import decode_acknowledgement
from mesh.core.kinds import SELLING, Kind, Lane
from mesh.device.chunks import read_chunk
from mesh.entries.rules import RULES_INITIAL, RULES_LATEST
from mesh.errors import PeerError, StorageError
from mesh.ports import BatchSource, Chunk
from mesh.shell.devices.device import Device
from mesh.shell.devices.rules_version import announce_rules_version
from mesh.shell.system.alerts import Alert


class DeviceLogs:
    """The logs of an open device, as the sender wants them."""

    def __init__(self, device: Device) -> None:
        self._device = device
        self._sells = bool(device.certificate.roles & SELLING)
        """Then others' entries are written in batches as large as ever, and there may be forty like it."""

    def heads(self) -> list[LocalHead]:
        logs = self._device.node.frontier.logs.values()
        return [LocalHead(log.log_id, branch.number, branch.head) for log in logs for branch in log.attached()]

    def lane(self, log_id: bytes) -> Lane | None:
        log = self._device.node.frontier.logs.get(log_id)
        return None if log is None else log.genesis.lane

    async def read(self, target: LocalHead, first_seq: int, last_seq: int) -> OfferedBatch:
        await self._device.precedence.yield_to_tap()
        log = self._device.node.frontier.logs[target.log_id]
        wanted, path = (log.path(log.branches[target.branch], first_seq, end) for end in (last_seq, target.head.seq))
        log_key = log.genesis.certificate.log_key

        def work(store: BatchSource) -> Chunk | None:
            piece = read_chunk(store, target.log_id, wanted, log_key) or read_chunk(store, target.log_id, path, log_key)
            # What cannot be proven is sent all the same: the service names the log, and the others go on.
            return piece or store.read_batch(target.log_id, path[0])

        piece = await self._device.read_store(target.log_id, work, hurry=not self._sells)
        if piece is None:
            raise StorageError(
                f"log {target.log_id.hex()} lacks seq {first_seq}, which this device holds by its own books. Nothing "
                f"upstream is affected; check this device's disk"
            )
        return OfferedBatch(target.log_id, piece.count, piece.blob)

    async def publish(self, receipt: bytes) -> None:
        view = self._device.views.receipts
        with self._device.views.changing:
            # A gateway also publishes a changed verdict on the same entries. Readers, being many, do not.
            is_known = view.is_redundant(decode_acknowledgement(receipt)) if self._sells else view.contains(receipt)
        if not is_known:
            await self._device.append(Lane.CONTROL, Kind.RECEIPT, receipt)

    def has_check_response(self, answer: bytes) -> bool:
        return self._device.views.checks.holds(answer)

    async def publish_check_response(self, answer: bytes) -> None:
        await self._device.append(Lane.CONTROL, Kind.CHECK_ANSWER, answer)


@asynccontextmanager
async def open_sender(
    device: Device,
    upstream: SettlementAddress,
    notify: Callable[[SenderNotice], None],
    knows_rules: Callable[[int], Awaitable[None]] | None = None,
) -> AsyncIterator[Sender]:
    """Forward an open device's logs for as long as the block lasts.

    `knows_rules` is told the newest rules of money that the service knows; without it they are said in the mesh.
    """
    client = _create_client(device, upstream)
    reached, times_reached = trio.open_memory_channel[None](1)

    def told(notice: SenderNotice) -> None:
        if isinstance(notice, ServiceConnected):
            with suppress(trio.WouldBlock):
                reached.send_nowait(None)
        notify(notice)

    publish = partial(device.append, Lane.CONTROL, Kind.SUCCESSION)
    epochs = EpochTracker(device.views, device.root, client.succession, publish, trio.current_time)
    marks = FiscalAckRelay(device, client, notify)
    # Jitter between retries is all that this randomness decides.
    sender = Sender(
        DeviceLogs(device), client, device.root, Random(), told, after_round=marks.poll_if_due, epochs=epochs
    )
    sender.author = device.trust.author
    device.uplinks.append(sender)
    device.alerts.add_source(lambda: [Alert("settlement", text)] if (text := epochs.warning()) else [])
    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(sender.run)
            nursery.start_soon(
                _query_rules_version,
                device,
                upstream,
                times_reached,
                knows_rules or partial(announce_rules_version, device),
            )
            yield sender
            nursery.cancel_scope.cancel()
    finally:
        device.uplinks.remove(sender)
        await client.close()


def _create_client(device: Device, upstream: SettlementAddress) -> SettlementClient:
    """A revoked settlement service is told nothing."""
    return SettlementClient(device.identity, upstream, is_revoked=lambda serial: serial in device.trust.revocations)


async def _query_rules_version(
    device: Device,
    upstream: SettlementAddress,
    reached: trio.MemoryReceiveChannel[None],
    knows_rules: Callable[[int], Awaitable[None]],
) -> None:
    """Find out which rules of money the settlement service knows, once it was reached. An event waits for that."""
    async for _ in reached:
        if device.views.rules.known(device.certificate.serial) >= RULES_LATEST:
            return
        # A connection of its own: the sender's has one request at a time.
        client = _create_client(device, upstream)
        try:
            rules = (await client.report("/v1/status")).get("rules")
        except PeerError:
            continue  # asked again when the service is reached again
        finally:
            await client.close()
        if type(rules) is int and rules > RULES_INITIAL:
            await knows_rules(min(rules, RULES_LATEST))
