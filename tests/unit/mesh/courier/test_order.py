"""What decides a tap travels first: checks, standing updates, and then the newest sales of every register."""

import pytest

from mesh.core.kinds import Kind, Lane, Role
from mesh.core.log_flags import LogFlag
from mesh.courier.chunk_source import ChunkSource
from mesh.courier.exchange import DeviceState, Inventory
from mesh.courier.load import STANDINGS_SHARE
from mesh.courier.priorities import CELL_ENTRIES, DETACHED_MAX, NEWEST_ENTRIES, STANDINGS_CELL_ENTRIES
from mesh.courier.snapshot import Tier
from mesh.courier.summaries import SUMMARY_BYTES_MAX, Summary
from mesh.payments.courier.policy import PaymentPolicy
from mesh.payments.formats.offline_limits import Limit
from mesh.payments.formats.online_check import CheckRequest, CheckResponse, CheckVerdict, sign_check_response
from tests.support.couriers.site import Office, Phone
from tests.support.couriers.zones import BUDGET, Site, has_entry, store
from tests.support.factory import NOON_MS, Venue
from tests.support.manual_figures import drawing_labels, table_rows

by_any_phone = pytest.mark.parametrize("is_remote", [False, True], ids=["walking", "relaying"])
with_or_without_ledger = pytest.mark.parametrize("settled", [True, False], ids=["settled", "no ledger"])


@pytest.fixture
async def site(tmp_path):
    office = await Office(tmp_path / "event").create("near", "far", "third")
    async with office.running("near") as near, office.running("far") as far, office.running("third") as third:
        yield Site(office, (near, far, third))


def source_of(place):
    return ChunkSource(place.device, PaymentPolicy(place.device.views, keys=None))


async def plan_visit(site, *, budget=BUDGET, is_remote=False, is_informed=True):
    """Return the plan that `near` makes for an empty phone that has come from `far`."""
    near, far = source_of(site.near), source_of(site.far)
    text = await far.summary(await far.snapshot(), SUMMARY_BYTES_MAX) if is_informed else None
    state = DeviceState(await near.snapshot(), "near", can_encrypt=True, has_rotated=False)
    return await near.plan(state, Inventory((), [Summary("far", text)], budget, is_remote))


async def plan(site, **options):
    """Return the chunks that `near` offers to such a phone."""
    return [offer.chunk for offer in (await plan_visit(site, **options)).take]


async def deliver(site, logs, **options):
    """Bring one round's chunks of `logs` to `far`, and return their names."""
    by_id = {log.log_id: log for log in logs}
    names = [chunk.name for chunk in await plan(site, **options) if chunk.name.log_id in by_id]
    for name in names:
        store(site.far, by_id[name.log_id].fork(name.last_seq + 1), name.first_seq)
    return names


def order_of(chunks, *logs):
    by_id = {log.log_id: log for log in logs}
    return [by_id[log_id] for log_id in dict.fromkeys(chunk.name.log_id for chunk in chunks) if log_id in by_id]


def size_of(chunks, log):
    return sum(chunk.size_bytes for chunk in chunks if chunk.name.log_id == log.log_id)


def control_log(site, name, count, role=Role.GATEWAY, flags=LogFlag.READS_ACK_BATCHES):
    return site.log(name, count, role=role, lane=Lane.CONTROL, flags=flags)


def standings_log(site, count):
    return control_log(site, "ledger", count, Role.SETTLEMENT, LogFlag.STANDINGS)


def append(site, log, kind, body):
    log.append(kind, body)
    store(site.near, log, log.head_seq)


def request_check(site, log, wristband):
    append(site, log, Kind.CHECK_REQUEST, CheckRequest(bytes([wristband]) * 8, bytes(32), Limit.CEILING).encode())


def answer_check(site, log, wristband):
    ledger = Venue().device("ledger", Role.SETTLEMENT)
    response = CheckResponse(bytes([wristband]) * 8, bytes(32), CheckVerdict.ALLOWED, 100, 1, ledger.certificate.der)
    append(site, log, Kind.CHECK_ANSWER, sign_check_response(ledger.sign, response))


@by_any_phone
async def test_updates_follow_revocations_and_checks_and_precede_the_rest(site, is_remote):
    proof, gateway = control_log(site, "prover", 0), control_log(site, "gateway", 600)
    append(site, proof, Kind.DOUBLE_SPEND, b"proof")
    bar, standings = control_log(site, "bar", 3, Role.READER), standings_log(site, 40)
    request_check(site, bar, 1)
    store(site.far, bar)
    answer_check(site, gateway, 1)
    rest = (
        control_log(site, "other gateway", 3, flags=LogFlag.ACKNOWLEDGEMENTS),
        control_log(site, "manager", 3, Role.MANAGER),
        site.log("stage", 3),
    )
    chunks = await plan(site, is_remote=is_remote)
    assert order_of(chunks, proof, gateway, standings, *rest)[:3] == [proof, gateway, standings]
    response, update = (chunk.name for chunk in chunks[1:3])
    assert (response.first_seq, response.last_seq) == (601, 601), "the gateway's history does not come along"
    assert (update.log_id, update.last_seq) == (standings.log_id, 40)


async def test_only_checks_that_somebody_waits_for_precede_the_updates(site):
    gateway, standings = control_log(site, "gateway", 3), standings_log(site, 3)
    waiting, served = (control_log(site, name, 3, Role.READER) for name in ("waiting", "served"))
    request_check(site, waiting, 1)
    request_check(site, served, 2)
    answer_check(site, gateway, 2)
    chunks = await plan(site, is_remote=True)
    assert order_of(chunks, gateway, standings, waiting, served)[:2] == [waiting, standings]
    assert chunks[0].name.first_seq == 0, "a gateway forwards only what is attached"


async def test_phone_gets_checks_and_updates_before_its_summaries_have_arrived(site):
    bar, standings = control_log(site, "bar", 3, Role.READER), standings_log(site, 3)
    request_check(site, bar, 1)
    configuration = control_log(site, "manager", 3, Role.MANAGER)
    assert order_of(await plan(site, is_informed=False), bar, standings, configuration) == [bar, standings]


async def test_unsettled_history_follows_the_updates_and_every_registers_newest_sales(site):
    rich, poor = site.log("rich", 100, settled=False), site.log("poor", 20, settled=False)
    settled, standings = site.log("settled", 3), standings_log(site, 3)
    names = {log.log_id: log for log in (rich, poor, settled, standings)}
    chunks = [chunk.name for chunk in await plan(site) if chunk.name.log_id in names]
    assert [(names[name.log_id], name.last_seq) for name in chunks] == [
        (standings, 3),
        (rich, 100),
        (poor, 20),
        (settled, 3),
        (rich, 87),
        (poor, 7),
    ]


async def test_history_of_updates_does_not_displace_unsettled_money(site):
    standings, sales = standings_log(site, 1500), site.log("bar", 600, settled=False)
    assert sum(map(len, standings.entries)) > BUDGET > sum(map(len, sales.entries)) > BUDGET / 2
    await deliver(site, (standings, sales))
    assert site.far.has((sales.log_id, sales.head_seq)) and has_entry(site.far, standings, 1500)


async def test_history_of_updates_is_not_carried_to_a_zone_that_has_it(site):
    standings = standings_log(site, 1500)
    store(site.far, standings)
    chunks = await plan(site)
    cell_bytes = max(chunk.size_bytes for chunk in chunks if chunk.name.log_id == standings.log_id)
    assert size_of(chunks, standings) <= STANDINGS_SHARE * BUDGET + cell_bytes
    assert size_of(await plan(site, is_remote=True), standings) == 0


async def test_relay_brings_all_updates_newest_first_in_small_chunks(site):
    standings, names = standings_log(site, 600), []
    while delivered := await deliver(site, [standings], is_remote=True):
        names += delivered
    assert site.far.has((standings.log_id, 600))
    assert names == sorted(names, key=lambda name: -name.first_seq)
    assert max(name.last_seq + 1 - name.first_seq for name in names) == STANDINGS_CELL_ENTRIES


@by_any_phone
@with_or_without_ledger
async def test_newest_sales_of_200_registers_precede_history_across_rounds(site, is_remote, settled):
    registers = [site.log(f"bar {number}", 2 * NEWEST_ENTRIES, settled=settled) for number in range(200)]
    heartbeats = site.log("bar 0", 100, lane=Lane.TELEMETRY)
    budget = 2 * BUDGET if is_remote else BUDGET
    rounds = []
    while not all(has_entry(site.far, log, log.head_seq) for log in registers):
        rounds.append(await deliver(site, [*registers, heartbeats], budget=budget, is_remote=is_remote))
        assert rounds[-1] and len(rounds) < 20
    assert len(rounds) > 2
    for names in rounds[:-1]:
        newest = [name for name in names if name.first_seq == NEWEST_ENTRIES]
        # On foot, the tiers below keep their share of each load.
        assert names == newest if is_remote else len(newest) > len(names) / 2


async def test_busy_registers_take_turns_on_a_link_that_cannot_keep_up(site):
    registers = [site.log(f"bar {number}", 1) for number in range(12)]
    served = set()
    for _ in range(6):
        for log in registers:
            site.grow(log, NEWEST_ENTRIES)
        names = await deliver(site, registers, budget=20_000, is_remote=True)
        assert len(names) < 4
        served |= {name.log_id for name in names}
    assert served == {log.log_id for log in registers}


async def test_history_continues_with_the_registers_that_have_had_least(site):
    registers = [site.log(f"bar {number}", 300) for number in range(4)]
    while not any(has_entry(site.far, log, 1) for log in registers):
        assert await deliver(site, registers, is_remote=True)
    assert all(has_entry(site.far, log, 128) for log in registers)


@with_or_without_ledger
async def test_newest_sales_span_a_restart_whatever_the_clock_says(site, settled):
    first = site.log("bar", 200, settled=settled)
    second = site.log("bar", 200, settled=settled, device=first.device, known=[first], time_ms=NOON_MS - 1000)
    third = site.log("bar", 2, settled=settled, device=first.device, known=[first, second], time_ms=NOON_MS - 2000)
    names = await deliver(site, (first, second, third), budget=12_000, is_remote=True)
    ranges = {(name.log_id, name.first_seq, name.last_seq) for name in names}
    assert ranges == {(third.log_id, 0, 2), (second.log_id, 192, 200)}


async def test_walks_bring_the_newest_unsettled_sales_and_finally_a_gapless_log(site):
    log, phone, branch_counts = site.log("bar", 1500, settled=False), Phone(budget=BUDGET // 4), []
    # Each of the first walks leaves a gap, because more was sold since the previous one than fits.
    for count in DETACHED_MAX * [2 * CELL_ENTRIES] + 3 * [3 * NEWEST_ENTRIES]:
        site.grow(log, count, settled=False)
        await phone.visit(site.far, site.near, site.far)
        assert has_entry(site.far, log, log.head_seq)
        branch_counts.append(len(site.far.device.node.frontier.logs[log.log_id].detached()))
    assert max(branch_counts) == DETACHED_MAX
    for _ in range(20):
        await phone.visit(site.near, site.far)
    assert site.far.has((log.log_id, log.head_seq))


async def test_relay_sends_all_unsettled_history_oldest_first(site):
    log, names = site.log("bar", 1500, settled=False), []
    while delivered := await deliver(site, [log], is_remote=True):
        names += delivered
    assert [name.first_seq for name in names] == [1488, *range(0, 1488, CELL_ENTRIES)]


async def test_worked_example_of_the_specification_has_the_planned_chunks(site):
    main_bar, kiosk = site.log("Main Bar", 1000, settled=False), site.log("Kiosk", 20, settled=False)
    site.settled[main_bar.log_id] = 700
    store(site.far, main_bar.fork(201))
    gateway = control_log(site, "Gateway", 0)
    append(site, gateway, Kind.DOUBLE_SPEND, b"proof")

    visit = await plan_visit(site, budget=120_000)

    names = {log.log_id: log.device.certificate.name for log in (main_bar, kiosk, gateway)}
    payment_tiers = [tier for tier in Tier if tier is not Tier.BACKLOG]  # That one is the library's.
    rows, kilobytes = [], {}
    for offer in visit.take:
        name = offer.chunk.name
        if name.log_id in names:
            entries = f"{name.first_seq}\N{EN DASH}{name.last_seq}"
            rows.append([str(payment_tiers.index(offer.tier) + 1), names[name.log_id], entries])
            kilobytes[name.first_seq] = round(offer.chunk.size_bytes / 1000)
        else:
            assert offer.tier is Tier.CONFIGURATION
    assert rows == [row[:3] for row in table_rows("spec/bundle.md", "Example: a load that does not fit")]
    assert kilobytes[768] == 24 and not visit.leaves_unsettled
    assert {entries for _, log, entries in rows if log == "Main Bar"} <= set(drawing_labels("courier-load.svg"))
