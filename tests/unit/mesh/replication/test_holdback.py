"""One author's logs become deliverable oldest first, and a lost log delays none for long."""

from itertools import pairwise

import pytest

from mesh.replication.holdback import STALL_S
from tests.support.replication.lockstep import ROUND_S, Lockstep

STALL_ROUNDS = round(STALL_S / ROUND_S)


@pytest.fixture
def world():
    return Lockstep()


def deliverable(host, logs):
    return [log for log in logs if log.log_id in host.node.frontier.logs and log.log_id not in host.node.waits.holdback]


def count_in_order(host, logs):
    found = deliverable(host, logs)
    assert found == logs[: len(found)]
    return len(found)


@pytest.mark.parametrize("relays", [0, 2])
@pytest.mark.parametrize("lost", [(), (19,), (0, 7, 8)])
@pytest.mark.parametrize("sends_oldest_first", [True, False])
def test_live_push_does_not_overtake_a_download(world, relays, lost, sends_oldest_first):
    author, *others = world.members("author", *"abc"[: relays + 1])
    author.node._anti_entropy.oldest_first = sends_oldest_first
    logs = world.write_logs(author, 20, lost=lost)
    for pair in pairwise([author, *others]):
        world.connect(*pair)
    world.round()
    logs = deliverable(author, world.write_logs(author, 1, after=logs))
    assert world.until(lambda: min(count_in_order(host, logs) for host in others) == len(logs), STALL_ROUNDS)


def test_download_that_outlasts_the_stall_timeout(world):
    author, follower = world.members("author", "follower")
    logs = world.write_logs(author, 3 * STALL_ROUNDS)
    world.link(author, follower)
    logs = world.write_logs(author, 1, after=logs)
    assert world.until(lambda: count_in_order(follower, logs) == len(logs), 500)
    assert world.now > STALL_S


@pytest.mark.parametrize(("live_logs", "outage"), [(0, 2 * STALL_ROUNDS), (1, STALL_ROUNDS // 2)])
def test_link_that_drops_midway(world, live_logs, outage):
    author, follower = world.members("author", "follower")
    logs = world.write_logs(author, 20)
    end = world.link(author, follower)
    logs = world.write_logs(author, live_logs, after=logs)
    assert world.until(lambda: len(follower.node.frontier.logs) > 5)
    world.unlink(end)
    assert not world.until(lambda: count_in_order(follower, logs) == len(logs), outage)
    world.link(author, follower)
    assert world.until(lambda: count_in_order(follower, logs) == len(logs))


def test_busy_peer_that_offers_and_never_serves(world):
    author, follower = world.members("author", "follower")
    (old,) = world.write_logs(author, 1)
    end = world.link(author, follower)
    serve = end.outbox.serve
    end.outbox.serve = lambda effect: effect.log_id == old.log_id or serve(effect)
    _, world.writers[author] = logs = world.write_logs(author, 1, after=[old])
    assert not world.until(lambda: deliverable(follower, logs), STALL_ROUNDS // 2)
    assert world.until(lambda: deliverable(follower, logs) == logs[1:], STALL_ROUNDS)


def test_relay_whose_download_pauses_does_not_pass_the_gap_on(world):
    author, relay, follower = world.members("author", "relay", "follower")
    logs = world.write_logs(author, 10)
    world.link(relay, follower)
    end = world.link(author, relay)
    logs = world.write_logs(author, 1, after=logs)
    assert world.until(lambda: logs[-1].log_id in relay.node.waits.holdback)
    world.unlink(end)
    assert not world.until(lambda: count_in_order(follower, logs) == len(logs), STALL_ROUNDS // 2)
    world.link(author, relay)
    assert world.until(lambda: count_in_order(follower, logs) == len(logs))
