"""Simulated devices run the production link policy, and scenarios reach its rare cases."""

from collections import Counter
from itertools import combinations

import pytest

from mesh.replication.close_reasons import Cause
from mesh.replication.events import LinkSlow
from mesh.replication.node import Node
from mesh.replication.overlay import LINKS_ACROSS_WANTED, SETTLE_S
from mesh.replication.overlay_polling import FIRST_POLL_AFTER_S
from mesh.replication.overlay_zones import SILENT_AFTER_S
from mesh.testing.scenario import parse_scenario
from mesh.testing.venue_sim.world import World

BARS = 4
GATEWAY = "gateway north 1"
VENUE = f"""
name = "links"
real_signatures = 0
[[zones]]
name = "north"
readers = 1
tills = 1
gateways = 1
[[zones]]
name = "south"
readers = {BARS}
tills = 0
"""
SOUTH = [f"bar south {number + 1}" for number in range(BARS)]


def peers(device):
    return [peer.name for peer in device.process.node.links.values()]


def test_gateway_polls_the_silent_bars_that_it_has_no_link_to():
    lines = []
    with World(parse_scenario(VENUE), 1, tell=lines.append) as world:
        world.switch_on()
        world.clock.run_until(FIRST_POLL_AFTER_S)
        gateway = world.devices[GATEWAY]
        assert gateway.peer_manager.overlay.is_gateway
        unlinked = set(SOUTH) - set(peers(gateway))
        assert len(unlinked) == BARS - LINKS_ACROSS_WANTED
        lines.clear()
        world.clock.run_until(SILENT_AFTER_S + 2 * FIRST_POLL_AFTER_S)
        assert all(any(GATEWAY in line and f"link to {bar}" in line for line in lines) for bar in unlinked)
        assert not unlinked & set(peers(gateway))


def test_isolated_bars_fall_back_on_the_gateway_of_another_zone():
    with World(parse_scenario(VENUE), 1) as world:
        world.network.blocked_pairs |= set(map(frozenset, combinations(world.devices.keys() - {GATEWAY}, 2)))
        world.switch_on()
        world.clock.run_until(2 * SETTLE_S)
        assert [peers(world.devices[bar]) for bar in SOUTH] == [[GATEWAY]] * BARS


def test_crossing_dials_occur_and_leave_one_link_per_pair():
    """A handshake takes longer than the overlay's tie-break delay on this network."""
    lines = []
    with World(parse_scenario(VENUE + "[network]\nlatency_ms = [150, 300]"), 1, tell=lines.append) as world:
        world.switch_on()
        world.clock.run_until(2 * SETTLE_S)
        assert any("refuses" in line and Cause.NEWER_LINK.text in line for line in lines)
        for bar in SOUTH:
            assert sorted(name for name in peers(world.devices[bar]) if name in SOUTH) == sorted({*SOUTH} - {bar})


@pytest.mark.parametrize(("latency_ms", "is_slow"), [([2, 8], False), ([300, 400], True)])
def test_links_with_long_round_trips_are_reported_as_slow(monkeypatch, latency_ms, is_slow):
    seen, handle = Counter(), Node.handle

    def count(node, event, now):
        seen[type(event)] += 1
        return handle(node, event, now)

    monkeypatch.setattr(Node, "handle", count)
    with World(parse_scenario(f"{VENUE}[network]\nlatency_ms = {latency_ms}"), 1) as world:
        world.switch_on()
        world.clock.run_until(2 * SETTLE_S)
        assert all(peers(device) for device in world.devices.values())
    assert bool(seen[LinkSlow]) == is_slow
