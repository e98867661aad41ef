"""After a signed entry is rolled back, its seq is never reused and the device starts a new log."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from mesh.core.chain import parse_genesis
from mesh.core.kinds import Kind, Lane, Role
from mesh.errors import LocalError
from mesh.shell.identity.keys import Identity
from mesh.shell.office.authority import create_authority
from mesh.shell.storage.own_logs import LogWriter, OwnLogs
from mesh.shell.storage.store import BatchStore, Durability
from tests.venue import enrol


class Refused(LocalError):
    """A write beside the entry could not be done."""


@asynccontextmanager
async def own_logs(identity: Identity) -> AsyncIterator[OwnLogs]:
    store = BatchStore(identity.directory / "own.db", Durability.POWER_CUT)
    try:
        yield OwnLogs(identity, store, [])
    finally:
        store.close()


@pytest.fixture
def identity(tmp_path: Path) -> Identity:
    return enrol(create_authority(tmp_path / "authority", "Riverside"), tmp_path / "bar", "Bar", Role.READER)


def refuse(_store: BatchStore) -> None:
    raise Refused("no room beside it")


async def test_entry_that_was_rolled_back_is_never_signed_again_and_a_new_log_goes_on(
    identity: Identity,
) -> None:
    async with own_logs(identity) as logs:
        first = LogWriter(logs).append(Lane.MONEY, Kind.ABORT, b"kept")
        with pytest.raises(Refused):
            LogWriter(logs).append(Lane.MONEY, Kind.ABORT, b"rolled back", also=refuse)
        second = LogWriter(logs).append(Lane.MONEY, Kind.ABORT, b"after it")
        third = LogWriter(logs).append(Lane.MONEY, Kind.ABORT, b"and on")
        assert second.log_id != first.log_id and (second.seq, third.seq) == (1, 2)
        genesis = parse_genesis(second.run.entries[0], identity.root)
        assert [(head.log_id, head.seq, head.id) for head in genesis.known_heads] == [(first.log_id, 1, first.id)]
        assert {stored.log_id for stored in logs.store.logs()} == {first.log_id, second.log_id}


async def test_rolled_back_beginning_of_a_log_leaves_nothing(identity: Identity) -> None:
    async with own_logs(identity) as logs:
        with pytest.raises(Refused):
            LogWriter(logs).append(Lane.MONEY, Kind.ABORT, b"rolled back", also=refuse)
        assert logs.store.logs() == []
        appended = LogWriter(logs).append(Lane.MONEY, Kind.ABORT, b"kept")
        assert (appended.seq, len(logs.store.logs())) == (1, 1)
