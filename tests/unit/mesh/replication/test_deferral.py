"""Which messages a busy node defers, and for how long."""

import pytest

from mesh.core.kinds import Kind, Lane
from mesh.replication.deferral import BUSY_BATCHES_PER_S, GROUP_INTERVAL_S, GROUP_MESSAGES_MAX, LOAD_WINDOW_S
from mesh.replication.events import Accepted, Close, LinkDown, Received, Revoked, Serve
from mesh.replication.messages import Announce, BatchMessage, Want, encode_message
from mesh.replication.plumtree import PUSHED_BYTES_MAX
from tests.support.replication.node_driver import KIND, SentMessage, at, run_of, written
from tests.support.replication.sample_logs import AUTHOR, OTHER, RELAY, VENUE, connected

FROM_AUTHOR, TO_RELAY, FROM_OTHER = 1, 2, 3


class Bar:
    """A node that relays a money log of AUTHOR and a control log of OTHER to RELAY."""

    def __init__(self, sales_per_s, lane=Lane.MONEY):
        self.log, self.control = written(AUTHOR, 1, lane=lane), written(OTHER, 1, lane=Lane.CONTROL)
        self.one = connected(AUTHOR, RELAY, OTHER, logs=[self.log, self.control])
        for log in (self.log, self.control):
            self.one.hears(TO_RELAY, Want(log.log_id, at(log), (at(log),)))
        self.was_deferred = []
        for _ in range(round(2 * LOAD_WINDOW_S * sales_per_s)):
            self.one.ticks(1 / sales_per_s)
            self.was_deferred.append(not self.sale())
        self.one.ticks(GROUP_INTERVAL_S)
        self.sale()
        # Any other message empties the queue, and starts a new interval.
        self.one.hears(TO_RELAY, Want(self.log.log_id, at(self.log), (at(self.log),)))

    def sale(self, body=b""):
        self.log.append(KIND, body)
        return self.one.hears_run(FROM_AUTHOR, run_of(self.log, self.log.head_seq))


def busy_bar(lane=Lane.MONEY):
    return Bar(2 * BUSY_BATCHES_PER_S, lane)


def accepted(effects):
    return [effect.run.tip_id for effect in effects if isinstance(effect, Accepted)]


def relayed(effects):
    return [effect.log_id for effect in effects if isinstance(effect, Serve) and effect.link == TO_RELAY]


def test_nothing_waits_below_the_busy_rate():
    bar = Bar(0.8 * BUSY_BATCHES_PER_S)
    assert not any(bar.was_deferred)
    assert all(relayed(bar.sale()) for _ in range(5))


@pytest.mark.parametrize("lane", [Lane.MONEY, Lane.TELEMETRY])
def test_busy_node_verifies_and_relays_a_group_after_one_interval(lane):
    bar = busy_bar(lane)
    assert [bar.sale() for _ in range(3)] == [[], [], []]
    assert bar.one.node.deadline() <= bar.one.now + GROUP_INTERVAL_S
    effects = bar.one.ticks(GROUP_INTERVAL_S)
    assert accepted(effects) == bar.log.ids[-3:]
    assert all(effect.signatures_verified for effect in effects if isinstance(effect, Accepted))
    assert relayed(effects) == [bar.log.log_id] * 3


def test_nothing_waits_once_the_load_has_passed():
    bar = busy_bar()
    bar.one.ticks(3 * LOAD_WINDOW_S)
    assert all(accepted(bar.sale()) for _ in range(5))


@pytest.mark.parametrize("kind", [Kind.REVOCATION, Kind.DOUBLE_SPEND, Kind.CHECK_REQUEST, Kind.CHECK_ANSWER])
def test_control_entry_is_relayed_at_once_together_with_the_sales_before_it(kind):
    bar = busy_bar()
    assert bar.sale() == []
    bar.control.append(kind, VENUE.revocation(VENUE.device("lost", *OTHER.certificate.roles)))
    effects = bar.one.hears_run(FROM_OTHER, run_of(bar.control, 1))
    assert accepted(effects) == [bar.log.head_id, bar.control.head_id]
    assert relayed(effects) == [bar.log.log_id, bar.control.log_id]
    assert any(isinstance(effect, Revoked) for effect in effects) == (kind is Kind.REVOCATION)


@pytest.mark.parametrize("is_known", [True, False])
def test_announced_control_log_is_requested_at_once_even_between_two_sales(is_known):
    bar = busy_bar()
    control = bar.control if is_known else written(OTHER, 1, number=2, lane=Lane.CONTROL)
    control.append(Kind.CHECK_REQUEST, b"")
    sales = []
    for _ in range(2):
        bar.log.append(KIND, b"")
        sales.append(BatchMessage(bar.log.log_id, 1, run_of(bar.log, bar.log.head_seq).blob))
    frames = sales[0], Announce(((control.log_id, at(control)),), 1), sales[1]
    effects = bar.one.does(Received(FROM_AUTHOR, b"".join(map(encode_message, frames))))
    sent = [effect.message for effect in effects if isinstance(effect, SentMessage)]
    assert [message.log_id for message in sent if isinstance(message, Want)] == [control.log_id]


def test_large_batch_and_full_group_do_not_wait():
    bar = busy_bar()
    assert accepted(bar.sale(bytes(PUSHED_BYTES_MAX))) == [bar.log.head_id]
    groups = [len(accepted(bar.sale())) for _ in range(GROUP_MESSAGES_MAX)]
    assert groups == [0] * (GROUP_MESSAGES_MAX - 1) + [GROUP_MESSAGES_MAX]


def test_waiting_batch_survives_its_link():
    bar = busy_bar()
    assert bar.sale() == []
    assert accepted(bar.one.does(LinkDown(FROM_AUTHOR))) == [bar.log.head_id]


def test_forged_batch_in_a_group_closes_only_its_own_link():
    bar = busy_bar()
    forged = written(OTHER, 1, number=3)
    bar.one.hears_run(FROM_OTHER, run_of(forged))
    forged.append_forged(KIND, b"")
    assert bar.one.hears_run(FROM_OTHER, run_of(forged, 1)) == bar.sale() == []
    effects = bar.one.ticks(GROUP_INTERVAL_S)
    assert [(effect.link, effect.blame_peer) for effect in effects if isinstance(effect, Close)] == [(FROM_OTHER, True)]
    assert accepted(effects) == [bar.log.head_id]
