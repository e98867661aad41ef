"""A phone's mobile data follows the zone that it serves, and nothing that a guest waits for queues behind bulk."""

import json
import math
import threading
from functools import partial

import pytest
import trio

from gateway.phone_uplink import server
from mesh.core.fork import prove_fork
from mesh.core.kinds import Kind, Lane, Role
from mesh.core.log_flags import LogFlag
from mesh.courier import chunk_source
from mesh.courier.exchange import plan_visit
from mesh.courier.parcels import parse_chunk_name
from mesh.courier.priorities import DETACHED_MAX
from mesh.limits import BRANCHES_PER_LOG_MAX, CHECK_TIMEOUT_S
from mesh.office.settings import SettingsChange, change_settings
from mesh.payments.courier.policy import PaymentPolicy
from mesh.payments.courier.relay import OpenChecks
from mesh.payments.entries.heartbeat import Heartbeat
from mesh.payments.formats.acknowledgement import Acknowledgement, sign_acknowledgement
from mesh.payments.formats.acknowledgement_batch import (
    AcknowledgedHead,
    AcknowledgementBatch,
    sign_acknowledgement_batch,
)
from mesh.payments.formats.offline_limits import Limit
from mesh.payments.formats.online_check import CheckRequest, CheckResponse, CheckVerdict, sign_check_response
from mesh.payments.formats.succession import sign_succession
from tests.support.couriers.site import CASH_SALE, Office, Phone
from tests.support.couriers.uplink import Rounds, relay, running_uplink
from tests.support.couriers.zones import UNKNOWN_KIND, Authors, has_entry, store
from tests.support.deadline import DEADLINE_S
from tests.support.factory import LogWriter

ROUND_BYTES = 12_000
GUEST = bytes(8), bytes(32)
unmetered = pytest.mark.parametrize("festival", [False], indirect=True, ids=["unmetered"])
metered_or_not = pytest.mark.parametrize("festival", [True, False], indirect=True, ids=["metered", "unmetered"])


class Festival:
    """A bar and a gateway, which also gets the logs of a ledger and of 30 registers elsewhere."""

    def __init__(self, event):
        self.event, self.bar, self.gateway = event, event.bar, event.gateway
        self.authors = Authors(event.office)
        self.ledger = self.authors.enrol("ledger", Role.SETTLEMENT)
        self.epoch = bytes(16)
        carrier = self.authors.enrol("carrier", Role.GATEWAY)
        self.control = LogWriter(carrier, Lane.CONTROL, flags=LogFlag.READS_ACK_BATCHES)
        self.acknowledgements = LogWriter(carrier, Lane.CONTROL, number=1, flags=LogFlag.ACKNOWLEDGEMENTS)
        self.standings = LogWriter(self.ledger, Lane.CONTROL, flags=LogFlag.STANDINGS)
        self.registers = [LogWriter(self.authors.enrol(f"register {number}", Role.READER)) for number in range(30)]
        self.heartbeats = LogWriter(self.registers[0].device, Lane.TELEMETRY)
        for log in (self.control, self.acknowledgements, self.standings, self.heartbeats, *self.registers):
            store(self.gateway, log)

    def append(self, log, kind, body, count=1):
        for _ in range(count):
            log.append(kind, body)
        store(self.gateway, log, log.head_seq - count + 1)

    def sign_batch(self, *heads):
        rows = tuple(AcknowledgedHead(log_id, seq, 0) for log_id, seq in sorted(heads))
        batch = AcknowledgementBatch(rows, self.epoch, self.ledger.certificate.der)
        return sign_acknowledgement_batch(self.ledger.sign, batch)

    def acknowledge(self, *sales):
        """Publish a batch for these (log id, seq), and for the other registers."""
        heads = [*sales, *((log.log_id, log.head_seq) for log in self.registers)]
        self.append(self.acknowledgements, Kind.ACK_BATCH, self.sign_batch(*heads))

    def sell_elsewhere(self, count=1):
        for log in self.registers:
            self.append(log, Kind.SALE, CASH_SALE, count)
        self.append(self.heartbeats, Kind.HEARTBEAT, Heartbeat(next_s=10, zone="main").encode())
        self.acknowledge()

    def publish_standings(self, count=1):
        self.append(self.standings, UNKNOWN_KIND, bytes(4000), count)

    def answer_check(self):
        response = CheckResponse(*GUEST, CheckVerdict.ALLOWED, 100, 1, self.ledger.certificate.der)
        self.append(self.control, Kind.CHECK_ANSWER, sign_check_response(self.ledger.sign, response))

    async def request_check(self):
        await self.bar.device.append(Lane.CONTROL, Kind.CHECK_REQUEST, CheckRequest(*GUEST, Limit.CEILING).encode())

    async def relay(self, **fields):
        """Run one round, and return the gateway's response."""
        return (await relay(self.event, budget=400_000, **fields))[1]

    async def catch_up(self, **fields):
        """Relay until nothing moves, and return the gateway's responses."""
        responses = [await self.relay(**fields)]
        while responses[-1]["parcels"] or responses[-1]["more"]:
            responses.append(await self.relay(**fields))
        return responses

    async def sell_here(self):
        """Make a sale, and relay it to the gateway."""
        sale = await self.bar.sell()
        await self.relay()
        assert self.gateway.has(sale)
        return sale

    def is_settled(self, sale):
        return self.bar.device.views.receipts.covers(*sale)


@pytest.fixture
async def festival(request, tmp_path, monkeypatch):
    monkeypatch.setattr(server, "WAIT_S", 0)  # A long poll then returns the present state.
    monkeypatch.setattr(server, "CHECK_WAIT_S", 0)
    office = await Office(tmp_path / "office").create("bar")
    await change_settings(office.directory, SettingsChange(typed={"phone_uplink": "example.org"}))
    await office.enrol("gateway", Role.GATEWAY)
    async with running_uplink(office, is_metered=getattr(request, "param", True)) as event:
        festival = Festival(event)
        await festival.catch_up()
        yield festival


def ranges_of(responses, log):
    names = (parse_chunk_name(name) for response in responses for name, _ in response["parcels"])
    return [(name.first_seq, name.last_seq) for name in names if name.log_id == log.log_id]


def parcel_bytes(response):
    return sum(len(parcel) for _, parcel in response["parcels"])


# -- Metered zones ---------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("has_their_logs", [False, True])
async def test_sales_elsewhere_cost_a_metered_zone_nothing(festival, has_their_logs):
    festival.sell_elsewhere()
    if has_their_logs:  # As at a bar that was set up on the main network.
        for log in (*festival.registers, festival.heartbeats, festival.acknowledgements):
            store(festival.bar, log)
    quiet = (await festival.catch_up())[-1]

    festival.sell_elsewhere(20)
    assert await festival.event.public.wait(quiet["state"]) == quiet["state"]
    up, down = await relay(festival.event)
    assert (up["parcels"], down["parcels"], down["summary"]["changes"]) == ([], [], "")
    assert down["state"] == quiet["state"]


@unmetered
async def test_zone_that_is_not_metered_gets_everything(festival):
    festival.sell_elsewhere(20)
    await festival.catch_up(round_bytes=ROUND_BYTES)
    assert festival.bar.device.node.frontier.digest() == festival.gateway.device.node.frontier.digest()


async def test_metered_round_does_not_examine_other_registers_sales(festival, monkeypatch):
    examined, classify = set(), PaymentPolicy.classify

    def record(policy, log, **options):
        examined.add(log.log_id)
        return classify(policy, log, **options)

    monkeypatch.setattr(PaymentPolicy, "classify", record)
    await festival.relay()
    assert festival.standings.log_id in examined
    assert examined.isdisjoint(log.log_id for log in (*festival.registers, festival.heartbeats))


async def test_metered_zone_is_woken_for_every_control_log(festival):
    register = LogWriter(festival.registers[0].device, Lane.CONTROL)
    store(festival.gateway, register)
    for log in (festival.standings, festival.control, register):
        state = (await festival.catch_up())[-1]["state"]
        festival.append(log, UNKNOWN_KIND, b"")
        assert await festival.event.public.wait(state) != state
        await festival.relay()
        assert has_entry(festival.bar, log, log.head_seq)


async def test_metered_bar_recovers_its_own_lost_sales(festival):
    lost = LogWriter(festival.authors.enrol("same serial", Role.READER, serial=festival.bar.device.certificate.serial))
    lost.append(Kind.SALE, CASH_SALE)
    store(festival.gateway, lost)
    await festival.catch_up()
    assert festival.bar.has((lost.log_id, 1))


async def test_metered_zone_gets_only_the_acknowledgement_of_its_sale(festival):
    idle_state = (await festival.relay())["state"]
    sale = await festival.sell_here()
    state = (await festival.relay())["state"]
    assert await festival.event.public.wait(idle_state) == state != idle_state, "the earlier poll must end"
    for _ in range(20):
        festival.sell_elsewhere()
    assert await festival.event.public.wait(state) == state

    festival.acknowledge(sale)
    for _ in range(20):
        festival.sell_elsewhere()
    assert await festival.event.public.wait(state) != state
    assert ranges_of(await festival.catch_up(), festival.acknowledgements) == [(21, 21)]
    assert festival.is_settled(sale)


async def test_sales_of_the_zones_other_bars_are_acknowledged_too(festival):
    neighbour = LogWriter(festival.authors.enrol("neighbour", Role.READER))
    neighbour.append(Kind.SALE, CASH_SALE)
    store(festival.bar, neighbour)
    await festival.relay()
    festival.acknowledge((neighbour.log_id, 1))
    await festival.relay()
    assert festival.is_settled((neighbour.log_id, 1))


@pytest.mark.full
async def test_sales_keep_settling_at_once_beyond_the_limit_on_detached_segments(festival):
    for number in range(2 * BRANCHES_PER_LOG_MAX):
        sale = await festival.sell_here()
        for _ in range(100 if number == 1 else 4):
            festival.acknowledge()
        festival.acknowledge(sale)
        await festival.relay()
        assert festival.is_settled(sale)
    await festival.catch_up()
    assert len(festival.bar.device.node.frontier.logs[festival.acknowledgements.log_id].detached()) == DETACHED_MAX
    assert not has_entry(festival.bar, festival.acknowledgements, 50), "the longest gap stays"


async def test_zone_without_room_for_a_segment_first_closes_gaps(festival):
    log = festival.acknowledgements
    for _ in range(BRANCHES_PER_LOG_MAX - 1):
        festival.acknowledge()
        festival.acknowledge()
        store(festival.bar, log, log.head_seq)
    sale = await festival.bar.sell()
    for _ in range(5):
        festival.acknowledge()
    festival.acknowledge(sale)
    await festival.catch_up()
    assert festival.is_settled(sale)


async def test_individual_acknowledgement_is_found_behind_a_forged_one(festival):
    log_id, seq = sale = await festival.sell_here()
    fields = log_id, seq, bytes(32), seq + 1, 0, seq + 1, 0, (), festival.epoch, festival.ledger.certificate.der
    genuine = sign_acknowledgement(festival.ledger.sign, Acknowledgement(*fields))
    festival.append(festival.acknowledgements, Kind.RECEIPT, genuine)
    forged = festival.sign_batch((log_id, seq + 5))[:-64] + bytes(64)
    festival.append(festival.acknowledgements, Kind.ACK_BATCH, forged, 20)
    await festival.relay()
    assert festival.is_settled(sale)


async def test_sales_settle_again_after_the_ledger_is_restored(festival):
    sale = await festival.sell_here()
    festival.acknowledge(sale)
    await festival.catch_up()
    earlier, festival.epoch = festival.epoch, bytes([1]) * 16
    succession = sign_succession(festival.ledger.sign, festival.epoch, [earlier], festival.ledger.certificate.der)
    festival.append(festival.control, Kind.SUCCESSION, succession)
    await festival.catch_up()
    assert not festival.is_settled(sale)

    festival.acknowledge(sale)
    await festival.relay()
    assert festival.is_settled(sale)


async def test_walking_phone_fetches_only_what_a_metered_zone_needs(festival):
    sale = await festival.sell_here()
    for _ in range(5):
        festival.sell_elsewhere()
    festival.acknowledge(sale)
    festival.publish_standings()
    zone = Rounds(festival.bar)
    zone.lines = set((await festival.bar.request("GET", "/summary"))[1].decode().split())
    response = await Rounds(festival.event.public).run(zone)
    log_ids = {parse_chunk_name(name).log_id for name, _ in response["parcels"]}
    assert log_ids == {festival.acknowledgements.log_id, festival.standings.log_id}
    assert ranges_of([response], festival.acknowledgements) == [(6, 6)]


async def test_poll_of_an_unknown_phone_ends_at_once(festival):
    """That is the case after a restart of the gateway."""
    forgotten = f"{'ab' * 8}.{'0' * 16}"
    assert await festival.event.public.wait(forgotten) != forgotten


async def test_malformed_needs_are_ignored(festival):
    festival.sell_elsewhere()
    zone = Rounds(festival.bar)
    zone.lines = festival.event.near.lines | {"metered:", "unsettled:zz:1", f"unsettled:{'0' * 32}:{'9' * 5000}"}
    response = await festival.event.far.run(zone, challenge="00")
    assert (response["metered"], response["parcels"]) == (True, [])


@metered_or_not
async def test_relayed_metered_bar_sends_its_phone_to_no_other_zone(festival):
    async def list_stops():
        _, plan = await festival.bar.request("POST", "/carry", json.dumps({"phone": "00" * 8, "names": []}).encode())
        return [stop["zone"] for stop in json.loads(plan)["stops"]]

    register = festival.authors.enrol("silent", Role.READER)
    heartbeats, sales = LogWriter(register, Lane.TELEMETRY), LogWriter(register)
    heartbeats.append(Kind.HEARTBEAT, Heartbeat(next_s=10, zone="main").encode())
    sales.append(Kind.SALE, CASH_SALE)
    for log in (heartbeats, sales):
        store(festival.bar, log)
    assert "main" in await list_stops()
    festival.bar.device.site.on_relayed(float("inf"))
    assert ("main" in await list_stops()) is not (await festival.bar.here())["metered"]


@metered_or_not
@pytest.mark.parametrize("is_own", [False, True])
async def test_cut_off_metered_bar_sends_no_courier_with_another_sites_update(festival, is_own):
    register = festival.authors.enrol("silent", Role.READER)
    heartbeats, sales = LogWriter(register, Lane.TELEMETRY), LogWriter(register)
    heartbeats.append(Kind.HEARTBEAT, Heartbeat(next_s=10, zone="main").encode())
    sales.append(Kind.SALE, CASH_SALE)
    for log in (heartbeats, sales):
        store(festival.bar, log)
    forked = LogWriter(festival.registers[0].device, number=5)
    rival = forked.fork()
    entries = forked.entries[0], forked.append(Kind.SALE, b"a"), rival.append(Kind.SALE, b"b")
    proof = prove_fork(*entries, festival.bar.device.root).body
    if is_own:
        await festival.bar.device.append(Lane.CONTROL, Kind.FORK_PROOF, proof)
    else:
        festival.append(festival.control, Kind.FORK_PROOF, proof)
        await festival.catch_up()
    _, plan = await festival.bar.request("POST", "/carry", json.dumps({"phone": "00" * 8, "names": []}).encode())
    is_metered = (await festival.bar.here())["metered"]
    assert [errand["type"] for errand in json.loads(plan)["errands"]] == ["fork"] * (is_own or not is_metered)


# -- Slow links ------------------------------------------------------------------------------------------------------


@pytest.mark.full
@metered_or_not
async def test_backlog_arrives_in_rounds_of_the_phones_size(festival):
    festival.publish_standings(138)
    before = festival.event.far.size_bytes
    responses = await festival.catch_up(round_bytes=ROUND_BYTES)
    assert max(map(parcel_bytes, responses)) <= ROUND_BYTES
    assert festival.bar.has((festival.standings.log_id, 138))
    assert festival.event.far.size_bytes - before < 1.45 * 138 * 4000


async def test_entry_that_exceeds_a_round_still_arrives(festival):
    festival.publish_standings(2)
    responses = await festival.catch_up(round_bytes=1)
    assert ranges_of(responses, festival.standings) == [(1, 1), (2, 2)]


@metered_or_not
async def test_check_overtakes_a_backlog_in_both_directions(festival):
    festival.sell_elsewhere(20)
    festival.publish_standings(50)
    for _ in range(40):
        await festival.bar.sell()
    await festival.request_check()
    up, _ = await relay(festival.event, round_bytes=100_000)
    assert up["parcels"][0][0].startswith((await festival.bar.device.open_lane(Lane.CONTROL)).hex())
    assert up["checking"] and up["more"] and parcel_bytes(up) < 3500

    festival.publish_standings(50)
    festival.answer_check()
    down = await festival.relay(round_bytes=2000)
    assert len(down["parcels"]) == 2, "the response, and one standing update"
    assert festival.bar.device.views.checks.answer(*GUEST).verdict is CheckVerdict.ALLOWED
    assert not (await festival.event.near.run())["checking"]


@metered_or_not
async def test_check_is_answered_in_the_round_that_brings_it_and_holds_up_no_other_phone(festival, monkeypatch):
    monkeypatch.setattr(server, "CHECK_WAIT_S", math.inf)
    await festival.request_check()
    control_log = await festival.bar.device.open_lane(Lane.CONTROL)
    with trio.fail_after(DEADLINE_S):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(festival.relay)
            while not festival.gateway.device.views.priority_entries.newest_request(control_log):
                await Rounds(festival.event.public).run(challenge="00")
            await Rounds(festival.event.public).run(challenge="00")
            festival.answer_check()
    assert festival.bar.device.views.checks.answer(*GUEST).verdict is CheckVerdict.ALLOWED


async def test_check_does_not_wait_for_a_ledger_that_is_down(festival, monkeypatch):
    monkeypatch.setattr(server, "CHECK_WAIT_S", math.inf)
    festival.gateway.device.uplinks.clear()
    await festival.request_check()
    with trio.fail_after(DEADLINE_S):
        assert not (await festival.relay())["forwards"]


@metered_or_not
async def test_checks_of_other_zones_neither_overtake_the_updates_nor_slow_the_relay(festival):
    for guest, register in enumerate(festival.registers):
        log = LogWriter(register.device, Lane.CONTROL, number=1)
        log.append(Kind.CHECK_REQUEST, CheckRequest(bytes([guest]) * 8, bytes(32), Limit.CEILING).encode())
        store(festival.gateway, log)
    festival.publish_standings()
    assert parcel_bytes(await festival.relay(round_bytes=ROUND_BYTES)) <= ROUND_BYTES
    assert festival.bar.has((festival.standings.log_id, 1))
    await festival.catch_up()
    assert festival.bar.has((log.log_id, 1)) and not (await festival.event.near.run())["checking"]


async def test_round_with_a_check_has_no_more_if_everything_fitted(festival):
    await festival.bar.sell()
    await festival.request_check()
    up, _ = await relay(festival.event, round_bytes=ROUND_BYTES)
    assert len(up["parcels"]) > 1 and not up["more"]


async def test_check_does_not_wait_while_the_bar_plans_a_walk(festival, monkeypatch):
    is_planning, may_finish = trio.Event(), threading.Event()

    def plan_slowly(device, phone, *rest):
        if not phone.is_remote:
            trio.from_thread.run_sync(is_planning.set)
            assert may_finish.wait(DEADLINE_S)
        return plan_visit(device, phone, *rest)

    monkeypatch.setattr(chunk_source, "plan_visit", plan_slowly)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(Phone().exchange, festival.bar)
        await is_planning.wait()
        await festival.request_check()
        await festival.relay(round_bytes=ROUND_BYTES)
        festival.answer_check()
        await festival.relay(round_bytes=ROUND_BYTES)
        assert festival.bar.device.views.checks.answer(*GUEST)
        may_finish.set()


async def test_unanswered_check_stops_holding_back_the_backlog(festival):
    await festival.request_check()
    device = festival.bar.device
    policy = PaymentPolicy(device.views, keys=None)
    logs = {log_id: policy.classify(log, is_suspect=False) for log_id, log in device.node.frontier.logs.items()}
    is_awaited = partial(OpenChecks().is_any_awaited, logs, {device.certificate.serial})
    assert [is_awaited(now_s) for now_s in (0, CHECK_TIMEOUT_S - 1, CHECK_TIMEOUT_S)] == [True, True, False]


async def test_acknowledgement_overtakes_a_backlog_of_standing_updates(festival):
    sale = await festival.sell_here()
    festival.publish_standings(50)
    festival.acknowledge(sale)
    await festival.relay(round_bytes=ROUND_BYTES)
    assert festival.is_settled(sale)


@unmetered
async def test_summary_changes_only_for_the_logs_of_a_round(festival):
    festival.sell_elsewhere(20)
    down = await festival.relay(round_bytes=ROUND_BYTES)
    changed = {line[:32] for line in down["summary"]["changes"].split()}
    assert changed == {name[:32] for name, _ in down["parcels"]}
    assert (await festival.event.near.run(festival.event.far))["parcels"] == [], "nothing is sent back"


async def test_entries_that_a_bar_got_elsewhere_are_not_uploaded_twice(festival):
    festival.sell_elsewhere(20)
    for log in festival.registers:
        store(festival.bar, log)
    up = await festival.event.near.run(festival.event.far, round_bytes=ROUND_BYTES)
    assert up["more"]
    await festival.event.far.run(festival.event.near, up["parcels"], challenge=up["challenge"])
    assert (await festival.event.near.run(festival.event.far))["parcels"] == []


async def test_bar_reports_a_confirmation_but_not_a_heartbeat(festival):
    async def read_state():
        return json.loads((await festival.bar.request("POST", "/relay", b"{}"))[1])["state"]

    device = festival.bar.device
    state = await read_state()
    await device.append(Lane.TELEMETRY, Kind.HEARTBEAT, Heartbeat(next_s=10, zone="bar").encode())
    assert await read_state() == state
    await device.append(Lane.TELEMETRY, Kind.CONFIRMATION, b"\x80")
    assert await read_state() != state
