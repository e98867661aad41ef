"""Syncs the office's manager device with the ledger, so that an office far from the site can fetch and publish."""

from __future__ import annotations

from random import Random
from typing import Final, NoReturn

import trio

from gateway.forwarding.downloader import Downloader
from gateway.forwarding.manager import UpstreamStatus, describe_service
from gateway.forwarding.replicator import Replicator
from gateway.forwarding.settlement import DeviceLogs, create_client
from gateway.upstreams.settlement import SettlementClient, UpstreamRefused, parse_upstream
from mesh.core.kinds import Lane
from mesh.errors import PeerError
from mesh.limits import ACK_BATCH_LOGS_MAX, UPSTREAM_POLL_S
from mesh.payments.formats.acknowledgement_batch import verify_acknowledgement_batch
from mesh.payments.running.device import Device
from mesh.payments.running.key_distribution import distribute_missing_keys

_UNFINISHED: Final = "the sync has not finished"
_RETRY_S: Final = 5.0
_OVERDUE_S: Final = 15.0
"""The time that gateways get to publish an acknowledgement, before the office does."""


class OfficeUplink:
    """Implements `LedgerLink`. Without `url`, it follows the address in the venue configuration."""

    def __init__(self, device: Device, url: str | None) -> None:
        self._device, self._logs, self._given_url = device, DeviceLogs(device), url
        self.problem = ""
        self.is_in_sync = False
        self._replicator: Replicator | None = None
        self._waiters: list[trio.Event] = []
        self._wake = trio.Event()
        self._unsettled: dict[bytes, int] = {}
        """The heads that were new and unacknowledged at the last review."""
        self._reviewed: dict[bytes, int] = {}
        self._review_at = 0.0

    @property
    def is_connected(self) -> bool:
        return self._replicator is not None and self._replicator.reached

    async def statuses(self) -> list[UpstreamStatus]:
        return [] if self._replicator is None else [describe_service(str(self._url()), self._replicator)]

    async def sync(self) -> bool:
        self._waiters.append(finished := trio.Event())
        self._wake.set()
        await finished.wait()
        return self.is_in_sync

    def _url(self) -> str | None:
        config = self._device.venue.document()
        return self._given_url or (None if config is None else config.ledger)

    async def run(self) -> NoReturn:
        while True:
            self._replicator, self.problem, self.is_in_sync = None, "", False
            if (url := self._url()) is None:
                await self._finish(len(self._waiters), UPSTREAM_POLL_S)
                continue
            client = create_client(self._device, parse_upstream(url))
            try:
                await self._follow(url, client)
            finally:
                await client.close()

    async def _follow(self, url: str, client: SettlementClient) -> None:
        device, logs, self.problem = self._device, self._logs, _UNFINISHED
        downloader = Downloader(device.node, device.root, client, logs.store, trio.current_time)
        self._replicator = replicator = Replicator(
            logs, client, device.root, Random(), lambda notice: None, downloader=downloader, relays_statements=False
        )
        replicator.is_acknowledgement_log = logs.is_acknowledgement_log
        while self._url() == url:
            waiting = len(self._waiters)  # Later callers may have appended entries that this sync misses.
            try:
                await self._catch_up(replicator)
                if waiting:
                    await self._follow_up(replicator, client)
                elif device.node.links and trio.current_time() >= self._review_at:
                    await self._acknowledge_overdue(downloader, client)
                self.problem = self._find_problem(replicator)
            except PeerError as error:
                self.problem = str(error)
            self.is_in_sync = not self.problem
            await self._finish(waiting, UPSTREAM_POLL_S if self.is_in_sync else _RETRY_S)

    async def _finish(self, waiting: int, pause_s: float) -> None:
        for _ in range(waiting):
            self._waiters.pop(0).set()
        self._wake = trio.Event()
        with trio.move_on_after(0 if self._waiters else pause_s):
            await self._wake.wait()

    async def _catch_up(self, replicator: Replicator) -> None:
        """Upload and download until nothing is due, or raise `PeerError`."""
        downloader = replicator.downloader
        if downloader.page is None:
            await downloader.poll()
            if downloader.page is None:
                raise UpstreamRefused("its version is too old to sync with an office. Upgrade the settlement service")
        while True:
            await replicator.run_round()
            if not replicator.reached:
                raise UpstreamRefused(replicator.last_error)
            if downloader.planner.next_request(trio.current_time()) is None:
                return
            self.problem, self.is_in_sync = _UNFINISHED, False

    async def _follow_up(self, replicator: Replicator, client: SettlementClient) -> None:
        """Repair keys in the light of the download. Acknowledge the upload too, because no gateway may be running."""
        await distribute_missing_keys(self._device)
        if replicator.counters.stored and not self._device.node.links:
            replicator.counters.stored = 0
            await self._acknowledge(list(self._unsettled_heads(replicator.downloader)), client)
        await self._catch_up(replicator)

    async def _acknowledge_overdue(self, downloader: Downloader, client: SettlementClient) -> None:
        """Stand in for the gateways while the office is the bars' only path to the ledger. Each head is tried once."""
        is_settled = self._device.views.receipts.covers
        await self._acknowledge([log for log, seq in self._unsettled.items() if not is_settled(log, seq)], client)
        heads = self._unsettled_heads(downloader)
        self._unsettled = {log_id: seq for log_id, seq in heads.items() if self._reviewed.get(log_id) != seq}
        self._reviewed, self._review_at = heads, trio.current_time() + _OVERDUE_S

    async def _acknowledge(self, log_ids: list[bytes], client: SettlementClient) -> None:
        for start in range(0, len(log_ids), ACK_BATCH_LOGS_MAX):
            if batch := await client.acknowledgement_batch(log_ids[start : start + ACK_BATCH_LOGS_MAX]):
                verify_acknowledgement_batch(batch, self._device.root)
                await self._logs.publish_batch(batch)

    def _unsettled_heads(self, downloader: Downloader) -> dict[bytes, int]:
        views = self._device.views
        return {
            log_id: max(log.heads).seq
            for log_id, log in downloader.logs.items()
            if (self._logs.lane(log_id) is Lane.MONEY or views.closes.has_postings(log_id))
            and not views.receipts.covers(log_id, max(log.heads).seq)
        }

    def _find_problem(self, replicator: Replicator) -> str:
        """Other devices' quarantined logs are not awaited, because the ledger may refuse them for good."""
        for log_id, reason in replicator.refused().items():
            if log_id not in self._device.node.frontier.quarantined or log_id in self._device.own_logs:
                return f"it rejected {reason}"
        return next((f"it sent invalid entries in {error}" for error in replicator.downloader.errors()), "")


async def run_office_uplink(device: Device, url: str | None, *, task_status: trio.TaskStatus[OfficeUplink]) -> None:
    """Sync until cancelled."""
    uplink = OfficeUplink(device, url)
    device.upstreams = uplink.statuses
    task_status.started(uplink)
    await uplink.run()
