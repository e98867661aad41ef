"""The office's use of its uplink: syncing on demand, so that an office far from the site can fetch and publish."""

from contextlib import suppress
from itertools import batched
from typing import Final

import trio

from gateway.forwarding.replicator import Replicator
from gateway.forwarding.settlement import DeviceLogs, create_client
from gateway.forwarding.uplink import Uplink, UplinkSettings
from gateway.upstreams.settlement import parse_upstream
from mesh.core.kinds import Lane
from mesh.errors import PeerError
from mesh.limits import ACK_BATCH_LOGS_MAX
from mesh.payments.formats.acknowledgement_batch import verify_acknowledgement_batch
from mesh.payments.running.device import Device
from mesh.payments.running.key_distribution import distribute_missing_keys
from mesh.payments.running.upstreams import UpstreamHealth

_UNFINISHED: Final = "the sync has not finished"


class OfficeUplink:
    """Implements `LedgerLink`."""

    def __init__(self, device: Device, uplink: Uplink) -> None:
        self._device, self._uplink = device, uplink

    @property
    def _sender(self) -> Replicator | None:
        return next(filter(None, map(self._uplink.senders.get, self._uplink.addresses)), None)

    @property
    def is_connected(self) -> bool:
        return self._uplink.reached

    @property
    def is_in_sync(self) -> bool:
        return self.is_connected and not self.problem

    @property
    def problem(self) -> str:
        """Other devices' quarantined logs are not awaited, because the ledger may refuse them for good."""
        if (sender := self._sender) is None:
            return ""
        if not sender.has_caught_up:
            return sender.last_error or _UNFINISHED
        for log_id, reason in sender.refused().items():
            if log_id not in self._device.node.frontier.quarantined or log_id in self._device.own_logs:
                return f"it rejected {reason}"
        return next((f"it sent invalid entries in {error}" for error in sender.downloader.errors()), "")

    async def statuses(self) -> list[UpstreamHealth]:
        return self._uplink.statuses()

    async def sync(self) -> bool:
        with self._uplink.demanded():
            await self._uplink.review()
            if not await self._catch_up(list(self._uplink.senders.values())):
                await self._uplink.probe()
                await self._catch_up([one for one in self._uplink.senders.values() if not one.last_error])
            if not self.is_connected or (sender := self._sender) is None:
                return False
            await distribute_missing_keys(self._device)  # In the light of the download.
            if sender.counters.stored and not self._device.node.links:
                sender.counters.stored = 0
                with suppress(PeerError):  # The next round reports the failure.
                    await self._acknowledge(sender)
            await sender.finish_round()  # This one may have begun before the last entry was appended.
            return await self._catch_up([sender]) and self.is_in_sync

    async def _catch_up(self, senders: list[Replicator]) -> bool:
        """Upload and download until nothing is due. Return False if no address works."""
        for sender in senders:
            sender.wake()
            await sender.finish_round()
            while sender.reached and not sender.has_caught_up:
                await sender.finish_round()
        return self.is_connected

    async def _acknowledge(self, sender: Replicator) -> None:
        """Acknowledge an upload from afar, because no other device may be running."""
        views, logs = self._device.views, DeviceLogs(self._device)
        log_ids = [
            log_id
            for log_id, log in sender.downloader.logs.items()
            if (logs.lane(log_id) is Lane.MONEY or views.closes.has_postings(log_id))
            and not views.receipts.covers(log_id, max(log.heads).seq)
        ]
        client = create_client(self._device, self._uplink.addresses[0])
        try:
            for group in batched(log_ids, ACK_BATCH_LOGS_MAX):
                batch = await client.acknowledgement_batch(group)
                verify_acknowledgement_batch(batch, self._device.root)
                await logs.publish_batch(batch)
        finally:
            await client.close()


async def run_office_uplink(device: Device, url: str | None, *, task_status: trio.TaskStatus[OfficeUplink]) -> None:
    """Sync until cancelled. Without `url`, follow the address in the venue configuration."""
    uplink = Uplink(device, UplinkSettings([parse_upstream(url)] if url else [], is_designated=True))
    async with trio.open_nursery() as nursery:
        await nursery.start(uplink.run)
        office = OfficeUplink(device, uplink)
        device.upstreams = office.statuses
        task_status.started(office)
