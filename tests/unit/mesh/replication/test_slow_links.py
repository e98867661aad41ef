"""On a slow link, runs are small and nothing is requested, sent or compared twice."""

from mesh.core.chain import encode_batch, split_batch
from mesh.core.entry import Position
from mesh.core.kinds import Role
from mesh.device.chunks import split_chunk
from mesh.limits import WANT_RETRY_S
from mesh.ports import Chunk
from mesh.replication.digest_exchange import SLOW_COMPARE_PAUSE_S, DigestExchange
from mesh.replication.fetch_scheduler import SLOW_WANT_RETRY_S, FetchScheduler
from mesh.replication.messages import BatchMessage, Want
from tests.support.factory import LogWriter, Venue
from tests.support.processes.nodes import aborts
from tests.support.replication.batches import is_in_flight
from tests.support.replication.network import Puppet, World

HEAD = Position(9, bytes(32))


def test_repeated_want_is_answered_once_while_the_response_is_queued():
    venue = Venue()
    bar = World().join(venue.device("bar", Role.READER))
    log = bar.open_log()
    for entry in aborts(5):
        bar.append(log, *entry)
    peer = Puppet(bar, venue.device("peer", Role.READER))
    for repeats in (3, 1):
        for _ in range(repeats):
            peer.say(Want(log.log_id, Position(log.head_seq, log.head_id), ()))
        assert sum(message.count for message in peer.heard() if isinstance(message, BatchMessage)) == 6


def test_piece_is_split_only_after_a_valid_signature():
    log = LogWriter(Venue().device("bar", Role.READER))
    for append, entry in zip((log.append, log.append_forged, log.append), aborts(3), strict=True):
        append(*entry)
    key = log.device.certificate.log_key
    first, rest = split_chunk(Chunk(4, encode_batch(log.entries), 4), sum(map(len, log.entries[:3])), key)
    assert (first.next_seq, rest.next_seq) == (2, 4)
    assert split_batch(first.count, first.blob) + split_batch(rest.count, rest.blob) == log.entries
    assert split_chunk(rest, 1, key) == [rest]


def asked(*links):
    wants = FetchScheduler(lambda *_: False, lambda *_: 1)
    for link in links:
        wants.offer(link, b"log", HEAD)
    assert [ask.link for ask in wants.take_due(0)] == [1]
    return wants


def test_want_waits_for_a_slow_link_but_not_for_ever():
    wants = asked(1)
    for now in range(int(SLOW_WANT_RETRY_S) + 1):
        wants.link_slow(1, now)
        wants.expire(now)
        assert is_in_flight(wants, 1, b"log") == (now < SLOW_WANT_RETRY_S)


def test_want_leaves_a_slow_link_if_another_neighbour_offers_the_log():
    wants = asked(1, 2)
    wants.link_slow(1, 1)
    wants.expire(WANT_RETRY_S)
    assert [ask.link for ask in wants.take_due(WANT_RETRY_S)] == [2]


def test_comparisons_are_rare_only_while_the_link_is_slow():
    state, compared = DigestExchange(), []
    state.link_up(1, b"ours", leads=True)
    for now in range(130):
        state.link_slow(1, now)
        if state.on_received(1, b"theirs", b"ours", now):
            compared.append(now)
    assert compared == [0, SLOW_COMPARE_PAUSE_S]
    assert state.on_received(1, b"theirs", b"ours", 140)
