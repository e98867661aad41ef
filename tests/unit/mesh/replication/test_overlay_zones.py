"""A few links join each pair of zones, without a gateway, and polls find the paths that delegates miss."""

import math
from collections import Counter
from itertools import combinations

import pytest

from mesh.replication import overlay_events
from mesh.replication.overlay import LINKS_WANTED, OTHER_ZONE_WAIT_S, SETTLE_S
from mesh.replication.overlay_zones import ELECTION_S, RESIGN_RANK, SILENT_AFTER_S
from tests.support.replication import overlays
from tests.support.replication.overlays import SILENCE_S, Overlays


def site(sizes, seed=1):
    """Start zones of these sizes on one network."""
    world = Overlays(seed)
    world.apart = lambda one, other: False
    for node in [world.add_device(f"zone {zone}") for zone, size in enumerate(sizes) for _ in range(size)]:
        world.announce(node)
    return world


def links_across(world):
    ends = ((node, world.nodes[peer]) for node in world.running for peer in node.links.values())
    return [(one, other) for one, other in ends if one.zone < other.zone]


@pytest.mark.parametrize("sizes", [(1, 1), (1, 12), (3, 3, 3), (12, 12, 12)])
def test_few_links_join_each_pair_of_zones(sizes):
    world = site(sizes)
    world.trade(SETTLE_S)
    assert len(world.parts()) == 1
    world.trade(2 * SILENT_AFTER_S)
    counts = Counter((one.zone, other.zone) for one, other in links_across(world))
    assert counts.keys() == set(combinations(sorted({node.zone for node in world.running}), 2))
    assert max(counts.values()) <= 2 * RESIGN_RANK


def test_idle_zones_stay_joined():
    world = site((8, 8))
    for _ in range(60):
        world.run(SETTLE_S)
        assert len(world.parts()) == 1


def test_one_zone_per_bar_is_no_full_mesh():
    world = site([1] * 30)
    world.trade(SETTLE_S)
    assert len(world.parts()) == 1
    assert sum(world.degrees()) / 30 <= 3 * LINKS_WANTED


def test_device_at_capacity_links_to_another_zone():
    world = site([1])
    (bar,) = world.running
    for number in range(1000, 1000 + bar.overlay.links_max):
        world.feed(bar, overlay_events.LinkOpened(number, str(number), False, None))
        world.feed(bar, overlay_events.CandidateFound(str(number), bar.zone))
    newcomer, far = world.add(bar.zone), world.add_device("far")
    for node in world.running:
        world.announce(node, [bar] if node is not bar else [newcomer, far])
    world.run(SETTLE_S)
    assert (list(newcomer.links.values()), list(far.links.values())) == ([], [bar.name])


@pytest.mark.parametrize("seed", range(3))
def test_delegates_that_lose_power_are_replaced(seed):
    world = site((14, 14), seed)
    world.trade(SILENT_AFTER_S)
    for ends in links_across(world):
        for node in ends:
            world.cut_power(node)
    world.trade(SILENT_AFTER_S + ELECTION_S + SILENCE_S)
    assert len(world.parts()) == 1


@pytest.mark.parametrize("seed", range(5))
def test_zones_do_not_depend_on_the_gateways(seed):
    world = site((1, 1), seed)
    gateways = [world.add_device(f"zone {zone}", is_gateway=True) for zone in (0, 1)]
    for node in world.running:
        world.announce(node)
    world.trade(SETTLE_S)
    for gateway in gateways:
        world.cut_power(gateway)
    assert len(world.parts()) == 1


def test_one_wired_bar_serves_a_zone_with_client_isolation():
    world = site([14])
    wired = world.running[0]
    world.separate(lambda one, other: wired is not one and wired is not other)
    world.trade(SILENT_AFTER_S)
    assert len(world.parts()) == 1


def test_silent_device_among_busy_ones_is_not_crowded(monkeypatch):
    monkeypatch.setattr(overlays, "IN_STEP_S", math.inf)
    world = site((1, 40))
    silent, *busy = world.running
    for _ in range(90):
        for node in world.running:
            node.overlay.heard_at.update({author.name: world.now for author in busy})
        world.run(1)
        assert len(silent.links) <= 3 * LINKS_WANTED


def test_peer_that_refuses_the_zone_is_left_alone_until_it_changes():
    bar = site([1]).running[0].overlay
    found, dial = overlay_events.CandidateFound("f" * 16, "south"), overlay_events.Dial("f" * 16)

    def run(seconds):
        end, effects = bar.now + seconds, []
        while (deadline := bar.deadline()) < end:
            effects += bar.handle(overlay_events.Tick(), deadline)
        return effects

    assert bar.handle(found, 0.0) + run(SETTLE_S) == [dial]
    bar.handle(overlay_events.LinkOpened(1, found.node, False, found.node), bar.now)
    bar.handle(overlay_events.LinkClosed(1, wrong_zone=True), bar.now)
    assert run(OTHER_ZONE_WAIT_S - 1) == []
    assert bar.handle(found, bar.now) == [dial]
