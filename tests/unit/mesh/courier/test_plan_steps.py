"""A device that has cached no sizes plans a load in several rounds, each of which reads a limited amount."""

import json

import pytest

from mesh.courier import chunk_index, exchange
from mesh.courier.messages import parse_inventory
from mesh.courier.parcels import BadParcel, ChunkName
from mesh.courier.priorities import CELL_ENTRIES
from tests.support.couriers.site import Office, Phone
from tests.support.couriers.zones import BUDGET, Site, has_entry

READ_BYTES_MAX = BUDGET // 5


@pytest.fixture
async def site(tmp_path, monkeypatch):
    monkeypatch.setattr(exchange, "PLAN_READ_BYTES_MAX", READ_BYTES_MAX)
    office = await Office(tmp_path / "event").create("near", "far", "third")
    async with office.running("near") as near, office.running("far") as far, office.running("third") as third:
        yield Site(office, (near, far, third))


def held_bytes(phone):
    return sum(map(len, phone.parcels.values()))


@pytest.fixture
def measured(monkeypatch):
    """The entries that were compressed to learn a chunk's size."""
    compress_batch, measured = chunk_index.compress_batch, []

    def record(genesis, entries):
        measured.extend(entries)
        return compress_batch(genesis, entries)

    monkeypatch.setattr(chunk_index, "compress_batch", record)
    return measured


async def test_first_answer_reads_only_the_beginning_of_the_load(site, measured):
    log, phone = site.log("bar", 3000), Phone(budget=3 * BUDGET)
    assert (await phone.exchange(site.near))["more"]
    assert sum(map(len, measured)) <= READ_BYTES_MAX + CELL_ENTRIES * len(log.entries[-1])
    assert any(f".{log.head_seq}." in name for name in phone.names_of(log.log_id))

    await phone.visit(site.near)
    assert 0.9 * phone.budget < held_bytes(phone) <= phone.budget


async def test_device_reads_no_chunk_whose_size_the_phone_states(site, measured):
    log, phone = site.log("bar", 600), Phone(budget=BUDGET)
    await phone.visit(site.near)
    carried = set(phone.names_of(log.log_id))
    measured.clear()
    for _ in range(3):
        phone.summaries.clear()
        plan = await phone.exchange(site.far)
    assert has_entry(site.far, log, log.head_seq) and not plan["more"]
    assert set(phone.names_of(log.log_id)) == carried
    assert set(measured).isdisjoint(log.entries)


def test_malformed_sizes_are_unknown():
    names = [ChunkName(bytes(16), seq, seq, bytes(8)) for seq in range(9)]
    inventory = {"phone": "00" * 8, "names": list(map(str, names)), "sizes": [None, "1", -1, 0, True, 1.5, [], 700]}
    assert parse_inventory(json.dumps(inventory).encode()).sizes == {names[7]: 700}
    with pytest.raises(BadParcel, match="'sizes' must be a list"):
        parse_inventory(json.dumps(inventory | {"sizes": 700}).encode())


async def test_unfinished_plan_drops_nothing_that_the_whole_load_has(site):
    log, phone = site.log("bar", 600), Phone(budget=BUDGET)
    await phone.visit(site.near)
    carried = set(phone.names_of(log.log_id))
    phone.summaries.clear()
    phone.offers.clear()  # It states no sizes, so the device has to read its chunks.
    for _ in range(3):
        plan = await phone.exchange(site.far)
        phone.summaries.clear()
        assert carried.isdisjoint(plan["drop"])
    assert has_entry(site.far, log, log.head_seq)


async def test_full_phone_gets_the_newest_sales_at_once_and_the_rest_when_it_has_room(site):
    site.log("old", 1500)
    phone = Phone(budget=BUDGET)
    await phone.visit(site.near)
    sales = site.log("bar", 1500, settled=False)

    plan = await phone.exchange(site.near)
    assert plan["more"]
    (newest,) = phone.names_of(sales.log_id)
    assert f".{sales.head_seq}." in newest
    while plan["more"]:
        plan = await phone.exchange(site.near)
        assert held_bytes(phone) <= phone.budget + len(phone.parcels[newest])
    assert held_bytes(phone) <= phone.budget
    assert sum(len(phone.parcels[name]) for name in phone.names_of(sales.log_id)) > phone.budget / 2
