"""Detection of stale outboxes, and the lease check before each request, on a real PostgreSQL."""

import shutil
from contextlib import asynccontextmanager

import pytest
import trio

from gateway.fiscal.exclusion import UNVERIFIED_SYSTEMS, exclude_other_machines
from gateway.fiscal.outbox import FiscalSystem, open_outbox
from gateway.fiscal.service import make_client_factory
from gateway.fiscal.state import Chain
from gateway.settlement.accounting.rows import LedgerUnavailable
from gateway.settlement.postgres.connection import VenueDatabase
from gateway.settlement.postgres.fiscal import PostgresFiscalConnection
from mesh.shell.system.log_levels import Level


@pytest.fixture
def turn(tmp_path, database_address):
    @asynccontextmanager
    async def hold(machine, on_waiting=pytest.fail):
        connection = PostgresFiscalConnection(VenueDatabase(database_address, bytes(32)))
        (tmp_path / machine).mkdir(exist_ok=True)
        with open_outbox(tmp_path / machine) as outbox:
            outbox.keep_system(FiscalSystem("system", "Bar A", 0, "", Chain("system")))
            async with exclude_other_machines(connection, outbox, on_waiting, creates_ledger=True):
                yield outbox

    return hold


@pytest.mark.full
async def test_only_the_outbox_that_finished_the_previous_turn_is_trusted(turn, tmp_path):
    async def is_trusted(machine):
        async with turn(machine) as outbox:
            unverified = outbox.read_set(UNVERIFIED_SYSTEMS)
            outbox.write_set(UNVERIFIED_SYSTEMS, ())
            return not unverified

    assert [await is_trusted("a"), await is_trusted("a")] == [False, True]
    async with turn("a"):
        shutil.copytree(tmp_path / "a", tmp_path / "copied while running")
    assert not await is_trusted("copied while running")
    assert not await is_trusted("a")
    shutil.copytree(tmp_path / "a", tmp_path / "copied while stopped")
    assert [await is_trusted("copied while stopped"), await is_trusted("a")] == [True, False]


async def test_no_request_is_sent_without_the_lease(turn, tmp_path):
    key = tmp_path / "key"
    key.touch(mode=0o600)
    key.write_text("key\nsecret\n")
    async with turn("a") as outbox:
        client = make_client_factory(outbox, "http://127.0.0.1:1", key).client()
    with pytest.raises(LedgerUnavailable, match="lease"):
        await client.get("/systems")


@pytest.mark.full
async def test_waiting_for_an_active_process_is_not_a_warning(turn):
    levels = []

    def on_waiting(reason, level):
        levels.append(level)
        waiting.cancel()

    async with turn("a"):
        with trio.CancelScope() as waiting:
            async with turn("b", on_waiting):
                pytest.fail("two machines hold the lease")
    assert levels == [Level.INFO]
