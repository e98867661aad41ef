"""Devices download from the ledger what they lack."""

from contextlib import ExitStack
from copy import replace
from unittest.mock import AsyncMock

import pytest
import trio

from gateway import download_api
from gateway.download_api import DownloadRequest, WantedRange
from gateway.forwarding.sender import ServiceUnreachable
from gateway.forwarding.settlement import open_sender
from gateway.forwarding.statements import UPLOADER_GRACE_S
from gateway.settlement.accounting.venue_ledger import VenueLedger
from gateway.settlement.api.service import error_response
from gateway.settlement_api import decode_upload, encode_upload, offer_batch
from gateway.upstreams.settlement import UpstreamRefused, UpstreamUnavailable
from mesh.core.chain import parse_genesis
from mesh.core.codec import TooLarge, encode
from mesh.core.entry import Position
from mesh.core.kinds import Kind, Lane, Role
from mesh.core.log_flags import LogFlag
from mesh.errors import PeerError
from mesh.limits import UPSTREAM_BATCH_BYTES_MAX
from mesh.payments.entries.release import THIS_RELEASE
from mesh.payments.entries.wristband_record import record_hash
from mesh.payments.formats.offline_limits import Limit
from mesh.payments.formats.online_check import CheckRequest
from mesh.payments.running.notices import DoubleSpendDetected
from mesh.payments.views.wristbands.evidence import make_proof
from mesh.replication import ingest
from tests.support.deadline import DEADLINE_S
from tests.support.factory import LogWriter, Venue, Wristband
from tests.support.settlement.memory_rows import MemoryRows
from tests.support.settlement.sites import open_sites
from tests.support.settlement.stores import PostgresLedgers, SqliteLedgers

SLOW = 8000
"""64 kbit/s, in bytes."""
GRACE_ROUNDS = int(max(UPLOADER_GRACE_S)) + 10
on_both_stores = pytest.mark.parametrize(
    "ledger", ["sqlite", pytest.param("postgresql", marks=pytest.mark.full)], indirect=True
)


@pytest.fixture
def venue():
    return Venue()


@pytest.fixture
def ledger(request, venue):
    with ExitStack() as stack:
        ledgers = SqliteLedgers()
        if getattr(request, "param", None) == "postgresql":
            ledgers = PostgresLedgers(stack.enter_context(request.getfixturevalue("shared_postgres").new_database()))
        yield stack.enter_context(ledgers.new(venue.root))


@pytest.fixture
async def sites(venue, ledger, tmp_path):
    async with open_sites(venue, tmp_path, ledger) as opened:
        yield opened


def grow(log, count, body=bytes(150)):
    for _ in range(count):
        log.append(999, body)
    return log


def new_log(venue, name, count, lane=Lane.MONEY):
    return grow(LogWriter(venue.device(name, Role.READER), lane), count)


def standings_log(venue, count):
    return grow(LogWriter(venue.device("ledger", Role.SETTLEMENT), Lane.CONTROL, flags=LogFlag.STANDINGS), count)


def double_spend(venue, bar):
    """Spend one record twice in `bar`, and return a control log with the proof."""
    wristband = Wristband(venue, 1)
    wristband.issue(LogWriter(venue.device("till", Role.TILL)), 5000)
    wristband.clone().sell(bar, 100)
    wristband.sell(bar, 200)
    control = LogWriter(bar.device, Lane.CONTROL)
    control.append(Kind.DOUBLE_SPEND, make_proof(venue.root, [(bar.entries[0], tap) for tap in bar.entries[-2:]]).data)
    return control


@on_both_stores
async def test_empty_gateway_refills_in_order_of_urgency_and_sends_nothing_back(sites, venue, monkeypatch):
    monkeypatch.setattr(download_api, "CHANGES_PER_PAGE_MAX", 2)
    logs = [new_log(venue, lane.name, 100, lane) for lane in Lane]
    sites.store(*logs)
    gateway, arrived = await sites.add("gateway", Role.GATEWAY, bytes_per_s=SLOW), []
    gateway.device.heard = lambda batch: arrived.append(batch.log_id)
    await gateway.run(20)
    assert gateway.has(*logs) and gateway.downloader.planner.remaining() == 0
    assert arrived == sorted(arrived, key=[log.log_id for log in logs].index)
    assert gateway.uplink.counters.sent == 0


async def test_ledger_serves_a_courier_control_logs_but_no_sales(sites, venue):
    sales, control = new_log(venue, "bar", 3), new_log(venue, "other", 3, Lane.CONTROL)
    sites.store(sales, control)
    courier, carried = await sites.add("courier", Role.COURIER, metered=True), new_log(venue, "far bar", 3)
    await courier.receive(carried)
    await courier.run(GRACE_ROUNDS)
    assert courier.has(control) and not courier.has(sales)
    courier.device.views.receipts.verify(carried.log_id)
    assert courier.device.views.receipts.covers(carried.log_id, carried.head_seq)
    ranges = [WantedRange(log.log_id, Position(log.head_seq, log.head_id), ()) for log in (control, sales)]
    with pytest.raises(UpstreamRefused, match="is a courier"):
        await courier.client.entries(DownloadRequest(8192, ranges))
    till = await sites.add("till", Role.TILL)
    assert [batch.count for batch in await till.client.entries(DownloadRequest(8192, ranges))] == [4, 4]


async def test_download_is_reported_as_catching_up(sites, venue):
    sites.store(new_log(venue, "other", 2500))
    bar = await sites.add("bar", bytes_per_s=SLOW)
    backlog = bar.device.node.backlog
    bar.device.node.backlog = lambda now: backlog(bar.now)  # The device itself asks with another clock.
    await bar.run()
    assert backlog(bar.now + 1).missing_entries == bar.downloader.planner.remaining() > 2000


async def test_cost_follows_new_entries(sites, venue):
    other = venue.device("other", Role.READER)
    logs = [grow(LogWriter(other, number=number), 1) for number in range(50)]
    sites.store(*logs)
    bar = await sites.add("bar")
    await bar.run(GRACE_ROUNDS)
    bar.requests.clear()
    bar.transferred_bytes, bar.uplink.local.heads = 0, None
    await bar.run()
    assert bar.requests == {"/v1/changes": 1} and bar.transferred_bytes < 50
    sites.store(grow(logs[7], 1))
    bar.uplink.reached = False  # A reconnection does not list all logs either.
    await bar.run()
    assert bar.has(logs[7]) and bar.transferred_bytes < 800


async def test_entries_that_a_peer_is_downloading_are_not_uploaded(sites, venue):
    log, bar = new_log(venue, "other", 400), await sites.add("bar", bytes_per_s=SLOW)
    sites.store(log)
    for length in (200, 401):
        await bar.run()
        await bar.receive(log.fork(length))
    await bar.run()
    assert bar.uplink.counters.sent == 0


@pytest.mark.parametrize("metered", [False, True])
async def test_proof_overtakes_backlogs_in_both_directions(sites, venue, metered):
    there, here = new_log(venue, "there", 600), new_log(venue, "here", 600)
    proof, bar = double_spend(venue, there), await sites.add("bar", bytes_per_s=SLOW, metered=metered)
    sites.store(there)
    await bar.run()
    await bar.receive(here)
    notices, backlogs = bar.device.subscribe(), {}

    def publish_during_the_upload(request, response):
        sites.store(proof)
        return response

    bar.intercept = publish_during_the_upload
    bar.device.heard = lambda batch: backlogs.setdefault(batch.log_id, bar.uplink.remaining())
    await bar.run()
    assert backlogs[proof.log_id] > 500 and not bar.has(there)
    with trio.fail_after(DEADLINE_S):
        while not isinstance(await notices.receive(), DoubleSpendDetected):
            pass


async def test_proof_is_uploaded_before_the_sales_that_precede_it(sites, venue):
    sales, bar, stored = new_log(venue, "here", 600), await sites.add("bar", bytes_per_s=SLOW), []
    proof = double_spend(venue, sales)
    await bar.receive(sales, proof)
    bar.intercept = lambda request, response: stored.append([log.log_id for log in sites.ledger.heads()]) or response
    await bar.run()
    assert next(filter(None, stored)) == [proof.log_id]


async def test_long_download_yields_to_uploads_and_live_sales(sites, venue):
    old, live = new_log(venue, "old", 600), new_log(venue, "live", 1)
    sites.store(old)
    bar = await sites.add("bar", bytes_per_s=SLOW)
    await bar.run()
    own = await bar.device.append(Lane.MONEY, 999, b"")
    sites.store(live, grow(old, 1))
    await bar.run()
    assert sites.ledger.head_states([own.log_id]) and bar.has(live) and not bar.has(old)


async def test_growing_standings_follow_a_managers_log_and_precede_money(sites, venue):
    office = grow(LogWriter(venue.device("office", Role.MANAGER), Lane.CONTROL), 200)
    standings, sales = standings_log(venue, 1), new_log(venue, "other", 50)
    sites.store(standings)
    bar, arrived = await sites.add("bar", bytes_per_s=SLOW), []
    await bar.run()
    bar.device.heard = lambda batch: arrived.append(batch.log_id)
    sites.store(office, grow(standings, 200), grow(sales, 50))
    for _ in range(15):
        await bar.run()
        sites.store(grow(standings, 1))
    await bar.run()
    assert bar.has(office, standings, sales) and bar.uplink.counters.sent == 0
    assert list(dict.fromkeys(arrived)) == [office.log_id, standings.log_id, sales.log_id]
    assert office.log_id not in arrived[arrived.index(standings.log_id) :]


async def test_standing_update_costs_a_metered_link_one_poll_and_one_download(sites, venue):
    standings, bar = standings_log(venue, 1), await sites.add("bar", metered=True)
    sites.store(standings)
    await bar.run(2)
    page, serial = bar.downloader.page, bar.device.certificate.serial
    sites.store(grow(standings, 1))
    assert sites.ledger.replica.has_changed(page.next_since, page.last_check, serial)
    bar.requests.clear()
    await bar.run()
    assert bar.has(standings) and bar.requests == {"/v1/changes": 1, "/v1/entries": 1}
    await bar.run(GRACE_ROUNDS)
    assert bar.requests.keys() == {"/v1/changes", "/v1/entries"}


async def test_standing_updates_pass_a_backlog_of_uploads(sites, venue):
    standings, bar, backlogs = standings_log(venue, 1), await sites.add("bar", bytes_per_s=SLOW), {}
    sites.store(standings)
    await bar.run()
    await bar.receive(new_log(venue, "here", 600))
    sites.store(grow(standings, 1))
    bar.device.heard = lambda batch: backlogs.setdefault(batch.log_id, bar.uplink.remaining())
    await bar.run()
    assert backlogs[standings.log_id] > 500


async def test_metered_link_gets_control_logs_and_its_own_lost_sales(sites, venue):
    bar = await sites.add("bar", metered=True)
    control, sales, telemetry = (new_log(venue, lane.name, 20, lane) for lane in Lane)
    control.append(Kind.REVOCATION, venue.revocation(control.device, (control, 20)))
    own = grow(LogWriter(bar.enrolled), 3)
    sites.store(control, sales, telemetry, own)
    await bar.run(2)
    assert bar.device.node.frontier.logs.keys() == {control.log_id, own.log_id} and bar.has(control, own)
    assert (bar.downloader.planner.remaining(), bar.downloader.count_omitted()) == (0, 21)
    sites.store(grow(sales, 1))
    bar.requests.clear()
    await bar.run()
    assert bar.requests == {"/v1/changes": 1}


@on_both_stores
@pytest.mark.parametrize("length", [3, 100, 200])
async def test_forks_cross_the_ledger_once(sites, venue, length):
    left = new_log(venue, "twice", 200)
    right = grow(left.fork(101), length, b"other")
    north, south = await sites.add("north"), await sites.add("south", bytes_per_s=SLOW)
    await north.receive(left)
    await south.receive(right)
    for site in (north, south) * 4:
        await site.run(5)
    for site in (north, south):
        assert site.has(left, right) and site.device.node.untrusted_from == {left.log_id: 101}
        assert site.downloader.planner.remaining() == site.uplink.remaining() == 0


async def test_revoked_log_stops_at_its_budget_and_resumes_when_the_cutoff_moves(sites, venue, monkeypatch):
    monkeypatch.setattr(ingest, "UNTRUSTED_BYTES_PER_LOG_MAX", 1000)
    stolen, office = new_log(venue, "stolen", 200), LogWriter(venue.device("office", Role.MANAGER), Lane.CONTROL)
    office.append(Kind.REVOCATION, venue.revocation(stolen.device, (stolen, 5)))
    sites.store(office, stolen)
    bar = await sites.add("bar")
    await bar.run(10)
    assert bar.requests["/v1/entries"] == 2 and not bar.has(stolen)
    office.append(Kind.REVOCATION, venue.revocation(stolen.device, (stolen, 200), number=2))
    sites.store(office)
    await bar.run()
    assert bar.has(stolen)


async def test_batches_end_at_a_valid_signature(sites, venue):
    log = new_log(venue, "forger", 10)
    for _ in range(100):
        log.append_forged(999, bytes(150))
    sites.store(grow(log, 1))
    bar = await sites.add("bar")
    await bar.run()
    assert bar.has(log)


async def test_forged_download_is_reported_and_retried_with_backoff(sites, venue):
    log, bar = new_log(venue, "other", 3), await sites.add("bar")
    sites.store(log)
    signature = log.entries[-1][-64:]
    bar.intercept = lambda request, response: replace(response, body=response.body.replace(signature, bytes(64)))
    await bar.run(20)
    assert bar.device.entries_held == 0 and bar.uplink.reached and bar.requests["/v1/entries"] == 3
    assert "signature" in bar.downloader.errors()[0]
    bar.intercept = lambda request, response: response
    await bar.run(30)
    assert bar.has(log) and not bar.downloader.errors()


async def test_revoked_device_gets_its_revocation_and_no_entries(sites, venue):
    log, bar, office = new_log(venue, "other", 3), await sites.add("bar"), await sites.add("office", Role.MANAGER)
    sites.store(log)
    await office.device.append(Lane.CONTROL, Kind.REVOCATION, venue.revocation(bar.enrolled))
    await office.run()
    await bar.run()
    assert bar.device.is_revoked and bar.device.entries_held == 0
    with pytest.raises(UpstreamRefused, match="was revoked"):
        await bar.client.entries(DownloadRequest(1000, [WantedRange(log.log_id, Position(3, log.head_id), ())]))


@pytest.mark.parametrize("keeps_epoch", [False, True])
async def test_ledger_that_lost_entries_is_refilled_and_followed(sites, venue, keeps_epoch):
    lost, bar = [new_log(venue, f"lost {number}", 3) for number in range(3)], await sites.add("bar")
    sites.store(*lost)
    await bar.run()
    rows = MemoryRows()
    rows.epoch = sites.ledger.epoch if keeps_epoch else bytes(16)
    sites.serve(VenueLedger(rows, venue.root))
    sites.store(later := new_log(venue, "later", 3))
    await bar.run(2)
    assert bar.has(later) and sites.ledger.count_entries() == bar.device.entries_held == 16


@pytest.mark.parametrize("path", ["/v1/changes", "/v1/entries", "/v1/log-receipts"])
async def test_lost_response_loses_nothing(sites, venue, path):
    def lose_the_first(request, response):
        if request.path == path and bar.requests[path] == 1:
            raise UpstreamUnavailable("lost")
        return response

    log, bar = new_log(venue, "other", 3), await sites.add("bar")
    sites.store(log)
    bar.intercept = lose_the_first
    await bar.run(GRACE_ROUNDS)
    assert bar.has(log) and bar.device.views.receipts.covers(log.log_id, 3)


@pytest.mark.parametrize("uploader_stays", [True, False])
async def test_other_sites_publish_statements_only_if_the_uploader_does_not(sites, venue, uploader_stays):
    north, south, wristband = await sites.add("north"), await sites.add("south"), Wristband(venue, 1)
    wristband.issue(till := LogWriter(venue.device("till", Role.TILL)), 5000)
    check = CheckRequest(wristband.card, record_hash(wristband.sealed), next(iter(Limit)))
    await north.receive(till)
    await north.device.append(Lane.CONTROL, Kind.CHECK_REQUEST, check.encode())
    await north.run()
    assert north.device.views.checks.has_response(check.card, check.record_hash)
    for _ in range(GRACE_ROUNDS):
        await south.run()
        await north.run(uploader_stays)
    assert south.device.views.checks.has_response(check.card, check.record_hash)
    assert south.device.views.receipts.covers(till.log_id, 1)
    assert bool(south.device.own_logs) is not uploader_stays


@pytest.mark.parametrize(
    ("lane", "metered", "wakes"),
    [(Lane.CONTROL, True, True), (Lane.MONEY, False, True), (Lane.MONEY, True, False), (Lane.TELEMETRY, False, False)],
)
async def test_long_poll_ends_for_what_the_device_needs_now(sites, venue, lane, metered, wakes):
    bar = await sites.add("bar", metered=metered)
    await bar.run()
    page, serial = bar.downloader.page, bar.device.certificate.serial
    sites.store(new_log(venue, "other", 1, lane))
    assert sites.ledger.replica.has_changed(page.next_since, page.last_check, serial if metered else None) is wakes
    assert await bar.client.wait(replace(page, instance=bytes(8)), metered=metered) is True


async def test_backlog_is_compressed_in_both_directions(sites, venue):
    log, near, far = new_log(venue, "other", 1000), await sites.add("near"), await sites.add("far")
    await near.receive(log)
    await near.run()
    await far.run()
    assert far.has(log)
    assert max(near.transferred_bytes, far.transferred_bytes) < sum(map(len, log.entries)) / 3


def test_upload_cannot_expand_beyond_the_limit_of_a_body(venue):
    log = grow(new_log(venue, "other", 0), 8, bytes(30_000))
    batch = offer_batch(log.log_id, parse_genesis(log.entries[0], venue.root), log.entries)
    fitting = UPSTREAM_BATCH_BYTES_MAX // len(batch.blob)
    assert decode_upload(encode_upload([batch] * fitting)) == [batch] * fitting
    with pytest.raises(TooLarge, match="expands"):
        decode_upload(encode_upload([batch] * (fitting + 1)))


async def test_ledger_that_refuses_uploads_is_never_reached(sites):
    bar, notices = await sites.add("bar"), []
    bar.uplink.notify = notices.append
    sites.service._routes["/v1/runs"] = "POST", AsyncMock(return_value=error_response(403, ""))
    await bar.device.append(Lane.MONEY, 999, b"")
    await bar.run(3)
    assert [type(notice) for notice in notices] == [ServiceUnreachable] and not bar.uplink.reached


async def test_release_of_a_ledger_that_refuses_uploads_is_learned(sites, venue, monkeypatch):
    gateway, has_learned = await sites.add("gateway", Role.GATEWAY), trio.Event()
    gateway.client.peer, gateway.client.close = venue.device("ledger", Role.SETTLEMENT).certificate, AsyncMock()
    monkeypatch.setattr("gateway.forwarding.settlement.create_client", lambda *_, **__: gateway.client)
    sites.service._routes["/v1/runs"] = "POST", AsyncMock(return_value=error_response(400, ""))
    await gateway.device.append(Lane.CONTROL, 999, b"")
    on_rules_version = AsyncMock(side_effect=lambda rules: has_learned.set())
    async with open_sender(gateway.device, gateway.client.address, lambda _: None, on_rules_version, float) as sender:
        with trio.fail_after(30):
            await has_learned.wait()
        assert not sender.reached
    assert list(gateway.device.ledger_releases.values()) == [THIS_RELEASE]


async def test_ledger_without_a_route_needs_an_update_and_the_entries_wait(sites):
    bar = await sites.add("bar")
    bar.intercept = lambda request, response: error_response(404, "") if request.path == "/v1/changes" else response
    own = await bar.device.append(Lane.MONEY, 999, b"")
    await bar.uplink.run_round()
    assert "needs an update" in bar.uplink.last_error and not bar.uplink.reached
    bar.intercept = lambda request, response: response
    await bar.run(10)
    assert bar.device.views.receipts.covers(own.log_id, 1)


@on_both_stores
async def test_unknown_ranges_get_an_empty_batch(sites, venue):
    log, bar = new_log(venue, "other", 3), await sites.add("bar")
    sites.store(log)
    for log_id in (bytes(16), log.log_id):
        (batch,) = await bar.client.entries(DownloadRequest(8000, [WantedRange(log_id, Position(9, bytes(32)), ())]))
        assert batch.count == 0


WANTED = [bytes(16), [1, bytes(32)], []]


@pytest.mark.parametrize(
    "body", [[], [1, []], [2**30, [WANTED]], [1, [WANTED] * 257], [1, [[*WANTED[:2], [WANTED[1]] * 41]]], [1, [[b""]]]]
)
def test_malformed_messages_are_rejected(body):
    for decode in (download_api.decode_download_request, download_api.decode_changes):
        with pytest.raises(PeerError):
            decode(encode(body))
