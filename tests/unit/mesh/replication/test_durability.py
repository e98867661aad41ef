"""Sending and tracking durability acknowledgements."""

import pytest

from mesh.core.kinds import Role
from mesh.limits import TRACKED_REPLICAS_MAX
from mesh.replication.events import BatchImported, LinkDown, LinkUp, OwnAppended, ReadBack, ReadBackDone, Stored
from mesh.replication.messages import DurableAck, Hello
from mesh.replication.own_log_replicas import OwnLogReplicas
from tests.support.replication.node_driver import SentMessage, genesis_of, holding, run_of, written
from tests.support.replication.sample_logs import BAR, COURIER, TILL, VENUE

LOG = written(BAR, 10)
EARLIER = written(BAR, 4, number=1)
OTHER = written(TILL, 5)


def acks(effects):
    return [effect for effect in effects if isinstance(effect, SentMessage) and isinstance(effect.message, DurableAck)]


def own_log(node, log=LOG):
    (found,) = [own for own in node.node.status(node.now).own_logs if own.log_id == log.log_id]
    return found


# -- The replica ---------------------------------------------------------------------------------------------------


@pytest.mark.proves("B4")
def test_only_the_author_gets_an_ack_after_fsync():
    holder = holding(COURIER, LOG, OTHER)
    holder.meets(1, BAR)
    holder.meets(2, VENUE.device("bystander", Role.READER))
    assert holder.does(Stored(((LOG.log_id, 7), (OTHER.log_id, 4)))) == [SentMessage(1, DurableAck(((LOG.log_id, 7),)))]


def test_ack_is_repeated_only_when_the_log_grew():
    holder = holding(COURIER, LOG)
    holder.meets(1, BAR)
    holder.does(Stored(((LOG.log_id, 7),)))
    assert holder.does(Stored(((LOG.log_id, 7),))) == []
    assert holder.does(Stored(((LOG.log_id, 6),))) == []
    assert holder.does(Stored(((LOG.log_id, 9),))) == [SentMessage(1, DurableAck(((LOG.log_id, 9),)))]


def test_author_is_acknowledged_again_on_connect():
    holder = holding(COURIER, LOG, EARLIER, OTHER)
    holder.does(Stored(((LOG.log_id, 9), (EARLIER.log_id, 3), (OTHER.log_id, 4))))
    ack = acks(handshake(holder, 1, BAR))
    assert ack == [SentMessage(1, DurableAck(((LOG.log_id, 9), (EARLIER.log_id, 3))))]
    holder.does(LinkDown(1))
    assert acks(handshake(holder, 2, BAR)) == [SentMessage(2, DurableAck(((LOG.log_id, 9), (EARLIER.log_id, 3))))]


def handshake(holder, link, peer, digest=bytes(32)):
    holder.does(LinkUp(link, peer.certificate))
    return holder.hears(link, Hello(VENUE.root.venue_id, "north", digest))


def test_equal_hellos_need_only_an_empty_ack():
    holder = holding(COURIER, LOG, EARLIER)
    holder.does(Stored(((LOG.log_id, 9), (EARLIER.log_id, 3))))
    assert acks(handshake(holder, 1, BAR, holder.digest)) == [SentMessage(1, DurableAck(()))]


def test_ack_is_explicit_while_some_entries_are_not_durable():
    holder = holding(COURIER, LOG, EARLIER)
    holder.does(Stored(((LOG.log_id, 8), (EARLIER.log_id, 3))))
    ack = DurableAck(((LOG.log_id, 8), (EARLIER.log_id, 3)))
    assert acks(handshake(holder, 1, BAR, holder.digest)) == [SentMessage(1, ack)]
    unheard = holding(COURIER, LOG, EARLIER)
    unheard.does(Stored(((LOG.log_id, 9),)))
    assert acks(handshake(unheard, 1, BAR, unheard.digest)) == [SentMessage(1, DurableAck(((LOG.log_id, 9),)))]


def test_forked_log_is_not_acknowledged():
    fork = LOG.fork(5)
    fork.append(99, b"other")
    holder = holding(COURIER, LOG)
    holder.meets(1, BAR)
    (token,) = [effect.token for effect in holder.hears_run(1, run_of(fork, 5)) if isinstance(effect, ReadBack)]
    holder.does(ReadBackDone(token, [LOG.entries[4:10]]))
    assert holder.node.untrusted_from == {LOG.log_id: 5}
    assert acks(holder.does(Stored(((LOG.log_id, 9),)))) == []


# -- The author ----------------------------------------------------------------------------------------------------


def author():
    node = holding(BAR, LOG, EARLIER)
    node.meets(1, COURIER)
    node.meets(2, TILL)
    return node


@pytest.mark.proves("B4")
def test_restart_forgets_acks():
    bar = author()
    assert own_log(bar) == OwnLogReplicas(LOG.log_id, 9, -1, -1, ())
    assert bar.hears(1, DurableAck(((LOG.log_id, 6),))) == []
    assert own_log(bar) == OwnLogReplicas(LOG.log_id, 9, 6, -1, (COURIER.certificate,))
    bar.hears(2, DurableAck(((LOG.log_id, 8), (EARLIER.log_id, 3))))
    assert own_log(bar) == OwnLogReplicas(LOG.log_id, 9, 8, 6, (TILL.certificate, COURIER.certificate))
    assert own_log(bar, EARLIER).kept_by_one == 3


def test_empty_ack_covers_only_the_entries_under_the_hello():
    bar = author()
    longer = LOG.fork()
    longer.append(99, b"")
    bar.does(OwnAppended(run_of(longer, 10)))
    bar.hears(1, DurableAck(()))
    assert (own_log(bar).head_seq, own_log(bar).kept_by_one, own_log(bar, EARLIER).kept_by_one) == (10, 9, 3)


def test_empty_ack_is_ignored_if_the_hellos_differed():
    bar = holding(BAR, LOG)
    handshake(bar, 1, COURIER)
    bar.hears(1, DurableAck(()))
    assert own_log(bar).kept_by_one == -1


@pytest.mark.parametrize("ack", [(OTHER.log_id, 3), (bytes(16), 0), (LOG.log_id, 10), (LOG.log_id, 2**32 - 1)], ids=str)
def test_ack_of_unknown_entries_is_ignored(ack):
    bar = author()
    assert bar.hears(1, DurableAck((ack, (LOG.log_id, 2)))) == []
    assert own_log(bar).kept_by_one == 2


def test_ack_of_entries_lost_in_a_restore_counts_once_they_return():
    bar = holding(BAR)
    bar.does(OwnAppended(run_of(LOG, 0, 4)))
    bar.meets(1, COURIER)
    bar.hears(1, DurableAck(((LOG.log_id, 9),)))
    assert own_log(bar).kept_by_one == -1
    bar.does(BatchImported(genesis_of(LOG), run_of(LOG, 5)))
    assert (own_log(bar).head_seq, own_log(bar).kept_by_one) == (4, 4)


def test_reconnect_discards_earlier_acks():
    bar = author()
    bar.hears(1, DurableAck(((LOG.log_id, 9),)))
    bar.does(LinkDown(1))
    assert own_log(bar).kept_by_one == 9, "the replica outlives the link"
    bar.meets(3, COURIER)
    assert own_log(bar).kept_by_one == -1
    bar.hears(3, DurableAck(((LOG.log_id, 4),)))
    assert own_log(bar).kept_by_one == 4


def test_replica_on_a_revoked_device_is_not_counted():
    bar = author()
    bar.hears(1, DurableAck(((LOG.log_id, 9),)))
    bar.hears(2, DurableAck(((LOG.log_id, 5),)))
    bar.node.restore_revocation(VENUE.revocation(COURIER))
    assert own_log(bar) == OwnLogReplicas(LOG.log_id, 9, 5, -1, (TILL.certificate,))


def test_untrusted_entries_never_count_as_replicated():
    bar = author()
    bar.hears(1, DurableAck(((LOG.log_id, 9),)))
    bar.node.untrusted_from[LOG.log_id] = 4
    assert own_log(bar).kept_by_one == 3


def test_only_the_most_complete_replicas_are_tracked():
    bar = author()
    for number in range(TRACKED_REPLICAS_MAX + 4):
        bar.meets(10 + number, VENUE.device(f"holder {number}", Role.READER))
        bar.hears(10 + number, DurableAck(((LOG.log_id, number % 10),)))
    own = own_log(bar)
    assert (own.kept_by_one, own.kept_by_two, len(own.holders)) == (9, 8, TRACKED_REPLICAS_MAX)
