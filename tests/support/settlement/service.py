"""A night's logs, and a client that uploads them to a settlement service."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from gateway.settlement_api import BatchStatus, OfferedBatch
from gateway.upstreams.settlement import SettlementClient, parse_upstream
from mesh.core.kinds import Role
from mesh.shell.identity.keys import load_identity
from tests.support.factory import LogWriter, Venue, Wristband
from tests.support.processes.deployment import ledger_report, start_settlement
from tests.support.processes.nodes import own_venue
from tests.support.processes.programs import Line, Program


@dataclass
class World:
    """A venue, a directory for its devices, and a night's logs."""

    venue: Venue
    directory: Path

    def device(self, name: str, *roles: Role, venue: Venue | None = None) -> Path:
        return (venue or self.venue).device(name, *roles).write_directory(self.directory / name)

    def service(self) -> Program:
        return start_settlement(self.directory / "settlement")

    def ledger(self) -> Line:
        return ledger_report(self.directory / "settlement")

    def client(self, name: str, address: str) -> SettlementClient:
        return SettlementClient(load_identity(self.directory / name), parse_upstream(address))


@pytest.fixture
def world(tmp_path: Path) -> World:
    world = World(own_venue(), tmp_path)
    world.device("settlement", Role.SETTLEMENT)
    world.device("gateway", Role.GATEWAY)
    return world


def night(venue: Venue, sales: int = 60) -> list[LogWriter]:
    """A till and three bars; `sales` sales of 1.00 each on ten wristbands, one of which is cloned once."""
    till = LogWriter(venue.device("till", Role.TILL))
    bars = [LogWriter(venue.device(f"bar {letter}", Role.READER)) for letter in "ABC"]
    bands = [Wristband(venue, number) for number in range(10)]
    for band in bands:
        band.issue(till, 20_000)
    clone = bands[0].clone()
    for number in range(sales):
        bands[number % 10].sell(bars[number % 3], 100)
    clone.sell(bars[1], 650)
    return [till, *bars]


def batches_of(logs: list[LogWriter], entries_max: int = 512) -> list[OfferedBatch]:
    return [OfferedBatch(*piece) for log in logs for piece in log.runs(entries_max=entries_max)]


@asynccontextmanager
async def connected(world: World, name: str, address: str) -> AsyncIterator[SettlementClient]:
    client = world.client(name, address)
    try:
        yield client
    finally:
        await client.close()


async def send_all(client: SettlementClient, runs: list[OfferedBatch], batch: int) -> int:
    stored = 0
    for start in range(0, len(runs), batch):
        answer = await client.post_runs(runs[start : start + batch])
        assert all(outcome.code is BatchStatus.ACCEPTED for outcome in answer.outcomes)
        stored += sum(outcome.stored for outcome in answer.outcomes)
    return stored
