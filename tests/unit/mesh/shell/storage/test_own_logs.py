"""After a signed entry is rolled back, its seq is never reused and the device starts a new log."""

from contextlib import closing

import pytest

from mesh.core.chain import parse_genesis
from mesh.core.kinds import Kind, Lane, Role
from mesh.errors import LocalError
from mesh.shell.identity.authority import create_authority
from mesh.shell.storage.own_logs import LogWriter, OwnLogs
from mesh.shell.storage.store import BatchStore, Durability
from tests.support.devices.enrolment import enrol


class Refused(LocalError):
    """Another write in the entry's transaction failed."""


@pytest.fixture
def logs(identity):
    with closing(BatchStore(identity.directory / "own.db", Durability.POWER_CUT)) as store:
        yield OwnLogs(identity, store, [])


@pytest.fixture
def identity(tmp_path):
    return enrol(create_authority(tmp_path / "authority", "Riverside"), tmp_path / "bar", "Bar", Role.READER)


def refuse(_store):
    raise Refused("no room beside it")


async def test_rollback_starts_a_new_log(identity, logs):
    first = LogWriter(logs).append(Lane.MONEY, Kind.ABORT, b"kept")
    with pytest.raises(Refused):
        LogWriter(logs).append(Lane.MONEY, Kind.ABORT, b"rolled back", also=refuse)
    second = LogWriter(logs).append(Lane.MONEY, Kind.ABORT, b"after it")
    third = LogWriter(logs).append(Lane.MONEY, Kind.ABORT, b"and on")
    assert second.log_id != first.log_id and (second.seq, third.seq) == (1, 2)
    genesis = parse_genesis(second.run.entries[0], identity.root)
    assert [(head.log_id, head.seq, head.id) for head in genesis.known_heads] == [(first.log_id, 1, first.id)]
    assert {stored.log_id for stored in logs.store.logs()} == {first.log_id, second.log_id}


async def test_rolled_back_genesis_stores_nothing(logs):
    with pytest.raises(Refused):
        LogWriter(logs).append(Lane.MONEY, Kind.ABORT, b"rolled back", also=refuse)
    assert logs.store.logs() == []
    appended = LogWriter(logs).append(Lane.MONEY, Kind.ABORT, b"kept")
    assert (appended.seq, len(logs.store.logs())) == (1, 1)
