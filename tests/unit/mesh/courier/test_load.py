"""A phone's load stays within its budget, follows the priorities, and brings a distant zone up to date."""

import pytest

from mesh.core.chain import parse_genesis, validate_batch
from mesh.core.kinds import Kind, Lane, Role
from mesh.courier import exchange
from mesh.courier.chunk_index import COMPRESSION_RATIO_MAX
from mesh.courier.parcels import parse_chunk_name
from mesh.courier.priorities import CELL_ENTRIES, NEWEST_ENTRIES
from mesh.limits import BRANCHES_PER_LOG_MAX
from mesh.payments.courier.keyring import Keyring
from mesh.replication.events import BatchImported
from mesh.shell.storage.store import BatchStore
from tests.support.couriers.site import Office, Phone
from tests.support.couriers.zones import BUDGET, UNKNOWN_KIND, Site, append_filler, has_entry, store


def has_all(place, *logs):
    return all(place.has((log.log_id, log.head_seq)) for log in logs)


def logs_of(offers):
    """Return the ids of the offers' logs, in the order of their first appearance."""
    return list(dict.fromkeys(parse_chunk_name(offer["name"]).log_id for offer in offers))


def held_bytes(phone):
    return sum(map(len, phone.parcels.values()))


@pytest.fixture
async def site(tmp_path):
    office = await Office(tmp_path / "event").create("near", "far", "third")
    async with office.running("near") as near, office.running("far") as far, office.running("third") as third:
        yield Site(office, (near, far, third))


async def test_empty_phone_gets_the_newest_of_each_tier_in_priority_order(site):
    gateway = site.log("gateway", 300, role=Role.GATEWAY, lane=Lane.CONTROL)
    gateway.append(Kind.DOUBLE_SPEND, b"proof")
    site.grow(gateway, 700)
    taps = site.log("bar", 1500)
    site.log("bar", 500, lane=Lane.TELEMETRY)
    little, much = site.log("kiosk", 1, settled=False), site.log("stage", 3, settled=False)
    phone = Phone(budget=BUDGET)
    await phone.visit(site.near)
    offers = phone.downloaded
    assert sum(offer["bytes"] for offer in offers) <= BUDGET and held_bytes(phone) > 0.8 * BUDGET
    assert all(len(phone.parcels[name]) <= phone.offers[name]["bytes"] for name in phone.parcels)
    assert [offer["urgent"] for offer in offers[:2]] == [True, False]
    assert logs_of(offers[:3]) == [gateway.log_id, much.log_id, little.log_id]
    assert [log for log in logs_of(offers[3:]) if log in site.settled][:2] == [taps.log_id, gateway.log_id]

    await phone.visit(site.far)
    assert has_all(site.far, little, much) and not has_entry(site.far, taps, 1) and not has_entry(site.far, gateway, 1)
    assert all(has_entry(site.far, log, seq) for log, seq in ((gateway, 301), (gateway, 1001), (taps, 1500)))


async def test_budget_counts_what_the_phone_stores(site):
    log, phone = site.log("bar", 1000, settled=False), Phone(budget=220_000)
    assert sum(map(len, log.entries)) > 1.2 * phone.budget
    await phone.visit(site.near)
    assert held_bytes(phone) <= phone.budget
    assert all(0 <= phone.offers[name]["bytes"] - len(parcel) < 100 for name, parcel in phone.parcels.items())
    await phone.visit(site.far)
    assert has_all(site.far, log)


async def test_padding_that_compresses_to_nothing_still_takes_room(site):
    log, phone = site.log("stolen", 0), Phone(budget=BUDGET)
    for _ in range(1000):
        log.append(UNKNOWN_KIND, bytes(2000))
    store(site.near, log)
    await phone.visit(site.near)
    names = map(parse_chunk_name, phone.names_of(log.log_id))
    count = sum(name.last_seq + 1 - name.first_seq for name in names)
    assert BUDGET < 2000 * count <= COMPRESSION_RATIO_MAX * BUDGET


@pytest.mark.full
async def test_zone_far_behind_converges_while_new_taps_go_first(site):
    logs = [site.log(f"bar {number}", 1500) for number in range(3)]
    logs.append(site.log("gateway", 500, role=Role.GATEWAY, lane=Lane.CONTROL))
    phone = Phone(budget=2 * BUDGET)
    await phone.visit(site.third)  # Its summary stays stale, and must not take the whole budget.
    for trips in range(1, 12):
        for log in logs:
            site.grow(log, 5)
        sale = await site.far.sell()
        await phone.visit(site.far, site.near)
        assert site.near.has(sale) and held_bytes(phone) <= 2 * BUDGET
        await phone.visit(site.far)
        assert all(has_entry(site.far, log, log.head_seq) for log in logs)
        if has_all(site.far, *logs):
            assert trips > 2
            break
    assert site.far.device.node.frontier.digest() == site.near.device.node.frontier.digest()


@pytest.mark.full
async def test_gaps_close_in_a_log_that_has_no_room_for_another_segment(site):
    log, phone = site.log("bar", 1200), Phone(budget=BUDGET)
    genesis = parse_genesis(log.entries[0], site.far.device.root)
    for seq in range(50, 50 * BRANCHES_PER_LOG_MAX, 50):
        site.far.device.post(BatchImported(genesis, validate_batch(log.log_id, log.entries[seq : seq + 1])))
    assert len(site.far.device.node.frontier.logs[log.log_id].branches) == BRANCHES_PER_LOG_MAX
    await phone.visit(site.far, site.near, site.far, site.near, site.far)
    assert has_all(site.far, log)


@pytest.mark.full
@pytest.mark.parametrize("extra", [0, 200])
async def test_fork_that_is_larger_than_the_budget_reaches_both_zones(site, extra):
    log = site.log("bar", 10)
    rival = log.fork()
    site.grow(log, 900)
    for _ in range(900 + extra):
        append_filler(rival, 167)
    site.settled[log.log_id] = rival.head_seq
    store(site.far, rival)
    phone = Phone(budget=BUDGET)
    await phone.visit(*[site.near, site.far] * 5)
    for place in (site.near, site.far):
        assert place.device.node.untrusted_from[log.log_id] == 11
        assert {head.id for head in place.device.node.frontier.logs[log.log_id].heads()} == {log.head_id, rival.head_id}


@pytest.mark.full
async def test_large_entries_of_one_author_do_not_displace_other_sales(site):
    flood = site.log("stolen", 100, body_bytes=30_000)
    site.settled.pop(flood.log_id)
    sales, phone = site.log("bar", 300, settled=False), Phone(budget=1_000_000)
    assert (await phone.exchange(site.near))["left_behind"]
    await phone.visit(site.far)
    assert has_all(site.far, sales) and has_entry(site.far, flood, 1) and not has_all(site.far, flood)


@pytest.mark.full
async def test_visit_reads_the_budget_and_then_only_what_is_new(site, monkeypatch):
    log, phone, read = site.log("bar", 4000), Phone(budget=BUDGET), []
    await site.near.device.verifier.wait_idle()  # It reads the log too.
    read_batch = BatchStore.read_batch

    def counting(self, log_id, segment):
        read.append(segment.last_seq - segment.first_seq + 1)
        return read_batch(self, log_id, segment)

    monkeypatch.setattr(BatchStore, "read_batch", counting)
    await site.near.request("POST", "/carry", b'{"phone": "0000000000000000", "names": [], "budget": %d}' % BUDGET)
    assert 0 < sum(read) < 2000
    await phone.visit(site.near)
    read.clear()
    site.grow(log, 1)
    await phone.visit(site.near)
    assert len(phone.downloaded) == 1 and sum(read) < 3 * CELL_ENTRIES


@pytest.mark.full
async def test_phone_takes_little_when_the_other_zone_is_known_to_have_everything(site):
    log, phone = site.log("bar", 2000), Phone(budget=BUDGET)
    store(site.far, log)
    await phone.visit(site.far)
    phone.parcels.clear()
    await phone.visit(site.near)
    assert 0 < held_bytes(phone) <= BUDGET / 3


@pytest.mark.full
async def test_phone_that_stays_at_a_bar_keeps_few_chunks_and_counts_each_sale_once(site):
    log, phone = site.log("bar", 0, settled=False), Phone()
    for _ in range(30):
        site.grow(log, 7, settled=False)
        await phone.visit(site.near)
    assert len(phone.names_of(log.log_id)) <= 5
    assert sum(phone.offers[name]["minor"] for name in phone.parcels) == 210 * 500


@pytest.mark.full
async def test_load_larger_than_a_round_arrives_whole(site, monkeypatch):
    monkeypatch.setattr(exchange, "ROUND_BYTES_MAX", 50_000)
    log, phone = site.log("bar", 1000), Phone()
    assert (await phone.exchange(site.near))["more"]
    await phone.visit(site.near, site.far)
    assert has_all(site.far, log)


@pytest.mark.full
async def test_useless_summary_costs_only_priority(site):
    log, phone = site.log("bar", 20, settled=False), Phone()
    await phone.visit(site.far, site.third)
    phone.summaries["far"].text = (await site.near.request("GET", "/summary"))[1]
    phone.summaries["third"].text = b"\xff\n" + log.log_id.hex().encode() + b".9.1.x\n"
    await phone.visit(site.near, site.far)
    assert has_all(site.far, log)


@pytest.mark.full
async def test_chunk_that_would_end_at_a_bad_signature_is_extended_and_shows_it_to_the_far_zone(site):
    log, phone = site.log("bar", CELL_ENTRIES - 2), Phone()
    log.append_forged(UNKNOWN_KIND, b"")
    site.grow(log, NEWEST_ENTRIES)
    await phone.visit(site.near, site.near)  # Only the first download shows the device that the signature is bad.
    assert not (await phone.exchange(site.near))["take"]
    await phone.visit(site.far)
    await site.far.device.verifier.wait_idle()
    assert has_all(site.far, log)
    assert site.far.device.node.untrusted_from == {log.log_id: CELL_ENTRIES - 1}


@pytest.mark.full
async def test_long_key_distribution_travels_as_key_chunks_and_as_ordinary_ones(site, monkeypatch):
    log, phone = site.log("office 2", 0, role=Role.MANAGER, lane=Lane.CONTROL), Phone()
    for _ in range(30):
        log.append(Kind.BUNDLE_KEY, bytes(27_000))
    store(site.near, log)
    monkeypatch.setattr(Keyring, "has_rotated", True)
    await phone.visit(site.near)
    for urgent, first_seq in ((True, 1), (False, 0)):
        names = [
            parse_chunk_name(name) for name in phone.names_of(log.log_id) if phone.offers[name]["urgent"] is urgent
        ]
        assert {seq for name in names for seq in range(name.first_seq, name.last_seq + 1)} == set(range(first_seq, 31))
    plan = await phone.exchange(site.near)
    assert not plan["take"] and not plan["drop"]
