"""Upper bounds on the bytes that nodes exchange."""

from dataclasses import dataclass, field

import pytest

from mesh.core.entry import Position, entry_id
from mesh.core.kinds import Role
from mesh.limits import KEEPALIVE_S, LINK_SILENCE_S_MAX, ZONE_CHARS_MAX
from mesh.replication.anti_entropy import bucket_logs
from mesh.replication.events import LinkUp, Located, OwnAppended, Received, Send, Serve, Tick
from mesh.replication.frontier import Branch
from mesh.replication.messages import BatchMessage, Buckets, TransferPlan, encode_message
from mesh.replication.node import Node
from tests.support.factory import Venue
from tests.support.replication.node_driver import KIND, genesis_of, run_of, written

LOGS = 3000
KEEPALIVE_BYTES_MAX = 64
RECONNECT_BYTES_MAX = 256
ONE_ENTRY_BYTES_MAX = 4096
LINK = 1
ZONE = "z" * ZONE_CHARS_MAX

VENUE = Venue("Bounds")
LEADER, FOLLOWER, AUTHOR = (VENUE.device(name, Role.READER) for name in ("leader", "follower", "author"))
LOG = written(AUTHOR, 40)
GENESIS = genesis_of(LOG)


def node_with(device, logs, *mine):
    """Return a node with `logs` dummy logs, and each given log up to its seq."""
    node = Node(device.certificate, VENUE.root, ZONE)
    for number in range(logs):
        log_id = number.to_bytes(2, "little") * 8
        restore(node, log_id, Position(0, log_id * 2), Position(39, log_id[::-1] * 2))
    for log, seq in mine:
        restore(node, log.log_id, Position(0, log.ids[0]), Position(seq, log.ids[seq]))
    return node


def restore(node, log_id, first, head):
    node.restore(log_id, GENESIS, [Branch(0, 0, bytes(32), head, None, True, [first, head])], own=False)


@dataclass
class Wire:
    """Two nodes on a link with 1 ms of latency."""

    leader: Node
    follower: Node
    now: float = 100.0
    carried: list[bytes] = field(default_factory=list)

    def __post_init__(self):
        self._on_the_way = []

    def meet(self):
        self.happens(self.leader, LinkUp(LINK, FOLLOWER.certificate))
        self.happens(self.follower, LinkUp(LINK, LEADER.certificate))

    def happens(self, node, event):
        other = self.follower if node is self.leader else self.leader
        for effect in node.handle(event, self.now):
            match effect:
                case Send(_, data):
                    self._carry(other, data)
                case Serve():
                    self._serve(node, other, effect)

    def _carry(self, to, data):
        self.carried.append(data)
        self._on_the_way.append((to, Received(LINK, data)))

    def _serve(self, node, other, effect):
        stored = {Position(seq, entry_id(entry)) for seq, entry in enumerate(LOG.entries)}
        after = next((each for each in effect.locator if each in stored), None)
        first = effect.segments[0].first_seq if after is None else after.seq + 1
        entries = LOG.entries[first : effect.segments[-1].last_seq + 1]
        if not effect.pushed:
            self._on_the_way.append((node, Located(LINK, effect.log_id, effect.locator, after)))
            self._carry(other, encode_message(TransferPlan(effect.log_id, len(entries), sum(map(len, entries)))))
        self._carry(other, encode_message(BatchMessage(effect.log_id, len(entries), run_of(LOG, first).blob)))

    def until_silent(self, seconds):
        """Advance time until the link is idle. Return the total bytes sent."""
        until = self.now + seconds
        while self._on_the_way or self.now < until:
            self.now += 0.001 if self._on_the_way else 0.25
            flying, self._on_the_way = self._on_the_way, []
            for node, event in flying:
                self.happens(node, event)
            if not flying:
                for node in (self.leader, self.follower):
                    self.happens(node, Tick())
        return sum(map(len, self.carried))

    def are_equal(self):
        return self.leader.frontier.digest() == self.follower.frontier.digest()


def test_reconnect_in_sync_costs_at_most_256_bytes():
    wire = Wire(node_with(LEADER, LOGS), node_with(FOLLOWER, LOGS))
    wire.meet()
    assert wire.until_silent(KEEPALIVE_S - 0.5) <= RECONNECT_BYTES_MAX
    assert len(wire.carried) == 2
    assert wire.are_equal()


def test_one_differing_log_among_three_thousand_costs_one_bucket():
    ours, theirs = node_with(LEADER, LOGS).frontier, node_with(FOLLOWER, LOGS - 1).frontier
    (response,) = bucket_logs(ours, theirs.bucket_digests())
    assert response.buckets == {2999 % 256 % 64}
    assert len(response.digests) == len(set(response.digests)) == 47
    assert len(encode_message(response)) + len(encode_message(Buckets(tuple(ours.bucket_digests())))) < 1920


@pytest.mark.parametrize("logs", [0, LOGS])
def test_keepalive_costs_at_most_64_bytes(logs):
    wire = Wire(node_with(LEADER, logs), node_with(FOLLOWER, logs))
    wire.meet()
    wire.until_silent(KEEPALIVE_S - 0.5)
    wire.carried.clear()
    wire.until_silent(4 * KEEPALIVE_S)
    assert 3 * 2 <= len(wire.carried) <= 4 * 2
    assert max(map(len, wire.carried)) <= KEEPALIVE_BYTES_MAX
    assert 3 * KEEPALIVE_S < LINK_SILENCE_S_MAX


@pytest.mark.parametrize(("leaders", "followers"), [(38, 39), (39, 38)], ids=["leader lacks", "follower lacks"])
def test_one_new_entry_among_three_thousand_logs_costs_at_most_4_kb(leaders, followers):
    wire = Wire(
        node_with(LEADER, LOGS - 1, (LOG, leaders)),
        node_with(FOLLOWER, LOGS - 1, (LOG, followers)),
    )
    assert not wire.are_equal()
    wire.meet()
    spent = wire.until_silent(KEEPALIVE_S - 0.5)
    assert wire.are_equal()
    assert len(LOG.entries[39]) <= spent <= ONE_ENTRY_BYTES_MAX
    wire.carried.clear()
    assert wire.until_silent(4 * KEEPALIVE_S) <= 4 * 2 * KEEPALIVE_BYTES_MAX


def test_new_entry_costs_only_a_push():
    log = written(LEADER, 40)
    wire = Wire(node_with(LEADER, LOGS), node_with(FOLLOWER, LOGS))
    wire.meet()
    wire.until_silent(0.5)
    wire.carried.clear()
    log.append(KIND, bytes(200))
    event = OwnAppended(run_of(log))
    pushed = [effect for effect in wire.leader.handle(event, wire.now) if isinstance(effect, Serve)]
    assert [effect.pushed for effect in pushed] == [True]
    assert wire.until_silent(0.5) == 0
