"""A delivery worker that a test drives round by round, for recovery after data loss."""

import time
from contextlib import asynccontextmanager
from random import Random

import pytest
import trio

from gateway.backends import postgres as backend
from gateway.backends.delivery import DeliveryPolicy
from gateway.backends.ledger_updater import open_ledger_updater
from gateway.backends.worker import DeliveryWorker
from gateway.settlement_api import OfferedBatch
from gateway.upstreams.postgres import PostgresAddress
from mesh.core.kinds import Role
from tests.support.factory import LogWriter, Venue, Wristband
from tests.support.rules import config_log
from tests.support.settlement.postgres import postgres


@pytest.fixture(scope="module")
def shared_server(require_program):
    with postgres(require_program) as server:
        server.execute("CREATE USER taps", "REVOKE CREATE ON SCHEMA public FROM PUBLIC")
        yield server


class Gateway:
    """A delivery worker and its local ledger, driven round by round. All gateways use the same wristband ids."""

    def __init__(self, venue, updater, table):
        self.venue, self.updater, self.notices, self.wristbands = venue, updater, [], 0
        self.till = LogWriter(venue.device("till", Role.TILL))
        self.worker = DeliveryWorker("db", table, updater, DeliveryPolicy(Random(1), time.time), self.notices.append)

    async def top_up(self, *amounts):
        for amount in amounts:
            self.wristbands += 1
            Wristband(self.venue, self.wristbands).issue(self.till, amount)
        await self.updater.post_runs([OfferedBatch(*run) for run in self.till.runs()])

    async def deliver(self, *amounts):
        await self.top_up(*amounts)
        for _ in range(60):
            await self.worker.run_round()
            if not await self.worker.remaining():
                return
        raise AssertionError(self.notices)

    def noticed(self, kind):
        return [notice for notice in self.notices if isinstance(notice, kind)]


@asynccontextmanager
async def gateway(path, address, name="Recovery"):
    venue, table = Venue(name), backend.PostgresBackend(PostgresAddress(address))
    table.probe_s = 0
    async with open_ledger_updater(path, venue.root, trio.lowlevel.checkpoint) as updater:
        await updater.post_runs([OfferedBatch(*run) for run in config_log(venue).runs()])
        try:
            yield Gateway(venue, updater, table)
        finally:
            await table.close()
