"""Quota admission in any order of arrival, on nodes and in the ledger."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from gateway.settlement_api import OfferedBatch
from mesh.core.kinds import Lane
from mesh.replication.events import BatchImported
from mesh.replication.messages import Digest, FrontierPart
from tests.support.factory import LogWriter, Wristband
from tests.support.replication.batches import filled, genesis_of
from tests.support.replication.network import World, runs_of
from tests.support.replication.quotas import (
    BAR,
    FAULTY,
    LOGS,
    OFFICE,
    OTHER,
    SIZE_BYTES,
    THIRD,
    VENUE,
    bring,
    offer,
    revocation,
    shrink_quotas,
)
from tests.support.tiers import costly_examples

SHAPES = st.lists(
    st.tuples(st.sampled_from([Lane.MONEY, *Lane]), st.sampled_from([1, 1, 2, 3, 20])), min_size=8, max_size=24
)
RANDOM = st.randoms(use_true_random=True)


@pytest.fixture(autouse=True, scope="module")
def _small_quotas():
    with pytest.MonkeyPatch.context() as patch:
        shrink_quotas(patch)
        yield


def write_logs(shapes):
    faulty = [filled(FAULTY, entries, number=number, lane=lane) for number, (lane, entries) in enumerate(shapes)]
    return [*faulty, *(filled(BAR, 5, number=number) for number in range(LOGS))]


def exceeded_lanes(logs):
    """The expected verdict, computed from everything that was written."""
    sizes = {lane: [] for lane in Lane}
    for log in logs:
        if log.device is FAULTY and log.head_seq:
            sizes[genesis_of(log).lane].append(sum(map(len, log.entries[1:])))
    return {("faulty", lane) for lane, each in sizes.items() if len(each) > LOGS or sum(each) > SIZE_BYTES}


def check_replica(logs, quotas, heights):
    exceeded = exceeded_lanes(logs)
    assert {(usage.device.name, usage.lane) for usage in quotas.all() if usage.is_exceeded} == exceeded
    for log in logs:
        if log.head_seq and (log.device.certificate.name, genesis_of(log).lane) not in exceeded:
            assert heights[log.log_id] == log.head_seq
    assert all(len(usage.logs) <= 2 * (LOGS + 1) and usage.size_bytes < 2 * SIZE_BYTES for usage in quotas.all())


def check_node(logs, node):
    check_replica(logs, node.quotas, {log_id: log.height for log_id, log in node.frontier.logs.items()})


@settings(max_examples=costly_examples())
@given(SHAPES, RANDOM)
def test_verdict_and_everything_within_quota_are_independent_of_order(new_ledger, shapes, random):
    logs, host = write_logs(shapes), World().join(OTHER)
    queues = [(log, runs_of(log, length=random.randint(1, 6))) for log in logs]
    with new_ledger(VENUE.root) as ledger:
        while queues := [queue for queue in queues if queue[1]]:
            log, runs = random.choice(queues)
            run = runs.pop(0)
            for _ in range(random.randint(1, 2)):
                host.post(BatchImported(genesis_of(log), run))
                ledger.accept([OfferedBatch(run.log_id, len(run.ids), run.blob)])
        check_node(logs, host.node)
        check_replica(logs, ledger.quotas, {log.log_id: log.heads[0].seq for log in ledger.heads()})
        assert ledger.quotas.all() == [usage for usage in host.node.quotas.all() if usage.logs]


@settings(max_examples=costly_examples())
@given(SHAPES, RANDOM)
def test_sales_inside_a_cutoff_are_booked_in_any_order(new_ledger, shapes, random):
    sales = [LogWriter(FAULTY, number=50 + number) for number in range(LOGS + 2)]
    for number, log in enumerate(sales):
        band = Wristband(VENUE, number)
        band.issue(log, 2000)
        band.sell(log, 650)
    logs = [*write_logs(shapes), *sales, revocation(*((log, 2) for log in sales))]
    with new_ledger(VENUE.root) as ledger:
        for _ in range(2):  # Gateways retry refused logs.
            offer(ledger, *random.sample(logs, len(logs)))
        assert [left for _, left in ledger.reports.left_on_wristbands(99)] == [1350] * len(sales)


@pytest.mark.full
@settings(max_examples=costly_examples())
@given(SHAPES, RANDOM)
def test_replicas_converge_go_quiet_and_fetch_a_later_cutoff(shapes, random):
    world, logs = World(random.getrandbits(32)), write_logs(shapes)
    hosts = [world.join(device) for device in (OTHER, THIRD, OFFICE)]
    for log in random.sample(logs, len(logs)):
        bring(random.choice(hosts), log)
    world.connect(*hosts[:2])
    world.connect(*hosts[1:])
    world.heal()
    for host in hosts:
        check_node(logs, host.node)
    assert len({host.node.frontier.main_digest() for host in hosts}) == 1
    for end in world.ends:
        end.sent.clear()
    world.heal()
    assert {kind for end in world.ends for kind in end.sent} <= {Digest, FrontierPart}

    held = hosts[0].node.frontier.logs
    cutoff = [(log, random.randint(0, held[log.log_id].height)) for log in logs[:-LOGS] if log.log_id in held]
    bring(hosts[2], revocation(*cutoff))
    world.heal()
    for host in hosts:
        assert not host.closed
        assert all(host.node.frontier.logs[log.log_id].height >= seq for log, seq in cutoff)
