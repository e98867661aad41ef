"""One device cannot fill a phone at the expense of the others."""

import pytest

from mesh.core.chain import parse_genesis, validate_batch
from mesh.core.kinds import Kind, Lane, Role
from mesh.courier import capacity
from mesh.courier.parcels import ChunkName
from mesh.limits import PARCELS_PER_PHONE_MAX as LIMIT
from mesh.replication.events import BatchImported
from mesh.replication.node import Node
from tests.couriers import Office, Phone
from tests.factory import LogWriter, Venue


def test_capacity_is_shared_fairly_and_revoked_authors_come_last():
    venue = Venue()
    flooder, busy, quiet = (venue.device(name, Role.READER) for name in ("flooder", "busy", "quiet"))
    node = Node(venue.device("gate", Role.GATEWAY).certificate, venue.root, "main")

    def chunks(log, count):
        node.handle(
            BatchImported(parse_genesis(log.entries[0], venue.root), validate_batch(log.log_id, log.entries)), 0
        )
        return [ChunkName(log.log_id, 512 * at, 512 * at + 511, bytes(8)) for at in range(count)]

    flood, many, few = chunks(LogWriter(flooder), 6000), chunks(LogWriter(busy), 3000), chunks(LogWriter(quiet), 10)
    names, is_safe, share = {*flood, *many, *few}, set(many[:100]).__contains__, (LIMIT - 10) // 2
    assert capacity.select_chunks(names, (), node, is_safe) == {*few, *flood[:share], *many[100 : 100 + share]}

    office = LogWriter(venue.device("office", Role.MANAGER), Lane.CONTROL)
    office.append(Kind.REVOCATION, venue.revoke(flooder, {}))
    urgent = set(chunks(office, 1))
    assert capacity.select_chunks(names | urgent, urgent, node, is_safe) == {
        *urgent,
        *few,
        *many,
        *flood[: LIMIT - 3011],
    }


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
