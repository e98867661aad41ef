"""A phone that cannot take all unsettled money carries the oldest for the ledger, and the newest for the zones."""

import pytest

from mesh.core.kinds import Kind, Lane
from mesh.courier.parcels import parse_chunk_name
from mesh.courier.priorities import CELL_ENTRIES
from mesh.payments.entries.heartbeat import Heartbeat
from tests.support.couriers.site import Office, Phone
from tests.support.couriers.zones import BUDGET, Site, append_filler, append_sale, has_entry, store
from tests.support.devices.telemetry import lost
from tests.support.factory import NOON_MS

HOUR_S = 3600


@pytest.fixture
async def site(tmp_path):
    office = await Office(tmp_path / "event").create("near", "far", "third")
    async with office.running("near") as near, office.running("far") as far, office.running("third") as third:
        yield Site(office, (near, far, third))


def register(site, name, *, hours, every_s, start_s=0, **options):
    """Return the money log of a register that has sold at a steady rate, by its own clock from `start_s`."""
    log = site.log(name, 0, settled=False, time_ms=NOON_MS + 1000 * start_s, **options)
    for sale in range(1, int(hours * HOUR_S // every_s) + 1):
        log.time_ms = NOON_MS + int(1000 * (start_s + sale * every_s))
        append_sale(log)
    store(site.near, log)
    return log


def has_newest(place, log, count):
    return all(has_entry(place, log, seq) for seq in range(log.head_seq + 1 - count, log.head_seq + 1))


def height_at(place, log):
    """Return the seq up to which a ledger at this place could acknowledge the log."""
    known = place.device.node.frontier.logs.get(log.log_id)
    return -1 if known is None else known.highest_seq


async def test_full_phone_carries_a_third_oldest_first_and_the_rest_newest_first(site):
    log, phone = site.log("bar", 4000, settled=False), Phone(budget=2 * BUDGET)
    assert (await phone.exchange(site.near))["left_behind"]
    await phone.visit(site.near, site.far)

    (newest,) = site.far.device.node.frontier.logs[log.log_id].detached()
    oldest_count, newest_count = height_at(site.far, log), log.head_seq - newest.from_seq
    assert newest.tip.seq == log.head_seq
    assert oldest_count + newest_count > 1800
    assert 0.28 < oldest_count / (oldest_count + newest_count) < 0.39


@pytest.mark.full
@pytest.mark.parametrize("clock_error_s", [0, -24 * HOUR_S, 24 * HOUR_S])
async def test_last_hour_of_a_busy_bar_fits_as_well_as_that_of_quiet_ones(site, clock_error_s):
    busy = register(site, "busy", hours=3, every_s=4, start_s=clock_error_s)
    quiet = [register(site, f"quiet {number}", hours=3, every_s=40) for number in range(10)]
    await Phone(budget=700_000).visit(site.near, site.far)
    assert has_newest(site.far, busy, HOUR_S // 4)
    assert all(has_newest(site.far, log, HOUR_S // 40) for log in quiet)
    assert height_at(site.far, busy) < busy.head_seq, "everything fitted"


@pytest.mark.full
async def test_last_hour_spans_restarts_and_the_oldest_log_still_goes_first_to_the_ledger(site):
    first = register(site, "bar", hours=1, every_s=5)
    logs = [first]
    for hours, start_s in ((1.5, HOUR_S), (0.25, 9000), (0.25, 9900)):
        logs.append(register(site, "bar", hours=hours, every_s=5, start_s=start_s, device=first.device, known=logs))
    await Phone(budget=280_000).visit(site.near, site.far)
    assert [height_at(site.far, log) for log in logs[2:]] == [180, 180]
    assert has_newest(site.far, logs[1], 360) and not has_entry(site.far, logs[1], 1)
    assert height_at(site.far, first) >= 2 * CELL_ENTRIES


@pytest.mark.full
async def test_registers_that_sold_only_early_do_not_displace_the_last_hour(site):
    for number in range(4):
        early = register(site, f"breakfast {number}", hours=1, every_s=8)
        site.log("heartbeats", 1, lane=Lane.TELEMETRY, device=early.device, time_ms=NOON_MS + 3000 * HOUR_S)
    late = register(site, "bar", hours=3, every_s=5)
    await Phone(budget=300_000).visit(site.near, site.far)
    assert has_newest(site.far, late, HOUR_S // 5)


@pytest.mark.full
async def test_registers_that_were_switched_off_do_not_displace_the_last_hour(site):
    start_s = (site.near.device.surroundings.unix_ms() - NOON_MS) // 1000 - 3 * HOUR_S
    late = register(site, "bar", hours=3, every_s=5, start_s=start_s)
    early = [register(site, f"breakfast {number}", hours=1, every_s=8, start_s=start_s) for number in range(4)]
    losses = sorted(lost(log.device, age_s=2 * HOUR_S) for log in early)
    heartbeats = site.log("heartbeats", 0, lane=Lane.TELEMETRY, device=late.device, time_ms=late.time_ms)
    heartbeats.append(Kind.HEARTBEAT, Heartbeat(600, "near", contacts=tuple(losses)).encode())
    store(site.near, heartbeats)
    await Phone(budget=300_000).visit(site.near, site.far)
    assert has_newest(site.far, late, HOUR_S // 5)


@pytest.mark.full
async def test_author_whose_sales_all_claim_to_be_the_newest_leaves_room_for_others(site):
    flood = site.log("stolen", 0, settled=False)
    for _ in range(300):
        flood.time_ms = NOON_MS
        append_filler(flood, 3000)
    store(site.near, flood)
    honest = site.log("bar", 2000, settled=False)
    await Phone(budget=3 * BUDGET).visit(site.near, site.far)
    assert has_newest(site.far, honest, 64)


@pytest.mark.full
async def test_registers_take_turns_when_the_oldest_share_is_too_small_for_all(site):
    logs, phone = [register(site, f"bar {number}", hours=1, every_s=4) for number in range(6)], Phone(budget=BUDGET)
    for _ in range(5):
        await phone.visit(site.near, site.far)
        site.settled.update((log.log_id, height_at(site.far, log)) for log in logs)
    assert all(0 < height_at(site.far, log) < log.head_seq for log in logs)


@pytest.mark.full
@pytest.mark.parametrize("couriers", [1, 2], ids=["one phone", "a phone for each leg"])
async def test_money_settles_on_a_route_through_two_zones_while_sales_go_on(site, couriers):
    """The sales of `near` pass through `far` to the gateway at `third`. Acknowledgements take one trip to return."""
    logs = [site.log(f"bar {number}", count, settled=False) for number, count in enumerate((2000, 700, 50))]
    phones = [Phone(budget=BUDGET) for _ in range(couriers)]
    acknowledged = {log.log_id: -1 for log in logs}
    for trip in range(12):
        for log in logs:
            site.grow(log, 20, settled=False)
        await phones[0].visit(site.far, site.near, site.far)
        await phones[-1].visit(site.far, site.third)
        site.settled.update(acknowledged)
        acknowledged = {log.log_id: height_at(site.third, log) for log in logs}
        assert sum(acknowledged.values()) > sum(site.settled.values()), "a trip settled nothing"
        assert all(has_entry(site.third, log, log.head_seq) for log in logs)
        if all(acknowledged[log.log_id] == log.head_seq for log in logs):
            assert trip > 1, "everything fitted"
            return
    pytest.fail(f"only {list(acknowledged.values())} is settled")


async def test_backlog_within_the_oldest_share_needs_no_small_chunks(site):
    log, phone = site.log("bar", 4 * CELL_ENTRIES - 1, settled=False), Phone()
    await phone.visit(site.near)
    assert sorted(parse_chunk_name(name).first_seq for name in phone.names_of(log.log_id)) == [0, 128, 256, 384, 504]
