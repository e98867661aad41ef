"""One device cannot fill a phone at the expense of the others."""

from copy import replace

import pytest

from mesh.core.chain import parse_genesis, validate_batch
from mesh.core.kinds import Kind, Lane, Role
from mesh.courier import capacity
from mesh.courier.parcels import ChunkName
from mesh.courier.snapshot import LogSnapshot
from mesh.limits import PARCELS_PER_PHONE_MAX as LIMIT
from mesh.payments.courier.key_chunks import key_chunks
from mesh.payments.views.monitoring.priority_entries import PriorityEntry
from mesh.replication.frontier import Frontier
from tests.support.couriers.site import Office, Phone
from tests.support.factory import LogWriter, Venue


@pytest.mark.full
def test_capacity_is_shared_fairly_and_revoked_authors_come_last():
    venue = Venue()
    flooder, busy, quiet = (venue.device(name, Role.READER) for name in ("flooder", "busy", "quiet"))
    logs = {}

    def chunks(log, count, priority_entries=(), **facts):
        frontier, batch = Frontier(), validate_batch(log.log_id, log.entries)
        state = frontier.open_log(log.log_id, parse_genesis(log.entries[0], venue.root))
        frontier.add_branch(batch, None, attached=True)
        logs[log.log_id] = LogSnapshot(state, key_chunks=key_chunks(state, priority_entries), **facts)
        return [ChunkName(log.log_id, 512 * at, 512 * at + 511, bytes(8)) for at in range(count)]

    flood, few = chunks(LogWriter(flooder), 6000), chunks(LogWriter(quiet), 10)
    many = chunks(LogWriter(busy), 3000, settled_seq=100 * 512 - 1)
    names, share = {*flood, *many, *few}, (LIMIT - 10) // 2
    assert capacity.select_chunks(names, logs) == {*few, *flood[:share], *many[100 : 100 + share]}

    office = LogWriter(venue.device("office", Role.MANAGER), Lane.CONTROL)
    office.append(Kind.REVOCATION, venue.revoke(flooder, {}))
    chunks(office, 0, priority_entries=(PriorityEntry(1, Kind.REVOCATION, 300),))
    logs[flood[0].log_id] = replace(logs[flood[0].log_id], is_suspect=True)
    urgent = ChunkName(office.log_id, 1, 1, bytes(8))
    assert capacity.select_chunks({*names, urgent}, logs) == {urgent, *few, *many, *flood[: LIMIT - 3011]}


@pytest.mark.full
async def test_overfull_phone_recovers_and_carries_sales_and_the_revocation(tmp_path, monkeypatch):
    office, phone = await Office(tmp_path / "event").create("far", "flooder", "near"), Phone()
    for _ in range(20):
        async with office.running("flooder") as flooder:
            await flooder.sell()
    async with office.running("flooder") as flooder:
        await phone.visit(flooder)
    monkeypatch.setattr(capacity, "PARCELS_PER_PHONE_MAX", 12)
    serial = await office.revoke("flooder")
    await office.update("near")
    async with office.running("near") as near, office.running("far") as far:
        there, back = await near.sell(), await far.sell()
        for device in (far, near, far):
            await phone.visit(device)
            assert len(phone.parcels) == 12
        assert near.has(back) and far.has(there) and serial in far.device.trust.revocations
