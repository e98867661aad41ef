"""Link lifecycle, keepalives and the start of comparisons."""

import hashlib

import pytest

from mesh.core.kinds import Role
from mesh.limits import BUCKETS_COUNT, KEEPALIVE_S, LINK_SILENCE_S_MAX
from mesh.replication import events, messages
from mesh.replication.anti_entropy import LOGS_PER_FRAME as FRONTIER_LOGS_PER_FRAME
from mesh.replication.close_reasons import Cause, CloseReason
from mesh.replication.digest_exchange import COMPARE_PAUSE_S
from mesh.replication.frontier import LogSummary
from tests.support.replication.node_driver import OneNode, SentMessage, at, holding, hung_up, run_of, taken, written
from tests.support.replication.sample_logs import AUTHOR, COURIER, OTHER, RELAY, SELF, VENUE, connected

OTHER_DIGEST = b"\x07" * 32


def hello(zone="north", digest=OTHER_DIGEST):
    return messages.Hello(VENUE.root.venue_id, zone, digest)


def buckets(bar):
    return messages.Buckets(tuple(bar.node.frontier.bucket_digests()))


# -- Links ---------------------------------------------------------------------------------------------------------


def test_new_link_sends_only_a_hello_until_the_peer_responds():
    bar = holding(SELF, written(AUTHOR, 3))
    assert bar.does(events.LinkUp(1, RELAY.certificate)) == [SentMessage(1, hello(digest=bar.digest))]
    assert bar.node.links == {}
    assert bar.hears(1, hello(digest=bar.digest)) == [events.PeerReady(1, RELAY.certificate), events.InSync(1)]
    assert bar.node.links == {1: RELAY.certificate}


def test_mismatching_hello_starts_a_comparison():
    bar = holding(SELF, written(AUTHOR, 3))
    bar.does(events.LinkUp(1, RELAY.certificate))
    ours = buckets(bar)
    assert bar.hears(1, hello()) == [events.PeerReady(1, RELAY.certificate), SentMessage(1, ours)]


def test_readers_of_different_zones_link():
    bar = OneNode(SELF, "north")
    bar.meets(1, RELAY, "south")
    assert bar.node.links == {1: RELAY.certificate}


def test_separate_zones_refuse_a_reader_without_blame():
    bar = OneNode(SELF, "north")
    bar.node.zone_bound = True
    bar.does(events.LinkUp(1, RELAY.certificate))
    reason = "a 'north' node takes zone 'south' only from couriers and gateways"
    assert bar.hears(1, hello("south", bar.digest)) == hung_up(1, reason, blame_peer=False)
    assert bar.node.links == {}
    assert bar.hears(1, messages.Digest(OTHER_DIGEST)) == []


def test_zone_bound_courier_does_not_link_zones():
    for bound, peer, met in ((False, RELAY, True), (True, RELAY, False), (True, COURIER, True)):
        courier = OneNode(COURIER, "north")
        courier.node.zone_bound = bound or courier.node.zone_bound
        courier.does(events.LinkUp(1, peer.certificate))
        courier.hears(1, hello("south", courier.digest))
        assert (1 in courier.node.links) == met


def test_office_answers_with_the_zone_of_each_device():
    office = OneNode(VENUE.device("office", Role.MANAGER), "north")
    assert office.does(events.LinkUp(1, RELAY.certificate)) == []
    assert office.does(events.LinkSlow(1)) == []
    assert office.hears(1, hello("south", office.digest))[0] == SentMessage(1, hello("south", office.digest))
    assert office.node.links == {1: RELAY.certificate}


def test_offices_do_not_wait_for_each_other():
    office, other = OneNode(VENUE.device("office", Role.MANAGER), "north"), VENUE.device("other", Role.MANAGER)
    assert office.does(events.LinkUp(1, other.certificate)) == [SentMessage(1, hello("north", office.digest))]


def test_zone_change_closes_all_links_without_blame():
    bar = OneNode(SELF, "north")
    bar.meets(1, RELAY)
    bar.meets(2, OTHER)
    reason = "this device was carried to another zone"
    assert bar.does(events.ZoneChanged("south")) == [
        *hung_up(1, reason, blame_peer=False),
        *hung_up(2, reason, blame_peer=False),
    ]
    assert bar.node.links == {}
    assert bar.does(events.LinkUp(3, OTHER.certificate)) == [SentMessage(3, hello("south", bar.digest))]
    assert bar.hears(3, hello("south", bar.digest)) == [events.PeerReady(3, OTHER.certificate), events.InSync(3)]


def test_bye_closes_the_link_without_blame_and_its_reason_is_sanitised():
    bar = connected(RELAY)
    reason = CloseReason(Cause.OTHER, ("över [2J  and out",), is_from_peer=True)
    assert bar.hears(1, messages.Bye("över\x1b[2J\r\nand\x00out")) == [events.Close(1, reason, blame_peer=False)]
    assert bar.node.links == {}
    assert bar.ticks(LINK_SILENCE_S_MAX + 1) == []
    assert bar.does(events.LinkDown(1)) == bar.does(events.LinkDown(1)) == []
    assert bar.hears(1, messages.Digest(OTHER_DIGEST)) == []


def test_message_before_a_bye_in_the_same_read_is_handled():
    bar = connected(RELAY)
    data = messages.encode_message(messages.Digest(OTHER_DIGEST)) + messages.encode_message(messages.Bye("enough"))
    ours = buckets(bar)
    assert bar.does(events.Received(1, data)) == [
        SentMessage(1, ours),
        events.Close(1, CloseReason(Cause.OTHER, ("enough",), is_from_peer=True), blame_peer=False),
    ]


def test_data_after_a_violation_is_discarded():
    bar, log = connected(RELAY), written(AUTHOR, 2)
    batch = run_of(log)
    unwanted = messages.encode_message(messages.BatchMessage(log.log_id, 2, batch.blob))
    reason = "unsolicited batch: the log was not requested, and the peer is not its author"
    assert bar.does(events.Received(1, unwanted + messages.encode_message(messages.Digest(OTHER_DIGEST)))) == hung_up(
        1, reason, blame_peer=True
    )
    assert bar.hears(1, messages.Announce(((log.log_id, at(log)),))) == []
    assert bar.node.pending_logs == 0


def test_link_down_moves_requests_to_the_next_peer():
    bar, log = connected(RELAY, OTHER), written(AUTHOR, 4)
    offer = messages.Announce(((log.log_id, at(log)),))
    assert bar.hears(1, offer) == [SentMessage(1, messages.Want(log.log_id, at(log), ()))]
    assert bar.hears(2, offer) == []
    assert bar.does(events.LinkDown(1)) == [SentMessage(2, messages.Want(log.log_id, at(log), ()))]
    assert bar.node.links == {2: OTHER.certificate}
    assert bar.does(events.LinkDown(2)) == []
    assert bar.node.pending_logs == 0
    assert bar.ticks(LINK_SILENCE_S_MAX + 1) == []


def test_link_down_ends_catch_up():
    bar = holding(SELF, written(AUTHOR, 3))
    bar.does(events.LinkUp(1, AUTHOR.certificate))
    assert len(bar.hears(1, hello())) == 2
    assert bar.does(events.LinkDown(1)) == []
    bar.appends(written(SELF, 2))
    assert bar.ticks(COMPARE_PAUSE_S) == []


def test_wanted_bytes_complete_the_frame():
    bar = OneNode(SELF)
    assert bar.node.wanted_bytes(1) == 1
    bar.does(events.LinkUp(1, RELAY.certificate))
    data = messages.encode_message(hello(digest=bar.digest))
    assert bar.node.wanted_bytes(1) == 4
    bar.does(events.Received(1, data[:3]))
    assert bar.node.wanted_bytes(1) == 1
    bar.does(events.Received(1, data[3:6]))
    assert bar.node.wanted_bytes(1) == len(data) - 6
    assert bar.node.wanted_bytes(2) == 1


# -- Time ----------------------------------------------------------------------------------------------------------


def test_silence_timeout_is_per_link():
    bar = OneNode(SELF)
    for link, peer in ((1, RELAY), (2, OTHER), (3, AUTHOR)):
        bar.does(events.LinkUp(link, peer.certificate))
    bar.now += 3.0
    data = messages.encode_message(hello(digest=bar.digest))
    assert bar.does(events.Received(1, data[:2])) == []
    assert bar.does(events.Received(3, data[:2])) == []
    assert bar.ticks(LINK_SILENCE_S_MAX - 3.001) == []
    assert bar.ticks(0.001) == hung_up(2, "nothing heard for too long", blame_peer=False)
    bar.now = 107.999
    assert bar.ticks(0) == []
    assert bar.ticks(0.001) == [
        *hung_up(1, "nothing heard for too long", blame_peer=False),
        *hung_up(3, "nothing heard for too long", blame_peer=False),
    ]
    assert bar.ticks(LINK_SILENCE_S_MAX) == []


def test_idle_link_gets_a_digest_at_every_keepalive():
    bar = connected(RELAY, logs=[written(AUTHOR, 2)])
    bar.does(events.LinkUp(2, OTHER.certificate))
    digest = SentMessage(1, messages.Digest(bar.digest))
    assert bar.ticks(KEEPALIVE_S - 0.001) == []
    assert bar.ticks(0.001) == [digest]
    assert bar.ticks(KEEPALIVE_S - 0.001) == []
    assert bar.ticks(0.001) == [digest]


def test_timeout_does_not_delay_other_keepalives():
    bar = OneNode(SELF)
    bar.does(events.LinkUp(1, RELAY.certificate))
    bar.now += 11.0
    bar.meets(2, OTHER)
    assert bar.ticks(KEEPALIVE_S) == [
        *hung_up(1, "nothing heard for too long", blame_peer=False),
        SentMessage(2, messages.Digest(bar.digest)),
    ]


# -- Comparing -----------------------------------------------------------------------------------------------------


def test_digest_that_differs_starts_one_comparison_a_second():
    bar = connected(RELAY, logs=[written(AUTHOR, 2)])
    ours = SentMessage(1, buckets(bar))
    assert bar.hears(1, messages.Digest(OTHER_DIGEST)) == [ours]
    assert bar.hears(1, messages.Digest(OTHER_DIGEST)) == []
    assert bar.ticks(COMPARE_PAUSE_S - 0.001) == []
    assert bar.ticks(0.001) == [ours]
    digest = SentMessage(1, messages.Digest(bar.digest))
    assert bar.ticks(KEEPALIVE_S - COMPARE_PAUSE_S) == [digest]
    assert bar.ticks(COMPARE_PAUSE_S) == []
    assert bar.hears(1, messages.Digest(bar.digest)) == [events.InSync(1)]
    assert bar.hears(1, messages.Digest(bar.digest)) == []


@pytest.mark.parametrize(("device", "peer", "leads"), [(SELF, OTHER, True), (OTHER, SELF, False), (SELF, SELF, True)])
def test_lower_serial_leads_comparisons_and_clones_both_lead(device, peer, leads):
    bar = holding(device, written(AUTHOR, 2))
    bar.meets(1, peer)
    expected = [SentMessage(1, buckets(bar))] if leads else []
    assert bar.hears(1, messages.Digest(OTHER_DIGEST)) == expected
    assert bar.hears(1, messages.Digest(OTHER_DIGEST)) == []
    assert bar.ticks(COMPARE_PAUSE_S) == expected


def test_new_digest_is_sent_before_reporting_in_sync():
    bar, log = OneNode(SELF), written(AUTHOR, 3)
    empty = bar.digest
    bar.meets(1, AUTHOR)
    assert bar.hears_run(1, run_of(log)) == [taken(run_of(log), log)]
    assert bar.digest != empty
    assert bar.hears(1, messages.Digest(bar.digest)) == []
    ours = SentMessage(1, buckets(bar))
    assert bar.hears(1, messages.Digest(OTHER_DIGEST)) == [ours, SentMessage(1, messages.Digest(bar.digest))]
    assert bar.hears(1, messages.Digest(bar.digest)) == [events.InSync(1)]


def test_pending_fetch_defers_digests_until_the_next_tick():
    bar, log = connected(RELAY), written(AUTHOR, 3)
    bar.hears(1, messages.Announce(((log.log_id, at(log)),)))
    ours = SentMessage(1, buckets(bar))
    assert bar.hears(1, messages.Digest(OTHER_DIGEST)) == [ours]
    assert bar.hears(1, messages.Digest(bar.digest)) == []
    assert bar.ticks(0.25) == [events.InSync(1)]


def test_only_differing_buckets_get_a_response():
    log = written(AUTHOR, 2)
    bar, index = connected(RELAY, logs=[log]), log.log_id[0] % BUCKETS_COUNT
    assert bar.hears(1, buckets(bar)) == []
    response = messages.BucketLogs(frozenset({index}), (log_digest(log),))
    assert bar.hears(1, buckets(connected())) == [SentMessage(1, response)]


def log_digest(log):
    return hashlib.sha256(log.log_id + b"H" + log.head_id).digest()[:16]


@pytest.mark.parametrize(("count", "sizes"), [(1, [1]), (3, [3]), (4, [3, 1]), (7, [3, 3, 1])])
def test_long_frontier_that_was_asked_about_comes_in_full_parts(count, sizes, monkeypatch):
    assert FRONTIER_LOGS_PER_FRAME == 1024
    monkeypatch.setattr("mesh.replication.anti_entropy.LOGS_PER_FRAME", 3)
    logs = [written(AUTHOR, 1, number=number) for number in range(count)]
    bar = connected(RELAY, logs=logs)
    request = messages.SummaryRequest((bytes(16), *map(log_digest, logs)))
    parts = [sent.message.logs for sent in bar.hears(1, request)]
    assert list(map(len, parts)) == sizes
    assert set().union(*parts) == {LogSummary(log.log_id, (at(log),), ()) for log in logs}
