"""Devices that share only a ledger. Requests skip the socket, and each site's clock advances by its link's rate."""

from collections import Counter
from contextlib import asynccontextmanager
from copy import replace
from random import Random
from urllib.parse import parse_qsl

import trio

from gateway.forwarding.downloader import Downloader
from gateway.forwarding.replicator import Replicator
from gateway.forwarding.settlement import DeviceLogs, create_client
from gateway.settlement.api.service import SettlementService
from gateway.settlement_api import OfferedBatch
from gateway.upstreams.settlement import SettlementAddress
from mesh.core.chain import parse_genesis, split_batch, validate_batch
from mesh.core.entry import Position
from mesh.core.kinds import Role
from mesh.payments.running.device import open_device
from mesh.replication.events import BatchImported


class Sites:
    def __init__(self, venue, directory, nursery):
        self.venue, self._directory, self._nursery = venue, directory, nursery
        self._signer = venue.device("ledger", Role.SETTLEMENT)

    def serve(self, ledger):
        """Start a service, or replace the running one."""
        self.ledger, self.service = ledger, SettlementService(ledger, self._signer.certificate, self._signer)

    def store(self, *logs):
        self.ledger.accept([OfferedBatch(*batch) for log in logs for batch in log.runs()])

    async def add(self, name, role=Role.READER, **options):
        enrolled = self.venue.device(name, role)
        device = await self._nursery.start(_keep_open, enrolled.write_directory(self._directory / name))
        return Site(self, enrolled, device, **options)


async def _keep_open(directory, task_status):
    async with open_device(directory) as device:
        task_status.started(device)
        await trio.sleep_forever()


@asynccontextmanager
async def open_sites(venue, directory, ledger):
    async with trio.open_nursery() as nursery:
        sites = Sites(venue, directory, nursery)
        sites.serve(ledger)
        yield sites
        nursery.cancel_scope.cancel()


class Site:
    def __init__(self, sites, enrolled, device, *, metered=False, bytes_per_s=10**7):
        self._sites, self.enrolled, self.device, self._bytes_per_s = sites, enrolled, device, bytes_per_s
        self.now, self.requests, self.transferred_bytes = 0.0, Counter(), 0
        self.intercept = lambda request, response: response
        self.client = create_client(device, SettlementAddress("127.0.0.1", 1))
        self.client._http = self
        self._logs = logs = DeviceLogs(device)
        self.downloader = Downloader(device.node, device.root, self.client, logs.store, self._now, metered=metered)
        self.uplink = Replicator(
            logs, self.client, device.root, Random(1), lambda _: None, self._now, downloader=self.downloader
        )
        self.uplink.is_acknowledgement_log = logs.is_acknowledgement_log

    def _now(self):
        return self.now

    async def send(self, request, **deadlines):
        path, _, query = request.path.partition("?")
        request = replace(request, path=path, query=dict(parse_qsl(query)))
        response = await self._sites.service.handle(request, self.device.certificate)
        size = len(request.body) + len(response.body)
        self.requests[path] += 1
        assert self.requests[path] < 70, "the uplink is looping"
        self.transferred_bytes += size
        self.now += size / self._bytes_per_s
        return self.intercept(request, response)

    async def run(self, rounds=1):
        for _ in range(rounds):
            pause_s = await self.uplink.run_round()
            self.now += pause_s

    async def receive(self, *logs):
        """Store logs as if a peer had sent them."""
        for log in logs:
            genesis = parse_genesis(log.entries[0], self.device.root)
            for log_id, count, blob in log.runs():
                await self._logs.store(BatchImported(genesis, validate_batch(log_id, split_batch(count, blob))))

    def has(self, *logs):
        holds = self.device.node.frontier.holds
        return all(holds(log.log_id, Position(log.head_seq, log.head_id), False) for log in logs)
